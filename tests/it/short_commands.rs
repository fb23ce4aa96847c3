//! Programs as paths of `run`, `verify` and `module upload`.

mod outputs;
mod repeats;
mod standard_input;

use compute_sandbox::digest::Digest;

use crate::support::fixtures::{COPY, returning, returning_wasm};
use crate::support::{Workplace, blake3};

const TEXT: &str = "seven geese\n";
const ONCE: &str = "--engines wasmi --runs 1 --jobs 1";

fn workplace() -> Workplace {
    let here = Workplace::new();
    here.file("copy.wat", COPY);
    here.file("data.txt", TEXT);
    here
}

#[test]
fn a_first_path_that_is_a_module_is_the_program() {
    let here = workplace();
    here.file("COPY.WAT", COPY);
    here.file("transcode-copy.wat", COPY);
    here.file("list", "data.txt\n");
    here.file("in/a", TEXT);
    here.file("bare", returning_wasm(0));
    here.run("module add copy.wat --name stored").output();
    here.run("module add bare --name copy.wat").output();
    for paths in [
        "copy.wat data.txt",
        "COPY.WAT data.txt",
        "stored data.txt",
        "transcode-copy.wat data.txt",
        "transcode-copy.wat in",
        "transcode-copy.wat --files-from list",
    ] {
        assert_eq!(here.run(&format!("run {paths} --out -")).output(), TEXT, "{paths}");
    }
    here.run("run bare").is(0, &format!("{}  bare\n", blake3("")), "");
    for (paths, why) in [
        ("data.txt copy.wat", "name it first"),
        ("missing.wasm data.txt", "nor a file `missing.wasm`"),
        ("sotred data.txt", "no module `sotred` is stored"),
        ("python a.py data.txt", "name only the script"),
        ("copy.wat data.txt --invoke f", "cannot invoke `f`"),
        ("data.txt --invoke f", "--invoke needs a component"),
    ] {
        here.run(&format!("run {paths}")).is_error(why);
    }
}

#[test]
fn a_script_as_first_path_runs_and_verifies() {
    let here = workplace();
    here.run("module add copy.wat --name python").output();
    here.run("module add copy.wat --name quickjs").output();
    for (script, option) in [("a.py", "python"), ("tool", "python"), ("a.js", "javascript")] {
        here.file(script, "#!/usr/bin/env python3\n");
        let job = |line: String| here.run(&line).json()[0]["job"].clone();
        let short = job(format!("run {script} data.txt --json --out out"));
        assert_eq!(short["world"]["asset_names"][0], script);
        assert_eq!(short, job(format!("run --{option} {script} data.txt --json")));
        let verify = format!("verify {script} out/data.txt.proof data.txt");
        here.run(&verify).is(0, "agree\n", "");
        here.file(script, "#!/usr/bin/python\n");
        assert!(here.run(&verify).stdout.starts_with("not comparable"));
    }
    here.run("verify a.py data.txt").is_error("run it with --out DIR");
}

#[test]
fn a_program_stays_a_slice_where_that_works() {
    let here = workplace();
    for name in ["transcode.wat", "inference.py", "in/transcode.slice"] {
        here.file(name, COPY);
    }
    for (line, slices) in [
        ("transcode.wat", &["transcode.wat"][..]),
        ("inference.py in", &["inference.py", "in/transcode.slice"]),
        ("--workload transcode copy.wat", &["copy.wat"]),
        ("--module copy.wat transcode.wat --out out", &["transcode.wat"]),
    ] {
        let ran = here.run(&format!("run {line}"));
        let lines: String = slices.iter().map(|it| format!("{}  {it}\n", blake3(COPY))).collect();
        assert_eq!(ran.stderr.contains("is taken as a slice"), !line.starts_with("--"));
        assert_eq!((ran.code, ran.stdout), (0, lines));
    }
    let verify = "verify out/transcode.wat.proof transcode.wat --module copy.wat";
    here.run(verify).is(0, "agree\n", "");
    let compared = here.run(&format!("verify transcode.wat --module copy.wat {ONCE}")).output();
    assert!(compared.contains(&blake3(COPY)[..8]), "{compared}");
}

#[test]
fn verify_takes_the_paths_of_run() {
    let here = workplace();
    here.file("other.wat", returning(0));
    let hash = here.run("run copy.wat data.txt --out out").output();
    assert!(here.run(&format!("verify copy.wat data.txt {ONCE}")).output().contains(&hash[..8]));
    here.run("verify copy.wat out/data.txt.proof data.txt").is(0, "agree\n", "");
    let other = here.run("verify other.wat out/data.txt.proof data.txt");
    assert!(other.stdout.starts_with("not comparable"), "{other:?}");
    here.run("verify data.txt copy.wat").is_error("name it first");
}

#[test]
fn verify_compares_the_guests_of_a_shell_pattern() {
    let here = workplace();
    here.file("a/g.wat", COPY);
    here.file("b/g.wat", returning(0));
    for form in ["* data.txt", "data.txt *", "data.txt --module *", "--module * data.txt"] {
        let ran = here.run(&format!("verify {} {ONCE}", form.replace('*', "a/g.wat b/g.wat")));
        let differs = "differs: a/g.wat and b/g.wat differ in the proof\n";
        assert!(ran.code == 1 && ran.stderr.starts_with(differs), "{form}: {ran:?}");
    }
    here.run("verify a/g.wat b/g.wat").is_error("also name a slice");
}

#[test]
fn upload_names_a_module_after_its_file() {
    let here = Workplace::new();
    let wasm = returning_wasm(0);
    let upload = |file: &str| {
        here.file(file, &wasm);
        here.node(["module", "upload", file])
    };
    let line = |name| format!("{}  {name}\n", Digest::of(&wasm));
    upload("dist/words.wasm").is(0, &line("words"), "");
    upload("Word Count.v2.WASM").is(0, &line("word-count.v2"), "");
    for file in ["-", "python.wasm", "image.wasm", "zähler.wasm", ".wasm"] {
        upload(file).is_error("give a --name");
    }
    here.run("module upload image.wasm --name mine").is(0, &line("mine"), "");
    assert!(here.run("module list").output().ends_with("  mine word-count.v2 words\n"));
}

#[test]
fn a_second_run_skips_its_earlier_results() {
    let here = workplace();
    for (top, out) in [("a", "./a/out"), ("b", "b")] {
        here.file(format!("{top}/notes"), TEXT);
        here.file(format!("{top}/out/notes.txt"), "an input beside the results");
        let line = format!("run copy.wat {top} --out {out}");
        let first = here.run(&line).output();
        assert_eq!(first.lines().count(), 2);
        let note = format!("note: skipping 4 files of earlier results in `{out}`\n");
        here.run(&line).is(0, &first, &note);
    }
    here.run("run copy.wat a/out/notes.output --out a/out").output();
}
