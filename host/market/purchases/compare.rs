//! `PurchaseHistory`: the buyer's books in memory, and their comparison with statements.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::fs::{self, File};
use std::io::{BufRead as _, BufReader};
use std::path::Path;

use anyhow::{Context as _, ensure};
use compute_base::digest::Digest;
use compute_base::storage::if_exists;
use compute_proof::{Claim, SliceProof};

use super::log::{PurchaseLog, PurchaseRecord, VERSION};
use super::{ACCEPTED, BuyerBooks};
use crate::entry::{BilledRun, EntryKind, LedgerEntry, key_of_order};
use crate::money::Money;
use crate::price_list::{Rates, billed_bytes};
use crate::statement::{SignedStatement, StatementAudit};

const BEFORE: &str = "charges from before these books, or accepted";
const OF_OTHERS: &str = "charges that are not in these books";
const NO_RESULT: &str = "orders whose result did not arrive; their rates and caps are kept";
const REPLAYS: &str = "replays of `--if-equal`; their caps are kept";
const MANUAL: &str = "deposits, payouts, refunds and reversals; compare them with your bank";
const DELIVERIES: &str = "deliveries of the courier";

#[derive(Default)]
pub struct PurchaseHistory {
    /// The claims of all results, by their digests.
    pub claims: HashMap<Digest, Claim>,
    orders: HashMap<String, PlacedOrder>,
    /// The part of each series' cap that is not charged yet.
    series: HashMap<String, Money>,
    /// The keys of the orders that got each claim, for a seller whose entries name no key.
    keys_of: HashMap<Digest, Vec<String>>,
    /// The keys of the orders at such a seller.
    unnamed: Vec<String>,
    /// Whether the seller of the file that is being read has keys.
    has_keys: bool,
    disputed: HashSet<Digest>,
    /// The number of entries before the first command.
    first: Option<u64>,
    accepted: Option<u64>,
}

struct PlacedOrder {
    cost_max: Money,
    rates: Rates,
    /// The claim that it got, and its stated cost.
    result: Option<(Digest, Money)>,
    is_billed: bool,
}

/// The treatment of a charge that is not in the books.
#[derive(Clone, Copy)]
pub enum Strictness<'a> {
    /// Such a charge is only counted.
    Lenient,
    /// Such a charge is wrong, unless it is of one of these tokens.
    Except(&'a [String]),
}

/// The finding about an entry that is not wrong.
enum EntryFinding {
    Confirmed,
    Unchecked(&'static str),
    Unknown,
}

impl PurchaseHistory {
    pub fn read(books: &BuyerBooks) -> anyhow::Result<Self> {
        let mut history = Self { accepted: books.read(ACCEPTED)?, ..Self::default() };
        for directory in &books.directories {
            for entry in if_exists(fs::read_dir(directory))?.into_iter().flatten() {
                let path = entry?.path();
                if path.extension().is_some_and(|extension| extension == "jsonl") {
                    let context = || format!("cannot read `{}`", path.display());
                    history.read_log(&path).with_context(context)?;
                }
            }
        }
        Ok(history)
    }

    /// Returns whether the books have begun.
    pub const fn has_begun(&self) -> bool {
        self.first.is_some() || self.accepted.is_some()
    }

    fn read_log(&mut self, path: &Path) -> anyhow::Result<()> {
        let mut lines = BufReader::new(File::open(path)?);
        let mut line = Vec::new();
        // A last line without its end is being written, or a crash has cut it.
        while lines.read_until(b'\n', &mut line)? > 0 && line.ends_with(b"\n") {
            self.add(serde_json::from_slice(&std::mem::take(&mut line))?)?;
        }
        Ok(())
    }

    fn add(&mut self, record: PurchaseRecord) -> anyhow::Result<()> {
        match record {
            PurchaseRecord::Command { version, entries, has_keys } => {
                self.has_keys = has_keys;
                ensure!(version == VERSION, "a newer program has written it");
                self.first = Some(self.first.map_or(entries, |first| first.min(entries)));
            }
            PurchaseRecord::PriceList(_) => {}
            PurchaseRecord::Order { key, cost_max, rates } => {
                let order = PlacedOrder { cost_max, rates, result: None, is_billed: false };
                self.unnamed.extend((!self.has_keys).then(|| key.clone()));
                self.orders.insert(key, order);
            }
            PurchaseRecord::Series { key, cost_max } => _ = self.series.insert(key, cost_max),
            PurchaseRecord::Result { key, cost, proof } => {
                let claim = SliceProof::from_json(proof.to_string().as_bytes())?.claim().clone();
                let order = self.orders.get_mut(&key).context("a result has no order")?;
                let price = order.rates.charge(claim.gas(), billed_bytes(&claim));
                order.result = Some((claim.digest(), cost.min(price)));
                self.keys_of.entry(claim.digest()).or_default().push(key);
                self.claims.insert(claim.digest(), claim);
            }
            PurchaseRecord::Dispute { claim } => _ = self.disputed.insert(claim),
        }
        Ok(())
    }

