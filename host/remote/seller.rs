use std::sync::Arc;

use anyhow::ensure;
use axum::http::StatusCode;
use compute_base::text::printable;
use compute_interface::client::{ApiError, NodeClient};
use compute_interface::remote::RemoteNode;
use compute_market::{AccountSummary, Money, ShowAccount, ShowPriceList, SignedPriceList};

use crate::estimate::WorkSample;
use crate::retries::{Retries, is_down};

pub struct Seller {
    pub node: Arc<RemoteNode>,
    pub api: NodeClient,
    /// `None` if the token pays nothing.
    pub terms: Option<SellerTerms>,
}

#[derive(Clone)]
pub struct SellerTerms {
    pub prices: SignedPriceList,
    /// The account before the command.
    pub account: AccountSummary,
}

impl SellerTerms {
    pub fn unit(&self) -> &str {
        &self.prices.price_list.unit
    }
}

impl Seller {
    /// Asks a remote for its terms. Does not wait for one that is down.
    pub async fn connect(node: Arc<RemoteNode>) -> anyhow::Result<Self> {
        let seller = Self { api: NodeClient::Remote(node.clone()), node, terms: None };
        let mut retries = Retries::default();
        loop {
            match seller.fetch_terms().await {
                Err(error) if !is_down(&error) => retries.after(error).await?,
                terms => return Ok(Self { terms: terms?, ..seller }),
            }
        }
    }

    async fn fetch_terms(&self) -> anyhow::Result<Option<SellerTerms>> {
        let Some(prices) = self.fetch_prices().await? else { return Ok(None) };
        let account = if_found(self.api.call(&ShowAccount { account: None }).await)?;
        Ok(account.map(|account| SellerTerms { prices, account }))
    }

    /// Returns the current prices, which the pinned key must have signed.
    pub async fn fetch_prices(&self) -> anyhow::Result<Option<SignedPriceList>> {
        let Some(signed) = if_found(self.api.call(&ShowPriceList {}).await)? else {
            return Ok(None);
        };
        let RemoteNode { name, key, .. } = &*self.node;
        ensure!(
            signed.is_valid() && signed.seal.key == *key,
            "the price list of the remote `{name}` is not signed by the pinned key {key}; if it \
            has rotated its key, `node account check --on {name}` follows that"
        );
        ensure!(
            !signed.has_expired(),
            "the price list of the remote `{name}` has expired; check the clocks of both machines"
        );
        Ok(Some(signed))
    }

    /// Returns the estimate for people.
    pub fn quote(&self, sample: &WorkSample) -> String {
        self.terms.as_ref().map_or("free".to_owned(), |terms| {
            format!("about {} {}", self.estimate(sample), printable(terms.unit()))
        })
    }

    /// Returns whether the balance is below the estimate.
    pub fn lacks_funds(&self, sample: &WorkSample) -> bool {
        self.terms.as_ref().is_some_and(|terms| terms.account.balance < self.estimate(sample))
    }

    pub fn estimate(&self, sample: &WorkSample) -> Money {
        self.terms.as_ref().map_or(Money::ZERO, |terms| sample.cost(&terms.prices.price_list))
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
