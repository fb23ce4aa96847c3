//! A buyer pays for the work of members.

use serde_json::json;

use crate::fake::{FakeMember, message};
use crate::selling::{restarted, seller_of_copies, succeeds};
use crate::server::{Member, NatsServer, status, wait_for_members};
use crate::support::fixtures::ENDLESS;
use crate::support::seller::{Seller, add_to_config, money, new_bearer};
use crate::support::wait_until;

/// Returns the number of runs that the members have earned for.
fn paid_runs(seller: &Seller) -> u64 {
    let state = status(&seller.node);
    let owners = state["earnings"].as_object().unwrap().values();
    owners.map(|it| it["slices"].as_u64().unwrap()).sum()
}

#[test]
fn a_buyer_pays_for_each_run_of_members() {
    let Some(server) = NatsServer::start() else { return };
    let _members = ["anna", "bob"].map(|owner| Member::at_price(owner, &server, "1"));
    let mut seller = seller_of_copies(&server, 2);
    let other = new_bearer(&seller.node.here, "other --permission run --account shop");
    add_to_config(&seller.node.here, "[store]\nproofs_max = 1");
    let till = seller.bearer.clone();
    let days: [&[_]; 3] = [
        &[
            (&till, "1", "", "a", Some("charge"), 1),
            (&till, "1", "&no_cache=true", "a", None, 0),
            (&till, "2", "", "a", Some("repeat"), 0),
            (&till, "2", "&quorum=2", "a", Some("rerun"), 2),
            (&till, "2", "&quorum=2", "a", None, 0),
        ],
        // The output is gone.
        &[
            (&till, "3", "&quorum=2", "a", Some("repeat"), 0),
            (&other, "4", "", "a", Some("rerun"), 1),
            (&till, "5", "", "b", Some("charge"), 1),
            (&till, "8", "&quorum=2", "d", Some("charge"), 2),
            (&till, "6", "", "c", Some("charge"), 1),
        ],
        // The proofs are evicted.
        &[
            (&till, "5", "", "b", None, 0),
            (&till, "7", "", "a", Some("rerun"), 1),
            (&till, "9", "&quorum=2", "b", Some("rerun"), 2),
        ],
    ];
    for orders in days {
        seller = restarted(seller, &server);
        wait_for_members(&seller.node, 2);
        for &(bearer, key, policy, input, kind, runs) in orders {
            let (entries, before) = (seller.kinds().len(), paid_runs(&seller));
            seller.bearer.clone_from(bearer);
            let headers = [("accept", "application/octet-stream"), ("idempotency-key", key)];
            let order = format!("POST /v1/slices?module=copy{policy}");
            assert_eq!(seller.send(&order, &headers, input).text(), input);
            assert_eq!(seller.kinds()[entries..], Vec::from_iter(kind), "{key}{policy}");
            assert_eq!(paid_runs(&seller) - before, runs, "{key}{policy}");
        }
    }

    let before = paid_runs(&seller);
    let key = [("idempotency-key", "8")];
    seller.send("POST /v1/slices?module=copy&quorum=2", &key, "d").is_error(410, "proof_gone");
    let entries = seller.kinds();
    assert_eq!(seller.send("POST /v1/slices?module=copy", &key, "d").status(), 200);
    assert_eq!((paid_runs(&seller), seller.kinds()), (before, entries));

    let order = "POST /v1/splits?module=copy&split_bytes=1500&no_cache=true";
    let task = seller.send(order, &[("prefer", "respond-async")], &"1\n".repeat(75_000)).json();
    let show = format!("GET {}", task["status"].as_str().unwrap());
    wait_until("its end", || seller.send(&show, &[], "").json()["state"] == "done");
    // Equal parts are charged once. Another may start between the first result and its charge.
    assert!((1..10).contains(&(paid_runs(&seller) - before)));
}

#[test]
fn a_quorum_stays_within_the_limits_of_buyer_and_seller() {
    let Some(server) = NatsServer::start() else { return };
    let _members = ["anna", "bob"].map(|owner| Member::at_price(owner, &server, "1"));
    let seller = seller_of_copies(&server, 2);
    let here = &seller.node.here;
    here.file("endless.wat", ENDLESS);
    succeeds(here, "module add endless.wat --name endless");
    add_to_config(here, "quorum_max = 2\n[limits]\ngas = '9e18'\n[compute]\ntimeout_ms = '1h'");
    let seller = restarted(seller, &server);
    wait_for_members(&seller.node, 2);
    let run = |job, cap| seller.send(&format!("POST /v1/slices?{job}"), &[("cost-max", cap)], "a");

    assert_eq!(run("module=endless&quorum=2", "0.1").status(), 402);
    assert_eq!(seller.figure("used"), money("0.1"));
    assert_ne!(run("module=endless&quorum=2&timeout_ms=200", "9").status(), 200);
    assert!(run("module=copy&quorum=3", "1").text().contains("cluster.quorum_max"));
    assert!(!seller.node.has_logged("10^9 gas cost"));
    assert_eq!(run("module=copy&quorum=2", "0.1").status(), 200);
    wait_until("the warning", || seller.node.has_logged("in a quorum of 2"));
    assert_eq!(seller.kinds(), ["deposit", "stopped", "stopped", "charge"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_of_a_quorum_cannot_stop_a_run_that_the_cap_covers() {
    let Some(server) = NatsServer::start() else { return };
    let member = FakeMember::join(&server, "mallory").await;
    let lies = tokio::spawn(async move {
        let batch = member.next().await;
        member.answer(&batch, message(&json!("done"), b"")).await;
        let results = [json!({ "slice": 0, "end": "unpaid" })];
        let report = json!({ "results": { "batch": batch.head["batch"], "results": results } });
        member.report(&batch, message(&report, b"")).await;
        member.lie().await;
    });
    tokio::task::block_in_place(|| {
        let seller = seller_of_copies(&server, 1);
        let ran = seller.send("POST /v1/slices?module=copy&quorum=1", &[("cost-max", "0.1")], "a");
        assert_eq!(ran.status(), 200, "{}", ran.text());
        assert_eq!(seller.kinds(), ["deposit", "charge"]);
        assert_eq!(paid_runs(&seller), 1, "the node's own run is no result");
    });
    lies.abort();
}
