//! Jobs of many parts: `--split`, `--reduce`, their proof, and `/v1/splits`.

mod dialects;
mod guards;
mod records;

use std::io::Write as _;

use compute_split::SplitProof;
use data_encoding::BASE64;

use crate::support::fixtures::{COPY, FAILING, forged};
use crate::support::wasi::cat;
use crate::support::{Ran, TestNode, Workplace};

const RUN: &str = "run --json --module copy --split 16 --records csv --reduce copy t.csv --out out";
const VERIFY: &str = "verify out/t.csv.proof t.csv";
const TABLE: &str = "a,b\n1,\"x\ny\"\n2,bbbbbbbb\n3,cccccccc\n4,d\n";
const MAPPED: &str = "a,b\n1,\"x\ny\"\na,b\n2,bbbbbbbb\na,b\n3,cccccccc\na,b\n4,d\n";

fn workplace() -> Workplace {
    let here = Workplace::new();
    here.file("copy.wat", COPY);
    here.run("module add copy.wat --name copy").output();
    here.file("t.csv", TABLE);
    here
}

fn read(here: &Workplace, path: &str) -> String {
    std::fs::read_to_string(here.path(path)).unwrap()
}

fn gzip(text: &str) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(text.as_bytes()).unwrap();
    encoder.finish().unwrap()
}

/// Returns the number of all parts and of those that needed no run.
fn counts(ran: Ran) -> [u64; 2] {
    assert_eq!(ran.code, 0, "{ran:?}");
    ["parts", "known_parts"].map(|key| ran.json()[0][key].as_u64().unwrap())
}

#[track_caller]
fn ends(ran: Ran, code: i32, text: &str) {
    assert!(ran.code == code && (ran.stdout.clone() + &ran.stderr).contains(text), "{ran:?}");
}

#[test]
fn a_stranger_verifies_all_parts_or_a_sample() {
    let here = workplace();
    assert_eq!(counts(here.run(&format!("{RUN} --arg a --reduce-arg b"))), [4, 0]);
    assert_eq!([read(&here, "out/t.csv.output"), read(&here, "out/t.csv.parts")], [MAPPED; 2]);
    assert_eq!(here.path("out").read_dir().unwrap().count(), 3, "no temporary file is left");
    let stranger = format!("--data-dir other {VERIFY}");
    here.run(&stranger).is_error("add --module");
    ends(here.run(&format!("{stranger} --module copy.wat")), 0, "ran 4 of 4 and the reduce step");
    ends(here.run(&format!("{VERIFY} --sample 5% --engines all")), 0, "ran 1 of 4");
    ends(here.run(&format!("{VERIFY} --arg other")), 2, "not comparable");
    ends(here.run("verify out . --exclude copy.wat"), 0, "agree");
    ends(
        here.run("proof check out/t.csv.proof --input t.csv --output out/t.csv.output"),
        0,
        "4 parts",
    );
    ends(here.run("proof check out/t.csv.proof --output t.csv"), 1, "is NOT");
    ends(here.run("proof validate out/t.csv.proof --signer self"), 0, "valid");
}

#[test]
fn a_changed_file_is_caught_without_running_its_part() {
    let here = workplace();
    counts(here.run(RUN));
    for (file, old, new, code, why) in [
        ("t.csv", "3,c", "3,C", 2, "`t.csv, part 3` is not what the proof has read"),
        ("t.csv", "4,d\n", "4,d\n5,eeeeeeeeee\n", 2, "the number of parts is 5, and 4"),
        ("out/t.csv.parts", "2,b", "9,b", 1, "part 2 of `out/t.csv.parts` is not the proven one"),
        ("out/t.csv.parts", "4,d\n", "4,d\n\n", 1, "has more than the proven parts"),
        ("out/t.csv.output", "2,b", "9,b", 1, "is not the output of the reduce step"),
    ] {
        let text = read(&here, file);
        here.file(file, text.replace(old, new));
        ends(here.run(&format!("{VERIFY} --sample 1")), code, why);
        here.file(file, text);
    }
}

#[test]
fn a_node_that_signs_false_steps_is_caught() {
    let here = workplace();
    counts(here.run(RUN));
    let (path, honest) =
        (here.path("out/t.csv.proof"), std::fs::read(here.path("out/t.csv.proof")));
    let honest = honest.unwrap();
    let lie = |change: &dyn Fn(&mut SplitProof), code, why| {
        std::fs::write(&path, &honest).unwrap();
        let mut proof = SplitProof::read(&path).unwrap();
        change(&mut proof);
        std::fs::write(&path, proof.to_bytes().unwrap()).unwrap();
        ends(here.run(VERIFY), code, why);
    };
    lie(&|proof| proof.parts.swap(1, 2), 1, "part 2` is not what the proof has read");
    lie(&|proof| drop(proof.parts.pop()), 1, "has not read the outputs of its parts");
    lie(&|proof| proof.parts[1] = proof.reduce.clone().unwrap(), 1, "not all of the same job");

    let false_part = |proof: &mut SplitProof| {
        proof.parts[3] = forged(proof.parts[3].job().clone(), b"a,b\n7,d\n");
    };
    here.file("out/t.csv.parts", MAPPED.replace("4,d", "7,d"));
    lie(&false_part, 1, "the reduce step has not read the outputs of the parts");
    here.file("out/t.csv.output", MAPPED.replace("4,d", "7,d"));
    let joined = |proof: &mut SplitProof| {
        false_part(proof);
        proof.reduce = None;
    };
    lie(&joined, 1, "`t.csv, part 4`: cranelift gives");
    here.file("out/t.csv.parts", MAPPED);
    here.file("out/t.csv.output", "42");
    let false_sum = |proof: &mut SplitProof| {
        proof.reduce = proof.reduce.as_ref().map(|it| forged(it.job().clone(), b"42"));
    };
    lie(&false_sum, 1, "the reduce step: cranelift gives");
}

