//! Owners who must agree, those who lie, and the certificate.

use std::num::NonZeroU8;

use compute_proof::SliceProof;
use serde_json::Value;

use crate::fake::FakeMember;
use crate::server::{Member, NatsServer, serve, status, wait_for_members};
use crate::signatures::machine_of;
use crate::support::seller::{Seller, money};
use crate::support::{TestNode, Workplace, blake3, noise, wait_until};

fn run(node: &TestNode, slice: &[u8], quorum: Option<u8>) -> (u16, Value) {
    let query = quorum.map_or_else(String::new, |owners| format!("&quorum={owners}"));
    let response = node.post(&format!("/v1/slices?workload=transcode{query}"), slice);
    (response.status(), response.json())
}

#[test]
fn a_quorum_of_owners_gets_a_certificate() {
    let Some(server) = NatsServer::start() else { return };
    let node = serve(&Workplace::new(), &server.url());
    let members = [Member::of("anna", &server), Member::of("bob", &server)];
    wait_for_members(&node, 2);
    let (status, proof) = run(&node, b"a slice", Some(2));
    assert_eq!((status, &proof["proof"]), (200, &blake3("a slice").into()));

    let here = &node.here;
    here.file("transcode.slice", "a slice");
    let run = here.run("compute run --quorum 2 --out proofs transcode.slice");
    assert_eq!(run.output(), format!("{}  transcode.slice\n", blake3("a slice")));
    let checked =
        here.run("compute proof validate --signer self --json proofs/transcode.slice.certificate");
    let machines = &checked.json()[0]["machines"];
    let machine = |number: usize| (&machines[number]["owner"], &machines[number]["signer"]);
    assert_eq!(machine(0), (&"anna".into(), &members[0].public_key().into()));
    assert_eq!(machine(1), (&"bob".into(), &members[1].public_key().into()));

    let id = proof["slice_id"].as_str().unwrap();
    let accept = [("accept", "application/vnd.compute-host.certificate")];
    let served = node.request(&format!("GET /v1/proofs/{id}"), &accept, b"");
    let written = std::fs::read(here.path("proofs/transcode.slice.certificate")).unwrap();
    assert_eq!(served.body, written);
    let node = node.restart();
    let stored = node.request(&format!("GET /v1/proofs/{id}"), &accept, b"");
    assert_eq!(stored.body, written, "the certificate is on disk");
}

/// A task waits for more owners, and is not lost.
#[test]
fn a_slice_waits_until_there_are_enough_owners() {
    let Some(server) = NatsServer::start() else { return };
    let node = serve(&Workplace::new(), &server.url());
    let _anna = [Member::of("anna", &server), Member::of("anna", &server)];
    wait_for_members(&node, 2);
    assert_eq!(run(&node, b"x", Some(2)).1["code"], "too_few_owners");
    assert_eq!(run(&node, b"x", None).0, 200);
    let task = node.submit(&[], "workload=transcode&quorum=2", b"y");
    let has_tried = || node.get(&task).json()["attempts"].as_u64() > Some(0);
    wait_until("the first attempt", has_tried);
    let id = task.rsplit('/').next().unwrap();
    let why = node.here.run(&format!("cluster why {id}")).output();
    assert!(why.contains("the last one failed: too few owners"), "{why}");
    let _bob = Member::of("bob", &server);
    assert_eq!(node.finished_task(&[], &task)["state"], "done");
}

#[test]
fn a_slice_goes_only_to_the_owners_that_its_client_names() {
    let Some(server) = NatsServer::start() else { return };
    let node = serve(&Workplace::new(), &server.url());
    let members = ["anna", "bob", "carla"].map(|owner| Member::of(owner, &server));
    wait_for_members(&node, 3);
    let signer = |query: &str, number| {
        let path = format!("/v1/slices?workload=transcode&{query}");
        machine_of(&node, &node.post(&path, &noise(number, 50)).json())
    };
    for number in 0..10 {
        assert_eq!(signer("owners=bob", number), members[1].public_key());
    }
    assert_eq!(signer("owners=dora", 10), node.here.public_key(), "dora has no member");
    let answer = node.post("/v1/slices?workload=transcode&quorum=2&owners=bob,dora", b"x").json();
    assert_eq!(answer["code"], "too_few_owners");
    assert_eq!(
        signer("owners=bob&price_max=0", 11),
        members[1].public_key(),
        "it asks for nothing"
    );
    node.here.file("transcode.slice", "a slice");
    let run = "compute run --quorum 2 --owners anna,carla --out out transcode.slice";
    assert_eq!(node.here.run(run).code, 0);
    let shown = node
        .here
        .run("compute proof validate --signer self --json out/transcode.slice.certificate")
        .json();
    let owners = shown[0]["machines"].as_array().unwrap().iter().map(|machine| &machine["owner"]);
    assert_eq!(owners.collect::<Vec<_>>(), ["anna", "carla"]);

    // Each proof in a certificate is one by itself.
    let parts = node.here.run("compute proof show --json out/transcode.slice.certificate").output();
    let parts: Value = serde_json::from_str(&parts).unwrap();
    node.here.file("anna.json", parts["owners"][0]["proof"].to_string());
    let valid = node.here.run("compute proof validate --json anna.json").json();
    assert_eq!(valid[0]["signer"], members[0].public_key());
}

