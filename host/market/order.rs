//! `Order`: the request, task or video of a paying token, with its prices and its cap.
//!
//! The order of the current work is a task-local value. So it reaches the runner through every
//! route, and no route has billing code.

use std::collections::HashSet;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use compute_base::digest::Digest;
use compute_base::storage::StorageError;
use compute_base::tenant::Tenant;
use parking_lot::Mutex;
use tokio::sync::{OnceCell, OwnedMutexGuard};

use super::account::Account;
use super::error::PaymentError;
use super::keys::ActiveKey;
use super::ledger::{AcceptedOrder, Books, LedgerRecord};
use super::market::Market;
use super::money::Money;
use super::price_list::PriceList;

/// Time in which a client that has left may have missed the start of a stream, and repeats it.
const START_ARRIVES_WITHIN: Duration = Duration::from_secs(2);

tokio::task_local! {
    static CURRENT: Option<Arc<Order>>;
}

/// Runs `work` as part of `order`.
pub fn within<F: Future>(order: Option<Arc<Order>>, work: F) -> impl Future<Output = F::Output> {
    CURRENT.scope(order, work)
}

/// Wraps `work` so that it stays part of the current order on another thread.
pub fn carry<T>(work: impl FnOnce() -> T) -> impl FnOnce() -> T {
    let order = Order::current();
    move || CURRENT.sync_scope(order, work)
}

pub struct Order {
    pub(crate) market: Arc<Market>,
    pub(crate) account: Account,
    pub(crate) token: String,
    /// Id of the task or video, or `TOKEN/KEY`.
    pub(crate) id: Option<String>,
    pub(crate) keyed: Option<KeyedRequest>,
    pub(crate) cost_max: Option<Money>,
    pub(crate) price_list: Arc<PriceList>,
    /// Locked only while the ledger is, or alone.
    pub(crate) totals: Mutex<OrderTotals>,
}

/// A request with an `Idempotency-Key`.
pub struct KeyedRequest {
    pub key: Arc<ActiveKey>,
    /// Path and query of the request.
    pub target: String,
    /// Held from its first run on.
    pub turn: OnceCell<OwnedMutexGuard<()>>,
    /// The time from which a client without a key leaves in order to stop the run.
    pub ends_with_client_from: OnceLock<Instant>,
    /// Its results, if earlier requests with the key have paid. Locked only while the ledger is.
    pub repeated_claims: Mutex<HashSet<Digest>>,
}

#[derive(Clone, Copy, Default)]
pub struct OrderTotals {
    pub spent: Money,
    /// Whether earlier requests with the same key have paid.
    pub is_repeat: bool,
    pub held: Money,
    pub has_run: bool,
}

impl Market {
    /// Returns the order of the current work, or else a new one without a cap. Returns `None` if
    /// the tenant does not pay.
    pub fn order_of(self: &Arc<Self>, tenant: &Tenant) -> Option<Arc<Order>> {
        Order::current().or_else(|| self.new_order(tenant).map(Arc::new))
    }

    pub(crate) fn new_order(self: &Arc<Self>, tenant: &Tenant) -> Option<Order> {
        Some(self.order(tenant, self.account_of(tenant)?, self.price_list()?))
    }

    /// Returns the order of a task or a video, on the terms of its acceptance. Work that was
    /// accepted for free gets the current terms.
    pub fn resume(
        self: &Arc<Self>,
        tenant: &Tenant,
        id: String,
    ) -> Result<Option<Arc<Order>>, StorageError> {
        let present = self.new_order(tenant);
        let books = self.ledger.lock();
        let accepted = books.accepted(&id);
        let list = accepted.as_ref().and_then(|order| books.price_list(order.price_list).cloned());
        let order = match accepted.zip(list) {
            Some((AcceptedOrder { account, cost_max, .. }, list)) => {
                Some(Order { cost_max, ..self.order(tenant, account, Arc::new(list)) })
            }
            None => present,
        };
        let Some(order) = order else { return Ok(None) };
        let spent = books.charges_of(&order.account, &id).amount;
        // After a failed read, missing terms do not mean that there are none.
        self.ledger.check()?;
        order.totals.lock().spent = spent;
        Ok(Some(Arc::new(Order { id: Some(id), ..order })))
    }

    /// Returns why a task or a video cannot go on, if it waits for a deposit.
    pub fn shortfall(&self, id: &str) -> Option<String> {
        let books = self.ledger.lock();
        let needed = *books.needed.get(id)?;
        let AcceptedOrder { account, price_list, .. } = books.accepted(id)?;
        let available = books.available(&account);
        let unit = books.price_list(price_list)?.unit.clone();
        let error = PaymentError::NoFunds { account, available, needed, unit };
        (needed > available).then(|| format!("waits for a deposit: {error}"))
    }

