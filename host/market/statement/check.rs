//! `StatementAudit`: a buyer's check of statements against each other and against proofs.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use compute_base::digest::Digest;
use compute_base::key::PublicKey;
use compute_proof::Claim;
use serde::Serialize;

use super::{AccountStatement, ENTRIES_MAX, SignedStatement};
use crate::account::Account;
use crate::entry::{BilledRun, CarriedBundles, ChainLink, EntryKind, LedgerEntry};
use crate::money::Money;
use crate::price_list::{PriceList, billed_bytes};

/// The result of a check. The statements are right if there is no problem.
#[derive(Debug, Default, Serialize)]
pub struct StatementAudit {
    pub problems: Vec<String>,
    pub signers: BTreeSet<String>,
    /// The number of entries of each kind, and their sum.
    pub totals: BTreeMap<&'static str, (u64, Money)>,
    /// The numbers of the entries that name a result whose proof was not given.
    pub without_proof: Vec<u64>,
    /// The number of charged jobs that have no file in `--proofs`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub jobs_without_proof: Option<usize>,
    /// The first and the last number of each range of entries that no statement has.
    pub gaps: Vec<(u64, u64)>,
    /// The kinds of entries that the buyer's books cannot confirm, with their number and sum.
    pub unchecked: BTreeMap<&'static str, (u64, Money)>,
    /// The balance after the last entry.
    pub balance: Money,
    #[serde(skip)]
    links: BTreeMap<u64, ChainLink>,
    /// The claims that were charged and not refunded.
    #[serde(skip)]
    pub billed: HashSet<Digest>,
    /// The amount that each account has paid for each claim, and not got back.
    #[serde(skip)]
    charged: HashMap<(Account, Digest), Money>,
    #[serde(skip)]
    disputed: HashSet<(Account, Digest)>,
    #[serde(skip)]
    receipts: HashSet<String>,
    #[serde(skip)]
    price_lists: HashMap<u64, Digest>,
}

impl StatementAudit {
    /// Checks statements of one account, which may overlap. One of `keys` must have signed each, if
    /// there are any. `claims` are those of the buyer's proofs, by digest.
    pub fn of(
        statements: &[SignedStatement],
        keys: &[PublicKey],
        claims: &HashMap<Digest, Claim>,
    ) -> Self {
        let mut audit = Self::default();
        let mut statements: Vec<&SignedStatement> = statements.iter().collect();
        statements.sort_by_key(|signed| signed.statement.opening.entries);
        let account = statements.first().map(|signed| signed.statement.account.clone());
        let mut checked = 0;
        for signed in &statements {
            let (statement, signer) = (&signed.statement, signed.seal.key);
            let after = statement.opening.entries;
            let problem = if !signed.is_valid() {
                "has no valid signature".to_owned()
            } else if !keys.is_empty() && !keys.contains(&signer) {
                format!("is signed by another key, {signer}")
            } else if account.as_ref() != Some(&statement.account) {
                format!("is for another account, `{}`", statement.account)
            } else if statement.entries.len() > ENTRIES_MAX {
                format!("has more than {ENTRIES_MAX} entries")
            } else {
                audit.signers.insert(signer.to_string());
                audit.gaps.extend((after > checked).then(|| (checked + 1, after)));
                checked = checked.max(audit.add(statement, checked, claims));
                continue;
            };
            audit.problems.push(format!("the statement after entry {after} {problem}"));
        }
        if audit.problems.is_empty() {
            audit.check_dates(statements);
        }
        audit.balance = audit.links.values().last().map_or(Money::ZERO, |link| link.balance);
        audit
    }

    /// Checks that no statement ends before one with an earlier date.
    fn check_dates(&mut self, mut statements: Vec<&SignedStatement>) {
        let date = |signed: &SignedStatement| signed.statement.issued_unix_ms;
        statements.retain(|signed| date(signed).is_some());
        statements.sort_by_key(|signed| date(signed));
        let mut longest: Option<ChainLink> = None;
        for of_one_time in statements.chunk_by(|one, next| date(one) == date(next)) {
            let statements = of_one_time.iter().map(|signed| &signed.statement);
            let found = statements.clone().find_map(|it| it.contradiction(longest.as_ref()?));
            self.problems.extend(found);
            longest = statements.map(|it| it.closing).chain(longest).max_by_key(|it| it.entries);
        }
    }

    /// Checks the entries after the first `checked`, and returns the number of the last.
    fn add(
        &mut self,
        statement: &AccountStatement,
        checked: u64,
        claims: &HashMap<Digest, Claim>,
    ) -> u64 {
        let AccountStatement { account, opening, entries, closing, price_lists, .. } = statement;
        for list in price_lists {
            if *self.price_lists.entry(list.number).or_insert(list.digest()) != list.digest() {
                self.problems.push(format!("two price lists have the number {}", list.number));
            }
        }
        self.links.entry(0).or_insert_with(|| ChainLink::first(account));
        let (mut link, mut agrees) = (*opening, self.agrees(*opening));
        for entry in entries {
            link = link.next(account, entry);
            agrees = agrees && self.agrees(link);
            if link.entries <= checked {
                continue;
            }
            let (count, sum) = self.totals.entry(entry.kind.name()).or_default();
            (*count, *sum) = (*count + 1, *sum + entry.amount);
            if let Err(problem) = self.check(link.entries, entry, price_lists, claims) {
                self.problems.push(format!("entry {}: {problem}", link.entries));
            }
        }
        if link != *closing {
            let after = opening.entries;
            self.problems.push(format!("the entries after {after} do not lead to their closing"));
        }
        link.entries
    }

