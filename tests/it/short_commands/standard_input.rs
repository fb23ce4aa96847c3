//! `run` without a named input.

use std::io::{Read as _, Write as _};

use super::{TEXT, workplace};
use crate::support::fixtures::{COPY, FAILING, writing};
use crate::support::{Ran, TestNode, Workplace, root, wasi};

/// A guest that outputs the length of its slice, and reads nothing.
const LENGTH: &str = r#"(module
    (import "compute" "input_len" (func $input_len (result i64)))
    (import "compute" "output_write" (func $output_write (param i32 i32)))
    (memory (export "memory") 1)
    (func (export "run") (result i32)
        (i64.store (i32.const 0) (call $input_len))
        (call $output_write (i32.const 0) (i32.const 8))
        (i32.const 0)))"#;

/// Runs `guest.wat` behind a pipe with [`TEXT`], and also returns what it has left there.
fn piped(here: &Workplace, options: &str) -> (Ran, String) {
    let (mut reader, mut writer) = std::io::pipe().unwrap();
    writer.write_all(TEXT.as_bytes()).unwrap();
    drop(writer);
    let mut command = here.command(format!("run guest.wat {options}").split_whitespace());
    command.stdin(reader.try_clone().unwrap());
    let (ran, mut left) = (Ran::of(command), String::new());
    reader.read_to_string(&mut left).unwrap();
    (ran, left)
}

#[test]
fn a_guest_that_uses_its_slice_gets_standard_input() {
    let here = workplace();
    let words = std::fs::read(root().join("guest-workloads/dist/word-count-rust.wasm")).unwrap();
    for with_node in [false, true] {
        let _node = with_node.then(|| TestNode::start_in(&here));
        for guest in [COPY.into(), LENGTH.into(), wasi::cat("in/slice").into(), words.clone()] {
            here.file("guest.wat", guest);
            let expected = here.run("run guest.wat data.txt --out -").output();
            let (ran, left) = piped(&here, "--out -");
            assert_eq!((ran.output(), left), (expected.clone(), String::new()));
            let mut from_file = here.command(["run", "guest.wat", "--out", "-"]);
            from_file.stdin(std::fs::File::open(here.path("data.txt")).unwrap());
            assert_eq!(Ran::of(from_file).output(), expected);
        }
    }
    piped(&here, "--out out").0.output();
    here.run("verify guest.wat out/guest.wat.proof data.txt").is(0, "agree\n", "");
}

#[test]
fn any_other_guest_leaves_standard_input_alone() {
    let here = workplace();
    // Interpreters ask for the length, and for random bytes.
    let starting = wasi::program(
        r#"(data (i32.const 8) "\40\00\00\00\08\00\00\00")
        (func (export "_start")
          (drop (call $fd_filestat_get (i32.const 0) (i32.const 128)))
          (drop (call $random_get (i32.const 64) (i32.const 8)))
          (drop (call $fd_write (i32.const 1) (i32.const 8) (i32.const 1) (i32.const 16))))"#,
    );
    for guest in [writing(3), FAILING.to_owned(), starting] {
        here.file("guest.wat", guest);
        let alone = here.run("run guest.wat");
        assert_eq!(piped(&here, ""), (alone, TEXT.to_owned()));
    }
}

#[test]
fn a_repeat_needs_no_trial() {
    let here = workplace();
    let counting = "(func (export \"_start\") (local i32) (loop (br_if 0 (i32.lt_u
        (local.tee 0 (i32.add (local.get 0) (i32.const 1))) (i32.const 200000000)))))";
    here.file("guest.wat", wasi::program(counting));
    here.run("run guest.wat --out out");
    // A trial would not end in this time, and the guest would then get the input.
    for options in ["", "--timeout 1ms"] {
        let (ran, left) = piped(&here, options);
        assert_eq!((ran.code, &*left), (0, TEXT), "{ran:?}");
    }
}

#[test]
fn only_a_pipe_that_can_give_bytes_needs_a_trial() {
    for (text, is_open) in [("", false), ("", true), (TEXT, false), (TEXT, true)] {
        let here = workplace();
        here.file("guest.wat", writing(3));
        here.run("run guest.wat").output();
        let (mut reader, mut writer) = std::io::pipe().unwrap();
        writer.write_all(text.as_bytes()).unwrap();
        let _writer = is_open.then_some(writer);
        let has_ended = !is_open && text.is_empty();
        if has_ended {
            // A process that another test starts can hold the writer for a moment.
            reader.read_to_end(&mut Vec::new()).unwrap();
        }
        let mut command = here.command(["run", "guest.wat"]);
        command.stdin(reader);
        Ran::of(command).output();
        // A trial leaves its mark there.
        let has_tried = here.path("node-data/state/made").exists();
        assert_eq!(has_tried, !has_ended, "{text:?}, open: {is_open}");
    }
}
