//! Dependences on open choices, and their places.

use compute_sandbox::examine::Choice;
use serde_json::{Value, json};

use super::planted::build_for;
use super::{CLOCK, COPY, RANDOM, SAY, SHOW, guest, on_words, report, says, workplace};
use crate::support::{Workplace, require, size};

/// A guest with the fault that its argument names, at the line with that comment. Before, it meets
/// each choice in a sound way, so that bystanders precede the fault.
const FAULTS: &str = r#"
use std::collections::HashSet;
use std::fs::{self, File};
use std::hint::black_box;
use std::io::{Read, Write};
use std::mem::MaybeUninit;
use std::os::fd::FromRawFd;
use std::time::{Instant, SystemTime, UNIX_EPOCH};

#[inline(never)]
fn stale_frame() -> u8 { // stack
    let frame = MaybeUninit::<[u8; 64]>::uninit();
    unsafe { black_box(frame.as_ptr()).cast::<u8>().add(9).read_volatile() }
}

/// The names fill several buffers of a listing, during which the entries are removed.
fn be_sound() {
    black_box((HashSet::from([1]), SystemTime::now(), black_box(0.0_f64) / black_box(0.0)));
    fs::create_dir("/tmp/many").unwrap();
    (0..99).for_each(|it| fs::write(format!("/tmp/many/{it:0>99}"), "").unwrap());
    let entries = fs::read_dir("/tmp/many").unwrap();
    assert_eq!(entries.map(|it| fs::remove_file(it.unwrap().path()).unwrap()).count(), 99);
    println!("a line that is long enough for a short write");
}

fn main() {
    be_sound();
    let [mut input, mut output] = [0, 1].map(|fd| unsafe { File::from_raw_fd(fd) });
    let mut bytes = vec![0; 999];
    let fault = std::env::args().nth(1).unwrap();
    let count = match &*fault {
        "reads" => input.read(&mut bytes), // reads
        _ => input.read_to_end(&mut bytes),
    };
    let text = match &*fault {
        "seed" => {
            for number in HashSet::<u8>::from_iter(0..9) {
                println!("{number}"); // seed
            }
            String::new()
        }
        "time" => {
            let now = SystemTime::now(); // time
            (now.duration_since(UNIX_EPOCH).unwrap().as_secs() >> 31).to_string()
        }
        "listing" => format!("{:?}", fs::read_dir("/").unwrap().next()), // listing
        "writes" => output.write(&[b'x'; 99]).map(|_| String::new()).unwrap(), // writes
        "metadata" => {
            let [one, other] = ["/in", "/out"].map(|it| fs::metadata(it).unwrap()); // metadata
            (one.modified().unwrap() < other.modified().unwrap()).to_string()
        }
        "clock" => Instant::now().elapsed().is_zero().to_string(), // clock
        "nan" => (black_box(0.0_f64) / black_box(0.0)).is_sign_negative().to_string(), // nan
        "stack" => stale_frame().to_string(),
        "heap" => {
            let block = Vec::<u8>::with_capacity(70_000); // heap
            unsafe { black_box(block.as_ptr()).add(60_000).read_volatile() }.to_string()
        }
        "grown" => {
            bytes.reserve(70_000); // grown
            unsafe { black_box(bytes.as_ptr()).add(60_000).read_volatile() }.to_string()
        }
        "addresses" => {
            let [one, other] = [(); 2].map(|()| black_box(Box::new([0_u8; 3_000]))); // addresses
            (one.as_ptr() < other.as_ptr()).to_string()
        }
        _ => String::new(),
    };
    println!("{text} {}", count.unwrap());
}"#;

const LONG_LINE: &str = "a line that is long enough for a short read\n";

/// Puts the bits of a NaN where `SHOW` prints.
pub const NAN: &str = "(f64.store (i32.const 1024) (f64.div (f64.const 0) (f64.const 0)))";
const LIST: &str = "(drop (call $fd_readdir
    (i32.const 3) (i32.const 973) (i32.const 99) (i64.const 0) (i32.const 20)))";
const STATUS: &str = "(drop (call $fd_filestat_get (i32.const 0) (i32.const 1016)))";

fn kinds(report: &Value) -> Vec<&str> {
    let dependences = report["dependences"].as_array().unwrap();
    dependences.iter().map(|it| it["on"].as_str().unwrap()).collect()
}

