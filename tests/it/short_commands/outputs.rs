//! Outputs of `run` in a pipe and on a terminal.

use std::process::Stdio;

use super::{TEXT, workplace};
use crate::support::fixtures::FAILING;
use crate::support::{Ran, TestNode, blake3, noise, wasi};

/// Returns a program that writes a line to standard output and to two files, as a runtime does.
pub fn writing_files() -> String {
    wasi::program(
        r#"(data (i32.const 8) "\40\00\00\00\03\00\00\00") (data (i32.const 64) "42\n")
        (data (i32.const 100) "out/stdout.txt") (data (i32.const 200) "out/figure.png")
        (func $write (param i32)
          (drop (call $fd_write (local.get 0) (i32.const 8) (i32.const 1) (i32.const 16))))
        (func $create (param i32)
          (drop (call $path_open (i32.const 3) (i32.const 0) (local.get 0) (i32.const 14)
            (i32.const 1) (i64.const 64) (i64.const 0) (i32.const 0) (i32.const 0)))
          (call $write (i32.load (i32.const 0))))
        (func (export "_start")
          (call $write (i32.const 1))
          (call $create (i32.const 100))
          (call $create (i32.const 200)))"#,
    )
}

#[test]
fn a_pipe_gets_the_exact_bytes_from_any_node() {
    let here = workplace();
    let bytes = noise(1, 200_000);
    here.file("noise", &bytes);
    let check = |place: &str| {
        let line = format!("run copy.wat noise --out - {place}");
        let ran = here.command(line.split_whitespace()).output().unwrap();
        assert!(ran.status.success() && ran.stdout == bytes, "{}", Ran::from(ran).stderr);
    };
    check("");
    // Now the store has the proof, but no output.
    let node = TestNode::start_in(&here);
    check("");
    here.file(
        "token",
        here.run("token new shop --permission run --permission upload --save").stdout,
    );
    let (url, key) = (node.url(), here.public_key());
    here.run(&format!("remote add far {url} --key {key} --token-file token --data-dir buyer"));
    check("--on far --data-dir buyer");
    let mut unread = here.command("run copy.wat noise --on far --data-dir buyer".split(' '));
    unread.stdout(std::io::pipe().unwrap().1);
    assert_eq!(Ran::of(unread).code, 141);
    here.run("module upload copy.wat --on far --data-dir buyer").output();
    assert_eq!(here.run("run copy data.txt --out - --on far --data-dir buyer").stdout, TEXT);
    assert!(!here.path("-").exists());
}

#[test]
fn several_outputs_are_printed_in_order() {
    let here = workplace();
    here.file("other/data.txt", "12");
    here.run("run copy.wat data.txt other/data.txt --out -").is(0, "seven geese\n12", "");
    let joined = here.run("run copy.wat other/data.txt data.txt --out -");
    assert_eq!(joined.stdout, "12seven geese\n");
    assert!(joined.stderr.contains("ends without a line break"), "{joined:?}");
}

#[test]
fn failures_and_refusals_stay_out_of_the_pipe() {
    let here = workplace();
    here.file("failing.wat", FAILING);
    for (line, code, stdout, why) in [
        ("run failing.wat data.txt", 1, "", "no such column"),
        ("run copy.wat missing data.txt", 2, TEXT, "cannot open slice `missing`"),
        ("run copy.wat data.txt --json", 2, "", "both write to standard output"),
        ("run copy.wat data.txt data.txt --output-from tree", 2, "", "only one run"),
        ("infer net.onnx data.txt", 2, "", "omit it to print the outputs"),
        ("convert data.txt --to png --proof", 2, "", "standard output takes one new file"),
    ] {
        let ran = here.run(&format!("{line} --out -"));
        assert!((ran.code, &*ran.stdout) == (code, stdout) && ran.stderr.contains(why), "{ran:?}");
    }
    assert!(!here.path("-").exists());
}

#[test]
fn a_tree_prints_as_tar_and_a_script_as_its_text() {
    let here = workplace();
    here.file("files.wat", writing_files());
    let line = "run files.wat data.txt --output-from tree";
    let archive = here.run(&format!("{line} --out -")).stdout;
    assert!(archive.starts_with("figure.png\0"));
    assert!(here.run(line).stdout.starts_with(&blake3(archive)));

    here.file("root/a.py", "");
    here.run("module upload files.wat").output();
    here.run("runtime add mine --module files --root root").output();
    let warning = "warning: `data.txt`: `--out -` omits the files that the script wrote: \
        figure.png; --out DIR saves them\n";
    here.run("run root/a.py data.txt --runtime mine --out -").is(0, "42\n", warning);
}

#[test]
fn a_split_job_prints_its_result() {
    let here = workplace();
    here.file("long", TEXT.repeat(9));
    for reduce in ["", "--reduce copy.wat"] {
        let ran = here.run(&format!("run copy.wat long --split 40 {reduce} --out -"));
        assert!(ran.code == 0 && ran.stdout == TEXT.repeat(9), "{ran:?}");
    }
    assert!(!here.path("-").exists());
}

#[test]
fn a_closed_pipe_ends_silently_but_a_full_disk_is_an_error() {
    let here = workplace();
    for split in ["", "--split 40"] {
        let run = |stdout: Stdio| {
            let line = format!("run copy.wat data.txt --out - {split}");
            Ran::from(here.command(line.split_whitespace()).stdout(stdout).output().unwrap())
        };
        let (_, writer) = std::io::pipe().unwrap();
        let closed = run(writer.into());
        assert!(closed.code == 141 && !closed.stderr.contains("error"), "{closed:?}");
        let full = std::fs::File::options().write(true).open("/dev/full").unwrap();
        run(full.into()).is_error("cannot write to standard output");
    }
}

#[test]
fn a_terminal_shows_a_short_text_or_how_to_get_it() {
    let here = workplace();
    here.file("long", TEXT.repeat(41));
    here.file("binary", b"geese\0");
    let shown = format!("{}  data.txt\n{TEXT}", blake3(TEXT));
    here.on_terminal("run copy.wat data.txt").is(0, &shown, "");
    here.on_terminal("run copy.wat data.txt --out out").is(0, &shown, "");
    for (line, code, said) in [
        ("long", 0, "`--out -` prints it"),
        ("binary", 0, "`--out DIR` saves it"),
        ("long --out out", 0, "the output is in `out/long.output`"),
        ("binary --out -", 2, "redirect standard output"),
        ("data.txt long --no-cache", 0, "  long\n"),
        ("data.txt --json --no-cache", 0, "}\n"),
    ] {
        let ran = here.on_terminal(&format!("run copy.wat {line}"));
        assert!(ran.code == code && ran.stdout.contains(said), "{ran:?}");
        assert!(!ran.stdout.contains("geese"), "{ran:?}");
    }
}

#[test]
fn a_guest_cannot_control_the_terminal() {
    let here = workplace();
    here.file("text", "é\tb\r\n\x1b[2J\u{9b}\r\u{202e}c");
    for options in ["", "--out -", "--out out", "--split 99 --out -"] {
        let ran = here.on_terminal(&format!("run copy.wat text {options}"));
        assert!(ran.stdout.ends_with("é\tb\n\\u{1b}[2J\\u{9b}\\r\\u{202e}c\n"), "{ran:?}");
    }
}
