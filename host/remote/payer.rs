//! `Payer`: the money of one command. It gives each job an order with a key and a cap, and keeps
//! the buyer's books.

use std::collections::HashSet;
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use axum::http::HeaderMap;
use compute_base::digest::Digest;
use compute_interface::client::NodeClient;
use compute_interface::terminal::print_error;
use compute_market::{
    AccountSummary, BookedCharges, COST_MAX, CancelOrder, IDEMPOTENCY_KEY, Money, PRICE_LIST,
    PriceList, PurchaseLog, Rates, ShowAccount, billed_bytes,
};
use compute_proof::{Claim, Job, SliceProof};
use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::time::{Instant, timeout_at};

use crate::budget::{CostBudget, RequestCap};
use crate::estimate::KnownGas;
use crate::request::RemoteJob;
use crate::seller::{Seller, SellerTerms};

/// Time for the cancellations at the end: an interrupted command leaves after a second.
const CANCEL_WITHIN: Duration = Duration::from_millis(800);

/// Time for the statement at the end, which only makes the last line exact.
const CONFIRM_WITHIN: Duration = Duration::from_secs(10);

pub struct Payer {
    pub budget: CostBudget,
    /// The terms at the start of the command. No job runs at higher prices.
    pub terms: SellerTerms,
    prices: Mutex<Arc<PriceList>>,
    gas: Mutex<KnownGas>,
    books: PurchaseLog,
    /// The modules, arguments and inputs of earlier purchases. Read only if a job would be refused.
    bought: OnceLock<HashSet<[Digest; 3]>>,
    /// The keys of the orders that may still run; `None` once the command has ended.
    running: Mutex<Option<HashSet<String>>>,
}

/// An order whose requests are being sent.
pub struct OpenOrder<'a> {
    pub key: String,
    pub cap: RequestCap<'a>,
    /// The rates of its first request. A later list may be lower, but not for a run that has begun.
    rates: Rates,
    /// The cost of the result, if the order only fetches its output again.
    paid: Option<Money>,
    /// The cost of the whole order, according to the seller. Without one, its run may go on.
    pub stated: Option<Money>,
}

/// Cancels an order when nobody waits for it any more. A paid run outlives its connection.
pub struct OrderGuard(Option<(NodeClient, String)>);

impl OrderGuard {
    pub fn new(api: &NodeClient, order: &OpenOrder<'_>) -> Self {
        Self(Some((api.clone(), order.key.clone())))
    }

    pub fn disarm(mut self) {
        self.0 = None;
    }
}

impl Drop for OrderGuard {
    fn drop(&mut self) {
        if let Some(((api, key), runtime)) = self.0.take().zip(Handle::try_current().ok()) {
            // After a failure, the end of the command tries again.
            runtime.spawn(async move { drop(api.call(&CancelOrder { key }).await) });
        }
    }
}

/// An order that has got its result.
#[derive(Clone)]
pub struct Purchase {
    key: String,
    cost: Money,
}

impl Payer {
    /// Begins the books of the command in the state directory.
    pub fn new(
        seller: &Seller,
        terms: SellerTerms,
        cost_max: Money,
        parallel: usize,
        state: &Path,
    ) -> anyhow::Result<Self> {
        ensure!(
            terms.account.key_lifetime_seconds > 0,
            "the remote `{}` is older than 0.7.0, and would charge a repeated request again; have \
            it upgraded",
            seller.node.name
        );
        let books = PurchaseLog::begin(state, &seller.node.key, &terms.account)?;
        books.add_prices(&terms.prices)?;
        Ok(Self {
            budget: CostBudget::new(BookedCharges::new(&books, &terms.account), cost_max, parallel),
            prices: Mutex::new(Arc::new(terms.prices.price_list.clone())),
            terms,
            gas: Mutex::default(),
            books,
            bought: OnceLock::new(),
            running: Mutex::new(Some(HashSet::new())),
        })
    }

