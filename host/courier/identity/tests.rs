//! Model test of the promise: after a send and a complete flush, the destination has these bytes
//! under this name, as the newest version.

mod folders;

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use tempfile::TempDir;

use crate::digest::Digest;
use crate::forward::Message;
use crate::key::{KeyName, NodeKey, Signer};
use crate::storage::{DatabaseFiles, if_exists};
use crate::store::tests::Random;
use crate::store::{CourierStore, SubmitResult};
use crate::wire::{CLOCK_SET_MS, FileAttributes};
use crate::*;

/// A file's bytes, and whether it is private.
type ModelContent = (Digest, bool);

/// Each call takes a millisecond, so that a seed always gives the same order.
fn clock() -> u64 {
    static NOW_MS: AtomicU64 = AtomicU64::new(CLOCK_SET_MS);
    NOW_MS.fetch_add(1, Ordering::Relaxed)
}

struct ModelNode {
    courier: Option<Arc<Courier>>,
    state: TempDir,
    secret: u64,
    /// The newest version of each file, as an inbox shows it.
    files: BTreeMap<String, ModelContent>,
}

impl ModelNode {
    fn new(secret: u64) -> Self {
        let state = tempfile::tempdir().unwrap();
        let mut node = Self { courier: None, state, secret, files: BTreeMap::new() };
        node.restart();
        node
    }

    fn courier(&self) -> Arc<Courier> {
        self.courier.clone().unwrap()
    }

    fn restart(&mut self) {
        self.courier = None;
        let key = NodeKey::from_secret(*Digest::of(&self.secret.to_le_bytes()).as_bytes());
        let settings = Settings { concurrency: 1, ..Settings::default() };
        let opened = Courier::open(self.state.path(), Arc::new(Signer::new(key)), settings, clock);
        self.courier = Some(Arc::new(opened.unwrap()));
    }

    fn rebuild(&mut self) {
        self.courier = None;
        let store = directory_in(self.state.path());
        std::fs::remove_dir_all(store.join("queue")).unwrap();
        assert!(CourierStore::fsck(&store).unwrap().is_intact());
        self.restart();
    }

    /// Replaces the peer `former` by `other`, under `name`.
    fn pin(&self, former: &KeyName, name: &KeyName, other: &Self) {
        let public_key = other.courier().public_key();
        let peer = Peer { name: name.clone(), address: None, public_key };
        drop(self.courier().change_peers(|peers| peers.remove(former)));
        self.courier().change_peers(|peers| peers.add(peer.clone())).unwrap();
        self.courier().follow_rename(&peer).unwrap();
    }

    /// Loses all that it has received, as by a restore from an early backup.
    fn restore(&mut self) {
        self.courier = None;
        let store = directory_in(self.state.path());
        if_exists(std::fs::remove_dir_all(store.join("received"))).unwrap();
        DatabaseFiles(&store.join("queue")).remove().unwrap();
        self.files.clear();
        self.restart();
    }

    fn holds(&self, outbound: &OutboundBundle) -> Option<ForwardOutcome> {
        let repeated = outbound.repeated?;
        self.courier().answer_repeat(&outbound.delivery, repeated).unwrap()?;
        Some(ForwardOutcome::Held { repeated })
    }

    fn receive(&mut self, outbound: &OutboundBundle) -> Option<SignedReply> {
        let (courier, delivery) = (self.courier(), &outbound.delivery);
        let acknowledgement = match courier.admit(delivery.clone(), &outbound.signature).ok()? {
            Admission::Already(acknowledgement) => acknowledgement,
            Admission::Open(mut incoming) => {
                let BundleContent::Bytes(bytes) = &outbound.content else { unreachable!() };
                let signed = outbound.version.as_ref().unwrap();
                incoming.set_statement(FileStatement::of_version(signed, delivery).unwrap());
                incoming.write(bytes).unwrap();
                let (acknowledgement, _) = incoming.finish().unwrap();
                let (carrier, id) = (&delivery.carrier, &delivery.receipt);
                let received = courier.store.received(carrier, id).unwrap().unwrap();
                if courier.store.is_newest(carrier, id, &received).unwrap() {
                    let content = (received.bundle.blake3, received.attributes().is_private);
                    self.files.insert(received.name.unwrap().to_string(), content);
                }
                acknowledgement
            }
        };
        Some(courier.reply(delivery, acknowledgement).unwrap())
    }
}

/// The destinations, behind a link that can delay requests and lose replies.
struct ModelNetwork {
    nodes: [(KeyName, ModelNode); 2],
    random: Random,
    is_reliable: bool,
    delayed: Vec<(usize, OutboundBundle)>,
}

impl Forwarder for Mutex<ModelNetwork> {
    async fn forward(&self, outbound: OutboundBundle) -> Result<ForwardOutcome, ForwardError> {
        let network = &mut *self.lock();
        let at = network.nodes.iter().position(|(name, _)| *name == outbound.to.name).unwrap();
        let node = &mut network.nodes[at].1;
        if let Some(held) = node.holds(&outbound) {
            return Ok(held);
        }
        match if network.is_reliable { 0 } else { network.random.below(3) } {
            0 => return Ok(ForwardOutcome::Acknowledged(node.receive(&outbound).unwrap())),
            1 => drop(node.receive(&outbound)),
            _ => network.delayed.push((at, outbound)),
        }
        Err(ForwardError::Io { message: Message::new("no reply") })
    }
}

struct PromiseModel {
    carrier: ModelNode,
    network: Arc<Mutex<ModelNetwork>>,
    random: Random,
    /// The last content of each name, for each destination.
    promised: [BTreeMap<String, ModelContent>; 2],
    /// The same with its sender, since the destination has its key.
    repeats: [BTreeMap<String, (ModelContent, u64)>; 2],
    /// True if receipts may wait that were sent to a former key. They follow no rename.
    has_former_keys: bool,
}

