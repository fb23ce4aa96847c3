//! `Scenario`: a node migrates the stores of 0.5.0, takes a deposit, sells a run and two tasks,
//! delivers a bundle, and starts again to compact its proofs.

use std::collections::BTreeSet;
use std::fs;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::Command;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use serde_json::json;

use super::disk::FaultyDisk;
use crate::support::seller::{add_to_config, new_bearer};
use crate::support::{Message, Ran, TestNode, Workplace, blake3, noise, root};

const CONFIG: &str = r#"
market = { unit = "EUR", prices.default.run = "0.001" }
courier.destination = "dora"
"#;

const RUN: &str = "POST /v1/slices?workload=transcode";

/// Time in which a node must work again.
const RECOVERY: Duration = Duration::from_secs(60);

/// The first slice runs at once. The second is a task in the database, the third one in a file.
fn slices() -> [Vec<u8>; 3] {
    [noise(1, 10), noise(2, 3_000), noise(3, 17_000)]
}

pub struct Scenario {
    template: Workplace,
    buyer: String,
    admin: String,
    trials: AtomicU64,
    _destination: TestNode,
}

/// A data directory after the scenario, and what its node has acknowledged.
pub struct Played<'a> {
    scenario: &'a Scenario,
    pub here: Workplace,
    proof: String,
    tasks: [String; 2],
    receipt: String,
}

pub fn copy_of(original: &Workplace) -> Workplace {
    let (here, mut copy) = (Workplace::in_memory(), Command::new("cp"));
    copy.arg("-a").arg(original.path(".")).arg(here.path("."));
    Ran::of(copy).output();
    here
}

pub fn try_start(here: &Workplace) -> Option<TestNode> {
    catch_unwind(AssertUnwindSafe(|| TestNode::start_in(here))).ok()
}

fn send(node: &TestNode, bearer: &str, line: &str, body: &[u8]) -> Message {
    node.request(line, &[("authorization", bearer)], body)
}

fn succeeded(response: Message) -> Option<Message> {
    assert!(matches!(response.status(), 200..300 | 503 | 507), "{}", response.text());
    (response.status() < 300).then_some(response)
}

impl Scenario {
    pub fn new() -> Self {
        let (template, destination) = (Workplace::new(), TestNode::start());
        // No command may open the stores of the release, so they come last.
        template.config(CONFIG);
        let buyer = new_bearer(&template, "till --permission run --account shop");
        let admin = new_bearer(&template, "staff --permission admin");
        let (key, url) = (destination.here.public_key(), destination.url());
        template.run(&format!("courier peer add dora {key} {url}")).output();
        destination.here.run(&format!("courier peer add carol {}", template.public_key())).output();
        let courier = template.path("node-data/state/courier");
        let peers = fs::read(courier.join("peers")).unwrap();
        fs::remove_dir_all(&courier).unwrap();
        let mut unpack = Command::new("tar");
        unpack
            .args(["--no-same-owner", "-xpzf"])
            .arg(root().join("tests/releases/240f7211.tar.gz"));
        unpack.args(["proofs", "accepted", "courier"].map(|it| format!("node-data/state/{it}")));
        unpack.current_dir(template.path(""));
        Ran::of(unpack).output();
        fs::write(courier.join("peers"), peers).unwrap();
        template.file("parcel", "a bundle");
        Self { template, buyer, admin, trials: AtomicU64::new(0), _destination: destination }
    }

    pub fn play(&self, disk: &FaultyDisk) -> Played<'_> {
        let here = copy_of(&self.template);
        let mut node = FaultyNode::start(&here, disk);
        let deposit =
            json!({ "kind": "deposit", "account": "shop", "amount": "1", "reference": "a" });
        let as_admin = [("authorization", &*self.admin), ("content-type", "application/json")];
        node.until(|node| {
            let body = deposit.to_string();
            succeeded(node.request("POST /v1/accounts/entries", &as_admin, body.as_bytes()))
        });
        let [now, later @ ..] = slices();
        let ran = node.until(|node| succeeded(send(node, &self.buyer, RUN, &now)));
        let proof = ran.json()["slice_id"].as_str().unwrap().to_owned();
        let as_task = [("authorization", &*self.buyer), ("prefer", "respond-async")];
        let tasks = later.map(|slice| {
            let task =
                node.until(|node| succeeded(node.request(RUN, &as_task, &slice))).task_path();
            node.until(|node| {
                let status = succeeded(send(node, &self.buyer, &format!("GET {task}"), b""))?;
                assert_ne!(status.json()["state"], "failed", "{}", status.text());
                (status.json()["state"] == "done").then_some(())
            });
            task
        });
        // All trials share the destination, where equal names would be versions of one file.
        let send = format!("courier send parcel --name {}", self.trials.fetch_add(1, Relaxed));
        let printed = |line| Some(here.run(line)).filter(|ran| ran.code == 0).map(|ran| ran.stdout);
        let receipt = node.until(|_| printed(send.as_str())).trim_end().to_owned();
        node.until(|_| {
            here.run("courier flush --retry-for 0s");
            printed("courier list --acked --json").filter(|list| list.contains(&receipt))
        });
        node.stop();

