//! `compare --accept`.

use std::fs;

use serde_json::{Value, json};

use super::search::{findings, names_in};
use super::{ENDLESS, FAIL, SAY, guest, on_words, report, says, workplace};
use crate::support::Workplace;

pub const JOB: &str = "copy.wat new.wat in --engines winch --gas 2M --strict --require-all \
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

/// Returns the moves that accept the findings of a job, also those whose results have changed.
pub fn places_to_accept(report: &Value) -> Vec<(String, String)> {
    let mut places = Vec::new();
    for finding in report["search"]["findings"].as_array().unwrap() {
        let path = finding["path"].as_str().unwrap();
        places.push((path.to_owned(), path.replace("corpus/findings", "known")));
    }
    for warning in report["warnings"].as_array().unwrap() {
        if let [_, old, why, new, _] = Vec::from_iter(warning.as_str().unwrap().split('`'))[..]
            && why.contains("rename it")
        {
            places.push((old.to_owned(), format!("known/{new}")));
        }
    }
    places
}

pub fn accept(here: &Workplace, report: &Value) {
    for (from, to) in places_to_accept(report) {
        fs::rename(here.path(from), here.path(to)).unwrap();
    }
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
    assert!(findings(&here, &report(&here, JOB)).contains(&"difference new!".to_owned()));
    fs::rename(here.path("corpus/findings"), here.path("known")).unwrap();
    says(&job(), 0, &["no other difference", "10 findings accepted", "as in the reviewed build"]);
    assert!(fs::read_to_string(here.path("report.xml")).unwrap().contains("an accepted finding"));

    change(&[(b"new!", SAY), (b"bug?", SAY)]);
    let red = report(&here, JOB);
    assert_eq!((&red["verdict"], &red["counts"]["accepted"]), (&json!("disagree"), &json!(10)));
    assert!(findings(&here, &red).iter().all(|finding| finding.contains("bug?")), "{red}");
    assert!(red["search"]["findings"][0]["inputs"].as_u64().unwrap() > 1, "{red}");

    change(&[(b"new!", SAY), (b"bug?", "")]);
    says(&job(), 0, &["10 findings accepted"]);

    // The change is released, so it is the reference.
    fs::copy(here.path("new.wat"), here.path("copy.wat")).unwrap();
    says(&job(), 0, &["shows no difference", "10 accepted files without a difference"]);
}

#[test]
fn an_accepted_finding_fails_if_its_results_change() {
    let here = with_accepted(&[(b"new!", SAY)]);
    guest(&here, "new", "another text", &on_words(&[(b"new!", SAY)]));
    for line in [JOB, "copy.wat new.wat in --engines winch --accept known"] {
        says(&here.run(&format!("compare {line}")), 1, &["has other results than were accepted"]);
    }
    accept(&here, &report(&here, JOB));
    says(&here.run(&format!("compare {JOB}")), 0, &["findings accepted"]);
}

#[test]
fn variants_of_one_cause_displace_no_other_cause() {
    let here = with_accepted(&[(b"new!", SAY)]);
    let words = [(b"new!", SAY), (b"bug?", FAIL), (b"oops", "unreachable")];
    guest(&here, "new", "intended", &on_words(&words));
    let found = findings(&here, &report(&here, JOB));
    for finding in ["difference bug?", "trap oops"] {
        assert!(found.contains(&finding.to_owned()), "{found:?}");
    }
}

#[test]
fn the_report_names_the_copy_that_accepts_a_seed() {
    let here = with_accepted(&[(b"new!", SAY)]);
    here.file("known/.gitkeep", "");
    here.file("in/mine.txt", "my new! input");
    let line = "copy.wat new.wat in --engines winch --accept known";
    let warning = report(&here, line)["warnings"][0].take();
    let [seed, name] = [1, 3].map(|at| warning.as_str().unwrap().split('`').nth(at).unwrap());
    fs::copy(here.path(seed), here.path("known").join(name)).unwrap();
    let ran = here.run(&format!("compare {line}"));
    says(&ran, 0, &["11 findings accepted"]);
    assert!(!ran.stderr.contains("--hidden"), "{ran:?}");
}

#[test]
fn accepted_findings_alone_let_a_comparison_pass() {
    let here = with_accepted(&[(b"new!", SAY)]);
    let line = "compare copy.wat new.wat known --accept known --engines winch";
    says(&here.run(&format!("{line} --require-all")), 0, &["but the guests answer no input alike"]);
}

#[test]
fn traps_and_endless_loops_can_be_accepted() {
    let here = with_accepted(&[(b"oops", "unreachable"), (b"spin", ENDLESS)]);
    says(&here.run(&format!("compare {JOB} --minimize small")), 0, &["findings accepted"]);
    let job = JOB.replace("--corpus corpus", "--corpus small");
    says(&here.run(&format!("compare {job}")), 0, &["findings accepted"]);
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
