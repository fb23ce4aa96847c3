//! `compare --search` and `--coverage`.

use std::collections::BTreeSet;
use std::fs;
use std::process::Stdio;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use super::choices::NAN;
use super::planted::build;
use super::{
    CLOCK, ENDLESS, FAIL, RANDOM, SAVE, SAY, SHOW, as_script, guest, on_words, report, says,
    workplace,
};
use crate::support::{Workplace, require, root, size, wait_until};

/// Returns the kind and the content of each finding.
pub fn findings(here: &Workplace, report: &Value) -> Vec<String> {
    let describe = |finding: &Value| {
        let bytes = fs::read(here.path(finding["path"].as_str().unwrap())).unwrap();
        format!("{} {}", finding["kind"].as_str().unwrap(), bytes.escape_ascii())
    };
    let mut all: Vec<_> =
        report["search"]["findings"].as_array().unwrap().iter().map(describe).collect();
    all.sort();
    all
}

pub fn names_in(here: &Workplace, directory: &str) -> BTreeSet<std::ffi::OsString> {
    fs::read_dir(here.path(directory)).unwrap().map(|it| it.unwrap().file_name()).collect()
}

#[test]
fn each_cause_is_reported_once_with_any_number_of_jobs() {
    let here = workplace();
    let words = [(b"ONE!", SAY), (b"two?", SAY), (b"oops", "unreachable"), (b"spin", ENDLESS)];
    guest(&here, "new", "odd", &on_words(&words));
    let search = |options: &str| report(&here, &format!("copy.wat new.wat in --gas 2M {options}"));
    let expected = ["costly spin", "difference ONE!", "difference two?", "trap oops"];
    let runs = ["--jobs 1", "--jobs 5", "--search-seed 1"].map(|option| {
        let _ = fs::remove_dir_all(here.path("found"));
        let found = search(&format!("--search=6000 --corpus found {option}"));
        assert_eq!(findings(&here, &found), expected);
        assert_eq!(found["differences"].as_array().unwrap().len(), 4);
        (names_in(&here, "found"), found)
    });
    assert_eq!(runs[0], runs[1]);
    assert_ne!(runs[0].0, runs[2].0);

    let resumed = search("--search=0 --corpus found");
    assert_eq!(findings(&here, &resumed), expected);
    assert_eq!(
        (&resumed["coverage"], &names_in(&here, "found")),
        (&runs[2].1["coverage"], &runs[2].0)
    );
    let named = search("found --search=0 --corpus found");
    assert_eq!([&named["inputs"], &named["search"]], [&resumed["inputs"], &resumed["search"]]);
    here.file("found/202701020000.txt", "a seed with a name of twelve digits");
    assert!(search("found --search=0 --corpus found")["inputs"].to_string().contains("20270102"));
    let path = resumed["search"]["findings"][0]["path"].as_str().unwrap();
    here.file(path, "oops, my note");
    let ran = here.run("compare copy.wat new.wat in --gas 2M --search=0 --corpus found");
    says(&ran, 2, &["has been changed", "disagree"]);
    assert_eq!(fs::read(here.path(path)).unwrap(), b"oops, my note");
}

#[test]
fn a_finding_is_not_shrunk_into_another_cause() {
    let here = workplace();
    // For any single byte, this prints nothing, and takes no other branch.
    let length = "(local.tee $n) (i32.mul (i32.ne (local.get $n) (i32.const 1))) (call $show)";
    guest(&here, "new", "odd", &on_words(&[(b"word", SAY)]).replace("(call $show)", length));
    let found = findings(&here, &report(&here, "copy.wat new.wat in --search=2000"));
    assert!(found.len() == 2 && found.contains(&"difference word".to_owned()), "{found:?}");
}

#[test]
fn a_difference_is_not_reported_again_as_costly() {
    let here = workplace();
    let is_long = "(i32.gt_u (i32.load (i32.const 16)) (i32.const 9))";
    let odd = format!("(if {is_long} (then {ENDLESS})) {SAY}");
    guest(&here, "new", "odd", &on_words(&[(b"word", &odd)]));
    let found = report(&here, "copy.wat new.wat in --search=1000 --gas 2M");
    assert_ne!(found["search"]["stopped"], 0);
    assert_eq!(findings(&here, &found), ["difference word"]);
}

