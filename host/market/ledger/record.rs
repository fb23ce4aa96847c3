//! `LedgerRecord`: an entry, or a fact that later entries depend on. No statement shows the latter.

use compute_base::digest::Digest;
use serde::{Deserialize, Serialize};

use crate::account::Account;
use crate::entry::{LedgerEntry, MemberWork};
use crate::money::Money;
use crate::price_list::PriceList;

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LedgerRecord {
    PriceList(PriceList),
    Order(AcceptedOrder),
    Entry(LedgerEntry),
    Authorship(Authorship),
    Unsold(UnsoldResults),
    /// An entry and the cursor behind its deliveries are one record, so a crash cannot part them.
    Reward {
        entry: Option<LedgerEntry>,
        cursor: RewardCursor,
    },
}

/// The terms on which a task or a video was accepted.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AcceptedOrder {
    pub id: String,
    pub account: Account,
    pub cost_max: Option<Money>,
    pub price_list: u64,
}

/// All that an owner has earned, including what was paid out.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Earned {
    pub work: MemberWork,
    pub amount: Money,
}

/// The earning of an owner for a result that a buyer can dispute.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Authorship {
    pub claim: Digest,
    pub owner: String,
    pub gas: u64,
    pub amount: Money,
}

/// Unchecked results of members that nobody pays for. An expulsion needs them after their eviction.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct UnsoldResults {
    pub token: Option<String>,
    /// Each of these has signed each result.
    pub owners: Vec<String>,
    /// A short digest of each result.
    pub keys: Vec<u64>,
}

/// The position in the courier's archive up to which the ledger has all rewards.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RewardCursor {
    pub segment: u32,
    pub offset: u64,
}
