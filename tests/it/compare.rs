//! `node compare`, and `node verify` of several guests.

mod accepted;
mod changes;
mod choices;
mod classes;
mod expected;
mod planted;
mod reports;
mod reviewed;
mod search;

use serde_json::{Value, json};

use crate::support::{Ran, Workplace, wasi};

const COPY: &str = "(call $show (call $read))";
const READ: &str = "(drop (call $read))";
const SAY: &str = "(call $say (i32.const 1))";
const SAVE: &str = "(call $save)";
const FAIL: &str = "(call $proc_exit (i32.const 1))";
const RANDOM: &str = "(drop (call $random_get (i32.const 1024) (i32.const 8)))";
const CLOCK: &str = "(drop (call $clock_time_get (i32.const 0) (i64.const 0) (i32.const 1024)))";
const ENDLESS: &str = "(loop (br 0))";
const SHOW: &str = "(call $show (i32.const 8))";

/// Writes `NAME.wat`. `$say` writes `text` to a descriptor, and `$save` to `path`. `$read` puts the
/// input at 1024, `$show` prints from there, and `$has` looks for four bytes there.
fn saving_guest(here: &Workplace, name: &str, text: &str, path: &str, body: &str) {
    let module = format!(
        r#"(import "compute" "proof_commit" (func $commit (param i32))) {}
        (memory (export "memory") 1)
        (data (i32.const 64) "{path}") (data (i32.const 256) "{text}\n")
        (func $span (param i32 i32) (result i32 i32 i32)
          (i32.store (i32.const 8) (local.get 0)) (i32.store (i32.const 12) (local.get 1))
          (i32.const 8) (i32.const 1) (i32.const 16))
        (func $write (param $fd i32) (param $at i32) (param $left i32)
          (loop
            (br_if 1
              (call $fd_write (local.get $fd) (call $span (local.get $at) (local.get $left))))
            (local.set $at (i32.add (local.get $at) (i32.load (i32.const 16))))
            (br_if 0 (local.tee $left (i32.sub (local.get $left) (i32.load (i32.const 16)))))))
        (func $say (param i32) (call $write (local.get 0) (i32.const 256) (i32.const {})))
        (func $show (param i32) (call $write (i32.const 1) (i32.const 1024) (local.get 0)))
        (func $read (result i32)
          (call $span (i32.const 1024) (i32.const 60000)) (drop) (drop) (drop)
          (drop (call $fd_pread (i32.const 0) (i32.const 8) (i32.const 1) (i64.const 0)
            (i32.const 16)))
          (i32.load (i32.const 16)))
        (func $has (param i32) (result i32) (local $at i32)
          (loop
            (if (i32.eq (i32.load offset=1024 (local.get $at)) (local.get 0))
              (then (return (i32.const 1))))
            (local.set $at (i32.add (local.get $at) (i32.const 1)))
            (br_if 0 (i32.lt_u (local.get $at) (i32.load (i32.const 16)))))
          (i32.const 0))
        (func $save
          (drop (call $path_open (i32.const 3) (i32.const 0) (i32.const 64) (i32.const {})
            (i32.const 1) (i64.const 64) (i64.const 0) (i32.const 0) (i32.const 20)))
          (call $say (i32.load (i32.const 20))))
        (func (export "_start") (local $n i32) {body})"#,
        wasi::imports(),
        text.len() + 1,
        path.len()
    );
    here.file(format!("{name}.wat"), format!("(module {module})"));
}

fn guest(here: &Workplace, name: &str, text: &str, body: &str) {
    saving_guest(here, name, text, "out/report.txt", body);
}

/// Returns a body that copies its input, after it has run `body` for one of more than nine bytes.
fn if_long(body: &str) -> String {
    format!(
        "(if (i32.gt_u (local.tee $n (call $read)) (i32.const 9)) (then {body}))
         (call $show (local.get $n))"
    )
}

/// Returns a body that copies its input, after it has run the body of each word that this has.
fn on_words(words: &[(&[u8; 4], &str)]) -> String {
    let test = |(word, body): &(&[u8; 4], &str)| {
        format!("(if (call $has (i32.const {})) (then {body}))", u32::from_le_bytes(**word))
    };
    format!("(call $read) {} (call $show)", words.iter().map(test).collect::<String>())
}

