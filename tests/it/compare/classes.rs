//! The classes of runs, and the options that say what an answer is.

use serde_json::json;

use super::{
    COPY, ENDLESS, FAIL, SAVE, SAY, SHOW, guest, if_long, on_words, report, says, workplace,
};

#[test]
fn each_pair_of_classes_has_its_verdict_and_is_shrunk() {
    let here = workplace();
    here.file("in/long.txt", "some lines\nwith a word\nin them\n");
    let bodies =
        [("answered", ""), ("rejected", FAIL), ("trapped", "unreachable"), ("stopped", ENDLESS)];
    bodies.iter().for_each(|(class, body)| guest(&here, class, "", &on_words(&[(b"word", body)])));
    for (old, _) in bodies {
        for (new, _) in bodies {
            let options = format!("--gas 1M --engines winch --require-all --shrink={old}-{new}");
            let found = report(&here, &format!("{old}.wat {new}.wat in {options}"));
            let (verdict, count) = match (old, new) {
                ("stopped", _) | (_, "stopped") => ("unverifiable", "undecided"),
                _ if old != new => ("disagree", "disagree"),
                ("trapped", _) => ("unverifiable", old),
                _ => ("agree", old),
            };
            assert_eq!(
                [&found["verdict"], &found["inputs"][2]["verdict"]],
                [verdict; 2],
                "{found}"
            );
            assert_eq!(found["counts"][count], if count == "answered" { 3 } else { 1 });
            let shrunk = std::fs::read_to_string(here.path(format!("{old}-{new}/long.txt")));
            assert_eq!(shrunk.ok().as_deref(), (verdict != "agree").then_some("word"), "{found}");
        }
    }
    let ignoring = |guests: &str| here.run(&format!("compare {guests} in --ignore-rejected"));
    says(&ignoring("rejected.wat trapped.wat"), 0, &["1 rejected and ignored"]);
    says(&ignoring("answered.wat rejected.wat"), 1, &["1 different"]);
}

#[test]
fn an_agreement_names_what_it_has_not_compared() {
    let here = workplace();
    guest(&here, "trap", "", &on_words(&[(b"3000", "unreachable")]));
    guest(&here, "idle", "usage", SAY);
    here.file("native", "\x7fELF");
    for (line, gap) in [
        ("trap.wat trap.wat in", "a guest traps on 1 of 3 inputs"),
        ("idle.wat idle.wat in", "no guest reads 3 of 3 inputs"),
        ("copy.wat ./native in", "the inputs include 1 program"),
    ] {
        let texts = ["warning:", "unverifiable:"].map(|label| format!("{label} {gap}"));
        says(&here.run(&format!("compare {line} --junit r.xml")), 2, &[&texts[0], &texts[1]]);
        assert!(std::fs::read_to_string(here.path("r.xml")).unwrap().contains("<error "));
    }
    guest(&here, "fail", "", &on_words(&[(b"3000", FAIL)]));
    let count = "(local.tee $n (i32.add (local.get $n) (i32.const 1)))";
    let slow = format!("(loop (br_if 0 (i32.ne {count} (i32.const 20000000))))");
    guest(&here, "slow", "", &on_words(&[(b"word", &slow)]));
    for (line, gap) in [
        ("copy.wat in", "only one guest has run"),
        ("slow.wat in --search=500", "the search has stopped"),
        ("fail.wat trap.wat in --only output", "a guest traps on 1 of 3 inputs"),
    ] {
        let line = format!("compare {line} --engines winch");
        says(&here.run(&line), 0, &[&format!("but {gap}")]);
        says(&here.run(&format!("{line} --require-all")), 2, &[&format!("unverifiable: {gap}")]);
    }
    let ran = here.run("compare idle.wat idle.wat /dev/null --require-all --engines winch");
    says(&ran, 0, &["1 equal"]);
    let ran = here.run("compare transcode inference in /dev/null --require-all");
    says(&ran, 0, &["guests transcode, inference"]);
}

