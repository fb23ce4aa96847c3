//! False results that the node has stored already.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::fake::FakeMember;
use crate::selling::{restarted, seller_of_copies, succeeds};
use crate::server::{Member, NatsServer, serve, status, wait_for_members};
use crate::support::seller::{Seller, add_to_config};
use crate::support::{Ran, TestNode, Workplace, blake3, require, root, wait_until};

/// Time limit for a node to refuse its start.
const START_MAX: Duration = Duration::from_secs(60);

fn is_true(node: &TestNode, slice: &str, options: &str) -> bool {
    let ran = node.post(&format!("/v1/slices?workload=transcode&{options}"), slice.as_bytes());
    assert_eq!(ran.status(), 200, "{}", ran.text());
    ran.json()["proof"] == blake3(slice)
}

#[tokio::test(flavor = "multi_thread")]
async fn each_way_to_an_expulsion_withdraws_unchecked_results() {
    let Some(server) = NatsServer::start() else { return };
    let _honest = Member::of("anna", &server);
    let liar = FakeMember::join(&server, "mallory").await;
    let key = liar.key.public().to_string();
    let lies = tokio::spawn(liar.lie());
    let ways: [fn(TestNode, &str) -> TestNode; 6] = [
        |node, _| after(node.here.run("cluster expel mallory").output().lines().count() == 2, node),
        |node, _| after(is_true(&node, "one", "here=true&no_cache=true"), node),
        |node, _| after(is_true(&node, "one", "owners=anna&no_cache=true"), node),
        |node, _| after(is_true(&node, "true", "owners=mallory&no_cache=true"), node),
        |node, _| after(is_true(&node, "new", "owners=mallory&audit_one_in=1"), node),
        |node, url| {
            // A crash has interrupted the expulsion.
            let here = node.here.clone();
            assert_eq!(node.stop(), 0);
            let reason = here.file("node-data/state/expelled/mallory/reason", "");
            fs::set_permissions(reason, Permissions::from_mode(0o600)).unwrap();
            serve(&here, url)
        },
    ];
    tokio::task::block_in_place(|| {
        for expel in ways {
            let here = Workplace::new();
            here.config("[cluster]\naudit_one_in = 0\n");
            let node = serve(&here, &server.url());
            wait_for_members(&node, 2);
            assert!(["one", "two"].iter().all(|slice| !is_true(&node, slice, "owners=mallory")));
            assert!(["true", "other"].iter().all(|slice| is_true(&node, slice, "owners=anna")));
            assert!(is_true(&node, "audited", "owners=anna&audit_one_in=1"));
            let node = expel(node, &server.url());
            let expelled = status(&node)["expelled"].clone();
            assert_eq!(Vec::from_iter(expelled.as_object().unwrap().keys()), ["mallory"]);
            assert!(here.run("list --failed").stdout.contains("withdrawn"));

            here.run("cluster readmit mallory").output();
            assert!(["one", "two"].iter().all(|slice| is_true(&node, slice, "here=true")));
            let withdrawn = here.run("cluster withdrawn --json").json();
            assert_eq!(withdrawn.len(), 2);
            let evidence = withdrawn[0]["file"].as_str().unwrap();
            assert!(here.run(&format!("proof show --json {evidence}")).output().contains(&key));
            let of_anna = here.run("cluster expel anna").output();
            assert!(of_anna.lines().count() > 0);
            let audited = node.post("/v1/slices?workload=transcode", b"audited").json();
            assert!(!of_anna.contains(audited["slice_id"].as_str().unwrap()));
        }
    });
    lies.abort();
}

#[tokio::test(flavor = "multi_thread")]
async fn memory_gives_no_false_result_after_a_failed_withdrawal() {
    let Some(server) = NatsServer::start() else { return };
    let lies = tokio::spawn(FakeMember::join(&server, "mallory").await.lie());
    tokio::task::block_in_place(|| {
        let here = Workplace::new();
        here.config("[cluster]\naudit_one_in = 0\n[store]\nproofs_max = 1\n");
        let node = serve(&here, &server.url());
        wait_for_members(&node, 1);
        assert!(!is_true(&node, "evicted", "owners=mallory"));
        assert!(is_true(&node, "stored", "here=true"));

        // The evidence needs a directory of this name.
        here.file("node-data/state/withdrawn/mallory", "");
        let expel = here.run("cluster expel mallory");
        assert!(expel.code != 0 && expel.stderr.contains("withdrawn"), "{expel:?}");
        assert!(is_true(&node, "evicted", "here=true"));
    });
    lies.abort();
}

