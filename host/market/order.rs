//! `Order`: the request, task or video of a paying token, with its prices and its cap.
//!
//! The order of the current work is a task-local value. So it reaches the runner through every
//! route, and no route has billing code.

use std::sync::Arc;

use compute_base::tenant::Tenant;
use parking_lot::Mutex;

use super::account::Account;
use super::error::PaymentError;
use super::ledger::{AcceptedOrder, Books, LedgerRecord};
use super::market::Market;
use super::money::Money;
use super::price_list::PriceList;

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
    /// Id of the task or video.
    pub(crate) id: Option<String>,
    pub(crate) cost_max: Option<Money>,
    pub(crate) price_list: Arc<PriceList>,
    /// Locked only while the ledger is, or alone.
    pub(crate) totals: Mutex<OrderTotals>,
}

#[derive(Clone, Copy, Default)]
pub struct OrderTotals {
    pub spent: Money,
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
    pub fn resume(self: &Arc<Self>, tenant: &Tenant, id: String) -> Option<Arc<Order>> {
        let books = self.ledger.lock();
        let accepted = books.orders.get(&id).cloned();
        let list = accepted.as_ref().and_then(|order| books.price_list(order.price_list));
        drop(books);
        let order = match accepted.zip(list) {
            Some((AcceptedOrder { account, cost_max, spent, .. }, list)) => Order {
                cost_max,
                totals: Mutex::new(OrderTotals { spent, ..OrderTotals::default() }),
                ..self.order(tenant, account, list)
            },
            None => self.new_order(tenant)?,
        };
        Some(Arc::new(Order { id: Some(id), ..order }))
    }

    /// Returns why a task or a video cannot go on, if it waits for a deposit.
    pub fn shortfall(&self, id: &str) -> Option<String> {
        let books = self.ledger.lock();
        let AcceptedOrder { account, needed, price_list, .. } = books.orders.get(id)?.clone();
        let (available, unit) =
            (books.available(&account), books.price_list(price_list)?.unit.clone());
        let error = PaymentError::NoFunds { account, available, needed, unit };
        (needed > available).then(|| format!("waits for a deposit: {error}"))
    }

    fn order(self: &Arc<Self>, tenant: &Tenant, account: Account, list: Arc<PriceList>) -> Order {
        Order {
            market: self.clone(),
            account,
            token: tenant.token().unwrap_or_default().to_owned(),
            id: None,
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

    /// Returns the sum of its charges so far.
    pub fn cost(&self) -> Money {
        self.totals.lock().spent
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
            spent: Money::ZERO,
            needed: Money::ZERO,
        }))?;
        drop(books);
        Ok(self.market.ledger.flush()?)
    }

    /// Returns the most that a run can cost, which holds `held` already.
    pub(crate) fn budget(&self, books: &Books, held: Money) -> Money {
        let totals = *self.totals.lock();
        let left = self.cost_max.map(|cost_max| cost_max - totals.spent - totals.held);
        let available = books.available(&self.account);
        held + left.map_or(available, |left| left.min(available))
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
