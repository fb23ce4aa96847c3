//! The node signs the results of its members, and keeps their proofs.

use std::process::Command;

use compute_jobs::job::Tenant;
use compute_proof::SliceProof;
use compute_runner::ProofStore;
use serde_json::Value;

use crate::server::{Member, NatsServer, serve, wait_for_members};
use crate::support::fixtures::COPY;
use crate::support::{TestNode, Workplace, require, root};

/// Returns the key of the machine that ran the job of a proof, which the node must have signed.
pub fn machine_of(node: &TestNode, proof: &Value) -> Value {
    assert_eq!(proof["signer"], node.here.public_key(), "{proof}");
    let found = node.get(&format!("{}?member=true", path_of(proof))).json();
    let found = if found["code"] == "no_member_proof" { proof } else { &found };
    assert_eq!(found["claim"], proof["claim"], "{found}");
    found["signer"].clone()
}

fn path_of(proof: &Value) -> String {
    format!("/v1/proofs/{}", proof["slice_id"].as_str().unwrap())
}

fn two_owners(server: &NatsServer) -> (TestNode, [Member; 2]) {
    let node = serve(&Workplace::new(), &server.url());
    let members = ["anna", "bob"].map(|owner| Member::of(owner, server));
    wait_for_members(&node, 2);
    node.add_module("copy", COPY);
    (node, members)
}

#[test]
fn a_buyer_accepts_results_after_a_rotation_and_a_restart() {
    let Some(server) = NatsServer::start() else { return };
    let (node, [anna, _bob]) = two_owners(&server);
    let buy = |node: &TestNode| {
        let buyer = Workplace::new();
        let key = node.here.public_key();
        buyer.run(&format!("remote add lab {} --key {key}", node.url())).output();
        for (name, policy) in [("transcode-a", "--owners anna"), ("transcode-b", "--quorum 2")] {
            buyer.file(name, name);
            buyer.run(&format!("run --on lab {policy} --out . {name}")).output();
            let member = buyer.run(&format!("proof member --on lab {name}.proof")).json();
            assert_eq!(member[0]["signer"], anna.public_key());
            buyer.file("member.json", member[0].to_string());
            buyer.run("proof member --on lab member.json").is_error("the same signer");
        }
        assert_eq!(buyer.run("verify .").code, 0);
        buyer.file("transcode-own", "a line\n".repeat(500));
        buyer.file("copy.wat", COPY);
        for options in ["", "--module copy.wat --split 2048 --out parts"] {
            let ran = buyer.run(&format!("run --on lab --here {options} transcode-own"));
            assert_eq!(ran.code, 0, "{ran:?}");
        }
        std::fs::read(buyer.path("transcode-b.proof")).unwrap()
    };
    buy(&node);
    node.here.run("key rotate").output();
    let rotated = buy(&node);
    let here = node.here.clone();
    assert_eq!(node.stop(), 0);
    let node = serve(&here, &server.url());
    wait_for_members(&node, 2);
    assert_eq!(buy(&node), rotated);
}

#[test]
fn a_repeated_run_leaves_the_stored_proofs_as_they_are() {
    let Some(server) = NatsServer::start() else { return };
    let (node, [anna, _bob]) = two_owners(&server);
    node.here.file("slice", "a slice");
    let run = |options| node.here.run(&format!("run --module copy --json {options} slice")).json();
    let first = run("--quorum 2").remove(0);
    run("--no-cache --here");
    run("--no-cache --owners bob");
    let node = node.kill_and_restart();
    assert_eq!(node.get(&path_of(&first)).json()["signature"], first["signature"]);
    assert_eq!(machine_of(&node, &first), anna.public_key());
}

/// Release 0.4.0 stored a member's proof as it stored those of the node.
#[test]
fn a_stored_proof_of_a_member_is_signed_on_reading() {
    let member = Workplace::new();
    member.file("transcode.slice", "theirs");
    member.run("run --out . transcode.slice").output();
    let theirs = std::fs::read(member.path("transcode.slice.proof")).unwrap();
    let theirs = SliceProof::from_bytes(&theirs).unwrap();
    let here = Workplace::new();
    here.file("transcode.slice", "own");
    here.run("run --out . transcode.slice").output();
    here.run("key rotate").output();
    let open = || ProofStore::open(&here.path("node-data/state/proofs"), 10).unwrap().store;
    open().insert(&[(&Tenant::OWNER, &theirs)]).unwrap();
    assert_eq!(here.run("proof member transcode.slice.proof").code, 1, "a former key");

    let node = TestNode::start_in(&here);
    let read = node.get(&path_of(&theirs.to_json())).json();
    assert_eq!(machine_of(&node, &read), member.public_key());
    assert_eq!(node.transcode(b"theirs")["signature"], read["signature"]);
    assert_eq!(node.stop(), 0);
    assert_eq!(open().proof(&Tenant::OWNER, theirs.slice_id()).unwrap(), Some(theirs));
}

const CLIENT: &str = r#"
import sys, unittest
package, url, key, member = sys.argv[1:]
sys.path.insert(0, package)
from compute_node import FalseResponse, Node, check
with Node(url, key=key) as node:
    data = package.encode()
    assert node.run("copy", data + b"1").output == data + b"1"
    assert node.submit("copy", data + b"2").wait().output == data + b"2"
    result = node.run("copy", data, quorum=2)
    assert check(result.member_proof()).signer == member
    assert node.run("copy", b"own", here=True).member_proof() is None
    task = node.submit("copy", b"task", owners="anna")
    assert check(task.wait().member_proof()).signer == member
    read = result._connection.read
    result._connection.read = lambda *args, params=(), **rest: read(*args, **rest)
    unittest.TestCase().assertRaisesRegex(FalseResponse, "same signer", result.member_proof)
"#;

#[test]
fn the_python_client_accepts_the_results_of_members() {
    let Some(server) = NatsServer::start().filter(|_| require("python-client")) else { return };
    let (node, [anna, _bob]) = two_owners(&server);
    let mut python = Command::new("python3");
    python.args(["-B", "-c", CLIENT]).arg(root().join("python"));
    python.args([node.url(), node.here.public_key(), anna.public_key()]);
    assert!(python.status().unwrap().success());
}
