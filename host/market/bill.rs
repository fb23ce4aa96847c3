//! `Bill`: the payment for one run. Its hold grows with the gas, and becomes one ledger entry.
//!
//! A hold is never ahead of the work, so a balance of exactly the charge is enough, whatever the
//! gas limit. A result is released only if the hold covers its whole charge.

use std::sync::Arc;

use compute_base::digest::Digest;
use compute_base::storage::StorageError;
use compute_proof::{Claim, Job};
use parking_lot::Mutex;

use super::account::Account;
use super::entry::{BilledRun, EntryKind, LedgerEntry};
use super::error::PaymentError;
use super::ledger::{Books, LedgerRecord};
use super::money::Money;
use super::order::Order;
use super::price_list::{Rates, billed_bytes};

pub struct Bill {
    order: Arc<Order>,
    lane: String,
    rates: Rates,
    input_bytes: u64,
    /// Locked only while the ledger is, or alone.
    state: Mutex<BillState>,
}

#[derive(Default)]
struct BillState {
    held: Money,
    /// Whether this may be the repeat of a run that its key has paid for. That needs no funds.
    is_prepaid: bool,
    /// Whether the key has paid for the slice, but for another request.
    reuses_key: bool,
    /// Whether a result that the account has paid for costs a whole run again.
    is_rerun: bool,
    /// The result that the hold covers.
    result: Option<BilledRun>,
    is_closed: bool,
}

impl Bill {
    /// Holds the price of the run and its input. The digest of the job's input is not used.
    pub fn open(order: Arc<Order>, job: &Job, is_rerun: bool) -> Result<Self, PaymentError> {
        let (lane, rates) = order.price_list.lane_of(job);
        let (lane, input_bytes) = (lane.to_owned(), job.input.bytes);
        let is_prepaid = order.totals.lock().is_repeat;
        let state = Mutex::new(BillState { is_prepaid, is_rerun, ..BillState::default() });
        let bill = Self { order, lane, rates, input_bytes, state };
        let Order { market, totals, .. } = &*bill.order;
        market.ledger.check()?;
        totals.lock().has_run = true;
        {
            let books = market.ledger.lock();
            bill.order.check(&books, Money::ZERO, bill.needed(&books))?;
        }
        // Each run uses some gas, so an empty account starts none.
        bill.extend(1)?;
        Ok(bill)
    }

    /// Returns the most gas that the account and the cap could pay for now.
    pub fn gas_allowed(&self) -> u64 {
        let books = self.order.market.ledger.lock();
        let state = self.state.lock();
        let budget = self.order.budget(&books, state.held);
        if state.is_prepaid { u64::MAX } else { self.rates.gas_within(budget, self.input_bytes) }
    }

    /// Returns whether the key has paid for the slice, once that is [identified](Self::identify).
    pub fn is_prepaid(&self) -> bool {
        self.state.lock().is_prepaid
    }

    /// Returns whether this very order has paid for a result.
    pub fn has_paid(&self, claim: &Digest) -> bool {
        self.is_paid_by_order(&self.order.market.ledger.lock(), claim)
    }

    /// Notes that this request is no repeat of the one that its key may have paid for.
    pub fn require_funds(&self) {
        let mut state = self.state.lock();
        state.reuses_key |= std::mem::take(&mut state.is_prepaid);
    }

    /// Charges in full for a result that the account has bought before. Requests that share the
    /// first run of a job still pay for it once.
    pub fn require_rerun(&self, claim: &Digest) {
        let books = self.order.market.ledger.lock();
        self.state.lock().is_rerun |= books.paid(&self.order.account, claim).is_some();
    }

    pub fn charges_timeouts(&self) -> bool {
        self.order.price_list.charges_timeouts()
    }

    /// Notes the slice of the run. If the key has paid for another one, this run needs funds.
    pub fn identify(&self, slice_id: &str) {
        let books = self.order.market.ledger.lock();
        let mut state = self.state.lock();
        let is_paid = |id: &String| books.has_order_paid_slice(&self.order.account, id, slice_id);
        state.is_prepaid = state.is_prepaid && self.order.id.as_ref().is_some_and(is_paid);
    }