impl PromiseModel {
    fn new(seed: u64) -> Self {
        let nodes = [1, 2].map(|n| (format!("peer-{n}").parse().unwrap(), ModelNode::new(n)));
        let network =
            ModelNetwork { nodes, random: Random(!seed), is_reliable: true, delayed: Vec::new() };
        let model = Self {
            carrier: ModelNode::new(0),
            network: Arc::new(Mutex::new(network)),
            random: Random(seed),
            promised: Default::default(),
            repeats: Default::default(),
            has_former_keys: false,
        };
        model.pin_keys();
        model
    }

    fn pin_keys(&self) {
        let carrier: KeyName = "carrier".parse().unwrap();
        for (name, node) in &self.network.lock().nodes {
            self.carrier.pin(name, name, node);
            node.pin(&carrier, &carrier, &self.carrier);
        }
    }

    async fn step(&mut self) {
        let (at, fresh) = (self.random.below(2) as usize, self.random.below(u64::MAX));
        let step = self.random.below(34);
        println!("step {step} at {at}");
        match step {
            0..=15 => self.send(at),
            16..=20 => _ = self.flush(false).await,
            21 | 22 => self.check().await,
            23 | 24 => {
                let network = &mut *self.network.lock();
                while let Some((at, outbound)) = network.delayed.pop() {
                    network.nodes[at].1.receive(&outbound);
                }
            }
            25 => self.carrier.restart(),
            26 => self.carrier.rebuild(),
            27 => self.network.lock().nodes[at].1.rebuild(),
            28 => self.rename(at, format!("peer-{fresh}").parse().unwrap()).await,
            29 => {
                self.carrier.secret = fresh;
                self.carrier.restart();
                self.pin_keys();
            }
            30 => self.change_key(at, |node| {
                node.secret = fresh;
                node.restart();
            }),
            31 | 32 => {
                self.promised[at].clear();
                self.network.lock().nodes[at].1.restore();
            }
            _ => {
                self.promised[at].clear();
                self.change_key(at, |node| *node = ModelNode::new(fresh));
            }
        }
    }

    fn change_key(&mut self, at: usize, change: impl FnOnce(&mut ModelNode)) {
        change(&mut self.network.lock().nodes[at].1);
        self.repeats[at].clear();
        self.has_former_keys = true;
        self.pin_keys();
    }

    async fn rename(&mut self, at: usize, name: KeyName) {
        if self.has_former_keys {
            self.check().await;
        }
        let (former, node) = &mut self.network.lock().nodes[at];
        self.carrier.pin(former, &name, node);
        *former = name;
    }

    fn send(&mut self, at: usize) {
        let random = &mut self.random;
        let (name, bytes) = (format!("file-{}", random.below(2)), [random.below(3) as u8]);
        let (sender, is_private) = (random.below(8) / 7, random.below(8) == 0);
        let modified_ns = Some(random.below(1_000) as i64);
        let attributes = FileAttributes { modified_ns, is_private, is_executable: false };
        let to = Some(self.network.lock().nodes[at].0.clone());
        let upload =
            self.carrier.courier().begin_send(sender.to_string().parse().unwrap(), to, None);
        let file = SentFile { attributes, ..SentFile::default() };
        let mut upload = upload.unwrap().with_file(name.parse().ok(), file);
        upload.write(&bytes).unwrap();
        let sent = upload.finish().unwrap();

        let content = (Digest::of(&bytes), is_private);
        if self.repeats[at].insert(name.clone(), (content, sender)) == Some((content, sender)) {
            let is_repeat = sent.repeated.is_some() || sent.submitted != SubmitResult::New;
            assert!(is_repeat, "a repeat of {name} is taken for a new version");
        }
        self.promised[at].insert(name, content);
    }

    async fn flush(&self, is_reliable: bool) -> Summary {
        self.network.lock().is_reliable = is_reliable;
        let courier = self.carrier.courier();
        let route = |name: Option<&KeyName>| courier.peer_for(name).map(Some);
        let never = std::future::pending();
        courier.flush(self.network.clone(), FlushMode::Once, route, drop, never).await.unwrap()
    }

    async fn check(&mut self) {
        let summary = self.flush(true).await;
        assert_eq!((summary.pending, summary.dead), (0, 0));
        self.has_former_keys = false;
        for (promised, (_, node)) in self.promised.iter().zip(&self.network.lock().nodes) {
            for (name, content) in promised {
                assert_eq!(node.files.get(name), Some(content), "{name}");
            }
        }
        let courier = self.carrier.courier();
        assert_eq!(courier.take_notices().unwrap(), []);
        let mut distinct = HashSet::new();
        for (_, entry) in courier.store.acknowledged_after(None, usize::MAX).unwrap() {
            let delivery = entry.acknowledgement.delivery().clone();
            distinct.insert((delivery.destination, delivery.sender, delivery.bundle.blake3));
        }
        // Each bundle has one byte, and earns 1.
        let (tally, count) = (courier.tally(), distinct.len() as u64);
        assert_eq!((tally.credit, tally.credited_bytes), (count, count));
    }
}

#[tokio::test]
async fn the_destination_ends_with_the_version_that_was_sent_last() {
    let seeds = if std::env::var("FULL_TESTS").is_ok_and(|it| it == "1") { 60 } else { 4 };
    for seed in 1..=seeds {
        println!("seed {seed}");
        let mut model = PromiseModel::new(seed);
        for _ in 0..120 {
            model.step().await;
        }
        model.check().await;
    }
}
