//! Each request carries a cap of its own, and these caps never add up to more than what is left.
//! A run that reaches its cap is paid and has no result. So requests run in parallel only while
//! their shares are far above the expected cost; otherwise one runs alone, with all that is left.

use std::collections::HashMap;
use std::time::Duration;

use anyhow::ensure;
use compute_base::digest::Digest;
use compute_interface::client::{ApiError, NodeClient};
use compute_market::{AccountSummary, Money, Rates, ShowAccount, billed_bytes};
use compute_proof::{Claim, Job};
use parking_lot::Mutex;
use tokio::sync::{RwLock, RwLockReadGuard, RwLockWriteGuard};

/// Least ratio of a share to the expected cost.
const MARGIN: i128 = 4;

/// Polls until the remote has charged an interrupted run, and their interval.
const POLLS_MAX: usize = 10;
const POLL_EVERY: Duration = Duration::from_millis(200);

pub struct CostBudget {
    /// The sum of the account's charges before the command.
    used: Money,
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
    pub fn new(used: Money, cost_max: Money, parallel: usize) -> Self {
        let (totals, seen, turn, choosing, no_funds) = Default::default();
        Self { used, cost_max, parallel, totals, seen, turn, choosing, no_funds }
    }

    pub fn totals(&self) -> CostTotals {
        *self.totals.lock()
    }

    /// Reserves a share for a job, or else all that is left.
    pub async fn reserve(&self, api: &NodeClient, job: &Job) -> Result<RequestCap<'_>, ApiError> {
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

    pub async fn reserve_all(&self, api: &NodeClient) -> Result<RequestCap<'_>, ApiError> {
        Ok(self.take_all(self.wait_for_others(api).await?))
    }

    /// Records what a request has cost.
    pub fn settle(&self, cap: RequestCap<'_>, cost: Money) -> anyhow::Result<()> {
        let mut totals = self.totals.lock();
        totals.open -= cap.amount;
        totals.spent += cost.max(Money::ZERO);
        let is_within = (Money::ZERO..=cap.amount).contains(&cost);
        ensure!(is_within, "it charged {cost} for a request with a cap of {}", cap.amount);
        Ok(())
    }

    /// Compares the cost of a result with the price list, and expects such costs from now on.
    pub fn check(&self, claim: &Claim, rates: Rates, cost: Money) -> anyhow::Result<()> {
        let job = claim.job();
        let charge = rates.charge(claim.gas(), billed_bytes(claim));
        ensure!(cost <= charge, "it charged {cost}, and its price list gives {charge}");
        let mut seen = self.seen.lock();
        let (highest, longest) = seen.entry(job.module).or_default();
        (*highest, *longest) = (charge.max(*highest), job.input.bytes.max(*longest));
        Ok(())
    }

    fn take_share(&self, job: &Job) -> Option<Money> {
        let (highest, longest) = *self.seen.lock().get(&job.module)?;
        let scale = job.input.bytes.div_ceil(longest.max(1)).max(1);
        let mut totals = self.totals.lock();
        let share = (self.cost_max - totals.spent - totals.open).nanos() / self.parallel as i128;
        (share / MARGIN / i128::from(scale) >= highest.nanos()).then(|| {
            totals.open += Money::from_nanos(share);
            Money::from_nanos(share)
        })
    }

    fn take_all<'a>(&self, alone: RwLockWriteGuard<'a, ()>) -> RequestCap<'a> {
        let mut totals = self.totals.lock();
        let amount = (self.cost_max - totals.spent - totals.open).max(Money::ZERO);
        totals.open += amount;
        RequestCap { amount, turn: CapTurn::Alone(alone) }
    }

    /// Waits until no request runs. Then bounds the cost of requests without a response by the
    /// charges of the account, which include those of other commands.
    async fn wait_for_others(
        &self,
        api: &NodeClient,
    ) -> Result<RwLockWriteGuard<'_, ()>, ApiError> {
        let alone = self.turn.write().await;
        let CostTotals { spent, open } = self.totals();
        for _ in (0..POLLS_MAX).filter(|_| open > Money::ZERO) {
            let AccountSummary { used, held, .. } =
                api.call(&ShowAccount { account: None }).await?;
            if held == Money::ZERO {
                let spent = (used - self.used).clamp(spent, spent + open);
                *self.totals.lock() = CostTotals { spent, open: Money::ZERO };
                break;
            }
            tokio::time::sleep(POLL_EVERY).await;
        }
        Ok(alone)
    }
}
