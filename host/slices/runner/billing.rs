//! Billing of a request: opens its `Bill`, extends the hold while the guest runs, and charges.

use std::sync::Arc;
use std::time::{Duration, Instant};

use compute_market::{Bill, Market, PaymentError};
use parking_lot::Mutex;

use super::active_runs::RunProgress;
use super::answer::{RunAnswer, RunError};
use crate::digest::Digest;
use crate::job::{Reuse, RunRequest, SliceId, Workload};
use crate::proof::Blob;
use crate::sandbox::SandboxError;
use crate::sandbox::meter::QUANTUM;

/// Interval at which a hold follows the gas. The house bears what a run uses beyond its funds.
const EXTEND_EVERY: Duration = Duration::from_millis(20);

pub type DefaultTimeout = Box<dyn Fn(&Workload) -> Duration + Send + Sync>;

/// Shortest time between two warnings about paid runs that members cannot get.
const WARNING_INTERVAL: Duration = Duration::from_mins(1);

/// The market of a node, and the timeouts that its owner has set.
pub struct Billing {
    pub market: Arc<Market>,
    pub timeout_of: DefaultTimeout,
    warned_at: Mutex<Option<Instant>>,
}

impl Billing {
    pub fn new(market: Arc<Market>, timeout_of: DefaultTimeout) -> Self {
        Self { market, timeout_of, warned_at: Mutex::default() }
    }

    /// Returns whether `bill` covers the gas limit of `request`, and warns if it does not.
    pub fn allows_members(&self, bill: &Bill, request: &RunRequest) -> bool {
        let gas_limit = request.job.settings.limits.gas;
        if bill.could_pay(gas_limit) {
            return true;
        }
        let mut warned_at = self.warned_at.lock();
        if warned_at.is_none_or(|time| time.elapsed() >= WARNING_INTERVAL) {
            *warned_at = Some(Instant::now());
            tracing::warn!(
                token = request.options.tenant.token(),
                gas_limit,
                "a paid run stays on the node, because its cap or funds do not cover its gas \
                limit; to use members, lower `--gas`, or raise `--cost-max` or the balance"
            );
        }
        false
    }
}

/// The bill of an active request. If the caller leaves, it pays for the gas so far.
pub struct OpenBill<'a> {
    pub bill: Arc<Bill>,
    progress: &'a RunProgress,
    /// Whether the buyer has chosen the timeout. The seller's own one is free.
    has_own_timeout: bool,
}

impl<'a> OpenBill<'a> {
    /// Returns `None` if the request is free. A repeat first waits for the earlier request.
    pub async fn of(
        Billing { market, timeout_of, .. }: &Billing,
        request: &mut RunRequest,
        progress: &'a RunProgress,
    ) -> Result<Option<Self>, PaymentError> {
        let RunRequest { job, slice, options } = request;
        let Some(order) = market.order_of(&options.tenant) else { return Ok(None) };
        if order.take_turn().await? {
            // The order has had its own run.
            options.reuse = Reuse::Allowed;
        }
        let allowed = timeout_of(&job.workload);
        let has_own_timeout = options.timeout.is_some_and(|timeout| timeout < allowed);
        // The lane does not depend on the input, which is hashed later.
        let job = job.on(Blob { blake3: Digest::of(&[]), bytes: slice.bytes() });
        let bill = Bill::open(order, &job, options.reuse == Reuse::Never)?;
        Ok(Some(Self { bill: Arc::new(bill), progress, has_own_timeout }))
    }

    /// Waits for `run`, and charges for it. Cancels it when the funds or the cap are used up.
    pub async fn charge(
        self,
        run: impl Future<Output = Result<RunAnswer, RunError>>,
    ) -> Result<RunAnswer, RunError> {
        let result = tokio::select! {
            result = run => result,
            error = self.follow_gas() => Err(error.into()),
        };
        let result = result.and_then(|answer| {
            // A known result has not been covered yet.
            self.bill.cover(answer.result.claim())?;
            Ok(answer)
        });
        match &result {
            Ok(_) => self.bill.settle()?,
            Err(RunError::Payment(error)) if self.bill.waits_after(error) => self.bill.waive(),
            Err(RunError::Payment(_)) => self.stop(),
            Err(RunError::Sandbox(SandboxError::Deadline)) if self.has_own_timeout => self.stop(),
            Err(_) => self.bill.waive(),
        }
        self.bill.flush().await?;
        result
    }

    async fn follow_gas(&self) -> PaymentError {
        loop {
            tokio::time::sleep(EXTEND_EVERY).await;
            self.progress.slice_id().iter().for_each(|id| self.bill.identify(id.as_str()));
            if let Err(error) = self.bill.extend(self.gas_used()) {
                return error;
            }
        }
    }

    /// Returns the gas that the guest has certainly used. Its last quantum may be unused.
    fn gas_used(&self) -> u64 {
        self.progress.gas_granted().saturating_sub(QUANTUM)
    }

    fn stop(&self) {
        let slice_id = self.progress.slice_id().map_or("", SliceId::as_str);
        if let Err(error) = self.bill.stop(slice_id, self.gas_used()) {
            tracing::error!("cannot charge for a stopped run: {error}");
        }
    }
}

impl Drop for OpenBill<'_> {
    fn drop(&mut self) {
        self.stop();
    }
}
