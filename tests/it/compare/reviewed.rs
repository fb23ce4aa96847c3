//! The reviewed build that a corpus keeps for `compare --accept`.

use std::fs;
use std::process::Command;

use serde_json::Value;

use super::accepted::{JOB, accept, places_to_accept};
use super::search::{findings, names_in};
use super::{COPY, SAY, as_script, guest, on_words, report, says, workplace};
use crate::support::{Workplace, size};

const REVIEWED: &str = "corpus/.reviewed-builds";

/// Prints the entry of a table for the first byte.
const ENTRY: &str = "(drop (call $read))
    (i32.store8 (i32.const 1024)
      (i32.load8_u offset=256 (i32.and (i32.load (i32.const 1024)) (i32.const 7))))
    (call $show (i32.const 1))";

/// Returns a place whose release has a table of ones.
fn with_release(body: &str) -> Workplace {
    let here = workplace();
    fs::create_dir(here.path("known")).unwrap();
    guest(&here, "copy", "11111111", body);
    here
}

fn job(here: &Workplace, table: &str) -> Value {
    guest(here, "new", table, ENTRY);
    report(here, JOB)
}

fn passes(here: &Workplace, table: &str) -> bool {
    job(here, table)["verdict"] == "agree"
}

/// The corpus as a CI's cache has it before a job.
struct CorpusCache<'a>(&'a Workplace);

impl<'a> CorpusCache<'a> {
    fn of(here: &'a Workplace) -> Self {
        Self::shell(here, "mkdir -p corpus && rm -rf cached && cp -r corpus cached");
        Self(here)
    }

    fn restore(&self) {
        Self::shell(self.0, "rm -rf corpus && cp -r cached corpus");
    }

    fn shell(here: &Workplace, line: &str) {
        let status = Command::new("sh").args(["-c", line]).current_dir(here.path("")).status();
        assert!(status.unwrap().success(), "{line}");
    }
}

/// Returns a place in which a job has passed with one accepted entry.
fn with_reviewed_entry() -> Workplace {
    let here = with_release(ENTRY);
    accept(&here, &job(&here, "11121111"));
    assert!(passes(&here, "11121111"));
    here
}

/// The builds change entries, revert them and repeat earlier tables. The user accepts all findings
/// of a job, or only some, and may do so in the commit of the next change. Some caches keep the
/// corpus only after a pass.
#[test]
fn after_a_pass_each_change_fails_whatever_is_accepted() {
    let [mut refused, mut reviewed] = [0; 2];
    for seed in 0..size(4, 40) {
        let mut rng = fastrand::Rng::with_seed(seed);
        // With the rest of the input in the output, a change has countless results.
        let echo = ENTRY.replace("$show (i32.const 1)", "$show (i32.const 4)");
        let body = if seed % 2 == 0 { ENTRY } else { &echo };
        let here = with_release(body);
        let mut table = *b"11111111";
        let (mut approved, mut passed) = (table, table);
        for day in 0..10 {
            match rng.u8(..6) {
                _ if day == 0 => {}
                0 | 1 => table[rng.usize(2..5)] = rng.u8(b'1'..b'4'),
                2 => table = passed,
                _ => {}
            }
            guest(&here, "new", str::from_utf8(&table).unwrap(), body);
            let cache = CorpusCache::of(&here);
            let found = report(&here, JOB);
            if found["verdict"] == "agree" {
                assert_eq!(table, approved, "seed {seed}, day {day}: {found}");
                reviewed += usize::from(table != passed);
                passed = table;
                continue;
            }
            assert!(day > 0 && found["verdict"] == "disagree", "seed {seed}, day {day}: {found}");
            refused += 1;
            let mut places = places_to_accept(&found);
            assert!(!places.is_empty(), "seed {seed}, day {day}: {found}");
            match rng.u8(..4) {
                0 => drop(places.swap_remove(rng.usize(..places.len()))),
                _ => approved = table,
            }
            for (from, to) in places {
                fs::rename(here.path(from), here.path(to)).unwrap();
            }
            if seed % 4 >= 2 {
                cache.restore();
            }
        }
    }
    assert!(refused >= 4 && reviewed >= 2, "{refused} refused, {reviewed} reviewed");
}

#[test]
fn differences_with_other_results_are_separate_findings() {
    let here = with_release(ENTRY);
    let found = job(&here, "12312141");
    assert_eq!(findings(&here, &found).len(), 3, "{found}");
    let mut places = places_to_accept(&found);
    places.pop();
    for (from, to) in places {
        fs::rename(here.path(from), here.path(to)).unwrap();
    }
    let rest = job(&here, "12312141");
    assert_eq!(rest["verdict"], "disagree");
    accept(&here, &rest);
    assert!(passes(&here, "12312141"));
}

#[test]
fn ten_findings_accept_a_change_of_every_output() {
    for is_failure_cached in [true, false] {
        let here = with_release(COPY);
        guest(&here, "new", "", COPY);
        assert_eq!(report(&here, JOB)["verdict"], "agree");
        guest(&here, "new", "footer", &format!("{COPY} {SAY}"));
        let found = report(&here, JOB);
        assert_eq!(findings(&here, &found).len(), 10, "{found}");
        accept(&here, &found);
        if !is_failure_cached {
            fs::remove_file(here.path("corpus/.proposed-builds")).unwrap();
        }
        let ran = here.run(&format!("compare {JOB}"));
        says(&ran, 0, &["10 findings accepted", "answer no input alike"]);
        guest(&here, "new", "footer", &format!("{} {SAY}", on_words(&[(b"bug?", SAY)])));
        let found = report(&here, JOB);
        assert!(findings(&here, &found).contains(&"difference bug?".to_owned()), "{found}");
    }
}

