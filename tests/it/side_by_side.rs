//! No command waits for another command's guest, network or reader.

mod flushes;

use std::collections::HashSet;
use std::io::{Read as _, Write as _};
use std::process::{Child, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::support::fixtures::{COPY, ENDLESS, returning};
use crate::support::kernel::intercept;
use crate::support::{Ran, Workplace, blake3, noise, root, wait_until};

/// A command whose pipes the test has. It is killed on drop.
struct Started(Option<Child>);

impl Started {
    fn new(here: &Workplace, line: &str) -> Self {
        let mut command = here.command(line.split(' '));
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        Self(Some(command.spawn().unwrap()))
    }

    fn child(&mut self) -> &mut Child {
        self.0.as_mut().unwrap()
    }

    fn is_running(&mut self) -> bool {
        self.child().try_wait().unwrap().is_none()
    }

    /// Waits for a command whose output fits in its pipe.
    #[track_caller]
    fn end(mut self) -> Ran {
        wait_until("the end of the command", || !self.is_running());
        self.0.take().unwrap().wait_with_output().unwrap().into()
    }
}

impl Drop for Started {
    fn drop(&mut self) {
        if let Some(child) = &mut self.0 {
            let _ = child.kill().and_then(|()| child.wait());
        }
    }
}

fn workplace() -> Workplace {
    let here = Workplace::new();
    here.file("copy.wat", COPY);
    here.file("small", "text");
    here
}

/// Asserts that a command on each store succeeds while `slow` goes on, and that `slow` still keeps
/// those out that need the directory alone.
#[track_caller]
fn assert_blocks_nobody(here: &Workplace, slow: &mut Started) {
    for line in [
        "module upload copy.wat",
        "run copy small --no-cache --out out",
        "list",
        "courier send small alice",
        "courier list --acked",
        "courier fsck",
        "price offer 5",
        "account list",
        "backup copy",
    ] {
        let ran = Started::new(here, line).end();
        assert_eq!(ran.code, 0, "{line}: {ran:?}");
    }
    std::fs::remove_dir_all(here.path("copy")).unwrap();
    here.run("fsck --repair").is_error("let other commands end");
    assert!(slow.is_running());
}

fn at_once(here: &Workplace, line: impl Fn(u64) -> String) -> Vec<Ran> {
    let started = Vec::from_iter((0..16).map(|number| Started::new(here, &line(number))));
    started.into_iter().map(Started::end).collect()
}

#[test]
fn nobody_waits_for_a_guest() {
    let here = workplace();
    here.file("endless.wat", ENDLESS);
    let mut slow = Started::new(&here, "run endless.wat small --gas 1e15 --timeout 1h");
    wait_until("the node", || here.path("node-data/state/node.key").exists());
    assert_blocks_nobody(&here, &mut slow);
}

#[test]
fn nobody_waits_for_a_reader() {
    let here = Workplace::in_memory();
    here.file("copy.wat", COPY);
    here.file("small", "text");
    here.file("large", noise(1, 500_000));
    let files = Vec::from_iter((0..400).map(|number| format!("in/{number:0200}")));
    files.iter().for_each(|file| drop(here.file(file, file)));
    let send = format!("courier send --json --files {}", files.join(" "));
    for line in [
        "run copy.wat large --out -",
        "run copy.wat in --json",
        "list --json --max 400",
        &send,
        "courier list --json",
    ] {
        let mut slow = Started::new(&here, line);
        let mut output = slow.child().stdout.take().unwrap();
        output.read_exact(&mut [0]).unwrap();
        assert_blocks_nobody(&here, &mut slow);
        output.read_to_end(&mut Vec::new()).unwrap();
        assert_eq!(slow.end().code, 0);
    }
    assert_eq!(here.run("courier list --json").json().len(), 401);
}

#[test]
fn nobody_waits_for_the_writer_of_a_bundle() {
    let here = workplace();
    let bundle = noise(1, 500_000);
    let mut slow = Started::new(&here, "courier send -");
    let mut input = slow.child().stdin.take().unwrap();
    input.write_all(&bundle).unwrap();
    assert_blocks_nobody(&here, &mut slow);
    drop(input);
    slow.end().output();
    assert!(here.run("courier list --json").stdout.contains(&blake3(bundle)));
}

#[test]
fn first_commands_make_one_key_and_compile_once() {
    let here = workplace();
    (0..16).for_each(|number| drop(here.file(format!("{number}"), format!("{number}"))));
    // The optimising compiler takes so long for this module that the commands overlap.
    here.config("modules.tiering = false");
    let words = std::fs::read(root().join("guest-workloads/dist/word-count-rust.wasm")).unwrap();
    here.file("words.wasm", words);
    let stored_codes = Arc::new(AtomicUsize::new(0));
    let counted = stored_codes.clone();
    // Code gets its time before it gets its name.
    let count = move |call: &libc::seccomp_notif| {
        let file =
            std::fs::read_link(format!("/proc/{}/fd/{}", call.pid, call.data.args[0])).ok()?;
        counted.fetch_add(file.to_str()?.contains("/cache/.new-").into(), Ordering::Relaxed);
        None
    };
    let run_all = || at_once(&here, |number| format!("run words.wasm {number} --out out"));
    let all = intercept(&[libc::SYS_utimensat], count, run_all).unwrap();
    assert!(all.iter().all(|ran| ran.code == 0), "{all:?}");
    assert_eq!(stored_codes.load(Ordering::Relaxed), 1);
    assert_eq!(here.run("list --json").json().len(), 16);
    let proofs = Vec::from_iter((0..16).map(|number| format!("out/{number}.proof"))).join(" ");
    here.run(&format!("proof validate --signer {} {proofs}", here.public_key())).output();
}

#[test]
fn changes_at_once_are_all_kept() {
    let here = workplace();
    (0..16).for_each(|number| drop(here.file(format!("m{number}.wat"), returning(number))));
    here.run("token new till --permission run --account shop --save --json").json();
    for (change, list) in [
        ("module upload m#.wat", "module list --json"),
        ("price offer 1#", "price history --json"),
        ("courier send m#.wat", "courier list --json"),
        ("account deposit shop 1 --reference m#.", "account export"),
    ] {
        let all = at_once(&here, |number| change.replace('#', &number.to_string()));
        assert!(all.iter().all(|ran| ran.code == 0), "{all:?}");
        // The export has a header, and two lines for each entry.
        let lines = if list == "account export" { 33 } else { 16 };
        assert_eq!(here.run(list).stdout.lines().count(), lines, "{list}");
    }
    here.run("fsck").output();
}

#[test]
fn equal_commands_at_once_all_succeed() {
    let here = workplace();
    (0..30).for_each(|number| drop(here.file(format!("folder/{number}"), format!("{number}"))));
    here.run(&format!("courier peer add dora {} --default", Workplace::new().public_key()))
        .output();
    for line in ["run copy.wat folder --out out", "courier send folder --incremental"] {
        let all = at_once(&here, |_| line.to_owned());
        assert!(all.iter().all(|ran| ran.code == 0), "{all:?}");
    }
    assert_eq!(
        ["list --json --max 99", "courier list --json"].map(|it| here.run(it).json().len()),
        [30, 1]
    );
}

#[test]
fn equal_jobs_of_many_parts_take_turns() {
    let here = workplace();
    here.file("lines", "one\ntwo\nthree\n".repeat(4));
    here.file("lake.mp4", std::fs::read(root().join("examples/videos/lake.mp4")).unwrap());
    let split = ["run", "copy.wat", "lines", "--split", "16", "--out", "out"];
    let convert = ["convert", "lake.mp4", "--to", "webm 96 to=1s", "--proof", "--out", "out"];
    for words in [split, convert] {
        std::thread::scope(|scope| {
            for started in [(); 3].map(|()| scope.spawn(|| here.node(words))) {
                let ran = started.join().unwrap();
                assert_eq!(ran.code, 0, "{ran:?}");
            }
        });
    }
    assert_eq!(here.run("verify out/lines.proof lines --module copy.wat").code, 0);
    assert_eq!(here.path("out").read_dir().unwrap().count(), 4, "two outputs and their proofs");
}

#[test]
fn one_of_several_jobs_gets_an_id() {
    let here = workplace();
    (0..16).for_each(|number| drop(here.file(format!("{number}"), format!("{number}"))));
    let run_all = || at_once(&here, |number| format!("run copy.wat {number} --id same"));
    let (done, refused): (Vec<_>, Vec<_>) =
        run_all().into_iter().chain(run_all()).partition(|ran| ran.code == 0);
    assert_eq!(done.iter().map(|ran| &ran.stdout).collect::<HashSet<_>>().len(), 1, "{done:?}");
    assert!(refused.iter().all(|ran| ran.stderr.contains("already stands for")), "{refused:?}");
}
