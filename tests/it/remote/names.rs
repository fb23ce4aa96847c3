//! A name that has a meaning both here and on the remote.

use super::Trade;
use crate::support::fixtures::{COPY, FAILING};

#[test]
fn a_name_with_two_meanings_is_refused() {
    let studio = Trade::new("");
    let lab = Trade::of(studio.buyer.clone(), "lab", "");
    let buyer = &lab.buyer;
    buyer.file("failing.wat", FAILING);
    let add = |options: &str| {
        let added = buyer.run(&format!("module add {options} --json")).json();
        added[0]["digest"].as_str().unwrap().to_owned()
    };
    let own = add("copy.wat --name tool");
    let lines = [
        "run tool in/0 --on studio",
        "run --module tool in --on lab,studio",
        "run copy.wat in --reduce tool --out total --on studio",
    ];
    for line in lines {
        assert_eq!(buyer.run(line).code, 0, "only this machine has the name: {line}");
    }
    let theirs = add("failing.wat --name tool --on studio");
    for line in lines {
        buyer.run(line).is_error(format!("{own} for the one here, or {theirs} for the one on"));
    }
    let code_of = |module: &str| buyer.run(&format!("run {module} in/0 --on studio")).code;
    assert_eq!([code_of(&own), code_of(&theirs)], [0, 1]);
    add("copy.wat --name tool --on studio");
    assert_eq!(code_of("tool"), 0);

    buyer.file("plain", COPY);
    add("failing.wat --name plain --on studio");
    buyer.run("run --module plain in/0 --on studio").is_error("name `./plain` for the file");
    assert_eq!(code_of("--module ./plain"), 0);
}