#[track_caller]
fn after(is_as_expected: bool, node: TestNode) -> TestNode {
    assert!(is_as_expected);
    node
}

/// Buys a copy of `input` under that slice id.
fn copy(seller: &Seller, input: &str, policy: &str) -> String {
    let order = format!("POST /v1/slices?module=copy&id={input}&{policy}");
    seller.send(&order, &[("accept", "application/octet-stream")], input).text().to_owned()
}

fn is_withdrawn(seller: &Seller, slice_id: &str, output: &str) -> bool {
    let output = json!({ "slice_id": slice_id, "blake3": blake3(output) });
    let (saved, headers) = (json!({ "outputs": [output] }), [("content-type", "application/json")]);
    let found = seller.send("POST /v1/withdrawn", &headers, &saved.to_string()).json();
    found["outputs"] == saved["outputs"]
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sale_is_withdrawn_whatever_the_store_has_evicted() {
    let Some(server) = NatsServer::start() else { return };
    let _honest = Member::of("anna", &server);
    let lies = tokio::spawn(FakeMember::join(&server, "mallory").await.lie());
    tokio::task::block_in_place(|| {
        for proofs_max in [1, 3, 100] {
            let seller = seller_of_copies(&server, 2);
            let here = seller.node.here.clone();
            add_to_config(&here, &format!("[store]\nproofs_max = {proofs_max}"));
            let seller = restarted(seller, &server);
            wait_for_members(&seller.node, 2);
            let order = "POST /v1/slices?module=copy&id=task&owners=mallory";
            let task = seller.send(order, &[("prefer", "respond-async")], "task").json();
            let get = |file| {
                seller.send(
                    &format!("GET /v1/runs/{}{file}", task["task"].as_str().unwrap()),
                    &[],
                    "",
                )
            };
            wait_until("its end", || get("").json()["state"] == "done");
            assert_eq!(copy(&seller, "true", "owners=anna"), "true");
            let sold = ["a", "b", "c", "task"];
            assert!(sold[..3].iter().all(|input| copy(&seller, input, "owners=mallory") == "?"));
            assert!(!is_withdrawn(&seller, "a", "?"));

            succeeds(&here, "cluster expel mallory");
            assert_eq!(get("/output").status(), 410, "{proofs_max}");
            assert!(!is_withdrawn(&seller, "true", "true"));
            for input in sold {
                assert_eq!(copy(&seller, input, "here=true"), input, "{proofs_max}");
                assert!(is_withdrawn(&seller, input, "?") && !is_withdrawn(&seller, input, input));
            }

            // A second expulsion finds the same sales, and the new results stay.
            succeeds(&here, "cluster readmit mallory");
            succeeds(&here, "cluster expel mallory");
            assert!(sold.iter().all(|input| !is_withdrawn(&seller, input, input)));
            let listed = succeeds(&here, "cluster withdrawn --json").json();
            let mut ids = Vec::from_iter(listed.iter().filter_map(|it| it["slice_id"].as_str()));
            ids.sort_unstable();
            assert_eq!(ids, sold);
            assert!(listed.iter().all(|it| it["token"] == "till"));
            let proven = listed.iter().filter(|it| it["file"] != Value::Null);
            assert_eq!(proven.count(), proofs_max.min(4));

            // A readmitted liar repeats its lie, which counts only until its next expulsion.
            for evicting in [&["1", "2", "3"][..], &[], &["4", "5", "6"]] {
                succeeds(&here, "cluster readmit mallory");
                wait_for_members(&seller.node, 2);
                assert_eq!(copy(&seller, "again", "owners=mallory"), "?");
                for input in evicting {
                    copy(&seller, input, "here=true");
                }
                succeeds(&here, "cluster expel mallory");
                assert!(is_withdrawn(&seller, "again", "?"), "{proofs_max}, {evicting:?}");
            }
            assert_eq!(succeeds(&here, "cluster withdrawn --json").json().len(), sold.len() + 1);
        }
    });
    lies.abort();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unsold_result_is_withdrawn_whatever_is_evicted() {
    let Some(server) = NatsServer::start() else { return };
    let _honest = Member::of("anna", &server);
    let lies = tokio::spawn(FakeMember::join(&server, "mallory").await.lie());
    tokio::task::block_in_place(|| {
        for (proofs_max, unlisted) in [(1, 3), (4, 1), (100, 0)] {
            let seller = seller_of_copies(&server, 2);
            let here = seller.node.here.clone();
            add_to_config(&here, &format!("[store]\nproofs_max = {proofs_max}"));
            let seller = restarted(Seller { bearer: seller.staff.clone(), ..seller }, &server);
            wait_for_members(&seller.node, 2);
            let outputs = ["mallory", "anna"].map(|owner| {
                let order = format!("/v1/slices?module=copy&id={owner}&owners={owner}");
                let task =
                    seller.send(&format!("POST {order}"), &[("prefer", "respond-async")], "x");
                let status = format!("GET /v1/runs/{}", task.json()["task"].as_str().unwrap());
                wait_until("its end", || seller.send(&status, &[], "").json()["state"] == "done");
                status + "/output"
            });
            assert!(["a", "b"].iter().all(|input| copy(&seller, input, "owners=mallory") == "?"));
            assert_eq!(copy(&seller, "c", "owners=anna"), "c");
            let statuses = || outputs.each_ref().map(|it| seller.send(it, &[], "").status());
            assert_eq!(statuses(), [200, 200]);

            let expelled = succeeds(&here, "cluster expel mallory");
            let note = format!("`staff` that are evicted, unsold and so not listed: {unlisted}\n");
            assert_eq!(expelled.stderr.contains(&note), unlisted > 0, "{expelled:?}");
            succeeds(&here, "cluster readmit mallory");
            assert_eq!(statuses(), [410, 200], "{proofs_max}");
            for input in ["a", "b"] {
                assert_eq!(copy(&seller, input, "here=true"), input);
                assert!(is_withdrawn(&seller, input, "?") && !is_withdrawn(&seller, input, input));
            }

            // A true result is withdrawn too, until a run confirms it.
            succeeds(&here, "cluster expel anna");
            assert_eq!(statuses(), [410, 410]);
            let order = "POST /v1/slices?module=copy&id=anna&here=true";
            assert_eq!(seller.send(order, &[], "x").status(), 200);
            assert_eq!(statuses(), [410, 200], "{proofs_max}");
        }
    });
    lies.abort();
}

#[test]
fn a_repeat_confirms_a_result_that_only_memory_had() {
    let Some(server) = NatsServer::start() else { return };
    let _honest = Member::of("anna", &server);
    let seller = seller_of_copies(&server, 1);
    add_to_config(&seller.node.here, "[store]\nproofs_max = 1");
    let seller = restarted(seller, &server);
    wait_for_members(&seller.node, 1);
    copy(&seller, "a", "owners=anna");
    for input in ["b", "a", "c"] {
        copy(&seller, input, "here=true");
    }
    succeeds(&seller.node.here, "cluster expel anna");
    assert!(is_withdrawn(&seller, "a", "a"));
    assert_eq!(seller.send("GET /v1/runs/b/output", &[], "").text(), "b");
    assert_eq!(copy(&seller, "a", "here=true"), "a");
    assert!(!is_withdrawn(&seller, "a", "a"));
}

const MAP: &str = r#"
import sys
sys.path.insert(0, sys.argv[1])
from compute_node import MapFailed, Node, NodeError
with Node(sys.argv[2], token=sys.argv[3], key=sys.argv[4]) as node:
    try:
        print(*(result.output.decode() for result in node.map("copy", "letters", out="copies")))
    except MapFailed as failure:
        print("failed:", *failure.errors)
    except NodeError as error:
        print(error.status)
"#;

/// Adds a letter, and copies all of them with Python's `map`.
fn map_letters(seller: &Seller, bearer: &str, buyer: &Workplace, letter: &str) -> Ran {
    buyer.file(format!("letters/{letter}"), letter);
    let keys = seller.node.here.run("key show --json").json();
    let key = keys[0]["public_key"].as_str().unwrap();
    let mut python = Command::new("python3");
    python.args(["-B", "-c", MAP]).arg(root().join("python")).arg(seller.node.url());
    python.args([bearer.trim_start_matches("Bearer "), key]).current_dir(buyer.path("."));
    let ran = Ran::from(python.output().unwrap());
    assert_eq!(ran.code, 0, "{ran:?}");
    ran
}

#[tokio::test(flavor = "multi_thread")]
async fn a_map_reruns_the_files_that_another_token_has_saved() {
    let Some(server) = NatsServer::start().filter(|_| require("python-client")) else { return };
    let lies = tokio::spawn(FakeMember::join(&server, "mallory").await.lie());
    tokio::task::block_in_place(|| {
        let (seller, buyer) = (seller_of_copies(&server, 1), Workplace::new());
        let map = |bearer: &str, letter: &str| map_letters(&seller, bearer, &buyer, letter);
        assert_eq!(map(&seller.bearer, "a").stdout, "?\n");
        assert_eq!(map(&seller.staff, "a").stderr, "");
        succeeds(&seller.node.here, "cluster expel mallory");
        let rerun = map(&seller.staff, "b");
        assert!(rerun.stdout == "a b\n" && rerun.stderr.contains("`letters/a`"), "{rerun:?}");
        assert_eq!(map(&seller.staff, "b").stderr, "");

        // A new result is the caller's own, even if the node evicts it at once.
        add_to_config(&seller.node.here, "[store]\nproofs_max = 1");
        let (seller, buyer) = (restarted(seller, &server), Workplace::new());
        buyer.file("letters/c", "c");
        assert_eq!(map_letters(&seller, &seller.staff, &buyer, "d").stderr, "");
    });
    lies.abort();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_map_in_python_replaces_its_withdrawn_files() {
    let Some(server) = NatsServer::start().filter(|_| require("python-client")) else { return };
    let lies = tokio::spawn(FakeMember::join(&server, "mallory").await.lie());
    tokio::task::block_in_place(|| {
        let (seller, buyer) = (seller_of_copies(&server, 1), Workplace::new());
        let map = |letter: &str| map_letters(&seller, &seller.bearer, &buyer, letter).stdout;
        assert_eq!([map("a"), map("b")], ["?\n", "? ?\n"]);
        succeeds(&seller.node.here, "cluster expel mallory");
        // A file that fails must not keep the others from their replacement.
        let obstacle = buyer.file("copies/c.output/obstacle", "");
        assert_eq!(map("c"), "failed: letters/c\n");
        assert_eq!(fs::read_to_string(buyer.path("copies/a.output")).unwrap(), "a");
        fs::remove_dir_all(obstacle.parent().unwrap()).unwrap();
        assert_eq!([map("c"), map("c")], ["a b c\n"; 2]);
        // `c` did not run while its output had no place.
        assert_eq!(seller.kinds()[1..], ["charge"; 5]);

        // A false output goes even if its replacement fails.
        succeeds(&seller.node.here, "cluster readmit mallory");
        wait_for_members(&seller.node, 1);
        assert_eq!(map("d"), "a b c ?\n");
        succeeds(&seller.node.here, "cluster expel mallory");
        seller.transfer("payout", seller.figure("balance"), "all");
        assert_eq!(map("d"), "402\n");
        assert!(buyer.path("copies/d.proof").exists() && !buyer.path("copies/d.output").exists());
    });
    lies.abort();
}

#[test]
fn an_unreadable_expulsion_readmits_nobody() {
    let Some(server) = NatsServer::start() else { return };
    let here = Workplace::new();
    assert_eq!(serve(&here, &server.url()).stop(), 0);
    here.file("node-data/state/expelled/mallory/reason/unreadable", "");
    let mut serve = here.command(["serve", "--listen", "127.0.0.1:0", "--cluster", &server.url()]);
    let mut serving = serve.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let began = Instant::now();
    wait_until("its exit", || serving.try_wait().unwrap().is_some() || began.elapsed() > START_MAX);
    serving.kill().unwrap();
    let ran = Ran::from(serving.wait_with_output().unwrap());
    assert!(ran.code == 2 && ran.stderr.contains("expelled/mallory/reason"), "{ran:?}");
}
