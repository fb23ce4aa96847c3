//! Code that a verifier keeps: the next run of a module starts without a compilation.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use compute_compare::{Matrix, RunCount};
use compute_jobs::job::Tenant;
use compute_jobs::modules::CompiledCode;
use compute_rerun::{EngineJob, GuestModule, NamedGuest, Verifier};
use compute_sandbox::digest::{Digest, MacKey};
use compute_sandbox::{EngineKind, Outcome};

use super::{case, metered};
use crate::support::{Workplace, plain_node};

/// Creates a guest with the exit code `answer`, which is long enough to be kept.
fn guest(answer: u32) -> NamedGuest {
    let data = "a".repeat(100_000);
    let module = metered(&format!(
        r#"(module (memory (export "memory") 2) (data (i32.const 0) "{data}")
             (func (export "run") (result i32) (i32.const {answer})))"#
    ));
    NamedGuest::of_module(answer.to_string(), GuestModule::from_metered(&module))
}

fn cache(directory: &Path) -> CompiledCode {
    CompiledCode::new(directory.to_owned(), MacKey::new([1; 32]), 1 << 30)
}

/// Returns the outcome of the guest on one engine.
fn outcome(directory: &Path, guest: &NamedGuest, engine: EngineKind) -> Option<Outcome> {
    let verifier = Verifier::new(plain_node(), Some(cache(directory)));
    let count = RunCount { runs: 1, jobs: 1 };
    let matrix =
        Matrix::of(&verifier, std::slice::from_ref(guest), &[engine], &case(b""), count, &|| ());
    assert!(matrix.agrees(), "{engine}: {:?}", matrix.failures);
    matrix.cells[0].first().and_then(|found| found.outcome())
}

fn kept(directory: &Path) -> Vec<Digest> {
    let names = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().file_name());
    names
        .map(|name| name.to_str().unwrap().strip_suffix(".code").unwrap().parse().unwrap())
        .collect()
}

#[test]
fn of_several_processes_only_one_compiles_a_module() {
    let here = Workplace::new();
    fs::create_dir(here.path("answers")).unwrap();
    let script = format!("{} \"$@\" | tee {}/$$", plain_node(), here.path("answers").display());
    let directory = tempfile::tempdir().unwrap();
    let verifier = Verifier::new(here.script("recording", &script), Some(cache(directory.path())));
    let job = EngineJob::new(EngineKind::Cranelift, &guest(1).module, &case(b""), 1);
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| verifier.run(&job));
        }
    });
    let answers = fs::read_dir(here.path("answers")).unwrap();
    let lengths = Vec::from_iter(answers.map(|entry| entry.unwrap().metadata().unwrap().len()));
    let with_code = lengths.iter().filter(|bytes| **bytes > 100_000).count();
    assert_eq!((lengths.len(), with_code), (4, 1), "{lengths:?}");
}

/// A reader of the secret could store any code in the cache.
#[test]
fn no_code_is_kept_under_a_secret_that_others_can_read() {
    let here = Workplace::new();
    here.file("transcode.slice", "a slice");
    here.file(
        "long.wat",
        format!(
            r#"(module (memory (export "memory") 2) (data (i32.const 0) "{}")
             (func (export "run") (result i32) (i32.const 0)))"#,
            "a".repeat(100_000)
        ),
    );
    let verify = || {
        let ran = here.run("compute verify transcode.slice --module long.wat --engines winch");
        assert_eq!(ran.code, 0, "{ran:?}");
    };
    verify();
    let kept_in = here.path("node-data/cache/verifier");
    assert_eq!(kept_in.read_dir().unwrap().count(), 1, "a new data directory has the code");
    assert!(!here.path("node-data/state/node.key").exists(), "a verifier needs no key");
    fs::remove_dir_all(&kept_in).unwrap();
    assert_eq!(here.run("compute run transcode.slice").code, 0);
    let secret = here.path("node-data/state/cache.key");
    let allow = |mode| fs::set_permissions(&secret, Permissions::from_mode(mode)).unwrap();
    allow(0o644);
    verify();
    assert!(!kept_in.exists());
    allow(0o600);
    verify();
    assert_eq!(kept(&kept_in).len(), 1);
}

#[test]
fn each_compiling_engine_uses_the_code_that_it_kept() {
    for engine in [EngineKind::Cranelift, EngineKind::Winch, EngineKind::Pulley] {
        let directory = tempfile::tempdir().unwrap();
        let directory = directory.path();
        let first = outcome(directory, &guest(1), engine);
        let [name] = kept(directory)[..] else { panic!("{engine} keeps one file") };
        let others = tempfile::tempdir().unwrap();
        let second = outcome(others.path(), &guest(2), engine);
        assert_ne!(first, second);

        // The code of the other guest under the name of the first shows that no module is compiled.
        let [other_name] = kept(others.path())[..] else { panic!("{engine} keeps one file") };
        let code = cache(others.path()).read(&other_name, &Tenant::OWNER).unwrap();
        cache(directory).store(&name, code.bytes(), &Tenant::OWNER);
        assert_eq!(outcome(directory, &guest(1), engine), second, "{engine}");

        // Code that the engine refuses is replaced.
        cache(directory).store(&name, b"for another processor", &Tenant::OWNER);
        assert_eq!(outcome(directory, &guest(1), engine), first, "{engine}");
        let replaced = cache(directory).read(&name, &Tenant::OWNER).unwrap();
        assert!(replaced.bytes().len() > 100_000, "{engine}");
    }
    let directory = tempfile::tempdir().unwrap();
    outcome(directory.path(), &guest(1), EngineKind::Wasmi);
    assert!(kept(directory.path()).is_empty(), "an interpreter compiles nothing");
}