#[test]
fn one_guest_is_searched_for_traps_and_costly_inputs() {
    let here = workplace();
    let count = "(local.tee $n (i32.add (local.get $n) (i32.const 1)))";
    let slow = format!("(loop (br_if 0 (i32.ne {count} (i32.const 20000000))))");
    for (body, code, texts) in [
        ("(drop (call $has (i32.load (i32.const -1))))", 1, ["a trap in one.wat", "0: _start"]),
        (ENDLESS, 2, ["a run is stopped", ": \"word\""]),
        (&slow, 0, ["far more than any seed", ": \"word\""]),
        (FAIL, 0, ["agree: no trap in 500 inputs", "- save: 1 of 1"]),
    ] {
        guest(&here, "one", "", &on_words(&[(b"word", body)]));
        says(&here.run("compare one.wat in --search=500 --gas 200M --engines winch"), code, &texts);
    }
    let line = "compare one.wat copy.wat in --search=500";
    says(&here.run(line), 1, &["\"word\""]);
    for option in ["--ignore-rejected", "--search-bytes 3"] {
        says(&here.run(&format!("{line} {option}")), 0, &["agree: no difference in "]);
    }
    guest(&here, "idle", "usage", SAY);
    says(&here.run("compare idle.wat /dev/null --search=50"), 2, &["no guest reads"]);
    // A loop that ends does not hide one that does not.
    guest(&here, "both", "", &on_words(&[(b"s\0\0\0", &slow), (b"spin", ENDLESS)]));
    says(
        &here.run("compare both.wat in --search=500 --gas 200M --engines winch"),
        2,
        &["\"spin\""],
    );
    says(&here.run("compare one.wat in --coverage"), 0, &["- has: 1 of"]);
    here.run(&format!("{line} --memory 64KiB")).is_error("raise --memory");
    here.run(&format!("{line} --corpus in/a.txt")).is_error("cannot write to the corpus");
}

/// The guests change between the days, so that the corpus has inputs of other builds.
#[test]
fn a_search_is_as_strict_as_a_comparison_of_its_corpus() {
    let rank = |report: &Value| {
        ["agree", "unverifiable", "disagree"]
            .iter()
            .position(|it| report["verdict"] == *it)
            .unwrap()
    };
    let odd =
        format!("{RANDOM} (if (i32.and (i32.load (i32.const 1024)) (i32.const 1)) (then {SAY}))");
    let bodies = ["", "", RANDOM, CLOCK, &odd, SAY, FAIL, ENDLESS, "unreachable"];
    let mut objections = 0;
    for seed in 0..size(6, 60) {
        let (here, mut rng) = (workplace(), fastrand::Rng::with_seed(seed));
        for inputs in [1_500, 0] {
            let [old, new, both] = [(); 3].map(|()| rng.choice(bodies).unwrap());
            let new = if rng.u8(..3) == 0 { new } else { old };
            guest(&here, "old", "odd", &on_words(&[(b"word", old), (b"both", both)]));
            guest(&here, "new", "odd", &on_words(&[(b"word", new), (b"both", both)]));
            let strictness = rng.choice(["--strict", "--strict --require-all", ""]).unwrap();
            let old = if seed % 3 == 0 { as_script(&here, "old") } else { "old.wat".to_owned() };
            let line = format!("{old} new.wat in --engines winch --gas 2M {strictness}");
            let search = report(&here, &format!("{line} --search={inputs} --corpus kept"));
            let plain = report(&here, &line.replace(" in ", " in kept "));
            assert!(rank(&search) >= rank(&plain), "seed {seed}:\n{search}\n{plain}");
            objections += rank(&plain);
        }
    }
    assert!(objections > 5);
}

#[test]
fn a_dependence_of_rare_inputs_is_found() {
    let here = workplace();
    for (body, on) in [(RANDOM, "seed"), (CLOCK, "time"), (NAN, "nan")] {
        guest(&here, "tie", "", &on_words(&[(b"word", &format!("{body} {SHOW}"))]));
        let line = "tie.wat in --search=500 --engines winch";
        let found = report(&here, line);
        assert_eq!(
            (&found["verdict"], &found["dependences"][0]["on"]),
            (&json!("disagree"), &json!(on))
        );
        assert!(findings(&here, &found)[0].starts_with("dependence"), "{found}");
    }
}