    /// Returns the gas that the cap and the balance pay for in the most expensive lane.
    pub fn affordable_gas(&self) -> Option<f64> {
        let prices = self.terms.prices.price_list.rates().map(|(_, rates)| rates.gas.money());
        let price = prices.max().filter(|price| *price > Money::ZERO)?;
        let funds = self.budget.cost_max.min(self.terms.account.balance);
        Some(1e9 * funds.nanos() as f64 / price.nanos() as f64)
    }

    pub fn expect(&self, claim: &Claim) {
        self.gas.lock().add(claim);
    }

    /// Forgets the gas of earlier jobs, and that the account was empty.
    pub fn reset(&self) {
        *self.gas.lock() = KnownGas::default();
        *self.budget.no_funds.lock() = None;
    }

    /// Opens an order with a share of the cap, or with all that is left. Refuses a job whose
    /// estimate is more: it would be stopped, and cost that money for nothing.
    pub async fn open(
        &self,
        api: &NodeClient,
        RemoteJob { expected: job, no_cache, .. }: &RemoteJob,
        needs_all: bool,
        earlier: Option<&Purchase>,
    ) -> anyhow::Result<OpenOrder<'_>> {
        let cap = match needs_all {
            true => self.budget.reserve_all(api).await?,
            false => self.budget.reserve(api, job).await?,
        };
        let open = async {
            if let Some(refusal) = self.budget.no_funds.lock().clone() {
                anyhow::bail!("{refusal}");
            }
            let rates = self.current_prices(job)?.lane_of(job).1;
            let (key, paid) = match earlier {
                Some(Purchase { key, cost }) => (key.clone(), Some(*cost)),
                None => {
                    let checked = self.check_estimate(api, job, rates, &cap).await;
                    if checked.is_err() && earlier.is_none() && (*no_cache || !self.is_bought(job))
                    {
                        checked?;
                    }
                    (self.books.add_order(cap.amount, rates)?, None)
                }
            };
            self.running.lock().as_mut().context("the command has ended")?.insert(key.clone());
            Ok((key, rates, paid))
        };
        match open.await {
            Ok((key, rates, paid)) => Ok(OpenOrder { key, cap, rates, paid, stated: None }),
            Err(error) => self.budget.settle(cap, Money::ZERO, Money::ZERO).and(Err(error)),
        }
    }

    async fn check_estimate(
        &self,
        api: &NodeClient,
        job: &Job,
        rates: Rates,
        cap: &RequestCap<'_>,
    ) -> anyhow::Result<()> {
        let estimate = rates.charge(self.gas.lock().of(job), job.input.bytes);
        let unit = self.terms.unit();
        ensure!(
            !cap.is_all() || estimate <= cap.amount,
            "{}; this job is estimated at {estimate}, and {} is left",
            self.cap_is_spent(),
            cap.amount
        );
        if estimate > self.terms.account.balance - self.budget.totals().spent {
            // A deposit may have arrived.
            let AccountSummary { balance, .. } = api.call(&ShowAccount { account: None }).await?;
            ensure!(
                estimate <= balance,
                "this job is estimated at {estimate} {unit}, and your balance is {balance}; pay \
                the node's operator, who records it with `node account deposit`"
            );
        }
        Ok(())
    }

    /// Returns whether an earlier command has paid for a job, which then costs only its bytes.
    fn is_bought(&self, job: &Job) -> bool {
        let parts = |job: &Job| [job.module, job.args, job.input.blake3];
        let read = || {
            self.books.all_claims().unwrap_or_default().iter().map(|it| parts(it.job())).collect()
        };
        self.bought.get_or_init(read).contains(&parts(job))
    }

    pub fn cap_is_spent(&self) -> String {
        format!(
            "--cost-max {} {} is not enough; repeat the command with a higher cap, and finished \
            jobs are not computed again",
            self.budget.cost_max,
            self.terms.unit()
        )
    }

    /// Returns the current list, unless it asks more for this job than the agreed one.
    fn current_prices(&self, job: &Job) -> anyhow::Result<Arc<PriceList>> {
        let current = self.prices.lock().clone();
        let (lane, rates) = current.lane_of(job);
        let agreed = &self.terms.prices.price_list;
        ensure!(
            current.unit == agreed.unit && rates.is_within(&agreed.lane_of(job).1),
            "the remote has raised its prices in the lane `{lane}`; see `node account prices`, and \
            repeat the command to accept them"
        );
        Ok(current)
    }

    pub async fn renew_prices(&self, seller: &Seller) -> anyhow::Result<()> {
        let Some(signed) = seller.fetch_prices().await? else { return Ok(()) };
        let mut prices = self.prices.lock();
        if **prices != signed.price_list {
            self.books.add_prices(&signed)?;
            *prices = Arc::new(signed.price_list);
        }
        Ok(())
    }

    pub fn headers(&self, order: &OpenOrder<'_>, job: &Job) -> anyhow::Result<HeaderMap> {
        let cap = order.cap.amount + order.paid.unwrap_or_default();
        headers_of(&order.key, cap, &*self.current_prices(job)?)
    }

    /// Orders a series of runs with one request, which has all of the cap. Only a statement tells
    /// its cost.
    pub async fn order_series<T>(
        &self,
        api: &NodeClient,
        send: impl AsyncFnOnce(HeaderMap) -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        let cap = self.budget.reserve_all(api).await?;
        let amount = cap.amount;
        let key = self.books.add_series(amount)?;
        let sent = send(headers_of(&key, amount, &self.terms.prices.price_list)?).await;
        self.budget.settle(cap, Money::ZERO, amount).and(sent)
    }

    /// Ends an order without a valid result. It may have been charged as stopped, up to its cap.
    pub fn close(&self, order: OpenOrder<'_>) -> anyhow::Result<()> {
        let most = order.cap.amount;
        if order.stated.is_some() { self.settle(order, most) } else { Ok(()) }
    }

    /// Ends an order with its result: writes that into the books, and compares the stated cost with
    /// the price list.
    pub fn record(&self, order: OpenOrder<'_>, proof: &SliceProof) -> anyhow::Result<Purchase> {
        let claim = proof.claim();
        let charge = order.rates.charge(claim.gas(), billed_bytes(claim));
        let cost = order.stated.unwrap_or(charge);
        let key = order.key.clone();
        self.expect(claim);
        if order.paid.is_none() {
            self.budget.add_result(claim.job(), charge);
        }
        let most = charge - order.paid.unwrap_or_default();
        self.settle(order, most)?;
        self.books.add_result(&key, cost, proof)?;
        ensure!(cost <= charge, "it charged {cost}, and its price list gives {charge}");
        Ok(Purchase { key, cost })
    }

    fn settle(&self, order: OpenOrder<'_>, most: Money) -> anyhow::Result<()> {
        self.running.lock().as_mut().map(|running| running.remove(&order.key));
        let stated = order.stated.unwrap_or_default();
        let paid = order.paid.unwrap_or_default().min(stated).max(Money::ZERO);
        self.budget.settle(order.cap, stated - paid, most)
    }

    /// Cancels the runs that would outlive the command, makes the books durable, and confirms the
    /// cost.
    pub async fn end(&self, api: &NodeClient) -> anyhow::Result<()> {
        let running = self.running.lock().take().unwrap_or_default();
        let within = if running.is_empty() { CONFIRM_WITHIN } else { CANCEL_WITHIN };
        let deadline = Instant::now() + within;
        let cancel = async |key| api.call(&CancelOrder { key }).await;
        // Without its cancellation, a run ends by itself when no repeat comes.
        let _ = timeout_at(deadline, join_all(running.into_iter().map(cancel))).await;
        self.books.sync()?;
        if let Ok(Err(error)) = timeout_at(deadline, self.budget.confirm(api)).await {
            print_error("warning", &format_args!("cannot confirm the stated costs: {error:#}"));
        }
        Ok(())
    }
}

fn headers_of(key: &str, cap: Money, prices: &PriceList) -> anyhow::Result<HeaderMap> {
    let headers = [
        (IDEMPOTENCY_KEY, key.to_owned()),
        (COST_MAX, cap.to_string()),
        (PRICE_LIST, prices.digest().to_string()),
    ];
    headers.into_iter().map(|(name, value)| Ok((name, value.try_into()?))).collect()
}