#[test]
fn each_open_choice_is_found_at_its_line() {
    if !require("wasm32-wasip1") {
        return;
    }
    let here = Workplace::new();
    here.file("data", LONG_LINE);
    build_for("wasm32-wasip1", &here, "faults", FAULTS, "-Cdebuginfo=1");
    let job = "faults.wasm data --engines winch --arg";
    let sound = here.run(&format!("compare {job} none"));
    let names = Choice::ALL.map(Choice::name);
    says(&sound, 0, &[&format!("varied {} for 1 input", names.join(", "))]);
    for fault in names.into_iter().chain(["grown"]) {
        let kind = if fault == "grown" { "heap" } else { fault };
        let found = report(&here, &format!("{job} {fault}"));
        assert_eq!(kinds(&found), [kind], "{found}");
        assert_eq!(found["why"], "faults.wasm is not deterministic");
        let line = FAULTS.lines().position(|it| it.ends_with(&format!("// {fault}"))).unwrap() + 1;
        let places = found["dependences"][0]["explanation"]["places"].to_string();
        assert!(places.contains(&format!("faults.rs:{line}, in ")), "{kind}: {places}");
        assert_eq!(
            places.matches(".rs:").count(),
            places.matches("faults.rs:").count(),
            "{places}"
        );
    }
    let allowed = here.run(&format!("compare {job} listing --allow listing"));
    says(&allowed, 0, &["not varied listing (--allow)"]);
}

#[test]
fn a_date_that_a_file_or_the_hour_reveals_is_a_dependence() {
    const DATES: &str = r#"
    use std::time::{SystemTime, UNIX_EPOCH};
    fn main() {
        let hours = |time: SystemTime| time.duration_since(UNIX_EPOCH).unwrap().as_secs() / 3_600;
        let changed = |path| hours(std::fs::metadata(path).unwrap().modified().unwrap());
        let is_so = match &*std::env::args().nth(1).unwrap() {
            "old" => changed("/in/slice") + 30 * 24 < hours(SystemTime::now()),
            "written" => std::fs::write("/tmp/a", "a").is_ok() && changed("/tmp/a") > 400_000,
            _ => (9..17).contains(&(hours(SystemTime::now()) % 24)),
        };
        println!("{is_so}");
    }"#;
    if !require("wasm32-wasip1") {
        return;
    }
    let here = Workplace::new();
    here.file("data", "");
    build_for("wasm32-wasip1", &here, "dates", DATES, "-Cdebuginfo=0");
    for (case, kind) in [("old", "metadata"), ("written", "time"), ("office", "time")] {
        let found = report(&here, &format!("dates.wasm data --engines winch --arg {case}"));
        assert_eq!(kinds(&found), [kind], "{case}: {found}");
    }
}

#[test]
fn a_place_without_debug_information_is_a_function() {
    if !require("wasm32-wasip1") {
        return;
    }
    let here = Workplace::new();
    here.file("data", LONG_LINE);
    let compare = |option, fault| {
        build_for("wasm32-wasip1", &here, "faults", FAULTS, option);
        here.run(&format!("compare faults.wasm data --engines winch --arg {fault}"))
    };
    let build = "another build may not";
    says(&compare("-Cstrip=debuginfo", "stack"), 1, &["reserved in faults::stale_frame", build]);
    let unvaried = "not varied heap, addresses (found no `malloc`)";
    says(&compare("-Cstrip=symbols", "listing"), 1, &["listed by `fd_readdir`", unvaried]);
}

#[test]
fn a_nan_of_each_shape_gets_the_other_sign() {
    let here = workplace();
    for (store, operator, zero) in [
        ("f32", "f32", "(f32.const 0)"),
        ("f64", "f64", "(f64.const 0)"),
        ("v128", "f32x4", "(v128.const f32x4 1 0 1 1)"),
        ("v128", "f64x2", "(v128.const f64x2 0 1)"),
    ] {
        let divide = format!("({store}.store (i32.const 1024) ({operator}.div {zero} {zero}))");
        guest(&here, "new", "", &format!("(drop (call $read)) {divide} {SHOW}"));
        let ran = here.run("compare new.wat in/a.txt --engines wasmi");
        // The first lane of `f32x4` has a number, which keeps its sign.
        let offset = if operator == "f32" { 3 } else { 7 };
        says(&ran, 1, &["on the sign of a NaN", &format!("at byte offset {offset}: -7f"), "+ff"]);
    }
}

