//! Pages of a node that charges: a buyer sees its own account, and the seller sees all.

use serde_json::json;

use super::permissions::{get_as, page_as, request_as, tokens};
use crate::support::TestNode;

/// Starts a node on which each run costs 0.25. The buyers `shop` and `rival` have funds.
pub fn selling_node() -> TestNode {
    let mut config = "[market]\nunit = \"EUR\"\nprices.default.run = \"0.25\"\n".to_owned();
    config += &tokens(&[("boss", "\"admin\""), ("guest", "\"run\"")]);
    for buyer in ["shop", "rival"] {
        config += &format!("{}account = \"{buyer}\"\n", tokens(&[(buyer, "\"run\"")]));
    }
    let node = TestNode::with_config(&config);
    deposit(&node, "shop", "20", "<b>\u{202e}bank");
    deposit(&node, "rival", "7", "secret-transfer");
    node
}

fn deposit(node: &TestNode, account: &str, amount: &str, reference: &str) {
    let entry =
        json!({ "kind": "deposit", "account": account, "amount": amount, "reference": reference });
    let headers = [("authorization", "Bearer boss"), ("content-type", "application/json")];
    let response =
        node.request("POST /v1/accounts/entries", &headers, entry.to_string().as_bytes());
    assert_eq!(response.status(), 201, "{}", response.text());
}

pub fn buy(node: &TestNode, buyer: &str, id: &str) {
    let line = format!("POST /v1/slices?workload=transcode&id={id}");
    assert_eq!(request_as(node, buyer, &line, id.as_bytes()).status(), 200);
}

#[track_caller]
fn assert_shows(node: &TestNode, token: &str, path: &str, texts: &[&str]) {
    let page = page_as(node, token, path).text;
    for text in texts {
        assert!(page.contains(text), "{path} lacks {text}: {page}");
    }
}

#[test]
fn buyer_and_seller_see_the_sums_of_the_ledger() {
    let node = selling_node();
    assert_shows(&node, "shop", "/account", &["<dd>20.00 ", "No usage yet"]);
    assert_shows(&node, "boss", "/earnings", &["No earnings yet"]);
    buy(&node, "shop", "first");
    assert_shows(&node, "boss", "/customers", &["0.25 for 1 run in 30 days"]);
    buy(&node, "shop", "second");
    buy(&node, "rival", "third");
    let own = ["<dd>19.50 ", "0.50 for 2 runs", "\"runs/second\"", "&lt;b&gt;\\u{202e}bank"];
    assert_shows(&node, "shop", "/account", &own);
    assert_shows(&node, "shop", "/prices", &["\"Per run\">0.25<"]);
    assert_shows(&node, "boss", "/account?account=rival", &["<dd>6.75 ", "secret-transfer"]);
    assert_shows(&node, "boss", "/customers", &["0.75 for 3 runs", "19.50", "6.75", "<rect"]);
    let earned = ["payouts</dt><dd>0.75 ", "30 days</dt><dd>0.75 ", "funds</dt><dd>26.25 "];
    assert_shows(&node, "boss", "/earnings", &earned);
}

#[test]
fn a_buyer_sees_no_other_account() {
    let node = selling_node();
    buy(&node, "rival", "theirs");
    // The sums of these accounts are now in memory.
    assert_shows(&node, "boss", "/account?account=rival", &["secret-transfer"]);
    assert_shows(&node, "boss", "/customers", &["rival"]);
    for (token, path, status) in [
        ("shop", "/account?account=shop", 200),
        ("shop", "/account?account=rival", 403),
        ("shop", "/account?account=nobody", 403),
        ("shop", "/account?account=house", 403),
        ("shop", "/account?account=%3Cb%3E", 422),
        ("shop", "/customers", 403),
        ("shop", "/earnings", 403),
        ("shop", "/runs", 200),
        ("guest", "/account", 404),
        ("boss", "/account?account=nobody", 404),
    ] {
        assert_eq!(get_as(&node, token, path).status(), status, "{token}: {path}");
        let page = page_as(&node, token, path).text;
        for secret in ["rival", "theirs", "secret-transfer", "6.75"] {
            assert!(!page.contains(secret), "{token} sees {secret} on {path}");
        }
    }
}

#[test]
fn a_long_statement_has_pages_with_the_right_balances() {
    let node = selling_node();
    (1..=51).for_each(|number| deposit(&node, "shop", "1", &format!("bank-{number}")));
    let newest = ["Entries 3 to 52 of 52", "\"Balance\">71.00<", "\"Balance\">22.00<", "until=2\""];
    assert_shows(&node, "shop", "/account", &newest);
    let oldest = page_as(&node, "shop", "/account?until=2").text;
    assert!(oldest.contains("\"Balance\">21.00<") && !oldest.contains("bank-2"), "{oldest}");
}
