//! Seller and buyer keep the arguments, the environment and the script of a proof.

use compute_jobs::modules::ProofParts;
use compute_sandbox::digest::Digest;

use super::Trade;
use crate::support::Workplace;

/// Sixteen scripts of this size start an eviction.
const SCRIPT_BYTES: usize = 4 << 20;

fn has_text(place: &Workplace, text: &[u8]) -> bool {
    let parts = ProofParts::in_state(&place.path("node-data/state"));
    parts.text_of_anyone(&Digest::of(text)).is_some()
}

#[test]
fn long_texts_of_a_proof_outlast_a_flood_of_others() {
    let trade = Trade::new("");
    let (seller, buyer) = (&trade.node.here, &trade.buyer);
    let run = |number: u8, options: &str| {
        buyer.file("script", vec![number; SCRIPT_BYTES]);
        let job = "run --module copy.wat in/0 --asset __main__=script --id one --on studio";
        buyer.run(&format!("{job} {options}")).code
    };
    assert_eq!(run(0, &format!("--arg {} --env RATE=0.193 --out out", "x".repeat(100_000))), 0);
    // These get no proof, because their id is taken.
    (1..20).for_each(|number| assert_ne!(run(number, "--arg other"), 0));
    assert!(!has_text(seller, &vec![1; SCRIPT_BYTES]));
    assert!(has_text(seller, &vec![19; SCRIPT_BYTES]));
    for place in [seller, buyer] {
        for (copy, file) in [("a.proof", "out/0.proof"), ("input", "in/0"), ("a.wat", "copy.wat")] {
            place.file(copy, trade.read(file));
        }
        assert!(place.run("verify a.proof input --module a.wat").output().starts_with("agree"));
    }
}
