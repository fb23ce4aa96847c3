//! A run depends on exactly what its guest has observed.

use std::fs;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::Path;
use std::process::Command;
use std::time::UNIX_EPOCH;

use compute_base::stamp::keeps_stamps;
use fastrand::Rng;

use super::{exec, files_in, packs_in, tool};
use crate::support::{Ran, TestNode, Workplace, precompiled_node, require, root, size};

fn random_path(random: &mut Rng) -> String {
    let depth = random.choice([1, 1, 2, 2, 3]).unwrap();
    Vec::from_iter((0..depth).map(|_| random.char('a'..='c').to_string())).join("/")
}

/// Changes an entry below `top`, unless another one is in its way.
fn edit(top: &std::path::Path, random: &mut Rng) {
    let path = top.join(random_path(random));
    drop(fs::create_dir_all(path.parent().unwrap()));
    drop(match random.u8(..8) {
        0 => fs::remove_file(path),
        1 => fs::create_dir(path),
        2 => symlink(random_path(random), path),
        _ => fs::write(path, random.u32(..).to_string()),
    });
}

fn random_project(here: &Workplace, name: &str, random: &mut Rng) {
    fs::create_dir(here.path(name)).unwrap();
    (0..12).for_each(|_| edit(&here.path(name), random));
}

fn random_steps(random: &mut Rng, verbs: &[&str], count: usize) -> String {
    let step = |number: usize| match (*random.choice(verbs).unwrap(), random_path(random)) {
        (verb @ ("write" | "append"), path) => format!("{verb} {path} {number}"),
        (verb @ ("rename" | "hardlink"), path) => format!("{verb} {path} {}", random_path(random)),
        (verb, path) => format!("{verb} {path}"),
    };
    Vec::from_iter((0..count).map(step)).join("; ")
}

/// These steps do the same in each world.
const PORTABLE: [&str; 10] =
    ["cat", "length", "write", "append", "cut", "remove", "mkdir", "rmdir", "rename", "hardlink"];

#[test]
fn a_run_equals_that_on_its_observed_tree() {
    let (here, mut random) = (Workplace::new(), Rng::with_seed(145));
    let verbs = [&PORTABLE[..], &["list", "time", "touch"]].concat();
    for round in 0..size(8, 200) {
        random_project(&here, &format!("p{round}"), &mut random);
        let steps = format!("random; {}", random_steps(&mut random, &verbs, 25));
        let dir = format!("--dir p{round}::.");
        assert_eq!(exec(&here, &format!("{dir} --out saved{round}"), &steps).code, 0, "{steps}");
        let verified = here.run(&format!("verify tool.wat saved{round}/tool.wat.proof {dir}"));
        assert_eq!(verified.stdout, "agree\n", "{steps}: {verified:?}");
    }
}

#[test]
fn a_run_does_the_same_as_with_all_files() {
    let (here, mut random) = (Workplace::new(), Rng::with_seed(146));
    for round in 0..size(15, 300) {
        random_project(&here, &format!("p{round}"), &mut random);
        let steps = format!("out start; {}", random_steps(&mut random, &PORTABLE, 25));
        exec(&here, &format!("--dir p{round}::. --out lazy{round}"), &steps);
        here.run(&format!("run tool.wat --root p{round} --output-from changes --out all{round}"));
        let [lazy, all] = ["lazy", "all"].map(|it| format!("{it}{round}/tool.wat.output"));
        let mut lazy = files_in(&here.path(lazy));
        // World 4 lacks this entry.
        lazy.remove(Path::new("moved"));
        assert_eq!(lazy, files_in(&here.path(all)), "{steps}");
    }
}