    /// Extends the hold to the gas that the guest has used so far.
    pub fn extend(&self, gas: u64) -> Result<(), PaymentError> {
        let (mut books, mut state) = (self.order.market.ledger.lock(), self.state.lock());
        let needed = self.rates.charge(gas, self.input_bytes);
        if state.is_prepaid || state.result.is_some() || needed <= state.held {
            return Ok(());
        }
        self.hold(&mut books, &mut state, needed)
    }

    /// Extends the hold to the charge for a result, before anyone can get that result.
    pub fn cover(&self, claim: &Claim) -> Result<(), PaymentError> {
        let (mut books, mut state) = (self.order.market.ledger.lock(), self.state.lock());
        let run = self.run_of(claim);
        let needed = self.charge(&books, &state, &run).map_or(Money::ZERO, |(_, amount)| amount);
        self.hold(&mut books, &mut state, needed)?;
        state.result = Some(run);
        if let Some(keyed) = &self.order.keyed
            && self.order.totals.lock().is_repeat
        {
            keyed.repeated_claims.lock().insert(claim.digest());
        }
        Ok(())
    }

    /// Charges for the covered result. The caller must [`Bill::flush`] before it responds.
    pub fn settle(&self) -> Result<(), StorageError> {
        self.close(|books, state| {
            let run = state.result.take()?;
            // Another request may have paid since the result was covered. That only lowers it.
            self.charge(books, state, &run).map(|(kind, amount)| (kind, amount, run))
        })
    }

    /// Charges a run that its buyer has ended for its gas, as far as the balance and the cap
    /// allow. If there is a result, charges for that. A video that has run out of funds ends its
    /// other segments for free.
    pub fn stop(&self, slice_id: &str, gas: u64) -> Result<(), StorageError> {
        self.identify(slice_id);
        self.close(|books, state| match state.result.take() {
            _ if self.order.market.is_stopping() => None,
            Some(run) => self.charge(books, state, &run).map(|(kind, amount)| (kind, amount, run)),
            None if self.needed(books) > Money::ZERO => None,
            None if state.is_prepaid => None,
            None => (gas > 0).then(|| {
                let budget = self.order.budget(books, state.held);
                let amount = self.rates.charge(gas, self.input_bytes).min(budget);
                (EntryKind::Stopped, amount, self.billed_run(slice_id, None, gas, self.input_bytes))
            }),
        })
    }

    /// Holds the price of one run for a dispute.
    pub(crate) fn hold_fee(&self, claim: &Claim) -> Result<(), PaymentError> {
        let (mut books, mut state) = (self.order.market.ledger.lock(), self.state.lock());
        let run = self.run_of(claim);
        self.hold(&mut books, &mut state, self.rates.charge(run.gas, run.bytes))?;
        state.result = Some(run);
        Ok(())
    }

    /// Charges the held fee of a dispute, and returns it; `None` if another one has ended first.
    pub(crate) fn charge_fee(&self, claim: &Digest) -> Result<Option<Money>, StorageError> {
        let mut fee = None;
        self.close(|books, state| {
            books.paid(&self.order.account, claim).filter(|paid| paid.ruling.is_none())?;
            let run = state.result.take()?;
            Some((EntryKind::Dispute, *fee.insert(state.held), run))
        })?;
        Ok(fee)
    }

    /// Releases the hold without a charge.
    pub fn waive(&self) {
        // Without an entry, nothing is written that could fail.
        let _ = self.close(|_, _| None);
    }

    /// Returns whether the work waits for a deposit after `error`, and so pays nothing now.
    pub fn waits_after(&self, error: &PaymentError) -> bool {
        self.order.queued_id().is_some() && error.is_transient()
    }