        add_to_config(&here, "[store]\nproofs_max = 15");
        FaultyNode::start(&here, disk).stop();
        Played { scenario: self, here, proof, tasks, receipt }
    }
}

struct FaultyNode<'a> {
    node: TestNode,
    disk: &'a FaultyDisk,
}

impl<'a> FaultyNode<'a> {
    /// The start with the fault may fail.
    fn start(here: &Workplace, disk: &'a FaultyDisk) -> Self {
        let start = || disk.under(|| try_start(here));
        Self { node: start().or_else(start).expect("the second start succeeds"), disk }
    }

    /// Repeats a request until it succeeds. Only a killed node is started again.
    #[track_caller]
    fn until<T>(&mut self, attempt: impl Fn(&TestNode) -> Option<T>) -> T {
        let start = Instant::now();
        loop {
            match catch_unwind(AssertUnwindSafe(|| attempt(&self.node))) {
                Ok(Some(result)) => return result,
                Ok(None) => {}
                Err(_) => assert!(self.disk.kills(), "{:#?}", self.node.log()),
            }
            assert!(start.elapsed() < RECOVERY, "no recovery: {:#?}", self.node.log());
            std::thread::sleep(Duration::from_millis(100));
            if self.disk.kills() && self.node.child.try_wait().unwrap().is_some() {
                *self = Self::start(&self.node.here, self.disk);
            }
        }
    }

    fn stop(mut self) {
        self.until(|node| succeeded(node.get("/readyz")));
        self.node.signal(rustix::process::Signal::TERM);
        assert!(self.node.child.wait().unwrap().success() || self.disk.kills());
    }
}

impl Played<'_> {
    pub fn restart_and_check(&self) -> BTreeSet<String> {
        self.check(TestNode::start_in(&self.here))
    }

    /// Asserts that all is there once, and that the node takes new work. Returns the ids of the
    /// release's runs and receipts.
    pub fn check(&self, node: TestNode) -> BTreeSet<String> {
        let Scenario { buyer, admin, .. } = self.scenario;
        let get = |path: &str| send(&node, buyer, &format!("GET {path}"), b"").json();
        let of_tasks = self.tasks.iter().map(|it| get(it)["slice_id"].as_str().unwrap().to_owned());
        for (id, slice) in [self.proof.clone()].into_iter().chain(of_tasks).zip(slices()) {
            assert_eq!(get(&format!("/v1/proofs/{id}"))["proof"], blake3(slice));
        }
        let entries = get("/v1/account/statement")["statement"]["entries"].take();
        let kinds = entries.as_array().unwrap().iter().map(|entry| entry["kind"].as_str().unwrap());
        let kinds: Vec<_> = kinds.filter(|kind| *kind != "repeat").collect();
        assert_eq!(kinds, ["deposit", "charge", "charge", "charge"]);

        let ids = |line: &str| -> Vec<String> {
            let listed = node.here.run(&format!("{line} --json")).json();
            let ids = listed.iter().flat_map(|it| ["id", "slice_id", "task"].map(|id| &it[id]));
            ids.filter_map(|id| Some(id.as_str()?.to_owned())).collect()
        };
        assert_eq!(ids("courier list --acked"), [&*self.receipt]);
        let credit = node.series(&[("authorization", admin)], "courier_credit_total");
        assert_eq!(credit, Some(1.0));
        let released = [ids("list"), ids("courier list --pending"), ids("courier list --dead")];
        assert!(released[0].contains(&"my-own-id".to_owned()), "{released:?}");
        assert_eq!(released[1].len() + released[2].len(), 3);

        assert_eq!(send(&node, buyer, RUN, b"new").status(), 200);
        node.submit(&[("authorization", buyer)], "workload=transcode", b"newer");
        node.here.run("courier send parcel --name new").output();
        released.into_iter().flatten().collect()
    }
}
