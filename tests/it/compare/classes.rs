//! The classes of runs, and the options that say what an answer is.

use super::{COPY, ENDLESS, FAIL, SAVE, SAY, guest, on_words, report, says, workplace};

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
        ("copy.wat in --engines winch", "only one guest has run"),
    ] {
        let texts = ["warning:", "agree: but"].map(|label| format!("{label} {gap}"));
        says(&here.run(&format!("compare {line}")), 0, &[&texts[0], &texts[1]]);
        let ran = here.run(&format!("compare {line} --require-all --junit r.xml"));
        says(&ran, 2, &[&format!("unverifiable: {gap}")]);
        assert!(std::fs::read_to_string(here.path("r.xml")).unwrap().contains("<error "));
    }
    let ran = here.run("compare transcode inference in /dev/null --require-all");
    says(&ran, 0, &["guests transcode, inference"]);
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
    for line in
        ["old.wat new.wat in", "new.wat in --expected want", "old.wat new.wat in --search=50"]
    {
        let within = |it: &str| here.run(&format!("compare {line} --tolerance {it}"));
        says(&within("1e-5"), 1, &["--tolerance 1e-4 accepts that"]);
        says(&within("0.0001"), 0, &["within --tolerance 1e-4"]);
    }
    here.run("compare old.wat in --tolerance nan").is_error("such as 1e-9");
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