#[test]
fn guests_must_agree_only_under_shared_choices() {
    let here = workplace();
    here.file("in/long.txt", LONG_LINE);
    let compare = |old: &str, new: &str, options: &str| {
        guest(&here, "old", "", &format!("(drop (call $read)) {old} {SHOW}"));
        guest(&here, "new", "", &format!("(drop (call $read)) {new} {SHOW}"));
        here.run(&format!("compare old.wat new.wat in --engines winch {options}"))
    };
    let positive_nan = "(i64.store (i32.const 1024) (i64.const 0x7ff8000000000000))";
    says(&compare(positive_nan, NAN, ""), 1, &["differ in the output with negative NaNs"]);
    says(&compare(positive_nan, NAN, "--allow nan --strict"), 0, &[]);
    let first_name = "(i64.store (i32.const 1024) (i64.load8_u (i32.const 1048)))";
    let (listed, sorted) =
        (format!("{LIST} {first_name}"), "(i64.store (i32.const 1024) (i64.const 105))");
    says(&compare(sorted, &listed, ""), 1, &["differ in the output with reversed listings"]);
    says(
        &compare(&listed, &listed, ""),
        0,
        &["warning: the result of old.wat depends on the order"],
    );

    let warning = "warning: the result of new.wat depends on inodes";
    let usual_inode = "(i64.store (i32.const 1024) (i64.const 3))";
    says(&compare(usual_inode, STATUS, ""), 0, &[warning, "agree: but only"]);
    says(&compare(usual_inode, STATUS, "--strict"), 1, &["disagree: the result of new.wat"]);
    here.run("run new.wat in --seed 0 --out results").output();
    says(&here.run("compare new.wat in --expected results"), 0, &[warning]);
    says(&here.run("compare new.wat in --expected results --strict"), 1, &[]);
}

#[test]
fn a_pinned_or_allowed_choice_hides_no_other() {
    let here = workplace();
    let run = |body: &str, options: &str| {
        guest(&here, "new", "", &format!("(drop (call $read)) {body}"));
        let found = report(&here, &format!("new.wat in/a.txt --engines winch {options}"));
        (found["verdict"] == "agree", kinds(&found).join(" "))
    };
    let (random, time) = (format!("{RANDOM} {SHOW}"), format!("{CLOCK} {CLOCK} {SHOW}"));
    let both = format!("{random} {NAN} {SHOW}");
    for (body, options, agrees, found) in [
        (&random, "", false, "seed"),
        (&random, "--seed 7", true, "seed"),
        (&random, "--seed 7 --strict", false, "seed"),
        (&random, "--allow seed --strict", true, ""),
        (&time, "--time 2020-01-01T00:00:00Z", true, "time"),
        (&time, "--allow time", true, ""),
        (&both, "--seed 7", false, "nan seed"),
        (&both, "--allow seed", false, "nan"),
    ] {
        assert_eq!(run(body, options), (agrees, found.to_owned()), "{options}");
    }
}

#[test]
fn a_result_may_need_two_choices_to_change() {
    let here = workplace();
    let is_reversed = "(i32.ne (i32.load8_u (i32.const 1048)) (i32.const 105))";
    let is_negative = "(i64.lt_s (i64.load (i32.const 1024)) (i64.const 0))";
    let say = format!("(if {is_reversed} (then {NAN} (if {is_negative} (then {SAY}))))");
    guest(&here, "new", "both", &format!("{LIST} {say} {COPY}"));
    let ran = here.run("compare new.wat in/a.txt --engines winch");
    says(&ran, 1, &["with reversed listings and negative NaNs"]);
}

#[test]
fn a_varied_run_without_an_end_is_no_agreement() {
    let here = workplace();
    let has_other_inode = "(i64.gt_u (i64.load (i32.const 1024)) (i64.const 99))";
    guest(&here, "new", "", &format!("{STATUS} (loop (br_if 0 {has_other_inode})) {COPY}"));
    let compare = |more| here.run(&format!("compare new.wat {more} --engines winch --gas 9000000"));
    says(&compare("in/a.txt"), 2, &["unverifiable", "with other inodes"]);
    says(&compare("in/a.txt --allow metadata"), 0, &[]);
    says(&compare("new.wat in/a.txt"), 0, &["varied metadata, and met a limit"]);
    says(&compare("new.wat in/a.txt --strict"), 2, &[]);
}

#[test]
fn a_tolerance_applies_to_a_dependence() {
    let here = workplace();
    let digit = "(i32.store8 (i32.const 261) (i32.or (i32.const 48)
        (i32.and (i32.load (i32.const 1024)) (i32.const 7))))";
    guest(&here, "new", "1.0000", &format!("(drop (call $read)) {RANDOM} {digit} {SAY}"));
    let line = "compare new.wat in/a.txt --engines winch --tolerance";
    says(&here.run(&format!("{line} 1e-2,0")), 0, &[]);
    says(&here.run(&format!("{line} 1e-9,0")), 1, &["depends on the seed"]);
}

#[test]
fn a_dependence_is_shrunk_repeated_and_reported() {
    let here = workplace();
    here.file("in/tie.txt", "a line\nand a word in another\n");
    guest(&here, "new", "", &on_words(&[(b"word", &format!("{NAN} {SHOW}"))]));
    let found = report(&here, "new.wat in --engines winch --shrink --junit report.xml");
    assert_eq!((&found["counts"]["dependent"], &found["counts"]["agree"]), (&json!(1), &json!(3)));
    assert_eq!(std::fs::read_to_string(here.path("shrunk/tie.txt")).unwrap(), "word");
    let junit = std::fs::read_to_string(here.path("report.xml")).unwrap();
    assert!(junit.contains("failures=\"1\"") && junit.contains("computed in _start"), "{junit}");
    let command = found["dependences"][0]["explanation"]["sides"][1]["command"].as_str().unwrap();
    let repeated = here.run(command.split_once(' ').unwrap().1);
    says(&repeated, 1, &["in/tie.txt: the result of new.wat depends on the sign of a NaN"]);
}

