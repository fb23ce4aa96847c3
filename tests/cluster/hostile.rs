//! Members that lie, and owners that reach for what is not theirs.

use std::sync::{Arc, Mutex};

use async_nats::{Client, ConnectOptions, Event};
use compute_base::key::random_key;
use compute_proof::{Observed, SliceProof};
use serde_json::{Value, json};

use crate::fake::{FakeMember, GivenBatch, message};
use crate::server::{Member, NatsServer, serve, status, wait_for_members};
use crate::signatures::machine_of;
use crate::support::{Workplace, blake3, noise, reserve_port, wait_until};

/// A lie, or none, for the control.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Lie {
    None,
    NoMessage,
    Refusal,
    DamagedProof,
    ProofOfAnotherSlice,
    ProofOfAnotherId,
    ProofByAnotherKey,
    AnotherOutput,
    LongerThanItsMessage,
    Failure,
    Deadline,
    /// No lie either: a member's clock decides nothing.
    WrongClock,
}

const LIES: [Lie; 12] = [
    Lie::None,
    Lie::NoMessage,
    Lie::Refusal,
    Lie::DamagedProof,
    Lie::ProofOfAnotherSlice,
    Lie::ProofOfAnotherId,
    Lie::ProofByAnotherKey,
    Lie::AnotherOutput,
    Lie::LongerThanItsMessage,
    Lie::Failure,
    Lie::Deadline,
    Lie::WrongClock,
];

const SLICE: &[u8] = b"a slice";