#[test]
fn a_file_like_a_program_is_no_input_in_place_of_a_guest() {
    let here = workplace();
    let compare = |line: &str| here.run(&format!("compare {line} --engines winch"));
    here.file("second", ";; a guest\n(module)");
    let names = ["new.wat.orig", "new.wat.txt", "new.wasm.gz", "new.wat~", "new.cjs", "old.sh"];
    for name in names {
        here.file(name, "text");
    }
    for name in names.into_iter().chain(["./second"]) {
        let texts = ["unverifiable: the inputs include 1 program", name];
        says(&compare(&format!("copy.wat {name} in/a.txt")), 2, &texts);
    }
    says(&compare("--guest copy.wat new.cjs in"), 0, &["`new.cjs` is an input"]);
    says(&compare("--guest copy.wat --guest copy.wat new.cjs in"), 0, &["4 equal"]);
    here.file("other.sh", "text");
    says(&compare("copy.wat copy.wat old.sh other.sh"), 0, &["2 equal"]);
}

#[test]
fn exit_codes_can_be_answers() {
    let here = workplace();
    for code in [10, 20] {
        guest(
            &here,
            &code.to_string(),
            "",
            &format!("{COPY} (call $proc_exit (i32.const {code}))"),
        );
    }
    says(&here.run("compare 10.wat 10.wat in"), 2, &["add --answer-codes=10"]);
    assert_eq!(report(&here, "10.wat 10.wat in --answer-codes=10,20")["counts"]["answered"], 3);
    says(&here.run("compare 10.wat 20.wat in --answer-codes=10,20"), 1, &["the exit code"]);
}

#[test]
fn numbers_can_have_a_tolerance() {
    let here = workplace();
    guest(&here, "old", "mean 0.33333", &format!("{COPY} {SAY} {SAVE}"));
    guest(&here, "new", "mean 3.333e-1", &format!("{COPY} {SAY} {SAVE}"));
    assert_eq!(here.run("run old.wat in --out want").code, 0);
    for line in [
        "old.wat new.wat in",
        "new.wat in --expected want --only output",
        "old.wat new.wat in --search=50",
    ] {
        let within = |it: &str| here.run(&format!("compare {line} --tolerance {it}"));
        says(&within("1e-5"), 1, &["--tolerance 1e-4,0 accepts that"]);
        says(&within("0.0001"), 0, &["within --tolerance 1e-4"]);
    }
    here.run("compare old.wat in --tolerance nan").is_error("such as 1e-9");
}

#[test]
fn a_suggested_tolerance_keeps_small_numbers_apart() {
    let here = workplace();
    let compare = |old: &str, new: &str, options: &str| {
        guest(&here, "old", old, &format!("{COPY} {SAY}"));
        guest(&here, "new", new, &format!("{COPY} {SAY}"));
        here.run(&format!("compare old.wat new.wat in/a.txt --engines winch {options}"))
    };
    let far = compare("0.0004", "0.0009", "");
    assert!(far.code == 1 && !far.stdout.contains("--tolerance"), "{far:?}");
    says(&compare("0.0004", "0.0009", "--tolerance 1e-3"), 0, &["0.0004 equals 0.0009 only"]);
    says(&compare("0.0004", "0.0009", "--tolerance 1e-3,0"), 1, &[]);
    says(&compare("1e-05", "0.00001", ""), 1, &["notation", "--tolerance 0 accepts"]);
    says(&compare("1e-05", "0.00001", "--tolerance 0"), 0, &[]);
    let (id, rounded) = ("634866135153775564", "6.348661351537756e+17");
    says(&compare(id, rounded, "--tolerance 0"), 1, &["differ; --tolerance 1e-15,0 accepts"]);
    says(&compare(id, rounded, "--tolerance 1e-15,0"), 0, &[]);
}