/// Makes `NAME.wat` the interpreter of JavaScript, and returns a script, which it ignores.
fn as_script(here: &Workplace, name: &str) -> String {
    assert_eq!(here.run(&format!("module add {name}.wat --name quickjs")).code, 0);
    here.file(format!("{name}.js"), "");
    format!("{name}.js")
}

/// Returns a place with `copy.wat`, and with three inputs of which one is long.
fn workplace() -> Workplace {
    let here = Workplace::new();
    guest(&here, "copy", "", COPY);
    for (name, text) in [("a", "1\n"), ("b", "2\n"), ("long", "3000000000\n")] {
        here.file(format!("in/{name}.txt"), text);
    }
    here
}

/// Asserts the exit code, and texts on either stream, wherever their lines break.
#[track_caller]
fn says(ran: &Ran, code: i32, texts: &[&str]) {
    let words = ran.stdout.split_whitespace().chain(ran.stderr.split_whitespace());
    let all = words.collect::<Vec<_>>().join(" ");
    let is_right = ran.code == code && texts.iter().all(|text| all.contains(text));
    assert!(is_right, "exit code {}, {texts:?}:\n{}{}", ran.code, ran.stdout, ran.stderr);
}

fn report(here: &Workplace, line: &str) -> Value {
    let ran = here.run(&format!("compare {line} --json"));
    serde_json::from_str(&ran.stdout).unwrap_or_else(|_| panic!("{ran:?}"))
}

const VERIFY: &str = "verify old.wat new.wat in/a.txt --engines wasmi --runs 1 --jobs 1";

#[test]
fn each_product_of_a_guest_is_compared() {
    let here = workplace();
    let say_and_fail = format!("{SAY} {FAIL}");
    let commit = "(call $commit (i32.const 256))";
    let say_and_commit_zeros = format!("{SAY} (call $commit (i32.const 4096))");
    for (old, new, path, aspects) in [
        (&*say_and_fail, &*say_and_fail, "", json!(["output"])),
        (&say_and_commit_zeros, &say_and_commit_zeros, "", json!(["output"])),
        (FAIL, "(call $proc_exit (i32.const 2))", "", json!(["exit-code"])),
        ("", "unreachable", "", json!(["outcome", "exit-code"])),
        (commit, commit, "", json!(["hash"])),
        (SAVE, SAVE, "out/report.txt", json!(["files"])),
        ("", SAVE, "report.txt", json!(["files"])),
    ] {
        saving_guest(&here, "old", "total 10", path, &format!("{READ} {old}"));
        saving_guest(&here, "new", "total 99", path, &format!("{READ} {new}"));
        let found = report(&here, "old.wat new.wat in/a.txt --engines wasmi");
        assert_eq!(found["verdict"], "disagree", "{new}");
        assert_eq!(found["differences"][0]["aspects"], aspects);
        says(&here.run(VERIFY), 1, &["old.wat and new.wat differ in the"]);
    }
    let narrowed = here.run("compare old.wat new.wat in --only output,outcome");
    says(&narrowed, 0, &["exit code, written files, committed hash (--only)"]);
    saving_guest(&here, "new", "", "tmp/scratch", SAVE);
    says(&here.run("compare old.wat new.wat in"), 0, &["files in /tmp"]);
}

#[test]
fn equal_rejections_agree_only_beside_a_success() {
    let here = workplace();
    guest(&here, "old", "too long", &if_long(&format!("(call $say (i32.const 2)) {FAIL}")));
    guest(&here, "new", "", &if_long(FAIL));
    says(&here.run("compare old.wat new.wat in"), 0, &["3 equal (1 rejected"]);
    let idle = here.run("compare old.wat new.wat in/long.txt");
    says(&idle, 2, &["unverifiable: no guest has succeeded", "| too long"]);
    says(&here.run(&VERIFY.replace("a.txt", "long.txt")), 2, &["no guest has succeeded"]);
}