/// The start function is long enough for a snapshot, and has the random bytes of the result.
#[test]
fn a_varied_run_shares_nothing_with_other_runs() {
    let here = workplace();
    let wait = "(loop (br_if 0 (i32.lt_u
        (local.tee $n (i32.add (local.get $n) (i32.const 1))) (i32.const 900000))))";
    let draw = "(drop (call $random_get (i32.const 256) (i32.const 4)))";
    let start = format!("(start $begin) (func $begin (local $n i32) {draw} {wait}");
    let body = format!("(drop (call $read)) {SAY} {NAN} {SHOW}) {start}");
    guest(&here, "new", "....", &body);
    let found = report(&here, "new.wat in --engines cranelift --jobs 1");
    assert_eq!(kinds(&found), ["seed", "nan"]);
    assert_eq!(found["dependences"][0]["inputs"], 3);
    assert!(!here.run("list").stdout.contains("a.txt"));
    here.run("run new.wat in/a.txt --seed 0 --out results").output();
    let output = std::fs::read(here.path("results/a.txt.output")).unwrap();
    assert!(output.ends_with(&0x7ff8_0000_0000_0000_u64.to_le_bytes()));
}

#[test]
fn a_dependence_of_one_input_fails_each_set_with_it() {
    // Only some seeds show this one.
    let draw = "(drop (call $random_get (i32.const 512) (i32.const 128)))";
    let byte = "(i32.load8_u offset=512 (i32.load8_u (i32.const 1028)))";
    let rare = format!("{draw} (if (i32.eqz (i32.and {byte} (i32.const 3))) (then {SAY}))");
    let bodies = [&rare, RANDOM, CLOCK, LIST, STATUS, NAN];
    let mut failures = 0;
    for seed in 0..size(6, 60) {
        let (here, mut rng) = (Workplace::new(), fastrand::Rng::with_seed(seed));
        // The other inputs meet choices too, and with more gas.
        let harmless = format!("{RANDOM} {CLOCK} (i64.store (i32.const 1024) (i64.const 0))");
        let body = bodies[seed as usize % bodies.len()];
        guest(&here, "new", "rare", &on_words(&[(b"word", body), (b"more", &harmless)]));
        let count = rng.usize(20..60);
        for number in 0..count {
            here.file(format!("in/{number}"), "more".repeat(rng.usize(1..9)));
        }
        let input = format!("in/{}", rng.usize(..count));
        let word = rng.choice(["word", "word", "word", "else"]).unwrap();
        here.file(&input, format!("{word}{} and so on", rng.alphanumeric()));
        let [alone, all] = [&input, "in"]
            .map(|inputs| report(&here, &format!("new.wat {inputs} --engines winch")));
        assert_eq!(
            (&alone["verdict"], kinds(&alone)),
            (&all["verdict"], kinds(&all)),
            "seed {seed}"
        );
        failures += usize::from(alone["verdict"] == "disagree");
    }
    assert!(failures >= 3, "{failures}");
}

#[test]
fn each_input_is_varied_unless_a_sample_is_named() {
    let here = workplace();
    guest(&here, "new", "", &format!("{RANDOM} (drop (call $read)) {SAY}"));
    let varied = |options| report(&here, &format!("new.wat in {options}"))["varied"].clone();
    assert_eq!(varied(""), json!([{ "name": "seed", "inputs": 3 }]));
    assert_eq!(varied("--sample 2"), json!([{ "name": "seed", "inputs": 2 }]));
}

#[test]
fn a_finding_has_the_line_of_its_turning_block() {
    if !require("wasm32-wasip1") {
        return;
    }
    let source = |answer: &str| {
        format!(
            "fn main() {{
        let text = std::io::read_to_string(std::io::stdin()).unwrap_or_default();
        if text.as_bytes().first() == Some(&b'#') {{
            println!(\"{answer}\");
        }}
    }}"
        )
    };
    let here = Workplace::new();
    here.file("seed", "text");
    build_for("wasm32-wasip1", &here, "old", &source("yes"), "-Cdebuginfo=1");
    build_for("wasm32-wasip1", &here, "new", &source("no"), "-Cdebuginfo=1");
    let found = report(&here, "old.wasm new.wasm seed --search=3000 --engines winch");
    let source = found["search"]["findings"][0]["source"].as_str();
    assert!(source.is_some_and(|it| it.ends_with("new.rs:4")), "{found}");
}