#[test]
fn rejections_can_be_equal_whatever_they_print() {
    let here = workplace();
    guest(&here, "old", "too long", &if_long(&format!("{SAY} {FAIL}")));
    guest(&here, "new", "bad", &if_long(&format!("{SAY} (call $proc_exit (i32.const 2))")));
    guest(&here, "trap", "", &if_long("unreachable"));
    says(&here.run("compare old.wat new.wat in --engines winch"), 1, &[]);
    for (guests, code) in [("old.wat new.wat", 0), ("old.wat copy.wat", 1), ("old.wat trap.wat", 1)]
    {
        for search in ["", "--search=300"] {
            let line = format!("compare {guests} in --engines winch --equal-rejections {search}");
            says(&here.run(&line), code, &["(--equal-rejections)"]);
        }
    }
}

#[test]
fn each_guest_can_have_arguments_of_its_own() {
    let here = workplace();
    let sizes = "(drop (call $args_sizes_get (i32.const 1024) (i32.const 1028)))";
    guest(&here, "args", "", &format!("{COPY} {sizes} {SHOW}"));
    let compare = |it: &str| here.run(&format!("compare args.wat args.wat in/a.txt --arg a {it}"));
    let texts = ["args.wat and args.wat --fast differ", "--arg a --seed", "--arg a --arg --fast"];
    says(&compare("--guest-arg 2=--fast"), 1, &texts);
    says(&compare("--guest-arg 1=x --guest-arg 2=y"), 0, &["args.wat x, args.wat y"]);
    compare("--guest-arg 3=x").is_error("the numbers 1 to 2");
}

#[test]
fn left_out_inputs_stand_beside_the_verdict() {
    let here = workplace();
    here.file("more/c.txt", "3");
    std::os::unix::fs::symlink("../more", here.path("in/link")).unwrap();
    let compare =
        |it: &str| here.run(&format!("compare copy.wat copy.wat --engines winch in {it}"));
    says(&compare("--junit r.xml"), 2, &["unverifiable: the inputs lack 1 linked folder"]);
    let junit = std::fs::read_to_string(here.path("r.xml")).unwrap();
    assert!(junit.contains("skipped=\"1\"") && junit.contains("in/link"), "{junit}");
    says(&compare("more --require-all"), 0, &["4 equal"]);
    says(&compare("--exclude link --require-all"), 0, &["3 equal"]);
    assert_eq!(here.run("run copy.wat in --out out").code, 0);
    let verify = "verify out in --module copy.wat --engines wasmi --require-all";
    says(&here.run(verify), 2, &["inputs without a result: 1"]);
    says(&here.run(&format!("{verify} --exclude link")), 0, &[]);

    here.file("in/one.slice", "1");
    here.file("in/one.slice.output", "1");
    says(&compare("--exclude link"), 2, &["unverifiable: the inputs lack 3 files beside"]);
    says(&compare("--exclude link --exclude *.txt"), 0, &["agree: 1 path left out"]);
    let groups = &report(&here, "copy.wat copy.wat in --engines winch")["left_out"];
    assert_eq!(
        (&groups[0]["code"], &groups[1]["paths"]),
        (&json!("other_extension"), &json!(["in/link"]))
    );
}

#[test]
fn an_output_must_fit_the_proof_beside_it() {
    let here = workplace();
    here.run("run copy.wat in/a.txt --out in").output();
    assert_eq!(
        here.run("proof pack in/a.txt.proof in/a.txt --module copy.wat --out a.proof.zip").code,
        0
    );
    let verify = |file: &str| here.run(&format!("verify {file} --module copy.wat --engines wasmi"));
    for output in ["in/a.txt.output", "a.output"] {
        here.file(output, "1\n");
        says(&verify(output), 0, &["name the proof beside it"]);
        here.file(output, "9\n");
        says(&verify(output), 1, &["disagree", "is not the output"]);
        assert_eq!(here.run(&format!("verify {output} --json")).code, 1);
    }
    here.file("in/a.txt", "the next input");
    says(&verify("in/a.txt"), 0, &["agree"]);
}
