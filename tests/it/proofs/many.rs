//! Many results at once, and the commands that read what `verify` takes.

use std::fs;
use std::process::Command;

use serde_json::json;

use crate::support::{Workplace, fixtures, require};

/// Returns a place with the inputs `in`, their results `out`, and a pack of each in `packs`.
fn delivered() -> Workplace {
    let here = Workplace::new();
    here.file("copy.wat", fixtures::COPY);
    here.run("module upload copy.wat").output();
    fs::create_dir(here.path("packs")).unwrap();
    for name in ["a", "b"] {
        here.file(format!("in/{name}"), format!("{name}\n"));
        here.run(&format!("run copy in/{name} --out out")).output();
        here.run(&format!("proof pack out/{name}.proof in/{name} --out packs")).output();
    }
    here
}

#[track_caller]
fn ends(here: &Workplace, line: &str, code: i32, said: &str) {
    let ran = here.run(line);
    let is_said = ran.stdout.contains(said) || ran.stderr.contains(said);
    assert!(ran.code == code && is_said, "{line}: {ran:?}");
}

/// Writes the pack of `a` with a false output as `forged` and `forged.zip`.
fn forge(here: &Workplace) {
    let zip = |arguments: [&str; 3]| {
        let mut python = Command::new("python3");
        python.args(["-m", "zipfile"]).args(arguments).current_dir(here.path("."));
        assert!(python.status().unwrap().success());
    };
    zip(["-e", "packs/a.proof.zip", "forged"]);
    here.file("forged/result/a.output", "x\n");
    zip(["-c", "forged.zip", "forged"]);
}

#[test]
fn no_forged_or_damaged_pack_is_passed_over() {
    if !require("python3") {
        return;
    }
    let here = delivered();
    for paths in ["packs", "packs/a.proof.zip packs/b.proof.zip", "packs in"] {
        let ran = here.run(&format!("verify {paths}"));
        assert_eq!(ran.stdout, "packs/a.proof.zip: agree\npacks/b.proof.zip: agree\n");
        assert_eq!((ran.code, ran.stderr.lines().count()), (0, 3), "{ran:?}");
    }
    ends(&here, "verify packs --sample 1", 0, "checked 1 of 2 proofs");
    ends(&here, "verify out/a.proof packs/b.proof.zip in", 0, "2 agree");
    forge(&here);
    ends(&here, "verify packs/b.proof.zip forged.zip", 1, "forged.zip: disagree");
    for name in ["forged", "forged.zip"] {
        fs::rename(here.path(name), here.path("out").join(name)).unwrap();
        ends(&here, "verify out in --sample 1", 1, &format!("out/{name}: disagree"));
    }
    let pack = fs::read(here.path("packs/a.proof.zip")).unwrap();
    for (name, bytes) in [("0.proof.zip", &[][..]), ("1.zip", &pack[..99]), ("2.zip", &pack[9..])] {
        here.file(format!("packs/{name}"), bytes);
        ends(&here, "verify packs", 2, &format!("packs/{name}: unverifiable"));
        ends(&here, &format!("verify packs/{name} packs/b.proof.zip"), 2, "1 agree");
    }
}

#[test]
fn a_zip_file_that_a_job_has_read_or_written_is_no_pack() {
    if !require("python3") {
        return;
    }
    let here = delivered();
    forge(&here);
    here.file("job/data.zip", fs::read(here.path("forged.zip")).unwrap());
    here.run("run copy job/data.zip --out job").output();
    ends(&here, "verify job job --require-all", 0, "checked 1 of 1 proofs");
    here.run("proof pack job/data.zip.proof").output();
    for result in ["job/data.zip.proof", "data.zip.proof.zip"] {
        assert_eq!(here.run(&format!("verify {result} forged.zip")).stdout, "agree\n");
    }
}