#[test]
fn after_any_edit_a_repeat_equals_a_fresh_run() {
    let (alone, serving, mut random) = (Workplace::new(), TestNode::start(), Rng::with_seed(147));
    let verbs = [&PORTABLE[..], &["list", "list", "time"]].concat();
    let (mut replays, mut runs) = (0, 0);
    for round in 0..size(4, 60) {
        let here = if round % 2 == 0 { &alone } else { &serving.here };
        random_project(here, &format!("p{round}"), &mut random);
        let steps = format!("list a; {}", random_steps(&mut random, &verbs, 12));
        let options = format!("--dir p{round}::. --reproducible --diff --reads");
        exec(here, &options, &steps);
        for _ in 0..5 {
            edit(&here.path(format!("p{round}")), &mut random);
            let proofs = here.run("list --json --max 1000").json().len();
            let repeat = exec(here, &options, &steps);
            let is_new = here.run("list --json --max 1000").json().len() > proofs;
            *(if is_new { &mut runs } else { &mut replays }) += 1;
            assert_eq!(repeat, exec(here, &format!("{options} --no-cache"), &steps), "{steps}");
        }
    }
    assert!(replays > 0 && runs > 0, "{replays} {runs}");
}

#[test]
fn only_an_observed_change_runs_the_guest_again() {
    let here = Workplace::new();
    for name in ["read", "examined", "listed/a", "replaced", "other/a"] {
        here.file(format!("p/{name}"), "old");
    }
    let steps = "cat read; time examined; list listed; cat missing; write replaced new";
    let reads = "missing: p/missing\nlisted: p/listed\nexamined: p/examined\nread: p/read\n";
    let first = exec(&here, "--dir p::. --reads", steps);
    assert!(first.stderr.starts_with(reads), "{first:?}");
    for (name, is_observed) in [
        ("other/a", false),
        ("new", false),
        ("listed/a", false),
        ("replaced", false),
        ("read", true),
        ("examined", true),
        ("listed/b", true),
        ("missing", true),
    ] {
        here.file(format!("p/{name}"), "edited");
        // No worker starts within this time.
        let code = exec(&here, "--dir p::. --timeout 1us", steps).code;
        assert_eq!(code, if is_observed { 124 } else { 0 }, "{name}");
        assert_eq!(exec(&here, "--dir p::.", steps).code, 0);
    }
    here.run("cache clean").output();
    assert_eq!(here.path("node-data/cache/reads").read_dir().unwrap().count(), 0);
}

#[test]
fn a_pack_has_only_what_the_guest_has_read() {
    let here = Workplace::new();
    here.file("p/.gitignore", "ignored\n");
    here.file("p/ignored", "unread words");
    here.file("p/source", "source");
    fs::create_dir(here.path("p/closed")).unwrap();
    fs::set_permissions(here.path("p/closed"), fs::Permissions::from_mode(0o000)).unwrap();
    let ran = exec(&here, "--dir p::. --write --out saved", "cat source; write new 1");
    assert!(ran.code == 0 && ran.stderr.contains("/source") && !ran.stderr.contains("ignored"));
    let pack = packs_in(&here.path("saved")).remove(0);
    assert_eq!(Workplace::new().node(["verify".into(), pack]).code, 0);
    for step in ["cat ignored", "time ignored"] {
        let ran = exec(&here, "--dir p::. --write --out saved", &format!("{step}; remove source"));
        assert!(ran.code == 125 && ran.stderr.contains("--with-sensitive"), "{ran:?}");
        assert!(here.path("p/source").exists());
    }
}

#[test]
fn a_saved_seed_is_private_and_in_no_proof() {
    let here = Workplace::new();
    here.file("tool.wat", tool("random"));
    let line = "exec --out saved tool.wat".split(' ');
    assert!(here.command_after("umask 022", line).output().unwrap().status.success());
    let saved = here.path("saved/tool.wat.observed");
    assert_eq!(saved.metadata().unwrap().permissions().mode() & 0o077, 0);
    assert_eq!(here.run("verify tool.wat saved/tool.wat.proof").stdout, "agree\n");
    fs::remove_file(saved).unwrap();
    assert_eq!(here.run("--data-dir other verify tool.wat saved/tool.wat.proof").code, 2);
}

