//! Entries that the operator records: deposits, payouts, refunds, and their reversals.

use super::account::Account;
use super::entry::{EntryKind, LedgerEntry};
use super::error::TransferError;
use super::ledger::{LedgerRecord, ManualEntry};
use super::market::Market;
use super::money::Money;

/// Largest deposit, payout or refund: far below the amounts that a statement can show.
const TRANSFER_MAX: Money = Money::from_units(1_000_000_000_000_000);

const REFERENCE_CHARS_MAX: usize = 140;

impl Market {
    /// Records a deposit, a payout or a refund durably. Returns false if it was recorded before.
    pub(crate) fn transfer(
        &self,
        kind: EntryKind,
        account: &Account,
        amount: Money,
        reference: &str,
    ) -> Result<bool, TransferError> {
        // A pasted reference often has a space at its end.
        let reference = reference.trim();
        let (from, to) = sides(kind, account)?;
        check_transfer(amount, reference)?;
        if !self.accounts().contains(account) {
            return Err(TransferError::NoSuchAccount(account.clone()));
        }
        let mut books = self.ledger.lock();
        let available = books.available(account);
        let refundable =
            books.accounts.get(account).map_or(Money::ZERO, |book| book.used - book.refunded);
        // After a reversal, the reference is free for the right amount.
        let recorded = books.referenced(account, kind, reference);
        let recorded = recorded.filter(|it| !it.is_reversed || it.amount == amount);
        match recorded {
            Some(ManualEntry { is_reversed: true, .. }) => return Err(TransferError::Reversed),
            Some(other) if other.amount != amount => {
                return Err(TransferError::ReferenceConflict(other.amount));
            }
            Some(_) => {}
            None if kind == EntryKind::Payout && amount > available => {
                return Err(TransferError::Overdrawn { account: account.clone(), available });
            }
            None if kind == EntryKind::Refund && amount > refundable => {
                return Err(TransferError::AboveCharges { account: account.clone(), refundable });
            }
            None => books.append(record(LedgerEntry::new(kind, from, to, amount), reference))?,
        }
        drop(books);
        self.ledger.flush()?;
        Ok(recorded.is_none())
    }

    /// Takes a deposit, a payout or a refund back, even if that leaves a debt. Returns false if it
    /// was reversed before.
    pub(crate) fn reverse(
        &self,
        kind: EntryKind,
        account: &Account,
        reference: &str,
    ) -> Result<bool, TransferError> {
        let reference = reference.trim();
        let (to, from) = sides(kind, account)?;
        let mut books = self.ledger.lock();
        let recorded = books.referenced(account, kind, reference);
        let ManualEntry { amount, is_reversed } =
            recorded.ok_or_else(|| TransferError::NoSuchEntry(account.clone()))?;
        if !is_reversed {
            let reversal = LedgerEntry::new(EntryKind::Reversal, from, to, amount);
            books.append(record(reversal, reference))?;
        }
        drop(books);
        self.ledger.flush()?;
        Ok(!is_reversed)
    }
}

fn record(entry: LedgerEntry, reference: &str) -> LedgerRecord {
    LedgerRecord::Entry(LedgerEntry { reference: Some(reference.to_owned()), ..entry })
}

/// Returns the accounts from which and to which a transfer moves money.
fn sides(kind: EntryKind, account: &Account) -> Result<(Account, Account), TransferError> {
    let account = account.clone();
    match (kind, &account) {
        (EntryKind::Deposit, Account::Buyer(_)) => Ok((Account::Outside, account)),
        (EntryKind::Refund, Account::Buyer(_)) => Ok((Account::House, account)),
        (EntryKind::Payout, Account::Buyer(_) | Account::Owner(_) | Account::House) => {
            Ok((account, Account::Outside))
        }
        _ => Err(TransferError::Invalid(format!(
            "`{}` cannot be recorded for `{account}`: a buyer can have a deposit, a refund or a \
            payout, and an owner or the house a payout",
            kind.name()
        ))),
    }
}

fn check_transfer(amount: Money, reference: &str) -> Result<(), TransferError> {
    let problem = if amount <= Money::ZERO || amount > TRANSFER_MAX {
        format!("the amount must be above 0, and at most {TRANSFER_MAX}")
    } else if !(1..=REFERENCE_CHARS_MAX).contains(&reference.chars().count()) {
        format!("the reference must have 1 to {REFERENCE_CHARS_MAX} characters")
    } else {
        return Ok(());
    };
    Err(TransferError::Invalid(problem))
}
