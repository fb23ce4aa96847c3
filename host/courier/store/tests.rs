//! Model test of the store: applies the same random changes to a model and to the store, and
//! compares both.

mod checks;
mod failing;

use std::collections::{BTreeMap, BTreeSet};

use super::*;
use crate::digest::Digest;
use crate::key::{KeyName, NodeKey};
use crate::proof::Blob;
use crate::storage::WrittenFile;
use crate::wire::{Acknowledgement, Delivery, Receipt, ReceiptId, ReceiptState, Sender};

/// Expected content of the store.
#[derive(Default)]
struct StoreModel {
    receipts: BTreeMap<ReceiptId, Receipt>,
    credited: BTreeMap<ReceiptId, u64>,
    paid: BTreeSet<(Digest, Sender)>,
    received: BTreeSet<ReceiptId>,
    attempts: u64,
    failures: u64,
}

/// Random numbers, reproducible by their seed (xorshift64*, Vigna 2014).
pub struct Random(pub u64);

impl Random {
    pub fn below(&mut self, n: u64) -> u64 {
        self.0 ^= self.0 >> 12;
        self.0 ^= self.0 << 25;
        self.0 ^= self.0 >> 27;
        self.0.wrapping_mul(0x2545_f491_4f6c_dd1d) % n
    }
}

fn destination() -> NodeKey {
    NodeKey::from_secret([2; 32])
}

fn receipt(bundle: &[u8], sender: u64, now_ms: u64) -> Receipt {
    let bundle = Blob { blake3: Digest::of(bundle), bytes: bundle.len() as u64 };
    let sender = format!("sender-{sender}").parse().unwrap();
    let to = now_ms % 3;
    let to: Option<KeyName> = (to > 0).then(|| format!("peer-{to}").parse().unwrap());
    Receipt {
        id: ReceiptId::of(&bundle, &sender, to.as_ref()),
        bundle,
        sender,
        destination: to,
        hops: 0,
        created_ms: now_ms,
        expires_ms: u64::MAX,
        state: ReceiptState::Pending,
        attempts: 0,
        attempted_ms: 0,
        due_ms: now_ms,
        last_error: None,
        name: None,
        version: None,
        increment: None,
    }
}

fn staged(store: &CourierStore, bundle: &[u8]) -> WrittenFile {
    let mut staged = store.stage().unwrap();
    staged.write(bundle).unwrap();
    staged.finish().unwrap()
}

pub fn acknowledgement(receipt: &Receipt) -> Acknowledgement {
    let delivery =
        Delivery::of(receipt, destination().public(), NodeKey::from_secret([1; 32]).public());
    Acknowledgement::sign(delivery, 7, &destination())
}

impl StoreModel {
    /// Makes one random change to the model and to the store.
    fn change(&mut self, store: &CourierStore, random: &mut Random, now_ms: u64) {
        let at = random.below(self.receipts.len().max(1) as u64) as usize;
        let some = self.receipts.values().nth(at).cloned();
        match (random.below(9), some) {
            (0..=2, _) | (_, None) => self.submit(store, random, now_ms),
            (3, Some(receipt)) => {
                let due_ms = (random.below(3) > 0).then_some(now_ms + random.below(1_000));
                let attempt = FailedAttempt {
                    at_ms: now_ms,
                    error: "no".to_owned(),
                    is_invalid_acknowledgement: false,
                    is_interruption: false,
                    due_ms,
                };
                let breaker = BreakerRecord {
                    destination: receipt.destination.clone(),
                    failures: 1,
                    not_before_ms: now_ms,
                };
                store.record_failure(&receipt.id, &attempt, &breaker).unwrap();
                (self.attempts, self.failures) = (self.attempts + 1, self.failures + 1);
                let expected = self.receipts.get_mut(&receipt.id).unwrap();
                expected.attempts += 1;
                expected.attempted_ms = now_ms;
                expected.last_error = Some("no".to_owned());
                match due_ms {
                    Some(due_ms) => expected.due_ms = due_ms,
                    None => expected.state = ReceiptState::Dead,
                }
            }
            (4, Some(receipt)) => {
                store.revive(&receipt.id, now_ms, 0).unwrap().unwrap();
                let expected = self.receipts.get_mut(&receipt.id).unwrap();
                (expected.state, expected.due_ms) = (ReceiptState::Pending, now_ms);
            }
            (5, Some(receipt)) => {
                assert_eq!(
                    store.drop_receipt(&receipt.id).unwrap().as_ref(),
                    self.receipts.get(&receipt.id)
                );
                self.receipts.remove(&receipt.id);
            }
            (6 | 7, Some(receipt)) => {
                let credit = random.below(100);
                let breaker = BreakerRecord {
                    destination: receipt.destination.clone(),
                    ..BreakerRecord::default()
                };
                let is_first = self.paid.insert((receipt.bundle.blake3, receipt.sender.clone()));
                let earned = if is_first { credit } else { 0 };
                for expected in [Some(earned), None] {
                    let credited = store.acknowledge(
                        &acknowledgement(&receipt).into(),
                        credit,
                        now_ms,
                        Some(&breaker),
                    );
                    assert_eq!(credited.unwrap(), expected);
                }
                self.attempts += 2;
                self.receipts.remove(&receipt.id);
                self.credited.insert(receipt.id, earned);
            }
            (_, Some(receipt)) => {
                if random.below(2) == 0 {
                    store.archive().unwrap();
                } else {
                    self.receive(store, &receipt);
                }
            }
        }
    }