    /// Returns the charges of a task or a video so far; `None` if it is free.
    pub fn cost_of(&self, tenant: &Tenant, id: &str) -> Option<Money> {
        let present = self.account_of(tenant);
        let books = self.ledger.lock();
        match books.accepted(id) {
            Some(order) => Some(books.charges_of(&order.account, id).amount),
            None => Some(books.charges_of(&present?, id).amount).filter(|it| *it > Money::ZERO),
        }
    }

    fn order(self: &Arc<Self>, tenant: &Tenant, account: Account, list: Arc<PriceList>) -> Order {
        Order {
            market: self.clone(),
            account,
            token: tenant.token().unwrap_or_default().to_owned(),
            id: None,
            keyed: None,
            cost_max: None,
            price_list: list,
            totals: Mutex::default(),
        }
    }
}

impl Order {
    pub fn current() -> Option<Arc<Self>> {
        CURRENT.try_with(Clone::clone).ok().flatten()
    }

    /// Returns the sum that it has paid for the results of this request. Earlier requests with the
    /// same key may have paid for these, or for others.
    pub fn cost(&self) -> Money {
        let books = self.market.ledger.lock();
        let totals = *self.totals.lock();
        let repeat = self.keyed.as_ref().zip(self.id.as_ref()).filter(|_| totals.is_repeat);
        let Some((keyed, id)) = repeat else { return totals.spent };
        let claims = keyed.repeated_claims.lock();
        claims.iter().filter_map(|claim| books.paid_by_order(&self.account, id, claim)).sum()
    }

    /// Notes that a stream has begun which its client never repeats, unless that has a key.
    pub fn end_with_client(&self) {
        if let Some(keyed) = &self.keyed {
            keyed.ends_with_client_from.get_or_init(|| Instant::now() + START_ARRIVES_WITHIN);
        }
    }

    /// Returns a digest that each repeat of this request has too; `None` without a key. All that
    /// would be random follows from it: the seed for sampling, and the id of a task.
    pub fn identity(&self) -> Option<Digest> {
        let target = &self.keyed.as_ref()?.target;
        Some(Digest::of(format!("{} {target}", self.id.as_ref()?).as_bytes()))
    }

    /// Waits until the earlier requests with the same key have ended, and returns whether they have
    /// paid. A key pays for at most one stopped run, so it ends with that.
    pub async fn take_turn(&self) -> Result<bool, PaymentError> {
        let Some((keyed, id)) = self.keyed.as_ref().zip(self.id.as_ref()) else { return Ok(false) };
        let wait = async || {
            let turn = keyed.key.turn().await;
            let charges = self.market.ledger.lock().charges_of(&self.account, id);
            let cost = charges.amount;
            let is_repeat = cost > Money::ZERO;
            *self.totals.lock() = OrderTotals { spent: cost, is_repeat, ..Default::default() };
            match charges.is_stopped {
                true => Err(PaymentError::Stopped { cost, unit: self.price_list.unit.clone() }),
                false => Ok(turn),
            }
        };
        keyed.turn.get_or_try_init(wait).await?;
        Ok(self.totals.lock().is_repeat)
    }

    /// Returns the id of a task or a video, which can wait for a deposit.
    pub(crate) fn queued_id(&self) -> Option<&str> {
        self.id.as_deref().filter(|_| self.keyed.is_none())
    }

    /// Records the terms of the task or video `id` durably, before that is stored. An account
    /// without funds cannot fill the queue.
    pub fn accept(&self, id: String) -> Result<(), PaymentError> {
        let mut books = self.market.ledger.lock();
        let least = self.price_list.default.charge(1, 1).min(Money::from_nanos(1));
        self.check(&books, Money::ZERO, least)?;
        books.append(LedgerRecord::Order(AcceptedOrder {
            id,
            account: self.account.clone(),
            cost_max: self.cost_max,
            price_list: self.price_list.number,
        }))?;
        drop(books);
        Ok(self.market.ledger.flush()?)
    }

    /// Returns the most that a run can cost, which holds `held` already.
    pub(crate) fn budget(&self, books: &Books, held: Money) -> Money {
        let totals = *self.totals.lock();
        let left = self.cost_max.map(|cost_max| cost_max - totals.spent - totals.held);
        let available = books.available(&self.account);
        // The reversal of a deposit can leave a debt.
        held + left.map_or(available, |left| left.min(available)).max(Money::ZERO)
    }

    /// Checks that a run, which holds `held` already, may cost `needed`.
    pub(crate) fn check(
        &self,
        books: &Books,
        held: Money,
        needed: Money,
    ) -> Result<(), PaymentError> {
        if needed <= self.budget(books, held) {
            return Ok(());
        }
        let (totals, unit) = (*self.totals.lock(), self.price_list.unit.clone());
        let in_all = totals.spent + totals.held - held + needed;
        Err(match self.cost_max.filter(|cost_max| in_all > *cost_max) {
            Some(cost_max) => PaymentError::CostMax { cost_max, needed: in_all, unit },
            None => {
                let available = books.available(&self.account) + held;
                PaymentError::NoFunds { account: self.account.clone(), available, needed, unit }
            }
        })
    }
}
