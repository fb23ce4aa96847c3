//! The gas and the cost of a request, which each route adds to its `usage`.

use compute_market::{Money, Order};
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
}

impl RunUsage {
    /// Returns the usage of the current request, after its last run.
    pub fn of(gas: u64) -> Self {
        Self { gas, cost: Order::current().map(|order| order.cost()) }
    }
}