    fn submit(&mut self, store: &CourierStore, random: &mut Random, now_ms: u64) {
        // Few different bundles, so that several receipts need the same one.
        let bundle = [b'a' + random.below(6) as u8; 10];
        let new = receipt(&bundle, random.below(8), now_ms);
        let submitted = store.submit(staged(store, &bundle), &new, None).unwrap();
        match submitted {
            SubmitResult::New => {
                assert!(!self.credited.contains_key(&new.id));
                assert_eq!(self.receipts.insert(new.id, new), None);
            }
            SubmitResult::Known(known) => assert_eq!(self.receipts.get(&new.id), Some(&*known)),
            SubmitResult::Credited(credit) => assert_eq!(self.credited[&new.id], credit.credit),
        }
    }

    fn receive(&mut self, store: &CourierStore, receipt: &Receipt) {
        let acknowledgement = acknowledgement(receipt);
        let bundle = std::fs::read(store.bundles.path(&receipt.bundle.blake3)).unwrap();
        let mut staged = store.stage_received().unwrap();
        staged.write(&bundle).unwrap();
        let (bundle, stated) = (staged.finish().unwrap(), StatedFile::default());
        let new = NewBundle { bundle, stated, unpublished: None, acknowledgement };
        let (_, is_new) = store.receive(vec![new]).unwrap().remove(0);
        assert_eq!(is_new, self.received.insert(receipt.id));
    }

    /// Checks that the store contains exactly what the model contains.
    fn check(&self, store: &CourierStore) {
        store.check_records(|| false).unwrap();
        for state in [ReceiptState::Pending, ReceiptState::Dead] {
            let found = store.receipts_in(state, None, usize::MAX).unwrap();
            let mut expected: Vec<_> =
                self.receipts.values().filter(|receipt| receipt.state == state).cloned().collect();
            expected.sort_by_key(|receipt| (receipt.created_ms, receipt.id));
            assert_eq!(found, expected);
        }
        let mut pending = BTreeSet::new();
        for (tag, breaker) in store.destinations().unwrap() {
            let page = store.page(tag, None, u64::MAX, usize::MAX).unwrap();
            assert!(page.iter().all(|receipt| receipt.destination == breaker.destination));
            assert!(page.is_sorted_by_key(|receipt| (receipt.due_ms, receipt.id)));
            pending.extend(page.iter().map(|receipt| receipt.id));
        }
        let is_pending = |receipt: &&Receipt| receipt.state == ReceiptState::Pending;
        assert_eq!(
            pending,
            self.receipts.values().filter(is_pending).map(|receipt| receipt.id).collect()
        );
        for receipt in self.receipts.values() {
            assert!(store.bundle(&receipt.bundle).unwrap().is_some());
        }
        for (id, credit) in &self.credited {
            assert_eq!(store.credit(id).unwrap().map(|found| found.credit), Some(*credit));
        }
        let tally = store.tally();
        assert_eq!((tally.attempts, tally.failures), (self.attempts, self.failures));
        let bytes = |receipts: u64| receipts * 10;
        assert_eq!(
            (tally.pending, tally.pending_bytes),
            (pending.len() as u64, bytes(pending.len() as u64))
        );
        let dead = self.receipts.len() as u64 - tally.pending;
        assert_eq!((tally.dead, tally.dead_bytes), (dead, bytes(dead)));
        let credit = (self.credited.len() as u64, self.credited.values().sum());
        assert_eq!((tally.credited, tally.credit), credit);
        let totals = store.totals().unwrap();
        assert_eq!(totals.iter().map(|(_, totals)| totals.credit).sum::<u64>(), credit.1);
        assert_eq!(tally.received, self.received.len() as u64);
    }
}