    /// Adds to `audit` how the entries differ from the books, and which cannot be checked.
    pub fn compare(
        mut self,
        statements: &[SignedStatement],
        strictness: Strictness<'_>,
        audit: &mut StatementAudit,
    ) {
        let entries = statements.iter().flat_map(|signed| signed.statement.linked());
        let entries: BTreeMap<u64, _> = entries.map(|(link, it)| (link.entries, it)).collect();
        let before = self.accepted.or(self.first).unwrap_or(u64::MAX);
        let last = entries.keys().last().copied().unwrap_or(0);
        if matches!(strictness, Strictness::Except(_)) && self.has_begun() && last < before {
            let problem = format!("the history went backwards: the account had {before} entries");
            audit.problems.push(problem);
        }
        for (number, entry) in entries {
            let token = entry.run.as_ref().map_or("", |run| &run.token);
            let finding = self.check(entry);
            let reason = match (finding, strictness) {
                (Ok(EntryFinding::Confirmed), _) => continue,
                (Ok(EntryFinding::Unchecked(reason)), _) => reason,
                (Err(_), _) if self.accepted.is_some_and(|accepted| number <= accepted) => BEFORE,
                (Err(problem), _) => {
                    audit.problems.push(format!("entry {number}: {problem}"));
                    continue;
                }
                _ if number <= before => BEFORE,
                (_, Strictness::Except(others)) if !others.iter().any(|other| other == token) => {
                    let LedgerEntry { kind, amount, .. } = entry;
                    audit.problems.push(format!(
                        "entry {number}: no command here has ordered this {} of {amount} for the \
                        token `{token}`",
                        kind.name()
                    ));
                    continue;
                }
                _ => OF_OTHERS,
            };
            let (count, sum) = audit.unchecked.entry(reason).or_default();
            *count += 1;
            *sum += entry.amount;
        }
    }

    fn check(&mut self, entry: &LedgerEntry) -> Result<EntryFinding, String> {
        let Some(run) = &entry.run else {
            return Ok(match (&entry.reference, &entry.carried) {
                (Some(_), _) => EntryFinding::Unchecked(MANUAL),
                (_, Some(_)) => EntryFinding::Unchecked(DELIVERIES),
                _ => EntryFinding::Confirmed,
            });
        };
        if entry.kind == EntryKind::Dispute {
            let is_own = run.claim.is_some_and(|claim| self.disputed.contains(&claim));
            return Ok(if is_own { EntryFinding::Confirmed } else { EntryFinding::Unknown });
        }
        let key = self.key_of(run, entry.amount);
        if let Some(left) = key.as_ref().and_then(|key| self.series.get_mut(key)) {
            if entry.amount > *left {
                return Err(format!("it charges {}, and {left} was left of its cap", entry.amount));
            }
            *left -= entry.amount;
            return Ok(EntryFinding::Unchecked(REPLAYS));
        }
        let order = key.and_then(|key| self.orders.get_mut(&key));
        let Some(order) = order else { return Ok(EntryFinding::Unknown) };
        if std::mem::replace(&mut order.is_billed, true) {
            return Err("its order was charged before".to_owned());
        }
        let (agreed, finding) = match order.result {
            Some((claim, cost)) if run.claim == Some(claim) => (cost, EntryFinding::Confirmed),
            Some(_) => return Err("it is not for the result that its order got".to_owned()),
            None => (order.rates.charge(run.gas, run.bytes), EntryFinding::Unchecked(NO_RESULT)),
        };
        match agreed.min(order.cost_max) {
            agreed if entry.amount <= agreed => Ok(finding),
            agreed => Err(format!("it charges {}, and {agreed} was agreed", entry.amount)),
        }
    }

    /// Returns the key that an entry names. Without one, finds an unbilled order that fits: by its
    /// result, or else one that got none.
    fn key_of(&self, run: &BilledRun, amount: Money) -> Option<String> {
        if let Some(order) = &run.order {
            return key_of_order(order).map(str::to_owned);
        }
        let is_open = |key: &&String| !self.orders[*key].is_billed;
        let cost = |key: &&String| self.orders[*key].result.map(|(_, cost)| cost);
        let of_result = run.claim.and_then(|claim| self.keys_of.get(&claim)).into_iter().flatten();
        // The full charge comes before the repeats.
        let of_result = of_result.filter(is_open).max_by_key(cost);
        let lost = || {
            self.unnamed
                .iter()
                .filter(is_open)
                .filter(|key| cost(key).is_none())
                .max_by_key(|key| self.orders[*key].cost_max)
        };
        of_result.filter(|key| cost(key) >= Some(amount)).or_else(lost).or(of_result).cloned()
    }
}

impl PurchaseLog {
    /// Returns the claims of all results in the books that have this log.
    pub fn all_claims(&self) -> anyhow::Result<Vec<Claim>> {
        let books =
            BuyerBooks { directories: self.path.parent().map(Into::into).into_iter().collect() };
        Ok(PurchaseHistory::read(&books)?.claims.into_values().collect())
    }
}
