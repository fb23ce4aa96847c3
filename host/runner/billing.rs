//! Billing of a request: opens its `Bill`, extends the hold while the guest runs, and charges.

use std::sync::Arc;
use std::time::Duration;

use compute_base::digest::Digest;
use compute_jobs::job::{Reuse, RunRequest, SliceId, TokenLimits, Workload};
use compute_market::{Bill, Market, PaymentError};
use compute_proof::Blob;
use compute_sandbox::SandboxError;

use super::active_runs::RunProgress;
use super::answer::{RunAnswer, RunError};

/// Interval at which a hold follows the gas. The house bears what a run uses beyond its funds.
const EXTEND_EVERY: Duration = Duration::from_millis(20);

pub type DefaultTimeout = Box<dyn Fn(&Workload) -> Duration + Send + Sync>;

/// The market of a node, and the timeouts that its owner has set.
pub struct Billing {
    pub market: Arc<Market>,
    pub timeout_of: DefaultTimeout,
}

/// The bill of an active request. If the caller leaves, it pays for the gas so far.
pub struct OpenBill<'a> {
    pub bill: Arc<Bill>,
    progress: &'a RunProgress,
    /// Whether the buyer has chosen the timeout, or the price list charges for the seller's.
    pays_for_timeout: bool,
}

impl<'a> OpenBill<'a> {
    /// Returns `None` if the request is free. A repeat first waits for the earlier request.
    pub async fn of(
        Billing { market, timeout_of }: &Billing,
        own: &TokenLimits,
        request: &mut RunRequest,
        progress: &'a RunProgress,
    ) -> Result<Option<Self>, PaymentError> {
        let RunRequest { job, slice, options } = request;
        let Some(order) = market.order_of(&options.tenant) else { return Ok(None) };
        if order.take_turn().await? {
            // The order has had its own run.
            options.reuse = Reuse::Allowed;
        }
        let allowed =
            own.timeout_ms.map_or_else(|| timeout_of(&job.workload), Duration::from_millis);
        let has_own_timeout = options.timeout.is_some_and(|timeout| timeout < allowed);
        // The lane does not depend on the input, which is hashed later.
        let job = job.on(Blob { blake3: Digest::of(&[]), bytes: slice.bytes() });
        let bill = Bill::open(order, &job, options.reuse == Reuse::Never)?;
        let pays_for_timeout = has_own_timeout || bill.charges_timeouts();
        Ok(Some(Self { bill: Arc::new(bill), progress, pays_for_timeout }))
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
            Err(RunError::Sandbox(SandboxError::Deadline { .. })) if self.pays_for_timeout => {
                self.stop()
            }
            Err(_) => self.bill.waive(),
        }
        self.bill.flush().await?;
        result
    }

    async fn follow_gas(&self) -> PaymentError {
        loop {
            tokio::time::sleep(EXTEND_EVERY).await;
            self.progress.slice_id().iter().for_each(|id| self.bill.identify(id.as_str()));
            if let Err(error) = self.bill.extend(self.progress.gas_used()) {
                return error;
            }
        }
    }

    fn stop(&self) {
        let slice_id = self.progress.slice_id().map_or("", SliceId::as_str);
        if let Err(error) = self.bill.stop(slice_id, self.progress.gas_used()) {
            tracing::error!("cannot charge for a stopped run: {error}");
        }
    }
}

impl Drop for OpenBill<'_> {
    fn drop(&mut self) {
        self.stop();
    }
}