#[test]
fn each_copy_of_a_proof_is_checked_against_the_directories() {
    let here = Workplace::new();
    for (name, text) in [("p/a", "a"), ("p/.env", "1"), ("p/.key", "2"), ("p/.gitignore", ".*")] {
        here.file(name, text);
    }
    here.file("tool.wat", tool("cat a; time .env; cat .key; random"));
    here.run("exec --dir p::. --allow-secret .key --out saved tool.wat").output();
    fs::copy(here.path("saved/tool.wat.proof"), here.path("alone.proof")).unwrap();
    let line = "proof pack alone.proof --output saved/tool.wat.output --module tool.wat --dir p::. \
        --with-sensitive --out all.zip";
    let packed = Ran::of(here.command_after("umask 022", line.split(' ')));
    assert_eq!(packed.code, 0, "{packed:?}");
    assert_eq!(here.path("all.zip").metadata().unwrap().permissions().mode() & 0o077, 0);
    let copies = [
        "verify alone.proof",
        "--data-dir other verify saved/tool.wat.proof",
        "--data-dir other verify all.zip",
    ];
    let assert_verdicts = |expected: &str| {
        for copy in copies {
            let ran = here.run(&format!("{copy} --module tool.wat --dir p::."));
            assert!(ran.stdout.starts_with(expected), "{copy}: {ran:?}");
        }
    };
    here.file("p/unread", "");
    here.file("p/.env", "withheld");
    assert_verdicts("agree");
    here.file("p/a", "edited");
    assert_verdicts("not comparable: `p/a` differs");
    fs::remove_file(here.path("p/a")).unwrap();
    assert_verdicts("not comparable: `p/a` differs");
}

/// A change of this job or of its result is another world.
#[test]
fn the_questions_and_their_gas_are_the_golden_ones() {
    let here = Workplace::new();
    for name in ["p/a", "p/d/b", "p/d/c", "p/e/f", "p/.git/config", "sdk/h"] {
        here.file(name, name);
    }
    symlink("d/b", here.path("p/link")).unwrap();
    here.file(
        "tool.wat",
        tool(
            "cat link; cat none; time a; list d; list .git; list usr; cat usr/lib/h; rename e g; \
            append a more; write dev/null 1; write tmp/x 1; random; remove d/c",
        ),
    );
    let line = "exec --dir p::. --dir sdk::/usr/lib::ro --reproducible --out saved tool.wat";
    assert!(here.command(line.split(' ')).output().unwrap().status.success());
    let proof = here.run("proof show saved/tool.wat.proof --json").output();
    let proof: serde_json::Value = serde_json::from_str(&proof).unwrap();
    let facts = [&proof["job"]["assets"], &proof["output"], &proof["gas"]];
    assert!(facts.iter().all(|fact| !fact.is_null()), "{proof}");
    let now = facts.map(|fact| format!("{fact}\n")).concat();
    let file = root().join("tests/vectors/process-world-v5.txt");
    if std::env::var_os("BLESS").is_some() {
        fs::write(&file, &now).unwrap();
    }
    assert_eq!(now, fs::read_to_string(file).unwrap());
}

#[test]
fn a_large_program_is_read_only_if_it_runs_or_has_changed() {
    if !require("strace") {
        return;
    }
    let here = Workplace::new();
    // The custom section has an empty name, and 9 MiB in all.
    let section = [&[0, 0x80, 0x80, 0xc0, 4], &vec![0; 9 << 20][..]].concat();
    let opens_program = |said: &str| {
        let mut traced = Command::new("strace");
        traced.args([
            "-f",
            "--quiet=all",
            "-o",
            "calls",
            "-P",
            "large.wasm",
            "--trace=openat",
            precompiled_node(),
        ]);
        traced.args(["--data-dir=node-data", "exec", "large.wasm"]).current_dir(here.path(""));
        assert_eq!(Ran::of(traced).output(), said);
        fs::read_to_string(here.path("calls")).unwrap().contains("openat")
    };
    for said in ["one", "two"] {
        let module = wat::parse_str(tool(&format!("out {said}"))).unwrap();
        let file = here.file("large.wasm", [&module[..], &section].concat());
        fs::File::open(file).unwrap().set_modified(UNIX_EPOCH).unwrap();
        assert!(opens_program(said));
        // A stamp counts only after a tick of the clock.
        assert_eq!(opens_program(said) && opens_program(said), !keeps_stamps(&here.path("")));
    }
}
