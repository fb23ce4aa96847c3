//! `PurchaseLog`: the file in which one command records its purchases.

use std::fs::{File, OpenOptions};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::Context as _;
use compute_base::digest::Digest;
use compute_base::key::PublicKey;
use compute_base::private_file;
use compute_base::random::random_bytes;
use compute_base::time::system_clock;
use compute_proof::SliceProof;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::BuyerBooks;
use crate::money::Money;
use crate::operations::AccountSummary;
use crate::price_list::{Rates, SignedPriceList};
use crate::seal::json;

pub const VERSION: u32 = 1;

/// A line of the file.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PurchaseRecord {
    /// The first line. The account had so many `entries` then. Sellers before version 0.3 have no
    /// keys.
    Command {
        version: u32,
        entries: u64,
        has_keys: bool,
    },
    PriceList(SignedPriceList),
    /// Written before its request is sent.
    Order {
        key: String,
        cost_max: Money,
        rates: Rates,
    },
    Series {
        key: String,
        cost_max: Money,
    },
    Result {
        key: String,
        cost: Money,
        proof: Value,
    },
    Dispute {
        claim: Digest,
    },
}

pub struct PurchaseLog {
    pub(super) path: PathBuf,
    file: Mutex<File>,
    /// The random beginning of this command's keys.
    pub(super) id: String,
    orders: AtomicU64,
}

impl PurchaseLog {
    /// Creates the file of a command that buys from the node with this key.
    pub fn begin(
        state: &Path,
        seller: &PublicKey,
        account: &AccountSummary,
    ) -> anyhow::Result<Self> {
        let directory = &BuyerBooks::of(state, seller, &[], &account.account).directories[0];
        let id = format!("{:016x}", u64::from_le_bytes(random_bytes()?));
        let path = directory.join(format!("{}-{id}.jsonl", system_clock()));
        let file = private_file::make_directory(directory)
            .and_then(|()| private_file::open(&path, OpenOptions::new().append(true).create(true)))
            .with_context(|| format!("cannot write `{}`", path.display()))?;
        let log = Self { path, file: Mutex::new(file), id, orders: AtomicU64::new(0) };
        let has_keys = account.key_lifetime_seconds > 0;
        log.add(&PurchaseRecord::Command { version: VERSION, entries: account.entries, has_keys })?;
        Ok(log)
    }

    pub fn add_prices(&self, list: &SignedPriceList) -> anyhow::Result<()> {
        self.add(&PurchaseRecord::PriceList(list.clone()))
    }

    /// Records an order, and returns its `Idempotency-Key`.
    pub fn add_order(&self, cost_max: Money, rates: Rates) -> anyhow::Result<String> {
        self.add_keyed(|key| PurchaseRecord::Order { key, cost_max, rates })
    }

    /// Does the same for a request whose runs the seller chooses, and whose proofs stay there.
    pub fn add_series(&self, cost_max: Money) -> anyhow::Result<String> {
        self.add_keyed(|key| PurchaseRecord::Series { key, cost_max })
    }

    fn add_keyed(&self, record: impl FnOnce(String) -> PurchaseRecord) -> anyhow::Result<String> {
        let key = format!("{}-{}", self.id, self.orders.fetch_add(1, Ordering::Relaxed));
        self.add(&record(key.clone())).map(|()| key)
    }

    pub fn add_result(&self, key: &str, cost: Money, proof: &SliceProof) -> anyhow::Result<()> {
        self.add(&PurchaseRecord::Result { key: key.to_owned(), cost, proof: proof.to_json() })
    }

    pub fn add_dispute(&self, claim: Digest) -> anyhow::Result<()> {
        self.add(&PurchaseRecord::Dispute { claim })?;
        self.sync()
    }

    /// Makes all records durable. Before that, they survive a kill but not a power failure.
    pub fn sync(&self) -> anyhow::Result<()> {
        let synced = self.file.lock().sync_data();
        synced.and_then(|()| private_file::sync_directory_of(&self.path)).context(self.failure())
    }

    fn add(&self, record: &PurchaseRecord) -> anyhow::Result<()> {
        let line = [&json(record)[..], b"\n"].concat();
        self.file.lock().write_all(&line).with_context(|| self.failure())
    }

    fn failure(&self) -> String {
        format!("cannot write `{}`", self.path.display())
    }
}
