//! A member that a test writes by hand: it speaks the protocol that `host/cluster/message.rs`
//! describes, and says what the test wants.

use std::time::Duration;

use async_nats::{Client, Message, Subscriber};
use compute_base::key::{NodeKey, PublicKey, random_key};
use compute_jobs::job::{RunRequest, RunSettings, Slice, Workload};
use compute_proof::{Blob, Job, SliceProof, profile};
use compute_runner::{Capacity, WorkloadRunner};
use compute_sandbox::digest::Digest;
use compute_sandbox::{EncodedWorld, Outcome};
use futures_util::StreamExt as _;
use serde_json::{Value, from_value, json};

use crate::server::NatsServer;
use crate::support::fixtures::{self, execution};

/// Encodes a message.
pub fn message(head: &Value, body: &[u8]) -> Vec<u8> {
    let head = head.to_string();
    [&(head.len() as u32).to_le_bytes()[..], head.as_bytes(), body].concat()
}

/// Returns the message by which a member says that it is there.
pub fn beat(key: PublicKey) -> Vec<u8> {
    let beat = json!({
        "key": key, "jobs": 1, "price": 7, "profile": profile().digest(), "version": "",
        "batches": [], "is_leaving": false, "abi_revision": 3,
    });
    message(&beat, b"")
}

/// Splits a message into its head and its body.
pub fn parts(message: &[u8]) -> (Value, Vec<u8>) {
    let length = u32::from_le_bytes(message[..4].try_into().unwrap()) as usize;
    let (head, body) = message[4..].split_at(length);
    (serde_json::from_slice(head).unwrap(), body.to_vec())
}

pub struct FakeMember {
    pub client: Client,
    pub key: NodeKey,
    owner: String,
    runner: WorkloadRunner,
    work: tokio::sync::Mutex<Subscriber>,
}

/// A batch that a node gave to the member.
pub struct GivenBatch {
    given: Message,
    pub head: Value,
}

impl FakeMember {
    /// Joins a server that lets everybody in.
    pub async fn join(server: &NatsServer, owner: &str) -> Self {
        let client = async_nats::connect(server.url()).await.unwrap();
        let work = client.subscribe(format!("cluster.member.{owner}.fake")).await.unwrap();
        let capacity = Capacity { jobs: 1, ..Capacity::of_this_machine() };
        Self {
            client,
            key: random_key().unwrap(),
            owner: owner.to_owned(),
            runner: WorkloadRunner::in_memory(capacity).unwrap(),
            work: work.into(),
        }
    }

    /// Says that the member is there.
    pub async fn beat(&self) {
        let subject = format!("cluster.beat.{}.fake", self.owner);
        self.client.publish(subject, beat(self.key.public()).into()).await.unwrap();
    }

    /// Says that the member has this revision of the ABI, and returns the node's reply.
    pub async fn beat_with_revision(&self, revision: u32) -> Value {
        let (mut head, _) = parts(&beat(self.key.public()));
        head["abi_revision"] = revision.into();
        let subject = format!("cluster.beat.{}.fake", self.owner);
        self.client.publish(subject, message(&head, b"").into()).await.unwrap();
        parts(&self.work.lock().await.next().await.unwrap().payload).0
    }

    /// Waits for a batch, and says every second that the member is there.
    pub async fn next(&self) -> GivenBatch {
        let mut work = self.work.lock().await;
        loop {
            self.beat().await;
            let next = tokio::time::timeout(Duration::from_secs(1), work.next()).await;
            let Ok(Some(given)) = next else { continue };
            let (head, _) = parts(&given.payload);
            if head.get("run").is_some() {
                return GivenBatch { given, head: head["run"].clone() };
            }
        }
    }

    /// Answers the message with the batch.
    pub async fn answer(&self, batch: &GivenBatch, answer: Vec<u8>) {
        self.client.publish(batch.given.reply.clone().unwrap(), answer.into()).await.unwrap();
    }

    /// Sends a report about the batch, and waits for the node's answer.
    pub async fn report(&self, batch: &GivenBatch, report: Vec<u8>) {
        self.client.request(self.report_subject(batch), report.into()).await.unwrap();
    }

    /// Sends a report about the batch, and takes no answer.
    pub async fn tell(&self, batch: &GivenBatch, report: Vec<u8>) {
        self.client.publish(self.report_subject(batch), report.into()).await.unwrap();
    }

    fn report_subject(&self, batch: &GivenBatch) -> String {
        let node = batch.head["from"].as_str().unwrap();
        format!("cluster.node.{node}.{}.fake", self.owner)
    }

    /// Returns an honest proof of a slice, signed with `key`.
    pub async fn proof(&self, slice: &[u8], id: &str, key: &NodeKey) -> SliceProof {
        let mut request = RunRequest::new(Workload::Transcode, Slice::from_bytes(slice));
        request.options.id = id.parse().ok();
        let honest = self.runner.run(request).await.unwrap().result.proof.clone();
        signed(&honest, key)
    }

    /// Answers each batch with false results, which it signs, for ever.
    pub async fn lie(self) {
        self.lie_with_gas(1_000_000).await;
    }

    pub async fn lie_with_gas(self, gas: u64) {
        loop {
            let batch = self.next().await;
            self.answer(&batch, message(&json!("done"), b"")).await;
            let (mut results, mut proofs) = (Vec::new(), Vec::new());
            for (number, slice) in batch.head["slices"].as_array().unwrap().iter().enumerate() {
                let mut run = execution(Outcome::Done, Digest::of(b""));
                (run.usage.gas, run.output) = (gas, b"?".to_vec());
                let id = slice["id"].as_str().unwrap().parse().unwrap();
                let lie = fixtures::proof(id, batch.job_of(slice), &run);
                let proof = signed(&lie, &self.key).to_bytes();
                let end = json!({ "ran": { "proof": proof.len(), "output": 1, "log": 0 } });
                results.push(json!({ "slice": number, "end": end }));
                proofs.extend([proof, run.output].concat());
            }
            let results = json!({ "batch": batch.head["batch"], "results": results });
            self.report(&batch, message(&json!({ "results": results }), &proofs)).await;
        }
    }
}

fn signed(proof: &SliceProof, key: &NodeKey) -> SliceProof {
    SliceProof::sign(proof.claim().clone(), proof.observed().clone(), key).unwrap()
}

impl GivenBatch {
    /// Returns the job of a short slice.
    fn job_of(&self, slice: &Value) -> Job {
        let field = |name: &str| self.head[name].clone();
        let contents: Vec<Blob> = from_value(field("contents")).unwrap();
        let input =
            contents.into_iter().find(|it| slice["input"] == it.blake3.to_string()).unwrap();
        let mut world: EncodedWorld = from_value(field("world")).unwrap();
        world.input_name = slice["input_name"].as_str().unwrap().to_owned();
        let limits = from_value(field("limits")).unwrap();
        let settings = RunSettings {
            limits,
            world: world.clone().decode(&mut []).into(),
            ..RunSettings::default()
        };
        let job = settings.job(
            field("workload").as_str().unwrap(),
            from_value(field("module")).unwrap(),
            input,
        );
        let (args, assets) = (from_value(field("args")), from_value(field("assets")));
        Job { args: args.unwrap(), assets: assets.unwrap(), world: world.into(), ..job }
    }
}
