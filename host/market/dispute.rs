//! `Dispute`: a buyer's claim that a paid proof is false. The caller runs the job again.
//!
//! A dispute holds the price of one run, which a true proof costs its buyer. One ledger entry ends
//! it, and later disputes of that proof only get its verdict.

use std::collections::HashSet;
use std::sync::Arc;

use compute_base::digest::Digest;
use compute_base::storage::StorageError;
use compute_proof::Claim;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::account::Account;
use super::bill::Bill;
use super::entry::{BilledRun, EntryKind, LedgerEntry, MemberWork};
use super::error::{DisputeError, PaymentError};
use super::ledger::{Authorship, LedgerRecord, UnsoldResults};
use super::market::Market;
use super::money::Money;
use super::order::Order;

/// Disputes of one charge that may end without a verdict. They are free, so they must not be
/// repeated at will.
const UNDECIDED_MAX: u8 = 3;

pub struct Dispute {
    order: Arc<Order>,
    claim: Digest,
    /// `None` if the ledger had the verdict already.
    fee: Option<Bill>,
}

/// The result of a dispute.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DisputeRuling {
    pub verdict: DisputeVerdict,
    /// False if an earlier dispute has reached this verdict. Then no amount has moved.
    pub new: bool,
    /// The refund for a refuted proof, or the price of the run that has confirmed a true one.
    pub amount: Money,
    pub balance: Money,
    pub unit: String,
}

/// The finding of a node about a disputed proof.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum DisputeVerdict {
    Refuted,
    Confirmed,
}

/// A result that a token has paid for.
#[derive(PartialEq, Eq, Hash)]
pub struct SoldResult {
    pub token: String,
    pub slice_id: String,
    pub claim: Digest,
}

impl Market {
    /// Returns the sold results for which the members of an owner have earned, and passes the
    /// others to `on_unsold`. Reads all records.
    pub fn sales_of(
        &self,
        owner: &str,
        mut on_unsold: impl FnMut(UnsoldResults),
    ) -> Result<HashSet<SoldResult>, StorageError> {
        let (mut claims, mut sales) = (HashSet::new(), HashSet::new());
        // An earning precedes the charges for its result.
        self.ledger.for_each(|record| match record {
            LedgerRecord::Authorship(author) if author.owner == owner => {
                claims.insert(author.claim);
            }
            LedgerRecord::Unsold(results) if results.owners.iter().any(|it| it == owner) => {
                on_unsold(results);
            }
            LedgerRecord::Entry(LedgerEntry { run: Some(run), .. }) => {
                let BilledRun { token, slice_id, claim, .. } = run;
                let claim = claim.filter(|claim| claims.contains(claim));
                sales.extend(claim.map(|claim| SoldResult { token, slice_id, claim }));
            }
            _ => {}
        })?;
        Ok(sales)
    }

    /// Returns the owners whose members have earned for a sold result.
    pub fn authors(&self, claim: &Digest) -> Vec<String> {
        self.ledger.lock().authors(claim).into_iter().map(|author| author.owner).collect()
    }

    /// Returns whether a dispute has refuted a claim.
    pub fn is_refuted(&self, claim: &Claim) -> bool {
        let books = self.ledger.lock();
        !books.refuted.is_empty() && books.refuted.contains(&claim.digest())
    }
}

impl Dispute {
    /// Checks that the account has paid for `claim`, and holds the price of one run.
    pub fn open(order: Arc<Order>, claim: &Claim) -> Result<Self, DisputeError> {
        let mut dispute = Self { order, claim: claim.digest(), fee: None };
        if dispute.verdict()?.is_none() {
            let fee = Bill::open(dispute.order.clone(), claim.job(), true)?;
            fee.hold_fee(claim)?;
            dispute.fee = Some(fee);
        }
        Ok(dispute)
    }

