//! `LedgerEntry`: an amount that moves from one account to another, and the reason.

use compute_base::digest::Digest;
use compute_interface::schema::DigestSchema;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::account::Account;
use super::money::Money;
use super::seal::json;

const CHAIN_CONTEXT: &str = "compute-host account chain v1";

/// Time for which a repeated `Idempotency-Key` is not charged again.
pub const KEY_LIFETIME_MS: u64 = 24 * 60 * 60 * 1_000;

/// Returns the `Idempotency-Key` in the id of an order; `None` for a task or a video.
pub fn key_of_order(id: &str) -> Option<&str> {
    Some(id.split_once('/')?.1)
}

/// An amount that has moved.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct LedgerEntry {
    pub time_unix_ms: u64,
    pub kind: EntryKind,
    pub from: Account,
    pub to: Account,
    pub amount: Money,
    /// The operator's text for a deposit, a payout or a refund, and for its reversal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reference: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run: Option<BilledRun>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub work: Option<MemberWork>,
    /// For a refund or a reversal, the digest of the claim that a dispute has refuted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<DigestSchema>)]
    pub refuted: Option<Digest>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub carried: Option<CarriedBundles>,
}

/// The reason for an entry.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, ToSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum EntryKind {
    Deposit,
    Payout,
    Refund,
    /// The first time that an account gets a result.
    Charge,
    /// A paid result that was computed again, as the buyer asked.
    Rerun,
    /// A paid result that was sent again.
    Repeat,
    /// A run that the buyer ended. There is no proof.
    Stopped,
    /// The run that has confirmed a disputed proof.
    Dispute,
    Earning,
    /// An entry of the operator, or the earning for a refuted proof, taken back.
    Reversal,
    /// The courier's credit for delivered bundles.
    Reward,
}

impl EntryKind {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Deposit => "deposit",
            Self::Payout => "payout",
            Self::Refund => "refund",
            Self::Charge => "charge",
            Self::Rerun => "rerun",
            Self::Repeat => "repeat",
            Self::Stopped => "stopped",
            Self::Dispute => "dispute",
            Self::Earning => "earning",
            Self::Reversal => "reversal",
            Self::Reward => "reward",
        }
    }
}

/// The run that an entry pays for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct BilledRun {
    pub token: String,
    /// Id of the task or video, or `TOKEN/KEY` for a request with an `Idempotency-Key`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub order: Option<String>,
    pub slice_id: String,
    /// Digest of the proof's claim; absent for a stopped run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<DigestSchema>)]
    pub claim: Option<Digest>,
    /// Number of the price list.
    pub price_list: u64,
    pub lane: String,
    pub gas: u64,
    /// Bytes of input and output.
    pub bytes: u64,
}

/// The runs of cluster members that an entry pays for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct MemberWork {
    pub slices: u64,
    pub gas: u64,
}

/// The deliveries that a reward is for: one that a buyer pays for, or any number of free ones.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CarriedBundles {
    pub bundles: u64,
    pub bytes: u64,
    pub credit: u64,
    /// Id of the receipt of a paid delivery.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub receipt: Option<String>,
    /// Number of the price list of a paid delivery.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub price_list: Option<u64>,
}

impl CarriedBundles {
    pub(crate) const fn add(&mut self, bundles: u64, bytes: u64, credit: u64) {
        self.bundles = self.bundles.saturating_add(bundles);
        self.bytes = self.bytes.saturating_add(bytes);
        self.credit = self.credit.saturating_add(credit);
    }
}

impl LedgerEntry {
    /// Creates an entry without details, at the current time.
    pub fn new(kind: EntryKind, from: Account, to: Account, amount: Money) -> Self {
        Self {
            time_unix_ms: compute_base::time::system_clock(),
            kind,
            from,
            to,
            amount,
            reference: None,
            run: None,
            work: None,
            refuted: None,
            carried: None,
        }
    }

    /// Returns the number of the price list from which the amount follows.
    pub fn price_list(&self) -> Option<u64> {
        let of_reward = || self.carried.as_ref()?.price_list;
        self.run.as_ref().map(|run| run.price_list).or_else(of_reward)
    }

    /// Returns the kind and the account of the operator's entry that this one is, or reverses.
    pub fn manual(&self) -> Option<(EntryKind, &Account)> {
        self.reference.as_ref()?;
        let is_reversal = self.kind == EntryKind::Reversal;
        match if is_reversal { (&self.to, &self.from) } else { (&self.from, &self.to) } {
            (Account::Outside, to @ Account::Buyer(_)) => Some((EntryKind::Deposit, to)),
            (Account::House, to @ Account::Buyer(_)) => Some((EntryKind::Refund, to)),
            (from, Account::Outside) => Some((EntryKind::Payout, from)),
            _ => None,
        }
    }

    /// Returns the change of an account's balance.
    pub fn change_of(&self, account: &Account) -> Money {
        let side = |side: &Account| if side == account { self.amount } else { Money::ZERO };
        side(&self.to) - side(&self.from)
    }
}

/// The state of an account after some of its entries. Two histories never have the same one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ChainLink {
    /// Number of entries so far.
    pub entries: u64,
    pub balance: Money,
    /// Digest of the previous digest and the last entry.
    #[schema(value_type = DigestSchema)]
    pub digest: Digest,
}

impl ChainLink {
    pub fn first(account: &Account) -> Self {
        let digest = Digest::in_domain(CHAIN_CONTEXT, account.to_string().as_bytes());
        Self { entries: 0, balance: Money::ZERO, digest }
    }

    pub fn next(&self, account: &Account, entry: &LedgerEntry) -> Self {
        let bytes = [self.digest.as_bytes(), &json(entry)[..]].concat();
        Self {
            entries: self.entries.wrapping_add(1),
            balance: self.balance + entry.change_of(account),
            digest: Digest::in_domain(CHAIN_CONTEXT, &bytes),
        }
    }
}