/// All inputs read random bytes, and only one in the corpus differs with another seed.
#[test]
fn a_script_gets_other_seeds_on_all_kept_inputs() {
    let here = workplace();
    let random = "(drop (call $random_get (i32.const 512) (i32.const 1)))";
    let is_odd = "(i32.and (i32.load (i32.const 512)) (i32.const 1))";
    let odd = format!("(if {is_odd} (then {SAY}))");
    guest(&here, "old", "odd", &format!("{random} {}", on_words(&[(b"word", &odd)])));
    guest(&here, "new", "odd", &format!("{random} {}", on_words(&[(b"word", "")])));
    let script = as_script(&here, "old");
    let line = format!("compare {script} new.wat in --search=1500 --engines winch --sample 1");
    says(&here.run(&line), 1, &["differ in the output with --seed", "\"word\""]);
}

#[test]
fn a_minimal_corpus_has_the_same_coverage() {
    let here = workplace();
    guest(&here, "one", "", &on_words(&[(b"word", SAY), (b"more", SAVE)]));
    for number in 0..200 {
        here.file(format!("in/{number}.txt"), format!("word {number}"));
    }
    here.file("in/rare.txt", "more");
    let coverage = |inputs: &str| {
        report(&here, &format!("one.wat {inputs} --engines winch"))["coverage"].take()
    };
    assert_eq!(coverage("in --minimize small"), coverage("small --coverage"));
    assert!(names_in(&here, "small").len() < 12);
    here.run("compare one.wat in --minimize small").is_error("is not empty");
}

/// The search stops both long runs before the branch in which they differ.
#[test]
fn a_minimal_corpus_keeps_the_files_that_were_stopped() {
    let here = workplace();
    let count = "(local.tee $n (i32.add (local.get $n) (i32.const 1)))";
    let slow = format!("(loop (br_if 0 (i32.ne {count} (i32.const 20000000))))");
    guest(&here, "one", "", &on_words(&[(b"slow", &slow), (b"more", SAVE)]));
    here.file("kept/a", "slow");
    here.file("kept/b", "slow more");
    let coverage = |inputs: &str| {
        report(&here, &format!("one.wat {inputs} --engines winch"))["coverage"].take()
    };
    coverage("in --corpus kept --minimize small");
    assert_eq!(coverage("small --coverage"), coverage("in kept --coverage"));
}

#[test]
fn an_interrupt_leaves_no_partial_minimal_corpus() {
    let here = workplace();
    guest(&here, "one", "", &on_words(&[(b"spin", ENDLESS)]));
    here.file("in/spin.txt", "spin");
    let line = "compare one.wat in --minimize small --timeout 3s --gas 1000G --engines winch";
    let child = here.command(line.split(' ')).stdout(Stdio::piped()).spawn().unwrap();
    wait_until("a confined worker", || confined_worker(child.id()).is_some());
    kill_process(Pid::from_child(&child), Signal::INT).unwrap();
    let said = String::from_utf8(child.wait_with_output().unwrap().stdout).unwrap();
    assert!(said.contains("nothing, because") && names_in(&here, "small").is_empty(), "{said}");
}

/// Without its hints, each of these needs far more than 100,000 inputs.
#[test]
fn branch_tables_and_changed_data_guide_the_search() {
    let here = workplace();
    let step = |inner: String, (at, case): (usize, &u32)| {
        let index =
            format!("(i32.sub (i32.load offset={} (i32.const 1024)) (i32.const {case}))", 4 * at);
        format!("(block (block (br_table 0 1 {index})) {inner})")
    };
    let tables = [0x5eed_c0de, 0x1bad_f00d].iter().enumerate().fold(SAY.to_owned(), step);
    guest(&here, "new", "odd", &format!("(call $read) {tables} (call $show)"));
    here.file("seed", "abcdefgh");
    let search = |old| report(&here, &format!("{old} new.wat seed --search=5000 --engines winch"));
    assert_eq!(search("copy.wat")["verdict"], "disagree");

    // A subtraction records no operands.
    let is_word = "(i32.eqz (i32.sub (i32.load (i32.const 1024)) (i32.load (i32.const 256))))";
    let body = format!("(call $read) (if {is_word} (then {FAIL})) (call $show)");
    guest(&here, "old", "\\00\\81\\93\\a5", &body);
    guest(&here, "new", "\\00\\81\\93\\b7", &body);
    assert_eq!(search("old.wat")["verdict"], "disagree");
}

#[test]
fn the_strings_of_a_component_guide_the_search() {
    if !require("wasm32-wasip2") {
        return;
    }
    let here = Workplace::new();
    here.file("seed", "plain");
    // Only the sum of all differences is compared.
    let source = r#"fn main() {
        let text = std::io::read_to_string(std::io::stdin()).unwrap_or_default();
        let word = std::hint::black_box("zucchini!").bytes().zip(text.bytes().chain([0; 9]));
        assert!(word.map(|(one, other)| one.abs_diff(other) as u32).sum::<u32>() != 0);
    }"#;
    build(&here, "word", source, "-O");
    let found = report(&here, "word.wasm seed --search=10000 --engines winch");
    assert_eq!(findings(&here, &found), ["trap zucchini!"]);
}