#[test]
fn a_regression_fails_in_the_commit_that_accepts_a_change() {
    let here = with_release(ENTRY);
    accept(&here, &job(&here, "11121111"));
    assert!(!passes(&here, "11121121"));
    assert!(passes(&here, "11121111"));
}

#[test]
fn the_names_of_the_findings_review_only_their_own_build() {
    for has_passed in [true, false] {
        let here = with_release(ENTRY);
        assert!(!has_passed || passes(&here, "11111111"));
        let cache = CorpusCache::of(&here);
        accept(&here, &job(&here, "11121111"));
        cache.restore();
        guest(&here, "new", "11121121", ENTRY);
        says(&here.run(&format!("compare {JOB}")), 1, &["further findings or another build"]);
        cache.restore();
        assert!(passes(&here, "11121111"));
    }
}

#[test]
fn some_findings_of_several_jobs_review_no_build() {
    let here = with_release(COPY);
    guest(&here, "new", "footer", &format!("{COPY} {SAY}"));
    let cache = CorpusCache::of(&here);
    for _ in 0..3 {
        let found = report(&here, JOB);
        assert_eq!(found["verdict"], "disagree");
        for (from, to) in places_to_accept(&found).into_iter().skip(1) {
            fs::rename(here.path(from), here.path(to)).unwrap();
        }
        cache.restore();
    }
}

#[test]
fn a_return_to_the_results_of_the_release_is_a_change() {
    let here = with_reviewed_entry();
    guest(&here, "new", "11111111", ENTRY);
    let texts = ["the reviewed build and new.wat differ in the output", "-2", "+1"];
    says(&here.run(&format!("compare {JOB}")), 1, &texts);
    accept(&here, &report(&here, JOB));
    assert!(passes(&here, "11111111"));
}

#[test]
fn without_the_build_an_accepted_file_excuses_only_itself() {
    let here = with_reviewed_entry();
    let line = format!("compare {}", JOB.replace("--corpus corpus", ""));
    says(&here.run(&line), 1, &["each file excuses only itself"]);
    fs::write(here.path(REVIEWED), "<<<<<<<").unwrap();
    here.run(&format!("compare {JOB}")).is_error("restore that file, or remove it");
    fs::remove_file(here.path(REVIEWED)).unwrap();
    // The guest never reads the ninth entry, so this build has the same results.
    let found = job(&here, "111211111");
    assert_eq!((&found["verdict"], &found["counts"]["accepted"]), (&"disagree".into(), &1.into()));
    accept(&here, &found);
    assert!(passes(&here, "111211111"));
}

#[test]
fn the_reviewed_build_excuses_nothing_without_its_findings() {
    let here = with_reviewed_entry();
    fs::remove_dir_all(here.path("known")).unwrap();
    fs::create_dir(here.path("known")).unwrap();
    assert!(!passes(&here, "11121111"));
}

/// A longer search can find another input after the build was reviewed.
#[test]
fn a_retry_fails_while_a_saved_finding_is_not_accepted() {
    let here = with_reviewed_entry();
    let content = "3 was found later";
    let digits = &blake3::hash(content.as_bytes()).to_hex()[..12];
    let accepted = names_in(&here, "known").pop_first().unwrap();
    let marks = accepted.to_str().unwrap().splitn(3, '-').last().unwrap();
    here.file(format!("corpus/findings/difference-{digits}-{marks}"), content);
    assert!(!passes(&here, "11121111"));
    let found = job(&here, "11121111");
    assert_eq!(findings(&here, &found), [format!("difference {content}")]);
    accept(&here, &found);
    assert!(passes(&here, "11121111"));
}

#[test]
fn the_reviewed_build_excuses_seeds_but_no_script() {
    let here = with_reviewed_entry();
    here.file("in/mine.txt", "3 is my input");
    assert!(passes(&here, "11121111"));
    fs::remove_file(here.path("in/mine.txt")).unwrap();
    here.file("corpus/mine.txt", "3 is my input");
    let found = report(&here, &JOB.replace("copy.wat", &as_script(&here, "copy")));
    assert_eq!(found["verdict"], "disagree");
}

#[test]
fn the_kept_builds_are_no_inputs_and_stay_in_a_minimal_corpus() {
    let here = with_reviewed_entry();
    assert_eq!(report(&here, &format!("{JOB} --minimize small"))["verdict"], "agree");
    assert_eq!(report(&here, &JOB.replace("corpus corpus", "corpus small"))["verdict"], "agree");
    assert!(!passes(&here, "11121191"));
    for inputs in ["corpus", "corpus --hidden", &format!("in {REVIEWED}")] {
        let ran = here.run(&format!("compare new.wat new.wat {inputs} --engines winch --json"));
        assert!(
            ran.code == 0 && !(ran.stdout.clone() + &ran.stderr).contains("-builds"),
            "{ran:?}"
        );
    }
}