/// Gets one batch, and answers it with a lie. Returns the report with the result, if there is one.
async fn answer(member: &FakeMember, lie: Lie) -> Option<(GivenBatch, Vec<u8>)> {
    let batch = member.next().await;
    let answer = match lie {
        Lie::NoMessage => b"\x05\0\0\0{}".to_vec(),
        Lie::Refusal => message(&json!({ "refused": "no" }), b""),
        _ => message(&json!("done"), b""),
    };
    member.answer(&batch, answer).await;
    if matches!(lie, Lie::NoMessage | Lie::Refusal) {
        return None;
    }
    let id = batch.head["slices"][0]["id"].as_str().unwrap();
    let (own, another) = (&member.key, &random_key().unwrap());
    let proof = match lie {
        Lie::ProofOfAnotherSlice => member.proof(b"another", id, own),
        Lie::ProofOfAnotherId => member.proof(SLICE, "another", own),
        Lie::ProofByAnotherKey => member.proof(SLICE, id, another),
        _ => member.proof(SLICE, id, own),
    };
    let mut proof = proof.await;
    if lie == Lie::WrongClock {
        let observed = proof.observed().clone();
        let observed = Observed { started_unix_ms: u64::MAX, duration_us: u64::MAX, ..observed };
        proof = SliceProof::sign(proof.claim().clone(), observed, own).unwrap();
    }
    let mut proof = proof.to_bytes();
    if lie == Lie::DamagedProof {
        proof[100] ^= 1;
    }
    let output: &[u8] = if lie == Lie::AnotherOutput { b"x" } else { b"" };
    let length = if lie == Lie::LongerThanItsMessage { 1 << 40 } else { output.len() };
    let end = match lie {
        Lie::Failure => json!({ "failed": { "code": "x", "message": "\x1b[2J" } }),
        Lie::Deadline => json!("deadline"),
        _ => json!({ "ran": { "proof": proof.len(), "output": length, "log": 0 } }),
    };
    let results = json!([{ "slice": 0, "end": end }]);
    let head = json!({ "results": { "batch": batch.head["batch"], "results": results } });
    let report = message(&head, &[&proof, output].concat());
    member.report(&batch, report.clone()).await;
    Some((batch, report))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_lies_changes_no_result() {
    let Some(server) = NatsServer::start() else { return };
    for lie in LIES {
        let node = serve(&Workplace::new(), &server.url());
        let member = FakeMember::join(&server, "mallory").await;
        // The control: without a lie, the member's proof is accepted.
        let signer = match lie {
            Lie::None | Lie::WrongClock => member.key.public().to_string(),
            _ => node.here.public_key(),
        };
        let answered = tokio::spawn(async move { answer(&member, lie).await });
        tokio::task::block_in_place(|| {
            wait_for_members(&node, 1);
            let answer = node.transcode(SLICE);
            assert_eq!(
                (&answer["proof"], &machine_of(&node, &answer)),
                (&blake3(SLICE).into(), &signer.into()),
                "{lie:?}"
            );
        });
        answered.await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_result_that_comes_again_earns_nothing() {
    let Some(server) = NatsServer::start() else { return };
    let node = serve(&Workplace::new(), &server.url());
    let member = FakeMember::join(&server, "mallory").await;
    let sends = tokio::spawn(async move {
        let (batch, report) = answer(&member, Lie::None).await.unwrap();
        for _ in 0..100 {
            member.report(&batch, report.clone()).await;
        }
    });
    tokio::task::block_in_place(|| {
        wait_for_members(&node, 1);
        node.transcode(SLICE);
    });
    sends.await.unwrap();
    let earned = tokio::task::block_in_place(|| status(&node)["earnings"]["mallory"].clone());
    assert_eq!(earned["slices"], 1, "{earned}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_cannot_end_a_quorum_with_its_clock() {
    let Some(server) = NatsServer::start() else { return };
    let node = serve(&Workplace::new(), &server.url());
    let mallory = FakeMember::join(&server, "mallory").await;
    let lied = tokio::spawn(async move { answer(&mallory, Lie::Deadline).await });
    tokio::task::block_in_place(|| {
        let _honest = [Member::of("anna", &server), Member::of("bob", &server)];
        wait_for_members(&node, 3);
        let mut slices = 0..;
        wait_until("the lie", || {
            let slice = format!("slice {}", slices.next().unwrap());
            let response = node.post("/v1/slices?workload=transcode&quorum=2", slice.as_bytes());
            assert_eq!(response.json()["proof"], blake3(slice));
            lied.is_finished()
        });
    });
}

/// The control: with one subscription for all reports, most of anna's would be dropped.
#[tokio::test(flavor = "multi_thread")]
async fn an_owner_cannot_crowd_out_the_reports_of_others() {
    let Some(server) = NatsServer::start() else { return };
    let node = serve(&Workplace::new(), &server.url());
    let anna = Member::of("anna", &server);
    let mallory = FakeMember::join(&server, "mallory").await;
    // A heartbeat is lost unless the node listens already.
    tokio::task::block_in_place(|| wait_for_members(&node, 1));
    mallory.beat().await;
    let slice = noise(0, 1 << 20);
    tokio::task::block_in_place(|| {
        wait_for_members(&node, 2);
        node.submit(&[], "workload=transcode&owners=mallory", &slice);
    });
    let batch = mallory.next().await;
    mallory.answer(&batch, message(&json!("done"), b"")).await;
    let ask = json!({ "batch": batch.head["batch"], "content": blake3(&slice), "offset": 0, "is_direct": true });
    let ask = message(&json!({ "content": ask }), b"");
    let honest = tokio::task::spawn_blocking(move || {
        for number in 1..=20 {
            let path = "/v1/slices?workload=transcode&owners=anna";
            let answer = node.post(path, &noise(number, 100)).json();
            assert_eq!(machine_of(&node, &answer), anna.public_key());
        }
        // The node and its member must outlive the flood.
        (node, anna)
    });
    let bystander = FakeMember::join(&server, "anna").await;
    while !honest.is_finished() {
        // More reports than may wait for one owner.
        for _ in 0..5_000 {
            mallory.tell(&batch, ask.clone()).await;
        }
        mallory.client.flush().await.unwrap();
        // The reply paces the flood, which would else saturate the link that all owners share.
        bystander.report(&batch, ask.clone()).await;
    }
    honest.await.unwrap();
}

/// Uses the credentials of an owner as a program of its own would.
async fn connect(here: &Workplace, access: &str) -> (Client, Arc<Mutex<Vec<String>>>) {
    let access = std::fs::read(here.path(access)).unwrap();
    let access: Value = serde_json::from_slice(&access).unwrap();
    let text = |name: &str| access["login"][name].as_str().unwrap().to_owned();
    let authority = here.file("authority.pem", text("authority"));
    let refused = Arc::<Mutex<Vec<String>>>::default();
    let events = refused.clone();
    let credentials = format!(
        "-----BEGIN NATS USER JWT-----\n{}\n------END NATS USER JWT------\n\
        -----BEGIN USER NKEY SEED-----\n{}\n------END USER NKEY SEED------\n",
        text("jwt"),
        text("seed")
    );
    let options = ConnectOptions::with_credentials(&credentials).unwrap();
    let options =
        options.add_root_certificates(authority).require_tls(true).event_callback(move |event| {
            if let Event::ServerError(error) = event {
                events.lock().unwrap().push(error.to_string());
            }
            async {}
        });
    (options.connect(access["servers"].as_str().unwrap()).await.unwrap(), refused)
}

/// The control: the access of the nodes can do all of it.
#[tokio::test(flavor = "multi_thread")]
async fn an_owner_reaches_only_its_own_subjects() {
    let (here, port) = (Workplace::new(), reserve_port());
    let init = here.run(&format!("cluster init lab --server nats://127.0.0.1:{port}"));
    assert_eq!(init.code, 0, "{init:?}");
    let config = here.path("lab/server.conf");
    let Some(_server) = NatsServer::with_config(port, &config) else { return };
    for owner in ["anna", "bob"] {
        assert_eq!(here.run(&format!("cluster invite lab {owner}")).code, 0);
    }
    let node = serve(&here, "lab/node.access");
    let member = Member::join(&here.path("lab/anna.access").display().to_string());
    tokio::task::block_in_place(|| {
        wait_for_members(&node, 1);
        assert_eq!(machine_of(&node, &node.transcode(SLICE)), member.public_key());
    });
    let listen = [
        ">",
        "cluster.>",
        "cluster.beat.*.*",
        "cluster.member.anna.*",
        "cluster.member.*.x",
        "cluster.node.*.*.*",
        "cluster.node.*.bob.*",
        "_INBOX.>",
        "_INBOX_anna.>",
        "_INBOX_nodes.>",
        "$SYS.>",
        "$JS.API.>",
    ];
    let send = [
        "cluster.beat.anna.x",
        "cluster.member.anna.x",
        "cluster.member.bob.x",
        "cluster.node.x.anna.x",
        "cluster.who",
        "_INBOX_nodes.x",
        "_INBOX_anna.x",
        "$JS.API.INFO",
        "$SYS.REQ.SERVER.PING",
        "other",
    ];
    for (access, expected) in
        [("lab/bob.access", listen.len() + send.len()), ("lab/node.access", 0)]
    {
        let (client, refused) = connect(&here, access).await;
        let mut subscribed = Vec::new();
        for subject in listen {
            subscribed.push(client.subscribe(subject).await.unwrap());
        }
        for subject in send {
            client.publish(subject, "x".into()).await.unwrap();
        }
        client.flush().await.unwrap();
        wait_until("the refusals", || refused.lock().unwrap().len() >= expected);
        let refused = refused.lock().unwrap().clone();
        assert_eq!(refused.len(), expected, "{access}: {refused:#?}");
    }
}