    /// Remembers a link, and reports if another statement has a different one in its place.
    fn agrees(&mut self, link: ChainLink) -> bool {
        let agrees = *self.links.entry(link.entries).or_insert(link) == link;
        if !agrees {
            self.problems.push(format!(
                "the statements have different histories up to entry {}: the seller has changed \
                the ledger, or restored an old one",
                link.entries
            ));
        }
        agrees
    }

    fn check(
        &mut self,
        number: u64,
        entry: &LedgerEntry,
        price_lists: &[PriceList],
        claims: &HashMap<Digest, Claim>,
    ) -> Result<(), String> {
        use Account::{Buyer, House, Outside, Owner};
        use EntryKind::{
            Charge, Deposit, Dispute, Earning, Payout, Refund, Repeat, Rerun, Reversal, Reward,
            Stopped,
        };
        let list = price_lists.iter().find(|list| Some(list.number) == entry.price_list());
        let list = list.ok_or("its price list is missing");
        let run = match (entry.kind, &entry.from, &entry.to, &entry.run) {
            _ if entry.amount < Money::ZERO => return Err("its amount is negative".to_owned()),
            (Deposit, Outside, Buyer(_), None)
            | (Payout, _, Outside, None)
            | (Earning, House, Owner(_), None)
            | (Reversal, Owner(_), House, None)
            | (Reward, Outside, House, None) => return Ok(()),
            (Reversal, _, _, None) if entry.manual().is_some() => return Ok(()),
            (Refund, House, Buyer(_), None) => return self.check_refund(entry),
            (Reward, Buyer(_), House, None) => return self.check_reward(entry, list?),
            (Charge | Rerun | Repeat | Stopped | Dispute, Buyer(_), House, Some(run))
                if run.claim.is_none() == (entry.kind == Stopped) =>
            {
                run
            }
            _ => return Err(format!("it does not have the form of a {}", entry.kind.name())),
        };
        let list = list?;
        check_amount(entry, run, list)?;
        let Some(digest) = run.claim else { return Ok(()) };
        // The chain of the house has the charges of all buyers.
        let key = (entry.from.clone(), digest);
        if entry.kind == Charge && self.charged.contains_key(&key) {
            return Err("this result was charged before".to_owned());
        }
        if entry.kind == Dispute && !self.disputed.insert(key.clone()) {
            return Err("a dispute of this result was charged before".to_owned());
        }
        *self.charged.entry(key).or_default() += entry.amount;
        self.billed.insert(digest);
        let Some(claim) = claims.get(&digest) else {
            self.without_proof.push(number);
            return Ok(());
        };
        let proven = (list.lane_of(claim.job()).0, claim.gas(), billed_bytes(claim));
        if proven == (&*run.lane, run.gas, run.bytes) {
            return Ok(());
        }
        Err(format!(
            "it bills {} gas and {} bytes in the lane `{}`; the proof has {} and {} in `{}`",
            run.gas, run.bytes, run.lane, proven.1, proven.2, proven.0
        ))
    }

    fn check_refund(&mut self, entry: &LedgerEntry) -> Result<(), String> {
        let Some(claim) = entry.refuted else { return Ok(()) };
        self.billed.remove(&claim);
        // Statements that are not given may have further charges.
        match self.charged.insert((entry.to.clone(), claim), Money::ZERO) {
            Some(paid) if paid > entry.amount => {
                Err(format!("it refunds {} for a result that has cost {paid}", entry.amount))
            }
            _ => Ok(()),
        }
    }

    fn check_reward(&mut self, entry: &LedgerEntry, list: &PriceList) -> Result<(), String> {
        let Some(CarriedBundles { credit, receipt: Some(receipt), .. }) = &entry.carried else {
            return Err("it names no receipt".to_owned());
        };
        if !self.receipts.insert(receipt.clone()) {
            return Err("this delivery was charged before".to_owned());
        }
        // A delivery pays no more than the balance.
        match list.reward(*credit).unwrap_or_default() {
            price if entry.amount <= price => Ok(()),
            price => Err(wrong_amount(entry, price)),
        }
    }
}

fn check_amount(entry: &LedgerEntry, run: &BilledRun, list: &PriceList) -> Result<(), String> {
    let rates = list.rates_named(&run.lane).ok_or("its lane is not in the price list")?;
    let price = match entry.kind {
        EntryKind::Repeat => rates.repeat(run.bytes),
        _ => rates.charge(run.gas, run.bytes),
    };
    // A stopped run pays no more than its balance and its cap.
    if entry.amount == price || entry.kind == EntryKind::Stopped && entry.amount < price {
        return Ok(());
    }
    Err(wrong_amount(entry, price))
}

fn wrong_amount(entry: &LedgerEntry, price: Money) -> String {
    format!("it charges {}, and the price list gives {price}", entry.amount)
}
