//! `compare --expected`.

use super::{COPY, FAIL, READ, SAVE, SAY, guest, if_long, says, workplace};

#[test]
fn the_results_of_run_stand_in_for_a_guest() {
    let here = workplace();
    guest(&here, "old", "", &if_long(FAIL));
    assert_eq!(here.run("run old.wat in --out in/results").code, 1);
    let compare = |line: &str| here.run(&format!("compare {line} in --expected in/results"));
    says(&compare("old.wat --gas-increase-max 0%"), 0, &["3 equal (1 rejected", "(+0.0%)"]);
    says(&compare("copy.wat"), 1, &["in/long.txt:", "failed with code 1", "+3000000000"]);
    says(&compare("old.wat --only files"), 2, &["does not record the written files"]);
    here.file("in/results/b.txt.output", "edited");
    says(&compare("old.wat"), 1, &["not the output of the proof", "-edited"]);
    here.file("in/results/long.txt.expected", "other");
    let twice = here.run("compare old.wat in/long.txt --expected in/results");
    says(&twice, 2, &["both `in/results/long.txt.expected` and"]);
    here.file("in/a.txt", "changed");
    here.file("in/c.txt", "new");
    std::fs::remove_file(here.path("in/results/b.txt.output")).unwrap();
    let reasons = ["not comparable", "of other bytes", "there is no result", "b.txt.output"];
    says(&compare("old.wat"), 2, &reasons);
}

#[test]
fn plain_files_are_found_by_name_and_never_the_input() {
    let here = workplace();
    here.file("want/a.txt", "1\n");
    here.file("want/b.out", "2\n");
    here.file("want/long.txt.expected", "3000000000\n");
    says(
        &here.run("compare copy.wat in --expected want"),
        0,
        &["3 equal", "exit code, output not compared", "written files, committed hash, which"],
    );
    says(&here.run("compare copy.wat in/a.txt --expected want/b.out"), 1, &["-2 +1"]);
    says(&here.run("compare copy.wat in --expected in"), 2, &["3 undecided"]);
    says(&here.run("compare copy.wat in --expected want --gas-increase-max 1%"), 2, &["proofs"]);
    guest(&here, "new", "", &format!("{COPY} {SAVE}"));
    says(&here.run("compare copy.wat new.wat in --expected want"), 1, &["/out/report.txt"]);
    let writing = |it: &str| here.run(&format!("compare new.wat in --expected want {it}"));
    says(&writing(""), 2, &["unverifiable: the expected results lack written files for 3"]);
    says(&writing("--only outcome,exit-code,output,hash"), 0, &[]);
    here.file("want/gone.out", "");
    let ran = here.run("compare copy.wat in --expected want");
    says(&ran, 2, &["no input for 1 expected result, such as `want/gone.out`"]);
    here.file("want/b.err", "");
    says(&here.run("compare copy.wat in --expected want"), 2, &["both `want/b.err` and"]);
    says(&here.run("compare copy.wat want/b.out want/b.err --expected want"), 2, &["2 undecided"]);
}

#[test]
fn an_expected_tree_is_compared_file_by_file() {
    let here = workplace();
    guest(&here, "old", "total 10", &format!("{READ} {SAY} {SAVE}"));
    guest(&here, "new", "total 99", &format!("{READ} {SAVE}"));
    assert_eq!(here.run("run old.wat in --output-from tree --out want").code, 0);
    let compare =
        |line: &str| here.run(&format!("compare {line} --expected want --output-from tree"));
    let same = compare("old.wat in --gas-increase-max 0%");
    says(&same, 0, &["standard output, which", "(+0.0%)"]);
    assert!(!same.stdout.contains("expected file"), "{same:?}");
    says(&compare("new.wat in"), 1, &["`/out/report.txt` differs at line 1, column 7: -total 10"]);
    says(&here.run("compare old.wat in --expected want"), 2, &["had `--output-from tree`"]);
    here.file("want/a.txt.output/report.txt", "total 99\n");
    says(&compare("new.wat in/a.txt"), 2, &["1 equal", "not the output of the proof"]);
    says(&compare("old.wat in"), 1, &["want (for 2 inputs", "(+0.0%)"]);
}

#[test]
fn other_options_of_an_expected_result_are_named() {
    let here = workplace();
    guest(&here, "old", "1", SAVE);
    assert_eq!(here.run("run old.wat in --output-from file:report.txt --out file").code, 0);
    says(&here.run("compare copy.wat in/a.txt --expected file"), 2, &["file:report.txt"]);
    here.run("run copy.wat in --seed 5 --arg x --out want").output();
    says(&here.run("compare old.wat in --expected want"), 1, &["had --seed 5", "other arguments"]);
}