    /// Waits until the entry is on disk.
    pub async fn flush(&self) -> Result<(), StorageError> {
        self.order.market.ledger.flush_async().await
    }

    /// Returns the amount that the task or video waits for.
    fn needed(&self, books: &Books) -> Money {
        self.order.queued_id().and_then(|id| books.needed.get(id).copied()).unwrap_or_default()
    }

    /// Returns the charge for a result; `None` if this very order has paid for it.
    fn charge(
        &self,
        books: &Books,
        state: &BillState,
        run: &BilledRun,
    ) -> Option<(EntryKind, Money)> {
        let full = self.rates.charge(run.gas, run.bytes);
        let paid = run.claim.filter(|claim| books.paid(&self.order.account, claim).is_some());
        match paid {
            Some(claim) if !state.reuses_key && self.is_paid_by_order(books, &claim) => None,
            Some(_) if state.is_rerun => Some((EntryKind::Rerun, full)),
            Some(_) => Some((EntryKind::Repeat, self.rates.repeat(run.bytes))),
            None => Some((EntryKind::Charge, full)),
        }
    }

    fn is_paid_by_order(&self, books: &Books, claim: &Digest) -> bool {
        self.order
            .id
            .as_ref()
            .is_some_and(|id| books.paid_by_order(&self.order.account, id, claim).is_some())
    }

    fn hold(
        &self,
        books: &mut Books,
        state: &mut BillState,
        needed: Money,
    ) -> Result<(), PaymentError> {
        if state.is_closed {
            // The buyer has left and paid for a stopped run, so it must not find this result.
            let unit = self.order.price_list.unit.clone();
            return Err(PaymentError::CostMax { cost_max: Money::ZERO, needed, unit });
        }
        let checked = self.order.check(books, state.held, needed);
        if let Some(id) = self.order.queued_id() {
            match checked {
                Err(PaymentError::NoFunds { .. }) => _ = books.needed.insert(id.into(), needed),
                Ok(()) if needed >= self.needed(books) => _ = books.needed.remove(id),
                _ => {}
            }
        }
        checked.map(|()| self.set_hold(books, state, needed))
    }

    fn set_hold(&self, books: &mut Books, state: &mut BillState, held: Money) {
        let more = held - std::mem::replace(&mut state.held, held);
        books.account_mut(&self.order.account).held += more;
        self.order.totals.lock().held += more;
    }

    /// Releases the hold, and appends the entry that `decide` returns. Only the first call counts.
    fn close(
        &self,
        decide: impl FnOnce(&Books, &mut BillState) -> Option<(EntryKind, Money, BilledRun)>,
    ) -> Result<(), StorageError> {
        let (mut books, mut state) = (self.order.market.ledger.lock(), self.state.lock());
        if std::mem::replace(&mut state.is_closed, true) {
            return Ok(());
        }
        let decided = decide(&books, &mut state);
        self.set_hold(&mut books, &mut state, Money::ZERO);
        let Some((kind, amount, run)) = decided else { return Ok(()) };
        let entry = LedgerEntry::new(kind, self.order.account.clone(), Account::House, amount);
        books.append(LedgerRecord::Entry(LedgerEntry { run: Some(run), ..entry }))?;
        self.order.totals.lock().spent += amount;
        Ok(())
    }

    fn run_of(&self, claim: &Claim) -> BilledRun {
        let (slice_id, bytes) = (claim.slice_id().as_str(), billed_bytes(claim));
        self.billed_run(slice_id, Some(claim.digest()), claim.gas(), bytes)
    }

    fn billed_run(&self, slice_id: &str, claim: Option<Digest>, gas: u64, bytes: u64) -> BilledRun {
        BilledRun {
            token: self.order.token.clone(),
            order: self.order.id.clone(),
            slice_id: slice_id.to_owned(),
            claim,
            price_list: self.order.price_list.number,
            lane: self.lane.clone(),
            gas,
            bytes,
        }
    }
}

impl Drop for Bill {
    fn drop(&mut self) {
        self.waive();
    }
}