    /// Returns the ruling of an earlier dispute, which is on disk; `None` if the job must be run.
    pub fn earlier_ruling(&self) -> Result<Option<DisputeRuling>, DisputeError> {
        self.verdict()?.map(|verdict| self.ruling(verdict, None)).transpose()
    }

    pub fn authors(&self) -> Vec<String> {
        self.order.market.authors(&self.claim)
    }

    /// Records the verdict durably. If another dispute has ended first, returns its ruling.
    pub fn decide(self, verdict: DisputeVerdict) -> Result<DisputeRuling, DisputeError> {
        let moved = match (verdict, &self.fee) {
            (DisputeVerdict::Refuted, _) => self.refund(),
            (DisputeVerdict::Confirmed, Some(fee)) => fee.charge_fee(&self.claim),
            (DisputeVerdict::Confirmed, None) => Ok(None),
        };
        match moved.map_err(PaymentError::from)? {
            Some(amount) => self.ruling(verdict, Some(amount)),
            None => self.ruling(self.verdict()?.unwrap_or(verdict), None),
        }
    }

    /// Ends a dispute whose job could not be run, without a charge.
    pub fn abandon(self, why: String) -> DisputeError {
        let mut books = self.order.market.ledger.lock();
        let tries = books.undecided.entry((self.order.account.clone(), self.claim)).or_default();
        *tries = tries.saturating_add(1);
        DisputeError::Undecided(why)
    }

    fn verdict(&self) -> Result<Option<DisputeVerdict>, DisputeError> {
        let books = self.order.market.ledger.lock();
        let paid = books.paid(&self.order.account, &self.claim).ok_or(DisputeError::NotCharged)?;
        let tries = books.undecided.get(&(self.order.account.clone(), self.claim));
        match paid.ruling {
            Some(EntryKind::Refund) => Ok(Some(DisputeVerdict::Refuted)),
            Some(_) => Ok(Some(DisputeVerdict::Confirmed)),
            None if tries.is_none_or(|tries| *tries < UNDECIDED_MAX) => Ok(None),
            None => Err(DisputeError::Undecided(format!("it has tried {UNDECIDED_MAX} times"))),
        }
    }

    /// Returns the refund; `None` if another dispute has ended first. The reversals come before
    /// it, so after a crash the next dispute writes the rest.
    fn refund(&self) -> Result<Option<Money>, StorageError> {
        let (mut books, account) = (self.order.market.ledger.lock(), &self.order.account);
        let Some(paid) = books.paid(account, &self.claim).filter(|paid| paid.ruling.is_none())
        else {
            return Ok(None);
        };
        let entry = |kind, from, to, amount| LedgerEntry {
            refuted: Some(self.claim),
            ..LedgerEntry::new(kind, from, to, amount)
        };
        for Authorship { owner, gas, amount, .. } in books.authors(&self.claim).into_iter().rev() {
            let reversal =
                entry(EntryKind::Reversal, Account::Owner(owner), Account::House, amount);
            let work = Some(MemberWork { slices: 1, gas });
            books.append(LedgerRecord::Entry(LedgerEntry { work, ..reversal }))?;
        }
        let refund = entry(EntryKind::Refund, Account::House, account.clone(), paid.amount);
        books.append(LedgerRecord::Entry(refund))?;
        Ok(Some(paid.amount))
    }

    /// Releases the fee, and waits until the verdict is on disk.
    fn ruling(
        &self,
        verdict: DisputeVerdict,
        moved: Option<Money>,
    ) -> Result<DisputeRuling, DisputeError> {
        let Order { market, account, price_list, .. } = &*self.order;
        self.fee.iter().for_each(Bill::waive);
        let balance = market.ledger.lock().balance(account);
        market.ledger.flush().map_err(PaymentError::from)?;
        let (new, amount) = (moved.is_some(), moved.unwrap_or_default());
        Ok(DisputeRuling { verdict, new, amount, balance, unit: price_list.unit.clone() })
    }
}
