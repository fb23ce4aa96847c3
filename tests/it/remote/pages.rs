//! Lists and statements of a remote that never sends its last page.

use std::sync::atomic::{AtomicU64, Ordering};

use compute_base::key::NodeKey;
use compute_market::SignedStatement;
use serde_json::{Value, json};

use super::relay::{Relay, response};
use super::{RUN, Trade};

/// Changes each page with `change`, which gets the page's number.
fn serve_pages(trade: &Trade, page: Value, change: impl Fn(&mut Value, u64) + Send + 'static) {
    let count = AtomicU64::new(0);
    trade.relay(move |_, _| {
        let mut page = page.clone();
        change(&mut page, count.fetch_add(1, Ordering::Relaxed));
        response(&page.to_string())
    });
}

#[test]
fn a_list_of_empty_or_repeated_pages_ends() {
    let trade = Trade::new("");
    for command in ["list --failed --on studio", "module list --on studio"] {
        for (period, why) in [(3, "repeats a page"), (2_000, "does not end within 1000 pages")] {
            serve_pages(&trade, json!({ "runs": [], "modules": [] }), move |page, number| {
                page["next"] = format!("{:064}", number % period).into();
            });
            trade.buyer.run(command).is_error(why);
        }
    }
    trade.buyer.run("list --on studio").is_error("sends an empty page");
}

#[test]
fn a_list_goes_on_after_empty_pages_and_ends_at_its_limit() {
    let trade = Trade::new("");
    trade.buyer.run(RUN).output();
    serve_pages(&trade, trade.get("/v1/runs").json(), |page, number| {
        page["next"] = number.to_string().into();
        if number % 3 != 2 {
            page["runs"] = json!([]);
        }
    });
    let listed = trade.buyer.run("list --state done --max 8 --on studio").output();
    assert_eq!(listed.lines().count(), 1 + 8);
    serve_pages(&trade, trade.get("/v1/modules").json(), |page, number| {
        page["next"] = format!("{number:064}").into();
        page["modules"][0]["added_by"] = "x".repeat(11 << 20).into();
    });
    trade.buyer.run("module list --on studio").is_error("does not end within 67108864 bytes");
}

#[test]
fn signed_statements_without_progress_end() {
    let trade = Trade::paying();
    let key = || NodeKey::from_secret([7; 32]);
    let first = trade.get("/v1/account/statement").json();
    let first: SignedStatement = serde_json::from_value(first).unwrap();
    for (entries, step) in [(0, 1), (1, 1), (2_000, 0), (2_000, 1 << 40)] {
        let first = first.statement.clone();
        let closing = AtomicU64::new(1);
        let relay = Relay::to(&trade.node, move |line, honest| {
            if !line.contains("/statement") {
                return honest;
            }
            let mut statement = first.clone();
            statement.entries = vec![first.entries[0].clone(); entries];
            statement.closing.entries = closing.fetch_add(step, Ordering::Relaxed);
            statement.has_more = true;
            response(&json!(SignedStatement::of(statement, &key())).to_string())
        });
        trade.add("studio", &relay.url, &key().public().to_string());
        for command in ["statement", "statement --csv", "check"] {
            trade.buyer.run(&format!("account {command} --on studio")).is_error("withholds");
        }
    }
}
