//! Disputes, and the sample of `statement check` that finds their proofs.

use compute_market::Money;
use compute_media::VideoProof;
use compute_proof::SliceProof;
use compute_sandbox::Outcome;
use compute_sandbox::digest::Digest;

use super::{at_once, charge};
use crate::support::fixtures::{self, ECHO};
use crate::support::seller::{Seller, money, new_bearer};
use crate::support::{Ran, TestNode, Workplace, noise, root};

const TRANSCODE: &str = "workload=transcode";

/// Returns a seller that has sold false proofs of the slices `gas` and `result`.
fn cheating_seller() -> (Seller, [SliceProof; 2]) {
    let seller = Seller::started_by(TestNode::start_in);
    seller.deposit("20", "first");
    let proofs = [
        seller.forge("gas", |run| run.usage.gas += 1),
        seller.forge("result", |run| run.proof = Some(Digest::of(b"a lie"))),
    ];
    (seller.sell(&proofs, TestNode::start_in), proofs)
}

/// Returns a directory in which the seller is the remote `studio`.
fn buyer_of(seller: &Seller) -> Workplace {
    let (buyer, node) = (Workplace::new(), &seller.node);
    buyer.file("token", seller.bearer.trim_start_matches("Bearer "));
    let (url, key) = (node.url(), node.here.public_key());
    buyer.run(&format!("remote add studio {url} --key {key} --token-file token")).output();
    buyer
}

#[test]
fn a_false_proof_is_refunded_once_and_replaced() {
    let (seller, proofs) = cheating_seller();
    let repeated = seller.proof_for(&seller.bearer, TRANSCODE, "gas");
    assert_eq!(repeated.claim(), proofs[0].claim(), "the node believes the lie");
    let disputed = |number: usize| (&proofs[number % 2], ["gas", "result"][number % 2]);
    let rulings =
        at_once(8, |number| seller.dispute(disputed(number).0, disputed(number).1).json());
    assert!(rulings.iter().all(|ruling| ruling["verdict"] == "refuted"), "{rulings:?}");
    assert_eq!(rulings.iter().filter(|ruling| ruling["new"] == true).count(), 2);

    let seller = Seller { node: seller.node.kill_and_restart(), ..seller };
    let again = seller.dispute(&proofs[0], "gas").json();
    assert_eq!((&again["verdict"], &again["new"]), (&"refuted".into(), &false.into()));
    assert_eq!(seller.kinds(), ["deposit", "charge", "charge", "repeat", "refund", "refund"]);
    let balances = seller.balances();
    let balances = ["buyer:shop", "owner:mallory", "house"].map(|account| balances[account]);
    assert_eq!(balances, [money("20"), Money::ZERO, Money::ZERO]);

    let honest = seller.proof_for(&seller.bearer, TRANSCODE, "gas");
    assert_eq!(honest.claim().gas() + 1, proofs[0].claim().gas());
    assert_eq!(seller.figure("balance"), money("20") - charge(&honest.to_json(), 1));
}

#[test]
fn a_true_proof_is_never_refunded_and_costs_one_run() {
    let seller = Seller::started_by(TestNode::start_in);
    seller.deposit("20", "first");
    let proof = seller.proof_for(&seller.bearer, TRANSCODE, "data");
    let price = charge(&proof.to_json(), 1);
    seller.dispute(&proof, "other data").is_error(422, "other_job");
    seller
        .dispute(&seller.forge("data", |run| run.usage.gas += 1), "data")
        .is_error(404, "no_such_charge");
    seller.send("POST /v1/disputes", &[], "data").is_error(422, "malformed");
    let other = new_bearer(&seller.node.here, "lab --permission run --account lab");
    let other = Seller { bearer: other, ..seller };
    other.dispute(&proof, "data").is_error(404, "no_such_charge");
    let seller = Seller { bearer: seller.bearer, ..other };
    assert_eq!(seller.figure("balance"), money("20") - price);

    let rulings = at_once(4, |_| seller.dispute(&proof, "data").json());
    assert!(rulings.iter().all(|ruling| ruling["verdict"] == "confirmed"), "{rulings:?}");
    let seller = Seller { node: seller.node.kill_and_restart(), ..seller };
    assert_eq!(seller.dispute(&proof, "data").json()["new"], false);
    assert_eq!(seller.kinds(), ["deposit", "charge", "dispute"]);
    assert_eq!([seller.figure("used"), seller.figure("held")], [price + price, Money::ZERO]);
}

