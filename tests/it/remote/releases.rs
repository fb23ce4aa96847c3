//! A buyer and a seller of different releases.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::sync::atomic::{AtomicUsize, Ordering};

use compute_jobs::job::{AMPLE, IMAGE};
use compute_proof::SliceProof;

use super::relay::refusal;
use super::{Trade, charging};
use crate::support::wasi::cat;
use crate::support::{Message, root};

/// The smallest released workload, which is now `mux`.
const FILM: &str = "b11b77690fc6fc8faa5c9a493336027d08044b288bc406bedd0494c6c4077df6";

fn run_film(trade: &Trade) -> Message {
    let secret = String::from_utf8(trade.read("studio.token")).unwrap();
    let bearer = format!("Bearer {}", secret.trim());
    let headers = [("authorization", &*bearer), ("accept", "application/json")];
    trade.node.request(&format!("POST /v1/slices?module={FILM}"), &headers, b"")
}

#[test]
fn an_upgraded_seller_keeps_selling_its_earlier_workload() {
    let mut trade = Trade::new(&(charging("1") + "mux = { run = '7' }\n"));
    trade.deposit();
    assert_eq!(run_film(&trade).json()["code"], "no_such_module");

    let gzip = fs::read(root().join("tests/releases/37d1d10b/film.wasm.gz")).unwrap();
    let kept = trade.node.here.file(format!("node-data/state/parts/modules/{FILM}"), gzip);
    fs::set_permissions(kept, Permissions::from_mode(0o600)).unwrap();
    trade.node = trade.node.restart();

    let mut ran = run_film(&trade).json();
    ran.as_object_mut().unwrap().remove("log");
    let proof = SliceProof::from_json(ran.to_string().as_bytes()).unwrap();
    assert_eq!(proof.job().module.to_string(), FILM);
    assert_eq!(proof.job().limits.memory_bytes, AMPLE.limits.memory_bytes);
    assert_eq!(trade.used(), "7".parse().unwrap());
}

/// Returns a buyer with two photos, and a seller.
fn with_photos() -> Trade {
    let trade = Trade::new("");
    let photo = fs::read(root().join("examples/images/lake.jpg")).unwrap();
    for name in ["photos/a.jpg", "photos/b.jpg"] {
        trade.buyer.file(name, &photo);
    }
    trade
}

const CONVERT: [&str; 5] = ["convert", "photos", "--to=png 4", "--out=out", "--on=studio"];

/// The connection breaks during the first `cuts` uploads.
fn uploads_the_workload(cuts: usize) {
    let trade = with_photos();
    let uploads = AtomicUsize::new(0);
    let relay = trade.relay(move |request, answer| {
        let is_upload = request.starts_with("POST /v1/modules");
        if is_upload && uploads.fetch_add(1, Ordering::Relaxed) < cuts {
            return String::new();
        }
        let is_known = uploads.load(Ordering::Relaxed) > cuts || !request.starts_with("POST");
        if is_known { answer } else { refusal("no_such_module", "") }
    });
    let ran = trade.buyer.node(CONVERT);
    assert!(ran.code == 0 && ran.stderr.contains("`image`; yours is uploaded"), "{ran:?}");
    assert_eq!(relay.bodies("POST /v1/modules"), vec![IMAGE.bytes() as usize; cuts + 1]);
    assert!(trade.read("out/b.png").starts_with(b"\x89PNG"));
}

#[test]
fn a_buyer_uploads_a_workload_that_the_seller_lacks() {
    uploads_the_workload(0);
}

#[test]
fn a_buyer_repeats_an_interrupted_upload_of_a_workload() {
    uploads_the_workload(1);
}

#[test]
fn a_buyer_who_may_not_upload_is_told_of_the_releases() {
    let trade = with_photos();
    let _relay = trade.relay(|request, answer| match request {
        _ if request.starts_with("POST /v1/modules") => refusal("forbidden", "no `upload`"),
        _ if request.starts_with("POST") => refusal("no_such_module", ""),
        _ => answer,
    });
    let ran = trade.buyer.node(CONVERT);
    let is_told = ["use the same release", "no `upload`"].iter().all(|it| ran.stderr.contains(it));
    assert!(ran.code != 0 && is_told, "{ran:?}");
}

#[test]
fn a_seller_without_the_alias_is_named_as_too_old() {
    let trade = Trade::new("");
    trade.buyer.file("own.wat", cat("in/a.csv"));
    for file in ["root/driver", "script.py", "jan/a.csv", "feb/a.csv"] {
        trade.buyer.file(file, format!("{file}\n"));
    }
    assert_eq!(trade.buyer.run("module add own.wat --name own").code, 0);
    assert_eq!(trade.buyer.run("runtime add own --module own --root root").code, 0);
    let _relay = trade.relay(|request, answer| match request.contains("%2Fin%2Fslice") {
        true => refusal("no_file_name", "`/in/slice` is no name of a file"),
        false => answer,
    });
    let line = "run script.py jan feb --runtime own --output-from stdout --out - --on studio";
    let ran = trade.buyer.run(line);
    assert!(ran.code == 2 && ran.stderr.contains("too old for named inputs"), "{ran:?}");
}

#[test]
fn a_seller_returns_the_changes_or_is_named_as_too_old() {
    let trade = Trade::new("");
    trade.buyer.file("own.wat", cat("in/slice"));
    trade.buyer.file("data", "text");
    let line = "run own.wat data --output-from changes --out out --on studio --audit 1";
    let ran = trade.buyer.run(line);
    assert!(ran.code == 0 && trade.read("out/data.output/stdout") == b"text", "{ran:?}");

    trade.buyer.file("data", "other");
    let _relay = trade.relay(|request, answer| match request.contains("output=changes") {
        true => refusal("malformed", "output: `stdout`, `tree` or `file:NAME` is expected; NAME"),
        false => answer,
    });
    let ran = trade.buyer.run(line);
    assert!(ran.code == 2 && ran.stderr.contains("`studio` is too old"), "{ran:?}");
}
