//! The courier's credit in the ledger of the market.

use serde_json::{Value, json};

use super::Side;
use crate::support::seller::new_bearer;
use crate::support::wait_until;

const MARKET: &str = "destination = 'bob'\ncredit_per_hop = 10\n\
    [market]\nunit = 'EUR'\nprices.default.gas = '1'\ncredit_price = '0.01'";

/// Returns the payer, the amount, the bundles and the credit of each reward.
fn rewards(carrier: &Side) -> Vec<Value> {
    let statement = carrier.here.run("account statement house").json().remove(0);
    let entries = statement["statement"]["entries"].as_array().unwrap().iter();
    let figures = |it: &Value| {
        json!([it["from"], it["amount"], it["carried"]["bundles"], it["carried"]["credit"]])
    };
    entries.map(figures).collect()
}

fn open_account(carrier: &Side, deposit: &str) {
    carrier.configure(MARKET);
    assert_eq!(carrier.here.run("token new till --permission run --account shop --save").code, 0);
    carrier.here.run(&format!("account deposit shop {deposit} --reference first")).output();
}

#[test]
fn old_credit_is_imported_once_and_new_credit_is_paid() {
    let (carrier, destination) = Side::pair("credit_per_hop = 10");
    let node = destination.serve();
    carrier.add_peer("bob", &destination.key(), &node.url());
    let deliver = |bundle: &str, sender: &str| {
        carrier.send(bundle.as_bytes(), sender);
        assert_eq!(carrier.run("flush").code, 0);
    };
    ["a", "b"].into_iter().for_each(|bundle| deliver(bundle, "shop"));
    // No release has a ledger, and the courier's store has the format of the releases.
    for file in ["ledger", "required/ledger"] {
        std::fs::remove_file(carrier.state().join(file)).unwrap();
    }
    open_account(&carrier, "0.15");

    deliver("c", "shop");
    deliver("d", "stranger");
    let carrying = carrier.serve().kill_and_restart();
    carrier.send(b"e", "shop");
    wait_until("the last reward", || rewards(&carrier).len() >= 4);
    assert_eq!(carrying.restart().stop(), 0);
    let expected = [
        json!(["outside", "0.00", 2, 20]),
        json!(["buyer:shop", "0.10", 1, 10]),
        json!(["outside", "0.00", 1, 10]),
        json!(["buyer:shop", "0.05", 1, 10]),
    ];
    assert_eq!((rewards(&carrier), carrier.credit()), (expected.into(), (50, 5)));
    carrier.here.file("may", carrier.here.run("account statement shop").output());
    assert_eq!(carrier.here.run("account statement check may").code, 0);
}

#[test]
fn a_token_sends_no_bundle_that_its_balance_does_not_cover() {
    let (carrier, destination) = (Side::new(), Side::new());
    open_account(&carrier, "0.09");
    carrier.add_peer("bob", &destination.key(), "");
    let bearer = new_bearer(&carrier.here, "post --permission send --account shop");
    let node = carrier.serve();
    let send =
        || node.request("POST /v1/courier/outbox?to=bob", &[("authorization", &bearer)], b"a");
    send().is_error(402, "no_funds");
    carrier.here.run("account deposit shop 0.01 --reference second").output();
    assert_eq!(send().status(), 200);
}

#[test]
fn a_peer_cannot_name_the_account_that_pays_for_a_relay() {
    let ((first, relay), last) = (Side::pair(""), Side::new());
    open_account(&relay, "1");
    last.add_peer("relay", &relay.key(), "");
    let (relaying, receiving) = (relay.serve(), last.serve());
    first.add_peer("bob", &relay.key(), &relaying.url());
    relay.add_peer("bob", &last.key(), &receiving.url());
    let id = first.send(b"bundle", "shop");
    assert_eq!(first.run("flush").code, 0);
    relay.run(&format!("onward {id} --to bob")).output();
    wait_until("the reward", || relay.here.run("account statement house").code == 0);
    assert_eq!(rewards(&relay), [json!(["outside", "0.00", 1, 20])]);
}