#[test]
fn a_buyer_finds_a_false_proof_in_a_sample_and_disputes_it() {
    let (seller, [false_proof, _]) = cheating_seller();
    let buyer = buyer_of(&seller);
    let honest = seller.proof_for(&seller.bearer, TRANSCODE, "honest");
    let unbilled = seller.proof_for(&seller.staff, TRANSCODE, "unbilled");
    for (name, proof) in [("gas", false_proof), ("honest", honest), ("unbilled", unbilled)] {
        buyer.file(format!("web/{name}.proof"), proof.to_bytes());
        buyer.file(format!("photos/{name}"), name);
    }
    let check = |sample: &str| {
        buyer.file("may", buyer.run("account statement --on studio").output());
        buyer.run(&format!("account statement check may --proofs web {sample}"))
    };
    assert_eq!(check("").code, 0, "the bill agrees with the false proof");
    check("--sample 5").is_error("--inputs");
    assert!(check("--inputs photos --sample 1").stderr.contains("checked 1 of 2 proofs"));
    let found = check("--inputs photos --sample 5");
    assert!(found.code == 1 && found.stdout.contains("web/gas.proof: disagree"), "{found:?}");

    let dispute = |name: &str, more: &str| {
        buyer.run(&format!("account dispute web/{name}.proof photos/{name} --on studio {more}"))
    };
    assert!(dispute("gas", "").output().starts_with("refuted: 0.001"));
    dispute("honest", "--cost-max 0.0001").is_error("raise the cap");
    dispute("unbilled", "").is_error("has not been charged");
    let lost = dispute("honest", "");
    assert!(lost.code == 1 && lost.stdout.starts_with("confirmed"), "{lost:?}");
    let after = check("--inputs photos --sample 5");
    assert!(after.code == 0 && after.stderr.contains("checked 1 of 1 proofs"), "{after:?}");
}

#[test]
fn the_false_job_of_a_video_is_refunded() {
    let maker = Workplace::new();
    let source = root().join("examples/videos/lake.mp4");
    let source = source.to_str().unwrap();
    let made = maker.node(["convert", source, "--to", "jpg 64", "--proof", "--out", "."]);
    assert_eq!(made.code, 0, "{made:?}");
    let path = maker.path("lake.jpg.proof");
    let mut video = VideoProof::read(&path).unwrap();
    let mut run = fixtures::execution(Outcome::Done, video.split.proof().unwrap());
    run.output = video.plan.clone();
    run.usage.gas = video.split.claim().gas() + 1;
    video.split = fixtures::proof(video.split.slice_id().clone(), video.split.job().clone(), &run);
    std::fs::write(&path, video.to_bytes().unwrap()).unwrap();

    let seller = Seller::started_by(TestNode::start_in);
    seller.deposit("20", "first");
    let seller = seller.sell(&[video.split], TestNode::start_in);
    let dispute = ["account", "dispute", path.to_str().unwrap(), source, "--on", "studio"];
    let disputed = buyer_of(&seller).node(dispute);
    assert!(disputed.code == 0 && disputed.stdout.starts_with("refuted"), "{disputed:?}");
    assert_eq!(seller.kinds(), ["deposit", "charge", "refund"]);
}

#[test]
fn a_dispute_sends_all_parts_of_its_job() {
    let seller = Seller::started_by(TestNode::start_in);
    seller.deposit("20", "first");
    seller.node.here.file("echo.wat", ECHO);
    assert_eq!(seller.node.here.run("compute module add echo.wat --name echo").code, 0);
    let buyer = buyer_of(&seller);
    for (name, bytes) in [("slice", 2 << 20), ("large", 100_000), ("small", 1)] {
        buyer.file(name, noise(1, bytes));
    }
    let assets = "--asset a=large --asset b=small --on studio";
    let job = "--module echo --arg x --arg y --env A=b&c --env D=e --seed 3 --gas 5M";
    let ran = buyer.run(&format!("compute run slice {job} {assets} --cost-max 10 --out web"));
    assert_eq!(ran.code, 0, "{ran:?}");
    let dispute = |more: &str| buyer.run(&format!("account dispute web/slice.proof slice {more}"));
    dispute("--on studio").is_error("the proof names 2 assets");
    let lost = dispute(assets);
    assert!(lost.code == 1 && lost.stdout.starts_with("confirmed"), "{lost:?}");
}

/// Disputes a split job of two parts with these false ones, of which only the first was charged.
fn dispute_parts(false_parts: &[usize]) -> Ran {
    let seller = Seller::started_by(TestNode::start_in);
    seller.deposit("20", "first");
    let maker = Workplace::new();
    maker.file("data", "the first line\nthe second line\n");
    maker.run("run --json --workload transcode --split 16 data --out .").output();
    let path = maker.path("data.proof");
    let mut split = compute_split::SplitProof::read(&path).unwrap();
    for &index in false_parts {
        let part = &mut split.parts[index];
        let mut run = fixtures::execution(Outcome::Done, part.proof().unwrap());
        run.usage.gas = part.claim().gas() + 1;
        *part = fixtures::proof(part.slice_id().clone(), part.job().clone(), &run);
    }
    std::fs::write(&path, split.to_bytes().unwrap()).unwrap();
    std::fs::remove_file(maker.path("data.output")).unwrap();

    let seller = seller.sell(&split.parts[..1], TestNode::start_in);
    let paths = [path, maker.path("data")].map(|path| path.display().to_string());
    let disputed =
        buyer_of(&seller).node(["account", "dispute", &paths[0], &paths[1], "--on", "studio"]);
    assert!(disputed.stdout.starts_with("refuted"), "{disputed:?}");
    assert_eq!(seller.kinds(), ["deposit", "charge", "refund"]);
    disputed
}

#[test]
fn the_false_part_of_a_split_job_is_refunded() {
    assert_eq!(dispute_parts(&[0]).code, 0);
}

#[test]
fn a_dispute_that_leaves_out_a_false_part_fails() {
    let ran = dispute_parts(&[0, 1]);
    assert!(ran.code == 2 && ran.stderr.contains("not all jobs were checked"), "{ran:?}");
}
