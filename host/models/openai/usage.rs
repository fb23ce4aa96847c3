//! The gas and the cost of a request, which each route adds to its `usage`.

use compute_market::{Money, Order};
use compute_runner::{CacheSource, RunAnswer, RunProgress};
use serde::Serialize;
use utoipa::ToSchema;

/// The gas and the cost of a request.
#[derive(Clone, Copy, Default, Serialize, ToSchema)]
pub struct RunUsage {
    /// Sum of the gas in the proofs.
    gas: u64,
    /// The amount that the token's account has paid; absent if the token pays nothing.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    cost: Option<Money>,
    /// Tokens at the start of the prompt that were not computed again; may exceed its length.
    #[serde(skip)]
    pub cached_tokens: u64,
}

impl RunUsage {
    /// Returns the usage of the current request, after its last run.
    pub fn of(gas: u64) -> Self {
        Self { gas, cost: Order::current().map(|order| order.cost()), cached_tokens: 0 }
    }

    /// Returns the usage of a request with one run.
    pub fn of_answer(answer: &RunAnswer, progress: &RunProgress) -> Self {
        let has_run = answer.source == CacheSource::Run;
        let cached_tokens = if has_run { progress.cached_tokens() } else { u64::MAX };
        Self { cached_tokens, ..Self::of(answer.result.proof.claim().gas()) }
    }
}
