//! Files that a guest changes: `run` names those that it loses, and an observed rerun lists all.

use compute_jobs::job::RunSettings;
use compute_rerun::FileChange::{Directory, Link, Removed, Written};
use compute_rerun::{
    Detail, EngineJob, EngineResult, GuestModule, JobInputs, RunObservation, SliceSource, Verifier,
};
use compute_sandbox::digest::Digest;
use compute_sandbox::examine::Choice;
use compute_sandbox::{Asset, EngineKind, ROOT_TREE, WorldSettings, meter};

use super::trees::archive;
use super::{CREATE, CallList, RESULT, ROOT, SECOND, WRITE};
use crate::support::{Workplace, plain_node};

fn writing(paths: &[&str]) -> CallList {
    let mut calls = CallList::new();
    for path in paths {
        calls = calls.open(path, CREATE, WRITE).write(4, "text").call("fd_close", &[4]);
    }
    calls
}

fn observed_job(engine: EngineKind, wat: &str, settings: RunSettings) -> EngineJob {
    let module = GuestModule::from_metered(&meter::rewrite(&wat::parse_str(wat).unwrap()).unwrap());
    let inputs = JobInputs { slice: SliceSource::Bytes([].into()), settings, timeout_ms: None };
    let job = EngineJob::new(engine, &module, &inputs, 1);
    EngineJob { window: None, observes: Some(Detail::Contents), ..job }
}

fn observe(jobs: &[EngineJob]) -> Vec<Result<RunObservation, String>> {
    let results = Verifier::new(plain_node(), None).run_series(jobs);
    let observations = results.into_iter().map(|(result, _)| match result {
        EngineResult::Found(run) => Ok(run.observation),
        other => Err(format!("{other:?}")),
    });
    observations.collect()
}

#[test]
fn run_names_written_files_that_it_does_not_keep() {
    let here = Workplace::new();
    here.file("data", "");
    let calls = writing(&["out/a", "report", "tmp/scratch"]);
    here.file("guest.wat", calls.wat());
    here.file(
        "checker.wat",
        CallList { end: "(call $proc_exit (i32.const 1))".into(), ..calls }.wat(),
    );
    for (arguments, named) in [
        ("guest.wat", "`/out/a`, `/report`"),
        // The result is stored now.
        ("guest.wat", "`/out/a`, `/report`"),
        ("checker.wat", "`/out/a`, `/report`"),
        ("guest.wat --output-from tree", "`/report`"),
        ("guest.wat --output-from file:/report", "`/out/a`"),
    ] {
        let ran = here.run(&format!("run {arguments} data"));
        assert!(ran.stderr.contains(&format!("not kept: {named}; `--output-from")), "{ran:?}");
    }
    here.file("quiet.wat", writing(&["tmp/scratch"]).wat());
    assert_eq!(here.run("run quiet.wat data").stderr, "");
}

#[test]
fn each_engine_observes_the_changed_files() {
    let tree = Asset::new(archive(|tree| {
        for path in ["same", "old", "out/given"] {
            tree.file(path.as_bytes(), b"text").unwrap();
        }
    }));
    let calls = writing(&["out/a", "same"])
        .put(SECOND, b"old")
        .on("path_rename", "new", |ptr, len| vec![ROOT, SECOND, 3, ROOT, ptr, len])
        .on("path_symlink", "link", |ptr, len| vec![SECOND, 3, ROOT, ptr, len])
        .on("path_create_directory", "empty", |ptr, len| vec![ROOT, ptr, len])
        .call("random_get", &[RESULT, 5]);
    let all = [
        ("/empty", Directory, ""),
        ("/link", Link, "old"),
        ("/new", Written, "text"),
        ("/old", Removed, ""),
        ("/out/a", Written, "text"),
        ("/out/given", Written, "text"),
    ];
    for engine in EngineKind::ALL {
        let jobs = ["file:a", "stdout", "tree"].map(|output| {
            let world =
                WorldSettings { output: output.parse().unwrap(), ..WorldSettings::default() };
            let settings = RunSettings {
                assets: vec![tree.clone().named(ROOT_TREE)],
                world: world.into(),
                ..RunSettings::default()
            };
            observed_job(engine, &calls.wat(), settings)
        });
        for (observation, count) in observe(&jobs).into_iter().zip(4..) {
            let observation = observation.unwrap();
            let mut files = Vec::new();
            for (path, file) in &observation.files {
                assert_eq!(file.digest, Digest::of(&file.bytes));
                files.push((&**path, file.change, str::from_utf8(&file.bytes).unwrap()));
            }
            assert_eq!(files, all[..count], "{engine}");
            assert_eq!([Choice::Seed, Choice::Clock].map(|it| observation.events.of(it)), [1, 0]);
        }
    }
}

#[test]
fn hard_links_cannot_inflate_an_observation() {
    let mut calls = CallList::new()
        .open("a", CREATE, WRITE)
        .call("fd_filestat_set_size", &[4, 8 << 20])
        .put(SECOND, b"a");
    for name in 0..64 {
        let link = |ptr, len| vec![ROOT, 0, SECOND, 1, ROOT, ptr, len];
        calls = calls.on("path_link", &name.to_string(), link);
    }
    let job = observed_job(EngineKind::Wasmi, &calls.wat(), RunSettings::default());
    let refusal = observe(&[EngineJob { observes: Some(Detail::Digests), ..job }]).remove(0);
    assert!(refusal.unwrap_err().contains("each hard link counts"));
}

#[test]
fn the_jobs_of_a_series_share_their_start_and_no_failure() {
    let wat = r#"(module (import "compute" "output_write" (func $write (param i32 i32)))
        (memory (export "memory") 1)
        (func $count (result i32)
          (i32.store (i32.const 0) (i32.add (i32.load (i32.const 0)) (i32.const 1)))
          (i32.load (i32.const 0)))
        (func (export "_initialize") (loop (br_if 0 (i32.lt_u (call $count) (i32.const 80000000)))))
        (func (export "run") (result i32)
          (drop (call $count)) (call $write (i32.const 0) (i32.const 4)) (i32.const 0)))"#;
    let mut jobs = vec![observed_job(EngineKind::Winch, wat, RunSettings::default()); 5];
    // This CPU time is too short for `_initialize`.
    for index in [0, 3, 4] {
        jobs[index].inputs.timeout_ms = Some(20);
    }
    jobs[1].inputs.slice = SliceSource::File("no such slice".into());
    let mut results = observe(&jobs).into_iter();
    for message in ["time limit", "no such slice"] {
        assert!(results.next().unwrap().unwrap_err().contains(message), "{message}");
    }
    let outputs: Vec<_> = results.map(|result| result.unwrap().output).collect();
    assert_eq!(outputs, [80_000_001_u32.to_le_bytes(); 3]);
}