#[test]
fn the_arguments_of_a_function_keep_their_types() {
    let here = Workplace::new();
    for (vector, function, seed) in [
        ("link-v2-parts.wat", "echo", "not JSON"),
        ("link-v2-parts.wat", "echo-shape", "\"none\""),
        ("link-v2-parts.wat", "boxed", "{\"number\": 1}"),
        ("link-v3-map.wat", "echo", "[{\"1\": {}}]"),
    ] {
        here.file("app.wat", fs::read(root().join("tests/vectors").join(vector)).unwrap());
        here.file("seed", seed);
        let found = report(
            &here,
            &format!("app.wat seed --invoke {function} --search=1000 --engines winch"),
        );
        assert!(found["search"]["answered"].as_u64().unwrap() > 800, "{function}: {found}");
    }
}

/// Returns a worker of the search, once it is confined.
fn confined_worker(parent: u32) -> Option<Pid> {
    let read = |path: String| fs::read_to_string(format!("/proc/{path}")).unwrap_or_default();
    let children = read(format!("{parent}/task/{parent}/children"));
    let worker = children.split_whitespace().find(|pid| {
        read(format!("{pid}/cmdline")).contains("search-inputs")
            && read(format!("{pid}/limits"))
                .split_whitespace()
                .collect::<String>()
                .contains("openfiles33files")
    });
    Pid::from_raw(worker?.parse().ok()?)
}

#[test]
fn a_search_that_ends_early_has_a_report() {
    let here = workplace();
    guest(&here, "new", "", &on_words(&[(b"word", "")]));
    let search = |options: &str| report(&here, &format!("copy.wat new.wat in {options}"));
    let mut timed = search("--search --search-time 300ms --corpus a");
    assert_eq!(std::mem::replace(&mut timed["search"]["end"], json!("inputs")), "time");
    assert_eq!(search(&format!("--search={} --corpus b", timed["search"]["inputs"])), timed);
    assert_eq!(names_in(&here, "a"), names_in(&here, "b"));

    for (kills_worker, code, text) in [(false, 130, "interrupted; --search="), (true, 2, "SIGKILL")]
    {
        let mut command = here.command("compare copy.wat new.wat in --search=1G".split(' '));
        let child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        wait_until("a confined worker", || confined_worker(child.id()).is_some());
        match kills_worker {
            true => kill_process(confined_worker(child.id()).unwrap(), Signal::KILL).unwrap(),
            false => kill_process(Pid::from_child(&child), Signal::INT).unwrap(),
        }
        let ended = child.wait_with_output().unwrap();
        let said = String::from_utf8([ended.stdout, ended.stderr].concat()).unwrap();
        assert!(ended.status.code() == Some(code) && said.contains(text), "{said}");
    }
}

#[test]
fn the_overflow_of_the_port_is_found_from_a_harmless_input() {
    if !require("wasm32-wasip2") {
        return;
    }
    let here = Workplace::new();
    let read = |name: &str| fs::read_to_string(root().join("examples/port").join(name)).unwrap();
    let narrow = read("totals.rs").replace("HashMap", "BTreeMap");
    here.file("april.csv", read("orders/april.csv"));
    build(&here, "i32", &narrow, "-O");
    build(&here, "i64", &narrow.replace("i32", "i64"), "-O");
    build(&here, "small", &narrow.replace("i32", "i64"), "-Copt-level=z");
    let search = |guest| {
        report(&here, &format!("i64.wasm {guest} april.csv --search=10000 --engines winch"))
    };
    let overflow = search("i32.wasm");
    let differences = overflow["differences"].as_array().unwrap();
    assert!(differences.iter().any(|it| it["aspects"] == json!(["output"])), "{overflow}");
    assert!(differences.len() <= 4, "a sum and a number, each in two directions: {overflow}");

    let same = search("small.wasm");
    assert_eq!((&same["verdict"], &same["search"]["findings"]), (&json!("agree"), &json!([])));
    let functions = same["coverage"][1]["functions"].as_array().unwrap();
    assert_eq!(functions.iter().map(|it| &it["name"]).collect::<Vec<_>>(), ["small::main"]);
}