#[test]
fn only_new_parts_run_after_an_append_or_an_interruption() {
    let here = workplace();
    here.file("failing.wat", FAILING);
    let broken = here.run(&RUN.replace("--reduce copy", "--reduce failing.wat"));
    ends(broken, 1, "failed: the reduce step: no such column");
    assert_eq!(counts(here.run(RUN)), [4, 4]);
    here.file("t.csv", format!("{TABLE}5,e\n6,ffffffff\n"));
    assert_eq!(counts(here.run(RUN)), [5, 3]);
    assert_eq!(counts(here.run(&format!("{RUN} --no-cache"))), [5, 0]);
    ends(here.run(VERIFY), 0, "agree");
    counts(here.run(&RUN.replace("--reduce copy ", "")));
    assert!(!here.path("out/t.csv.parts").exists());
    ends(here.run(VERIFY), 0, "ran 5 of 5 again");
}

#[test]
fn the_files_of_a_directory_are_reduced_in_their_order() {
    let here = workplace();
    here.file("lengths.wat", cat("assets/part-lengths"));
    for (name, text) in [("b", "12"), ("a/z", ""), ("c", "345")] {
        here.file(format!("letters/{name}"), text);
    }
    let run = "run --json --module copy --reduce lengths.wat letters/ --out out";
    assert_eq!(counts(here.run(run)), [3, 0]);
    assert_eq!(
        read(&here, "out/letters.output") + &read(&here, "out/letters.parts"),
        "0\n2\n3\n12345"
    );
    let verify = "verify out/letters.proof letters --module lengths.wat";
    ends(here.run(verify), 0, "agree");
    here.file("letters/a/new", "6");
    ends(here.run(verify), 2, "the number of input files is 4, and 3 in the proof");
    assert_eq!(counts(here.run(run)), [4, 3]);
    here.run(&run.replace("--out out", "--out letters/out")).is_error("would become inputs");
}

#[test]
fn a_job_that_cannot_be_split_is_refused() {
    let here = workplace();
    here.file("t.csv.gz", b"\x1f\x8b\x08\0");
    here.file("t.zip", b"PK\x03\x04\0");
    for (line, why) in [
        ("--split 1MiB t.csv.gz --out out", "cannot decompress it"),
        ("--split 1MiB t.zip --out out", "decompress or convert it first"),
        ("--split 1MiB t.csv --out out --output-from tree", "cannot be trees"),
        ("--split 1MiB none --out out", "`none`"),
        ("--split 1MiB t.csv", "--out"),
        ("--split 16 node-data/state/cache.key --out out", "cannot open slice"),
    ] {
        ends(here.run(&format!("run --module copy {line}")), 2, why);
    }
}

#[test]
fn a_request_gets_the_result_of_the_command() {
    let node = TestNode::start_in(&workplace());
    let here = &node.here;
    let target = "/v1/splits?module=copy&split_bytes=16&records=csv&reduce=copy&reduce_arg=b";
    let body = node.post(target, TABLE.as_bytes()).json();
    for (key, suffix) in [("output", "output"), ("part_outputs", "parts"), ("proof", "proof")] {
        let bytes = BASE64.decode(body[key].as_str().unwrap().as_bytes()).unwrap();
        here.file(format!("out/t.csv.{suffix}"), bytes);
    }
    assert_eq!((read(here, "out/t.csv.output"), &body["parts"]), (MAPPED.to_owned(), &4.into()));
    ends(here.run(&format!("--data-dir other {VERIFY} --module copy.wat")), 0, "agree");
    counts(here.run(&RUN.replace("--out out", "--out served")));
    assert_eq!(read(here, "served/t.csv.output"), MAPPED);

    node.add_module("failing", FAILING);
    let failed = node.post(&target.replace("module=copy", "module=failing"), TABLE.as_bytes());
    failed.is_error(422, "guest_failed");
    assert_eq!(failed.json()["detail"], "the input, part 1: no such column (lines 2 to 3)");
    node.post(target, b"\0").is_error(422, "malformed");
    node.post(&target.replace("reduce=copy&", ""), b"").is_error(422, "malformed");
    assert_eq!(here.path("node-data/cache/spool").read_dir().unwrap().count(), 0);
}
