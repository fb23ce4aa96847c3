//! `verify` passes over no guest that its command line names.

use crate::support::{Workplace, fixtures};

const POINTER: &str = "`node compare NEW INPUTS --expected RESULTS`";

fn after_runs() -> Workplace {
    let here = Workplace::new();
    here.file("in/a", "one\n");
    here.file("in/b", "two\n");
    here.file("old.wat", fixtures::COPY);
    here.file("new.wat", fixtures::returning(0));
    here.file("new.py", "print()");
    here.run("run old.wat in --out out").output();
    here
}

#[test]
fn verify_refuses_a_guest_that_no_proof_uses() {
    let here = after_runs();
    here.run("run --json old.wat in/a --split 1KiB --out parts").output();
    here.run("proof page out/a.proof a.html --input in/a --module old.wat").output();
    for paths in ["out in", "out/a.proof in/a"] {
        let ran = here.run(&format!("proof pack {paths} --module old.wat --module new.wat"));
        let note = "note: left out: no proof uses the module `new.wat`\n";
        assert_eq!((ran.code, &*ran.stderr), (0, note));
    }
    for paths in [
        "out/a.proof in/a",
        "parts/a.proof in/a --sample 1",
        "out in",
        "out in --sample 1",
        "a.proof.zip",
        "out.proof.zip",
        "a.html",
    ] {
        let ran = here.run(&format!("verify old.wat new.wat {paths} --json"));
        let [report] = &ran.json()[..] else { panic!("{paths}: {ran:?}") };
        assert_eq!((ran.code, report["verdict"].as_str()), (2, Some("not comparable")), "{paths}");
        assert!(ran.stdout.contains("`new.wat`") && ran.stdout.contains(POINTER), "{ran:?}");
    }
    for guests in ["new.wat", "new.py --module old.wat", "--module new.wat --module old.wat"] {
        let ran = here.run(&format!("verify {guests} out in"));
        assert!(ran.code == 2 && ran.stdout.contains(POINTER), "{guests}: {ran:?}");
    }

    // No proof looks for an input here.
    here.file("empty", "");
    here.run("run old.wat empty --out plain").output();
    let ran = here.run("verify old.wat plain new.wat");
    assert!(ran.code == 2 && ran.stdout.contains(POINTER), "{ran:?}");
}

#[test]
fn a_guest_of_any_proof_counts_also_outside_the_sample() {
    let here = after_runs();
    here.run("run new.wat in/a --out out/new").output();
    let ran = here.run("verify old.wat new.wat out in --sample 1 --partial");
    assert_eq!(ran.code, 0, "{ran:?}");
    here.file("out/new/a.proof", "damaged");
    let ran = here.run("verify old.wat new.wat out in");
    assert!(ran.code == 2 && ran.stdout.contains("cannot read proof"), "{ran:?}");
}

#[test]
fn verify_without_a_proof_points_to_compare() {
    let here = after_runs();
    for line in ["old.wat new.wat in", "old.wat new.wat in/a in/b", "new.py in", "new.py in/a"] {
        here.run(&format!("verify {line}")).is_error("`node compare GUEST... INPUTS`");
    }
    for guests in ["new.py old.wat", "old.wat new.py", "new.py new.py"] {
        here.run(&format!("verify {guests} in/a")).is_error("`node compare GUEST... INPUTS`");
        here.run(&format!("verify {guests} out in")).is_error(POINTER);
    }
}
