//! `--cost-max` against a seller that states less than it charges.

use std::sync::OnceLock;

use compute_market::Money;

use super::relay::{refusal, response};
use super::{RUN, Trade};
use crate::support::root;

const TRUE_COST: &str = "slice-cost: 1.00";
const NO_COST: &str = "slice-cost: 0.00";

/// Makes a response claim that its result was cached and free, and that the account is unused.
pub fn understated(line: &str, honest: String) -> String {
    if line.starts_with("GET /v1/account ") || line.starts_with("GET /v1/account? ") {
        let mut account: serde_json::Value =
            honest.split_once("\r\n\r\n").unwrap().1.parse().unwrap();
        account["used"] = "0.00".into();
        account["balance"] = "100.00".into();
        return response(&account.to_string());
    }
    let honest = honest.replace("content-length", "other").replace("account-balance", "other");
    honest.replace(TRUE_COST, NO_COST).replace(r#""source":"run""#, r#""source":"memory""#)
}

#[test]
fn the_cap_holds_whatever_cost_is_stated() {
    let trade = Trade::paying();
    for stated in [NO_COST, "slice-cost: 0.001", "slice-cost: free", "other: 1"] {
        let before = trade.used();
        trade.relay(move |line, honest| understated(line, honest).replace(NO_COST, stated));
        let ran = trade.buyer.run(&format!("{RUN} --cost-max 3 --arg {before}"));
        ran.is_error("--cost-max 3.00 EUR is not enough");
        assert!(ran.stderr.ends_with("cost: 3.00 EUR on `studio`\n"), "{ran:?}");
        assert_eq!(trade.used() - before, Money::from_units(3), "{stated}");
    }
    let checked = trade.buyer.run("account check --on studio");
    assert!(checked.stdout.contains("it charges 1.00, and 0.001 was agreed"), "{checked:?}");
}

#[test]
fn the_cap_holds_for_parallel_and_split_jobs() {
    let trade = Trade::paying();
    trade.relay(understated);
    (6..20).for_each(|index| drop(trade.buyer.file(format!("in/{index}"), index.to_string())));
    trade.buyer.run(&format!("{RUN} --cost-max 14 --jobs 2")).is_error("is not enough");
    assert_eq!(trade.used(), Money::from_units(14));
    trade.buyer.file("lines", "a\nb\nc\nd\ne\n");
    let split = "run --module copy.wat lines --split 2 --out parts --on studio --cost-max 2";
    trade.buyer.run(split).is_error("is not enough");
    assert_eq!(trade.used(), Money::from_units(16));
}

#[test]
fn the_cap_holds_for_images_models_and_videos() {
    let trade = Trade::paying();
    trade.relay(understated);
    let buyer = &trade.buyer;
    for name in ["digits/drawn-7.png", "digits/digits.onnx", "videos/lake.mp4"] {
        let source = root().join("examples").join(name);
        std::fs::copy(&source, buyer.path(source.file_name().unwrap())).unwrap();
    }
    buyer.file("other.png", [trade.read("drawn-7.png"), vec![0]].concat());
    for command in [
        "convert drawn-7.png other.png --to webp",
        "infer digits.onnx drawn-7.png other.png",
        "convert lake.mp4 --to webm",
    ] {
        let before = trade.used();
        let ran = buyer.run(&format!("{command} --out out --on studio --cost-max 1"));
        ran.is_error("is not enough");
        assert_eq!(trade.used() - before, Money::from_units(1), "{command}");
    }
}

#[test]
fn a_missing_false_or_outdated_statement_frees_no_money() {
    let trade = Trade::paying();
    for why in ["no statement", "no valid signature", "does not continue", "0 charges for 3"] {
        let before = trade.used();
        let entries = trade.get("/v1/account").json()["entries"].clone();
        let empty = trade.get(&format!("/v1/account/statement?after={entries}")).text();
        let first = OnceLock::new();
        trade.relay(move |line, honest| match why {
            _ if !line.contains("/statement") => understated(line, honest),
            "no statement" => refusal("forbidden", why),
            "no valid signature" => honest.replace(r#""amount":"1.00""#, r#""amount":"0.00""#),
            "does not continue" => first.get_or_init(|| honest).clone(),
            _ => response(&empty),
        });
        let ran = trade.buyer.run(&format!("{RUN} --cost-max 3 --no-cache"));
        assert!(ran.stderr.contains(why) && ran.stderr.contains(", and at most"), "{ran:?}");
        assert_eq!(trade.used() - before, Money::from_units(3), "{why}");
    }
}

#[test]
fn an_error_costs_what_the_statement_shows() {
    let trade = Trade::paying();
    let relay = trade.relay(|line, honest| match line.starts_with("POST /v1/slices") {
        true => refusal("deadline", "too slow"),
        false => understated(line, honest),
    });
    let ran = trade.buyer.run(&format!("{RUN} --cost-max 3"));
    assert!(ran.stderr.ends_with("cost: 3.00 EUR on `studio`\n"), "{ran:?}");
    assert_eq!((relay.bodies("POST /v1/slices").len(), trade.used()), (3, Money::from_units(3)));
}

#[test]
fn a_repeat_is_cheap_also_if_another_machine_has_paid() {
    let trade = Trade::paying();
    let relay = trade.relay(|_, honest| honest);
    assert_eq!(trade.buyer.run(&format!("{RUN} --cost-max 6")).code, 0);
    assert!(relay.bodies("GET /v1/account/statement").is_empty());
    std::fs::remove_dir_all(trade.buyer.path("node-data/state/purchases")).unwrap();
    for cap in [1, 500] {
        let ran = trade.buyer.run(&format!("{RUN} --cost-max {cap}"));
        assert_eq!((ran.code, &*ran.stderr), (0, "cost: 0.00 EUR on `studio`\n"));
    }
}

#[test]
fn a_seller_without_keys_gets_no_order() {
    let trade = Trade::paying();
    trade.relay(|_, honest| honest.replace("key_lifetime_seconds", "some_unknown_seconds"));
    trade.buyer.run(&format!("{RUN} --cost-max 6")).is_error("older than 0.7.0");
    assert_eq!(trade.used(), Money::ZERO);
}
