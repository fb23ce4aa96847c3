use std::sync::Arc;

use anyhow::ensure;
use axum::http::StatusCode;
use compute_base::text::printable;
use compute_interface::client::{ApiError, NodeClient};
use compute_interface::remote::RemoteNode;
use compute_market::{AccountSummary, Money, PriceList, ShowAccount, ShowPriceList};
use compute_proof::Claim;

pub struct Seller {
    pub node: Arc<RemoteNode>,
    pub api: NodeClient,
    /// `None` if the token pays nothing.
    pub terms: Option<SellerTerms>,
}

#[derive(Clone)]
pub struct SellerTerms {
    pub prices: PriceList,
    /// The sum of the account's charges before the command.
    pub used: Money,
    pub balance: Money,
}

/// Some results of a batch, computed on the buyer's machine.
pub struct WorkSample {
    pub claims: Vec<Claim>,
    /// The number and the bytes of all files of the batch.
    pub files: u64,
    pub bytes: u64,
}

impl Seller {
    /// Asks a remote for its prices, which its pinned key must have signed.
    pub async fn connect(node: Arc<RemoteNode>) -> anyhow::Result<Self> {
        let api = NodeClient::Remote(node.clone());
        let Some(signed) = if_found(api.call(&ShowPriceList {}).await)? else {
            return Ok(Self { node, api, terms: None });
        };
        ensure!(
            signed.is_valid() && signed.seal.key == node.key,
            "the price list of the remote `{}` is not signed by the pinned key {}",
            node.name,
            node.key
        );
        ensure!(
            !signed.has_expired(),
            "the price list of the remote `{}` has expired; check the clocks of both machines",
            node.name
        );
        let account = if_found(api.call(&ShowAccount { account: None }).await)?;
        let prices = signed.price_list;
        let terms = account.map(|AccountSummary { used, balance, .. }| SellerTerms {
            prices,
            used,
            balance,
        });
        Ok(Self { node, api, terms })
    }

    /// Returns the estimate for people.
    pub fn quote(&self, sample: &WorkSample) -> String {
        self.terms.as_ref().map_or("free".to_owned(), |terms| {
            format!("about {} {}", self.estimate(sample), printable(&terms.prices.unit))
        })
    }

    /// Returns whether the balance is below the estimate.
    pub fn lacks_funds(&self, sample: &WorkSample) -> bool {
        self.terms.as_ref().is_some_and(|terms| terms.balance < self.estimate(sample))
    }

    /// Estimates the cost of a batch. Gas and output are taken to grow with the input.
    pub fn estimate(&self, sample: &WorkSample) -> Money {
        let (Some(terms), Some(first)) = (&self.terms, sample.claims.first()) else {
            return Money::ZERO;
        };
        let rates = terms.prices.lane_of(first.job()).1;
        let sum = |of: fn(&Claim) -> u64| sample.claims.iter().map(|it| u128::from(of(it))).sum();
        let (all, sampled): (u64, u128) = match sum(|claim| claim.job().input.bytes) {
            0 => (sample.files, sample.claims.len() as u128),
            bytes => (sample.bytes, bytes),
        };
        let scaled =
            |sum: u128| u64::try_from(sum.saturating_mul(all.into()) / sampled).unwrap_or(u64::MAX);
        let bytes = sample.bytes.saturating_add(scaled(sum(|claim| claim.output().bytes)));
        let other_runs = rates.run.money().nanos() * i128::from(sample.files.saturating_sub(1));
        rates.charge(scaled(sum(Claim::gas)), bytes) + Money::from_nanos(other_runs)
    }
}

fn if_found<T>(response: Result<T, ApiError>) -> Result<Option<T>, ApiError> {
    match response {
        Err(ApiError::Refused(problem))
            if ["no_price_list", "no_such_account"].contains(&&*problem.code) =>
        {
            Ok(None)
        }
        Err(ApiError::NotANode(_, StatusCode::NOT_FOUND)) => Ok(None),
        response => response.map(Some),
    }
}