#[test]
fn the_summary_names_all_that_differs_from_the_order() {
    let here = delivered();
    ends(&here, "verify out --require-all", 2, "name their directory");
    // The result of `a` does not count for a copy of it.
    here.file("in/c", "a\n");
    let require = |code, said| ends(&here, "verify out in", code, said);
    require(2, "inputs without a result: `in/c`\n");
    here.run("run copy in/c --out out --gas 1");
    require(2, "failed runs: `out/c.proof`\n");
    for option in ["--arg=-r", "--env A=b", "--seed 1", "--input-name other"] {
        here.run(&format!("run copy in/c --out out {option}")).output();
        require(2, "): 1 result: `out/c.proof`\n");
    }
    here.run("run copy in/c --out out").output();
    require(0, "(this node): 3 results\n");
    fs::remove_file(here.path("out/c.output")).unwrap();
    require(2, "proofs without their output: `out/c.proof`\n");

    (10..22).for_each(|name| drop(here.file(format!("in/{name}"), "new")));
    ends(&here, "verify out in --partial", 0, "`in/19` and 2 more\n");
    let lines = here.run("verify out in --partial --json").json();
    assert!(lines.len() == 3 && lines.iter().all(|line| line["verdict"] == "agree"));
    let summary = &lines[2]["summary"];
    assert_eq!(summary["without_output"], json!({ "count": 1, "names": ["out/c.proof"] }));
    assert_eq!(summary["jobs"]["largest"][0]["count"], 3);
}

#[test]
fn a_single_proof_for_a_directory_needs_its_output() {
    let here = delivered();
    here.run("run copy in --reduce copy --out reduced");
    here.file("one/a", "a\n");
    for (name, inputs) in [("reduced/in", "in"), ("out/a", "one")] {
        let line = format!("verify {name}.proof {inputs}");
        ends(&here, &line, 0, "agree");
        fs::remove_file(here.path(format!("{name}.output"))).unwrap();
        ends(&here, &line, 2, "not comparable");
        ends(&here, &format!("{line} --partial"), 0, "agree");
    }
}

#[test]
fn packs_are_compared_with_the_inputs_of_the_buyer() {
    let here = delivered();
    here.run("proof pack out in").output();
    for packs in ["packs", "out.proof.zip", "packs/a.proof.zip packs/b.proof.zip"] {
        here.file("in/b", "b\n");
        ends(&here, &format!("verify {packs} in --require-all"), 0, "2 agree");
        here.file("in/b", "other\n");
        ends(&here, &format!("verify {packs} in"), 2, "named after your input `b`");
        fs::remove_file(here.path("in/b")).unwrap();
        ends(&here, &format!("verify {packs} in"), 2, "results of other inputs");
    }
    ends(&here, "verify packs/b.proof.zip in --partial", 2, "no result is of `in`");
    fs::rename(here.path("packs/b.proof.zip"), here.path("packs/a.proof.zip")).unwrap();
    ends(&here, "verify packs in", 2, "named after your input `a`");
}

#[test]
fn all_readers_take_packs_and_refuse_a_false_output() {
    if !require("python3") {
        return;
    }
    let here = delivered();
    forge(&here);
    here.run("proof page packs/a.proof.zip").is(0, "packs/a.html: open it in a browser\n", "");
    ends(&here, "verify packs/a.html in/a", 0, "agree");
    ends(&here, "proof page out", 2, "node proof pack");
    ends(&here, "proof check packs/a.proof.zip --input in/b", 1, "is NOT");
    here.run("proof pack out in").output();
    here.file("out/a.output", "x\n");
    for command in ["show", "check", "validate"] {
        for path in ["packs/a.proof.zip", "packs/a.html", "packs", "out.proof.zip"] {
            ends(&here, &format!("proof {command} {path}"), 0, &here.public_key());
        }
        for path in ["forged", "forged.zip", "out", "out/a.proof"] {
            ends(&here, &format!("proof {command} {path}"), 1, "a.output`");
        }
    }
    ends(&here, "proof show out/a.proof", 1, "copy it to another directory");
    for path in ["forged", "forged.zip", "out/a.proof --output in/a"] {
        ends(&here, &format!("proof page {path}"), 2, "a.output`");
    }
}

#[test]
fn a_result_in_the_place_of_another_input_is_refused() {
    let here = delivered();
    for (month, other) in [("jan", "feb"), ("feb", "JAN")] {
        here.file(format!("months/{month}/sales"), month);
        here.run(&format!("run copy months/{month} --out true/{month}")).output();
        here.run(&format!("run copy months/{month} --out exchanged/{other}")).output();
    }
    ends(&here, "verify true months --require-all", 0, "2 agree");
    ends(&here, "verify exchanged months", 2, "named after your input `months/jan/sales`");
}
