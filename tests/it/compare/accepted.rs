//! `compare --accept`.

use std::fs;

use compute_sandbox::digest::Digest;
use serde_json::json;

use super::search::{findings, names_in};
use super::{ENDLESS, FAIL, SAY, as_script, guest, on_words, report, says, workplace};
use crate::support::Workplace;

const JOB: &str = "copy.wat new.wat in --engines winch --gas 2M --strict --require-all \
    --search=3000 --corpus corpus --accept known";

/// Returns a place in which the user has accepted the findings of these changes.
fn with_accepted(words: &[(&[u8; 4], &str)]) -> Workplace {
    let here = workplace();
    fs::create_dir(here.path("known")).unwrap();
    guest(&here, "new", "intended", &on_words(words));
    assert_ne!(report(&here, JOB)["verdict"], "agree");
    fs::rename(here.path("corpus/findings"), here.path("known")).unwrap();
    here
}

/// Saves an input as a search would, and returns its path.
fn add_to_corpus(here: &Workplace, text: &str) -> String {
    let path = format!("corpus/{}.txt", &Digest::of(text.as_bytes()).to_string()[..12]);
    here.file(&path, text);
    path
}

#[test]
fn five_days_of_a_project_with_a_kept_corpus() {
    let here = workplace();
    let job = || here.run(&format!("compare {JOB} --junit report.xml"));
    let change = |words: &[(&[u8; 4], &str)]| guest(&here, "new", "intended", &on_words(words));
    fs::create_dir(here.path("known")).unwrap();
    change(&[(b"new!", ""), (b"bug?", "")]);
    says(&job(), 0, &["agree: no difference in 3,000 inputs"]);

    // The corpus has inputs with that word, which now differ.
    change(&[(b"new!", SAY), (b"bug?", "")]);
    assert_eq!(findings(&here, &report(&here, JOB)), ["difference new!"]);
    fs::rename(here.path("corpus/findings"), here.path("known")).unwrap();
    says(&job(), 0, &["no other difference", "1 finding accepted", "with an accepted cause"]);
    assert!(fs::read_to_string(here.path("report.xml")).unwrap().contains("an accepted finding"));

    change(&[(b"new!", SAY), (b"bug?", SAY)]);
    let red = report(&here, JOB);
    assert_eq!((&red["verdict"], &red["counts"]["accepted"]), (&json!("disagree"), &json!(1)));
    assert_eq!(findings(&here, &red), ["difference bug?"]);
    assert!(red["search"]["findings"][0]["inputs"].as_u64().unwrap() > 1, "{red}");

    change(&[(b"new!", SAY), (b"bug?", "")]);
    says(&job(), 0, &["1 finding accepted"]);

    // The change is released, so it is the reference.
    fs::copy(here.path("new.wat"), here.path("copy.wat")).unwrap();
    says(&job(), 0, &["shows no difference", "1 accepted file without a difference"]);
}

#[test]
fn an_accepted_finding_fails_if_its_results_change() {
    let here = with_accepted(&[(b"new!", SAY)]);
    guest(&here, "new", "another text", &on_words(&[(b"new!", SAY)]));
    for line in [JOB, "copy.wat new.wat in --engines winch --accept known"] {
        says(&here.run(&format!("compare {line}")), 1, &["has other results than were accepted"]);
    }
    let warning = report(&here, JOB)["warnings"][0].take();
    let [old, new] = [1, 3].map(|at| warning.as_str().unwrap().split('`').nth(at).unwrap());
    fs::rename(here.path(old), here.path("known").join(new)).unwrap();
    says(&here.run(&format!("compare {JOB}")), 0, &["1 finding accepted"]);
}

#[test]
fn an_accepted_cause_excuses_only_inputs_of_the_search() {
    let here = with_accepted(&[(b"new!", SAY)]);
    for own in ["in/mine.txt", "corpus/mine.txt"] {
        let file = here.file(own, "my new! input");
        says(&here.run(&format!("compare {JOB}")), 1, &[own]);
        fs::remove_file(file).unwrap();
    }
    guest(
        &here,
        "new",
        "intended",
        &on_words(&[(b"new!", SAY), (b"bug?", FAIL), (b"oops", "unreachable")]),
    );
    let mut found = findings(&here, &report(&here, JOB));
    found.retain(|finding| !finding.contains("new!"));
    assert_eq!(found, ["difference bug?", "trap oops"]);
}

/// Returns a body in which all `changed` words take one branch, which then is their cause.
fn one_branch(changed: &[&[u8; 4]], other: &str) -> String {
    let has = |word| format!("(call $has (i32.const {})) (i32.or)", u32::from_le_bytes(word));
    let is_changed: String = changed.iter().map(|word| has(**word)).collect();
    let branch = format!("(call $read) (i32.const 0) {is_changed} (if (then {SAY}))");
    on_words(&[(b"bug?", ""), (b"more", other)]).replace("(call $read)", &branch)
}

