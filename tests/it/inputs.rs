//! Directories as inputs, and the names of their results. `tests/table/inputs.py` compares the
//! commands with each other, and with Python.

mod origins;
mod unreadable;

use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt as _;

use crate::support::wasi::cat;
use crate::support::{Ran, Workplace, root};

const EARLIER: &str = "earlier results stay under other names";

/// Returns a workplace with `copy.wat`, and with these files, each of which has its path as a line.
fn with_files(files: &str) -> Workplace {
    let here = Workplace::sharing_code();
    here.file("copy.wat", cat("in/slice"));
    for file in files.split_whitespace() {
        here.file(file, format!("{file}\n"));
    }
    here
}

#[track_caller]
fn ends(here: &Workplace, line: &str, code: i32) -> Ran {
    let ran = here.run(line);
    assert_eq!(ran.code, code, "{line}: {ran:?}");
    ran
}

fn read(here: &Workplace, path: &str) -> String {
    fs::read_to_string(here.path(path)).unwrap()
}

#[test]
fn hidden_entries_get_one_note_unless_they_are_named() {
    let here = with_files("a/x a/.git/config b/y b/.gitkeep b/.old/y .c/z");
    let note = "note: the input is taken without `a/.git`, `b/.old`: hidden files and \
        directories need --hidden\n";
    here.run("run copy.wat a b .c --out -").is(0, "a/x\nb/y\n.c/z\n", note);
    here.run("run copy.wat b --exclude y").is_error("need --hidden");
    let ran = ends(&here, "run copy.wat a/x b/y --exclude a --exclude typo --out -", 0);
    assert!(ran.stdout == "b/y\n" && ran.stderr.contains("typo` matches nothing"), "{ran:?}");
}

#[test]
fn equal_names_are_mirrored_and_verified() {
    for (inputs, options) in [("in", ""), ("in/jan in/feb/s", ""), ("in", " --split 4")] {
        let here = with_files("in/jan/s in/feb/s");
        ends(&here, &format!("run copy.wat {inputs} --out out{options}"), 0);
        assert_eq!(read(&here, "out/jan/s.output"), "in/jan/s\n");
        assert_eq!(read(&here, "out/feb/s.output"), "in/feb/s\n");
        ends(&here, "verify copy.wat out in --require-all", 0);
        ends(&here, "proof pack out in --module copy.wat --out all.zip", 0);
        ends(&here, "verify all.zip in --require-all", 0);
        for (from, to) in [("out/jan", "aside"), ("out/feb", "out/jan"), ("aside", "out/feb")] {
            fs::rename(here.path(from), here.path(to)).unwrap();
        }
        ends(&here, "verify copy.wat out in", 2);
    }
}

#[test]
fn mirrored_results_among_the_inputs_are_no_inputs() {
    for out in ["in", "in/out"] {
        let here = with_files("in/jan/s in/feb/s");
        let run = || ends(&here, &format!("run copy.wat in --out {out}"), 0).stdout;
        assert_eq!(run(), run());
    }
}

#[test]
fn a_result_under_its_former_name_stays_with_a_warning() {
    let here = with_files("in/jan/s");
    let run = || ends(&here, "run copy.wat in --out out", 0).stderr;
    assert_eq!([run(), run()], ["", ""]);
    let second = here.file("in/feb/s", "2");
    assert!(run().contains("may be stale: `out/s.proof`;"));
    assert_eq!(read(&here, "out/s.output"), "in/jan/s\n");
    fs::remove_file(second).unwrap();
    assert!(run().contains("may be stale: `out/jan/s.proof`;"));
}

#[test]
fn convert_and_infer_mirror_and_warn_as_run_does() {
    let here = with_files("");
    let digits = |name| fs::read(root().join("examples/digits").join(name)).unwrap();
    here.file("digits.onnx", digits("digits.onnx"));
    for file in ["jan/a.png", "feb/a.png"] {
        here.file(file, digits("drawn-7.png"));
    }
    for (command, out) in [("convert --to jpg", "images"), ("infer digits.onnx", "labels")] {
        let run = |inputs| ends(&here, &format!("{command} {inputs} --out {out}"), 0).stderr;
        assert!(!(run("jan") + &run("jan")).contains(EARLIER), "{command}");
        assert!(run("jan feb").contains(EARLIER), "{command}");
        assert_eq!(fs::read_dir(here.path(out).join("feb")).unwrap().count(), 1);
    }
}

#[test]
fn compare_takes_no_result_of_another_input() {
    let here = with_files("");
    for file in ["in/s", "in/jan/s", "out/s.output"] {
        here.file(file, "same");
    }
    ends(&here, "compare copy.wat in --expected out", 2);
    here.file("out/jan/s.output", "same");
    ends(&here, "compare copy.wat in --expected out", 0);
}

/// The second selection is that of 0.5.0.
#[test]
fn proofs_of_hidden_inputs_verify_without_an_option() {
    for selection in ["--hidden", "--hidden --exclude .env"] {
        let here = with_files("in/a in/.env in/.old/b");
        ends(&here, &format!("run copy.wat in {selection} --out each"), 0);
        ends(&here, "verify copy.wat each in --require-all", 0);
        let refused = ends(&here, "proof pack each in --module copy.wat", 2);
        assert!(refused.stderr.contains("would get hidden inputs"), "{refused:?}");
        ends(&here, "proof pack each in --module copy.wat --hidden", 0);
        ends(&here, &format!("run copy.wat in {selection} --reduce copy.wat --out all"), 0);
        let ran = ends(&here, "verify copy.wat all/in.proof in", 0);
        assert!(ran.stderr.contains("has also read hidden files"), "{ran:?}");
    }
}

#[test]
fn only_the_verifier_can_excuse_a_missing_input() {
    for reduce in ["", " --reduce copy.wat"] {
        let here = with_files("in/a in/b in/c");
        ends(&here, &format!("run copy.wat in --exclude b --out out{reduce}"), 0);
        ends(&here, "verify copy.wat out in --require-all", 2);
        ends(&here, "verify copy.wat out in --require-all --exclude b", 0);
        ends(&here, "proof check out --input in --exclude b", 0);
        ends(&here, "proof pack out in --module copy.wat --exclude b --exclude c", 2);
        here.run("proof pack out --exclude b").is_error("name their directory");
    }
}

#[test]
fn a_pack_refuses_two_names_that_would_become_one() {
    let here = with_files("");
    for name in [b"in/\xfe", b"in/\xff"] {
        here.file(OsStr::from_bytes(name), name);
    }
    ends(&here, "run copy.wat in --out out --json", 0);
    here.run("proof pack out in --module copy.wat").is_error("in the pack; rename one");
}

#[test]
fn a_proof_of_another_node_keeps_its_output() {
    let here = with_files("a");
    ends(&here, "run copy.wat a --out own", 0);
    ends(&here, "--data-dir other run copy.wat a --out out", 0);
    here.file("a", "changed");
    ends(&here, "run copy.wat a --out out", 2);
    assert_eq!(read(&here, "out/a.output"), "a\n");
}