/// The control: without a quorum and audits, the lie is believed.
#[tokio::test(flavor = "multi_thread")]
async fn a_false_result_is_found_and_its_owner_expelled() {
    let Some(server) = NatsServer::start() else { return };
    for (quorum, audit_one_in, is_found) in
        [(NonZeroU8::new(2), 0, true), (None, 1, true), (None, 0, false)]
    {
        let here = Workplace::new();
        here.config(format!("[cluster]\naudit_one_in = {audit_one_in}\n"));
        let node = serve(&here, &server.url());
        let lies = tokio::spawn(FakeMember::join(&server, "mallory").await.lie());
        tokio::task::block_in_place(|| {
            let honest = if quorum.is_some() { vec!["anna", "bob"] } else { vec![] };
            let members: Vec<_> = honest.iter().map(|owner| Member::of(owner, &server)).collect();
            wait_for_members(&node, 1 + members.len());
            let mut believed = 0;
            for number in 0..20 {
                let slice = noise(number, 50);
                let (status, answer) = run(&node, &slice, quorum.map(NonZeroU8::get));
                assert_eq!(status, 200, "{answer}");
                believed += u32::from(answer["proof"] != blake3(&slice));
            }
            let state = status(&node);
            assert_eq!(believed > 0, !is_found, "{state}");
            assert_eq!(state["expelled"]["mallory"].is_string(), is_found, "{state}");
            if is_found {
                check_evidence(&here);
            }
        });
        lies.abort();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dispute_takes_back_the_pay_and_expels_the_owner() {
    let Some(server) = NatsServer::start() else { return };
    let seller = Seller::started_by(|here| {
        let config = std::fs::read_to_string(here.path("node-data/config.toml")).unwrap();
        here.config(config + "[cluster]\naudit_one_in = 0\n");
        serve(here, &server.url())
    });
    let member = FakeMember::join(&server, "mallory").await;
    let key = member.key.public();
    let lies = tokio::spawn(member.lie());
    tokio::task::block_in_place(|| {
        wait_for_members(&seller.node, 1);
        seller.deposit("1", "first");
        let run = || seller.proof_for(&seller.bearer, "workload=transcode", "data");
        let false_proof = run();
        assert!(seller.balances()["owner:mallory"] > money("0"));
        assert_eq!(seller.dispute(&false_proof, "data").json()["verdict"], "refuted");
        let (state, balances) = (status(&seller.node), seller.balances());
        assert!(state["expelled"]["mallory"].is_string(), "{state}");
        assert_eq!(state["earnings"]["mallory"]["slices"], 0);
        assert_eq!([balances["owner:mallory"], balances["house"]], [money("0"); 2]);
        let evidence =
            format!("node-data/state/expelled/mallory/{}.proof", false_proof.claim_digest());
        let evidence = std::fs::read(seller.node.here.path(evidence)).unwrap();
        let evidence = SliceProof::from_bytes(&evidence).unwrap();
        assert_eq!((evidence.claim(), evidence.signer()), (false_proof.claim(), key));
        assert_eq!(false_proof.signer().to_string(), seller.node.here.public_key());
        assert_eq!(run().proof().unwrap().to_string(), blake3("data"));
    });
    lies.abort();
}

/// Anyone can validate the evidence, and see that it is false.
fn check_evidence(here: &Workplace) {
    let files = std::fs::read_dir(here.path("node-data/state/expelled/mallory")).unwrap();
    let names = files.map(|file| file.unwrap().path());
    let proof = names.into_iter().find(|name| name.extension().is_some()).unwrap();
    let proof = proof.to_str().unwrap();
    assert_eq!(here.run(&format!("compute proof validate {proof}")).code, 0);
    let shown = here.run(&format!("compute proof show --json {proof}")).output();
    let shown: Value = serde_json::from_str(&shown).unwrap();
    let slice = (0..20).map(|number| noise(number, 50));
    let slice = slice.into_iter().find(|slice| blake3(slice) == shown["job"]["input"]["blake3"]);
    here.file("slice", slice.unwrap());
    let verdict = here.run(&format!("compute verify {proof} slice"));
    assert_eq!(verdict.code, 1, "{verdict:?}");
}

#[test]
fn an_expelled_owner_gets_no_slice_until_it_is_readmitted() {
    let Some(server) = NatsServer::start() else { return };
    let node = serve(&Workplace::new(), &server.url());
    let member = Member::of("anna", &server);
    wait_for_members(&node, 1);
    node.here.run("cluster expel anna --reason late").is(0, "", "");
    let here = node.here.clone();
    assert_eq!(node.stop(), 0);
    let node = serve(&here, &server.url());
    assert_eq!(status(&node)["expelled"]["anna"], "late");
    assert_eq!(machine_of(&node, &run(&node, b"one", None).1), node.here.public_key());
    node.here.run("cluster readmit anna").is(0, "", "");
    wait_for_members(&node, 1);
    assert_eq!(machine_of(&node, &run(&node, b"two", None).1), member.public_key());
}