#[test]
fn the_store_and_its_model_agree_after_each_change() {
    for seed in 1..=6 {
        let (mut random, mut model) = (Random(seed), StoreModel::default());
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("courier");
        let mut store = CourierStore::open(&path).unwrap();
        for now_ms in 1_000..1_120 {
            model.change(&store, &mut random, now_ms);
            if now_ms % 40 == 0 {
                model.check(&store);
                drop(store);
                store = CourierStore::open(&path).unwrap();
                model.check(&store);
            }
        }
        model.check(&store);

        // Without the database, only the count of attempts is lost; credited receipts are not.
        while store.archive().unwrap() > 0 {}
        let archived = store.acknowledged_after(None, usize::MAX).unwrap();
        assert_eq!(
            archived.len(),
            model.credited.len(),
            "the archive has each acknowledgement once"
        );
        drop(store);
        std::fs::remove_dir_all(path.join("queue")).unwrap();
        assert!(matches!(CourierStore::open(&path), Err(CourierStoreError::Damaged { .. })));
        let report = CourierStore::fsck(&path).unwrap();
        assert!(report.is_intact(), "{report:?}");
        for receipt in model.receipts.values_mut() {
            (receipt.state, receipt.attempts, receipt.attempted_ms) = (ReceiptState::Pending, 0, 0);
            (receipt.due_ms, receipt.last_error) = (receipt.created_ms, None);
        }
        (model.attempts, model.failures) = (0, 0);
        model.check(&CourierStore::open(&path).unwrap());
    }
}

#[test]
fn a_bundle_is_removed_with_the_last_receipt_that_needs_it() {
    let directory = tempfile::tempdir().unwrap();
    let store = CourierStore::open(directory.path()).unwrap();
    let receipts = [1, 2, 3].map(|sender| receipt(b"bundle", sender, 1_000));
    for receipt in &receipts {
        assert_eq!(
            store.submit(staged(&store, b"bundle"), receipt, None).unwrap(),
            SubmitResult::New
        );
    }
    let path = store.bundles.path(&receipts[0].bundle.blake3);
    store.drop_receipt(&receipts[0].id).unwrap();
    assert!(path.exists());
    assert!(
        store.acknowledge(&acknowledgement(&receipts[1]).into(), 1, 2_000, None).unwrap().is_some()
    );
    assert_eq!(store.archive().unwrap(), 1);
    assert!(path.exists());
    assert!(
        store.acknowledge(&acknowledgement(&receipts[2]).into(), 1, 2_000, None).unwrap().is_some()
    );
    assert!(path.exists(), "a bundle stays until its acknowledgement is archived");
    assert_eq!((store.archive().unwrap(), store.archive().unwrap()), (1, 0));
    assert!(!path.exists());
    assert_eq!(
        std::fs::read_dir(path.parent().unwrap()).unwrap().count(),
        0,
        "the sidecar is removed, too"
    );
}

#[test]
fn a_receipt_in_a_sealed_segment_is_credited_once() {
    let directory = tempfile::tempdir().unwrap();
    let store = CourierStore::open(directory.path()).unwrap();
    let credited = receipt(b"bundle", 1, 1_000);
    store.submit(staged(&store, b"bundle"), &credited, None).unwrap();
    assert!(
        store.acknowledge(&acknowledgement(&credited).into(), 5, 2_000, None).unwrap().is_some()
    );
    store.archive().unwrap();
    {
        let mut archive = store.archive.lock();
        archive.seal().unwrap();
        store.remove_sealed(&archive).unwrap();
    }
    assert_eq!(store.database.prefixed(&[keys::LEDGER]).count(), 0);
    assert_eq!(store.credit(&credited.id).unwrap().map(|credit| credit.credit), Some(5));
    let again = store.submit(staged(&store, b"bundle"), &credited, None).unwrap();
    assert!(matches!(
        again,
        SubmitResult::Credited(Credit {
            credit: 5,
            position: Some(ArchiveOffset { segment: 1, .. }),
            ..
        })
    ));
    assert!(
        store.acknowledge(&acknowledgement(&credited).into(), 5, 2_000, None).unwrap().is_none()
    );
    drop(store);
    let store = CourierStore::open(directory.path()).unwrap();
    assert_eq!(store.acknowledged_named(&credited.id.into(), 2).unwrap().len(), 1);
    assert_eq!(store.tally().credit, 5);
}

#[test]
fn a_store_of_a_newer_version_is_not_opened_or_changed() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("queue");
    let mut batch = WriteBatch::default();
    batch.insert(keys::TALLY, storage::encode_as(u8::MAX, &()));
    Database::open(&path, FORMER).unwrap().apply(batch).unwrap();
    for _ in 0..2 {
        let opened = CourierStore::open(directory.path()).map(drop);
        for refused in [opened, CourierStore::fsck(directory.path()).map(drop)] {
            let Err(CourierStoreError::Storage(StorageError::Version { .. })) = refused else {
                panic!("{refused:?}")
            };
        }
    }
}