#[test]
fn a_run_at_a_limit_decides_nothing() {
    let here = workplace();
    let greedy = "(drop (memory.grow (i32.const 100))) unreachable";
    for (body, limit) in
        [(ENDLESS, "--gas 1M"), (ENDLESS, "--timeout 200ms"), (greedy, "--memory 1M")]
    {
        guest(&here, "old", "", &if_long(body));
        guest(&here, "new", "other", &if_long(body));
        let ran = here.run(&format!("compare copy.wat old.wat new.wat in {limit} --engines winch"));
        let option = limit.split(' ').next().unwrap();
        says(&ran, 2, &["2 equal, 1 undecided", "for in/long.txt", "unverifiable", option]);
    }
    says(&here.run(&format!("{VERIFY} --gas 100")), 2, &["unverifiable", "`--gas`"]);
    guest(&here, "new", "other", SAY);
    says(&here.run("compare old.wat copy.wat new.wat in/long.txt --memory 1M"), 1, &["disagree"]);
}

#[test]
fn a_dependence_on_a_hidden_input_is_reported() {
    let here = workplace();
    for number in 0..40 {
        here.file(format!("in/{number}.txt"), "short");
    }
    let time_of_file = "(drop (call $fd_filestat_get (i32.const 0) (i32.const 976)))";
    for (body, hidden) in [
        (if_long(RANDOM), "the seed"),
        (format!("{READ} {CLOCK} {SHOW}"), "the time"),
        (format!("{READ} {time_of_file} {SHOW}"), "inodes or file times"),
    ] {
        guest(&here, "old", "debug", &body);
        guest(&here, "new", "release", &body);
        let warning = format!("warning: the result of new.wat depends on {hidden}");
        says(&here.run("compare old.wat new.wat in"), 0, &[&warning, "agree: but only"]);
        says(&here.run(&VERIFY.replace("a.txt", "long.txt")), 0, &[&warning]);
        says(&here.run("verify new.wat in/long.txt --engines wasmi"), 0, &[&warning]);
        let strict = report(&here, "new.wat in --strict");
        assert_eq!(strict["verdict"], "disagree");
        assert_eq!(strict["dependences"].as_array().unwrap().len(), 1);
    }
    // The archive of a tree has the time, too.
    guest(&here, "new", "", &format!("{RANDOM} {CLOCK} (drop (call $read)) {SAVE}"));
    let harmless = report(&here, "new.wat in --strict --output-from tree");
    assert_eq!((&harmless["verdict"], &harmless["warnings"]), (&json!("agree"), &json!([])));
    assert_eq!(harmless["varied"][0], json!({ "name": "seed", "inputs": 43 }));
}

#[test]
fn guests_must_agree_at_any_time_unless_one_is_given() {
    let here = workplace();
    let is_after_2001 = "(i64.gt_u (i64.load (i32.const 1024)) (i64.const 1000000000000000000))";
    guest(&here, "new", "expired", &format!("{CLOCK} (if {is_after_2001} (then {SAY})) {COPY}"));
    says(&here.run("compare copy.wat new.wat in"), 1, &["output with --time 2029-", "+expired"]);
    says(&here.run("compare copy.wat new.wat in --time 1999-01-01T00:00:00Z"), 0, &["warning"]);

    guest(&here, "old", "", COPY);
    guest(&here, "new", "", &format!("{CLOCK} (if {is_after_2001} (then {ENDLESS})) {COPY}"));
    for line in ["compare old.wat new.wat in", "compare new.wat in --strict", VERIFY] {
        let ran = here.run(&format!("{line} --gas 1M"));
        says(&ran, 2, &["unverifiable", "new.wat with --time 2029-"]);
    }
}

#[test]
fn an_option_decides_between_guest_and_input() {
    let here = workplace();
    here.file("in/0.js", "1");
    here.file("a.py", "1");
    here.run("module add copy.wat --name in").output();
    for paths in [
        "copy.wat copy.wat",
        "copy.wat in/a.txt copy.wat",
        "copy.wat in/0.js in/a.txt",
        "copy.wat copy.wat a.py in/a.txt",
        "copy.wat in in/a.txt",
    ] {
        here.run(&format!("compare {paths}")).is_error("--guest");
    }
    says(&here.run("compare --guest in --guest copy.wat in/0.js copy.wat"), 0, &["2 equal"]);
    says(&here.run("compare transcode inference in"), 0, &["4 equal"]);
    here.run("compare in/a.txt in/b.txt").is_error("name the guests first");
    here.run("compare copy.wat missing").is_error("cannot open input `missing`");
    here.run("compare copy.wat in --invoke f").is_error("cannot invoke `f`");
}