#[test]
fn a_file_that_has_agreed_beside_a_finding_is_not_excused() {
    let here = workplace();
    let change = |changed: &[_], other| guest(&here, "new", "text", &one_branch(changed, other));
    let found = || findings(&here, &report(&here, JOB));
    let passes = || says(&here.run(&format!("compare {JOB}")), 0, &["with an accepted cause"]);
    let accept = |word: &str| {
        for name in names_in(&here, "corpus/findings") {
            let file = here.path("corpus/findings").join(&name);
            if fs::read(&file).unwrap().escape_ascii().to_string().contains(word) {
                fs::rename(file, here.path("known").join(name)).unwrap();
            }
        }
    };
    fs::create_dir(here.path("known")).unwrap();
    change(&[b"new!"], "");
    assert_eq!(found(), ["difference new!"]);
    accept("new!");
    passes();

    // Another branch, without the change, uses the same corpus.
    change(&[], "");
    let file = add_to_corpus(&here, "a new! input of an earlier search");
    assert_eq!(report(&here, JOB)["verdict"], "agree");
    change(&[b"new!"], "");
    let excused = &report(&here, &format!("{JOB} --minimize small"))["search"];
    assert_eq!(excused["represented_files"], json!([file]));
    fs::remove_dir_all(here.path("corpus")).unwrap();
    fs::rename(here.path("small"), here.path("corpus")).unwrap();

    // Neither a repeat nor the review of another change hides the regression.
    change(&[b"new!", b"bug?"], FAIL);
    assert!(found().iter().any(|finding| finding.contains("more")));
    accept("more");
    for _ in 0..2 {
        assert!(found().iter().any(|finding| finding.contains("bug?")));
    }
    change(&[b"new!"], FAIL);
    passes();
    report(&here, &format!("{JOB} --minimize small"));
    assert_eq!(names_in(&here, "small/findings"), names_in(&here, "corpus/findings"));

    change(&[b"new!", b"bug?"], FAIL);
    assert_eq!(report(&here, JOB)["verdict"], "disagree");
    accept("bug?");
    passes();

    here.file("corpus/.history.json", "<<<<<<<");
    here.run(&format!("compare {JOB}")).is_error("restore it, or remove it");
}

#[test]
fn against_a_script_an_accepted_file_excuses_only_itself() {
    let here = with_accepted(&[(b"new!", SAY)]);
    add_to_corpus(&here, "a new! input of an earlier search");
    assert_eq!(report(&here, JOB)["verdict"], "agree");
    let job = JOB.replace("copy.wat", &as_script(&here, "copy"));
    let found = report(&here, &job);
    assert_eq!((&found["verdict"], &found["counts"]["accepted"]), (&json!("disagree"), &json!(1)));
}

#[test]
fn the_report_names_the_copy_that_accepts_a_seed() {
    let here = with_accepted(&[(b"new!", SAY)]);
    here.file("known/.gitkeep", "");
    here.file("in/mine.txt", "my new! input");
    let warning = report(&here, JOB)["warnings"][0].take();
    let [seed, name] = [1, 3].map(|at| warning.as_str().unwrap().split('`').nth(at).unwrap());
    fs::copy(here.path(seed), here.path("known").join(name)).unwrap();
    let ran = here.run(&format!("compare {JOB}"));
    says(&ran, 0, &["2 findings accepted"]);
    assert!(!ran.stderr.contains("--hidden"), "{ran:?}");
}

#[test]
fn accepted_findings_alone_are_no_complete_comparison() {
    let here = with_accepted(&[(b"new!", SAY)]);
    let line = "compare copy.wat new.wat known --accept known --engines winch";
    says(&here.run(line), 0, &["but the guests answer no input alike"]);
    says(&here.run(&format!("{line} --require-all")), 2, &["answer no input alike"]);
}

#[test]
fn traps_and_endless_loops_can_be_accepted() {
    let here = with_accepted(&[(b"oops", "unreachable"), (b"spin", ENDLESS)]);
    assert_eq!(names_in(&here, "known").len(), 2);
    says(&here.run(&format!("compare {JOB} --minimize small")), 0, &["2 findings accepted"]);
    let job = JOB.replace("--corpus corpus", "--corpus small");
    says(&here.run(&format!("compare {job}")), 0, &["2 findings accepted"]);
}

#[test]
fn no_finding_is_accepted_without_a_review() {
    let here = with_accepted(&[(b"new!", SAY)]);
    let accept = |path| here.run(&format!("compare {JOB} --accept {path}"));
    accept("corpus").is_error("without a review");
    accept("missing").is_error("cannot open `missing` of --accept");
    let name = names_in(&here, "known").pop_first().unwrap().into_string().unwrap();
    for (file, text) in [("README.md", "What is new! here"), (&name, "new!\r\n")] {
        let file = here.file(format!("known/{file}"), text);
        says(&here.run(&format!("compare {JOB}")), 1, &["is not accepted, because its name"]);
        fs::remove_file(file).unwrap();
    }
}

/// The guests print the entry of a table for the first byte, and take no branch.
#[test]
fn an_accepted_entry_of_a_table_excuses_no_other() {
    let here = workplace();
    let index = "(i32.and (i32.load (i32.const 1024)) (i32.const 7))";
    let entry = format!("(i32.store8 (i32.const 1024) (i32.load8_u offset=256 {index}))");
    let table =
        |name, entries| guest(&here, name, entries, &format!("(call $read) {entry} (call $show)"));
    fs::create_dir(here.path("known")).unwrap();
    table("copy", "abcdefgh");
    table("new", "abcdefGh");
    assert_eq!(findings(&here, &report(&here, JOB)).len(), 1);
    fs::rename(here.path("corpus/findings"), here.path("known")).unwrap();
    says(&here.run(&format!("compare {JOB}")), 0, &["1 finding accepted"]);
    table("new", "abcdeGGh");
    says(&here.run(&format!("compare {JOB}")), 1, &["-f", "+G"]);
}
