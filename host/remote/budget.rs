//! Each request carries a cap of its own, and these caps never add up to more than what is left.
//! A run that reaches its cap is paid and has no result. So requests run in parallel only while
//! their shares are far above the expected cost; otherwise one runs alone, with all that is left.
//!
//! The stated cost of a request is not signed, so it frees no money. A result counts at the price
//! of its proof, and an error at its whole cap, until a signed statement shows a lower charge.

use std::collections::HashMap;
use std::time::Duration;

use anyhow::ensure;
use compute_base::digest::Digest;
use compute_interface::client::NodeClient;
use compute_market::{BookedCharges, Money, ShowAccount};
use compute_proof::Job;
use parking_lot::Mutex;
use tokio::sync::{RwLock, RwLockReadGuard, RwLockWriteGuard};

use crate::retries::is_transient;

/// Least ratio of a share to the expected cost.
const MARGIN: i128 = 4;

/// Polls until the remote has charged an interrupted run, and their interval.
const POLLS_MAX: usize = 10;
const POLL_EVERY: Duration = Duration::from_millis(200);

pub struct CostBudget {
    booked: tokio::sync::Mutex<BookedCharges>,
    pub cost_max: Money,
    parallel: usize,
    totals: Mutex<CostTotals>,
    /// The highest charge and the longest input so far, by module.
    seen: Mutex<HashMap<Digest, (Money, u64)>>,
    /// Shared by the requests that run in parallel.
    turn: RwLock<()>,
    /// Held while a request chooses its cap, so that each sees the costs of those before it.
    choosing: tokio::sync::Mutex<()>,
    /// The remote's refusal, once the account has run out of funds. No request follows it.
    pub no_funds: Mutex<Option<String>>,
}

#[derive(Clone, Copy, Default)]
pub struct CostTotals {
    pub spent: Money,
    /// The caps of the requests whose cost is not known, because they run or got no response.
    pub open: Money,
    /// The most that ended requests can have cost beyond their stated costs.
    pub unconfirmed: Money,
    /// The number of results, for each of which the seller's ledger has an entry.
    results: u64,
}

impl CostTotals {
    fn at_most(self) -> Money {
        self.spent + self.open + self.unconfirmed
    }
}

/// The cap of one request. Unless it is settled, all of it counts as spent.
pub struct RequestCap<'a> {
    pub amount: Money,
    turn: CapTurn<'a>,
}

#[expect(dead_code, reason = "the guards are only held")]
enum CapTurn<'a> {
    Parallel(RwLockReadGuard<'a, ()>),
    Alone(RwLockWriteGuard<'a, ()>),
}

impl RequestCap<'_> {
    pub const fn is_all(&self) -> bool {
        matches!(self.turn, CapTurn::Alone(_))
    }
}

impl CostBudget {
    pub fn new(booked: BookedCharges, cost_max: Money, parallel: usize) -> Self {
        let (totals, seen, turn, choosing, no_funds) = Default::default();
        Self { booked: booked.into(), cost_max, parallel, totals, seen, turn, choosing, no_funds }
    }

    pub fn totals(&self) -> CostTotals {
        *self.totals.lock()
    }

    /// Reserves a share for a job, or else all that is left.
    pub async fn reserve(&self, api: &NodeClient, job: &Job) -> anyhow::Result<RequestCap<'_>> {
        let _choosing = self.choosing.lock().await;
        let shared = self.turn.read().await;
        if let Some(amount) = self.take_share(job) {
            return Ok(RequestCap { amount, turn: CapTurn::Parallel(shared) });
        }
        drop(shared);
        let alone = self.wait_for_others(api).await?;
        Ok(match self.take_share(job) {
            Some(amount) => RequestCap { amount, turn: CapTurn::Parallel(alone.downgrade()) },
            None => self.take_all(alone),
        })
    }

    pub async fn reserve_all(&self, api: &NodeClient) -> anyhow::Result<RequestCap<'_>> {
        Ok(self.take_all(self.wait_for_others(api).await?))
    }

    /// Records the stated cost of a request, and the most that the signed prices allow for it.
    pub fn settle(&self, cap: RequestCap<'_>, stated: Money, most: Money) -> anyhow::Result<()> {
        let cost = stated.max(Money::ZERO);
        let mut totals = self.totals.lock();
        totals.open -= cap.amount;
        totals.spent += cost;
        totals.unconfirmed += (most - cost).max(Money::ZERO);
        let is_within = (Money::ZERO..=cap.amount).contains(&stated);
        ensure!(is_within, "it charged {stated} for a request with a cap of {}", cap.amount);
        Ok(())
    }

    /// Counts a new result, and expects such charges from now on.
    pub fn add_result(&self, job: &Job, charge: Money) {
        self.totals.lock().results += 1;
        let mut seen = self.seen.lock();
        let (highest, longest) = seen.entry(job.module).or_default();
        (*highest, *longest) = (charge.max(*highest), job.input.bytes.max(*longest));
    }

    /// Replaces the unconfirmed costs with those of the seller's signed statement.
    pub async fn confirm(&self, api: &NodeClient) -> anyhow::Result<()> {
        let mut booked = self.booked.lock().await;
        let CostTotals { unconfirmed, results, .. } = self.totals();
        if unconfirmed > Money::ZERO {
            let charged = booked.fetch(api, results).await?;
            let mut totals = self.totals.lock();
            totals.spent = charged.clamp(totals.spent, totals.spent + unconfirmed);
            totals.unconfirmed -= unconfirmed;
        }
        Ok(())
    }

    fn take_share(&self, job: &Job) -> Option<Money> {
        let (highest, longest) = *self.seen.lock().get(&job.module)?;
        let scale = job.input.bytes.div_ceil(longest.max(1)).max(1);
        let mut totals = self.totals.lock();
        let share = (self.cost_max - totals.at_most()).nanos() / self.parallel as i128;
        (share / MARGIN / i128::from(scale) >= highest.nanos()).then(|| {
            totals.open += Money::from_nanos(share);
            Money::from_nanos(share)
        })
    }

    fn take_all<'a>(&self, alone: RwLockWriteGuard<'a, ()>) -> RequestCap<'a> {
        let mut totals = self.totals.lock();
        let amount = (self.cost_max - totals.at_most()).max(Money::ZERO);
        totals.open += amount;
        RequestCap { amount, turn: CapTurn::Alone(alone) }
    }

    /// Waits until no request runs, and frees the money that the seller has not charged.
    async fn wait_for_others(&self, api: &NodeClient) -> anyhow::Result<RwLockWriteGuard<'_, ()>> {
        let alone = self.turn.write().await;
        let CostTotals { open, .. } = self.totals();
        for _ in (0..POLLS_MAX).filter(|_| open > Money::ZERO) {
            if api.call(&ShowAccount { account: None }).await?.held == Money::ZERO {
                let mut totals = self.totals.lock();
                totals.open -= open;
                totals.unconfirmed += open;
                break;
            }
            tokio::time::sleep(POLL_EVERY).await;
        }
        if let Err(error) = self.confirm(api).await
            && is_transient(&error)
        {
            return Err(error);
        }
        // After another error, the unconfirmed costs count in full. The command reports it last.
        ensure!(
            self.totals().spent <= self.cost_max,
            "the remote has charged more than --cost-max {}; `node account check` shows where",
            self.cost_max
        );
        Ok(alone)
    }
}
