//! Operations of the market: each is a request of the HTTP API, and a command.

use axum::http::Method;
use compute_interface::operation::{FieldLocation, Operation};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::account::Account;
use super::entry::EntryKind;
use super::money::Money;
use super::month::{Month, MonthlyBill};
use super::price_list::SignedPriceList;
use super::statement::SignedStatement;

#[derive(Serialize)]
pub struct ShowPriceList {}

impl Operation for ShowPriceList {
    type Answer = SignedPriceList;
    const PATH: &str = "/v1/price-list";
}

#[derive(Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct ShowAccount {
    /// Another account than the token's own, which needs the permission `admin`.
    #[param(inline)]
    pub account: Option<Account>,
}

impl Operation for ShowAccount {
    type Answer = AccountSummary;
    const PATH: &str = "/v1/account";
}

/// The state of an account.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct AccountSummary {
    pub account: Account,
    pub unit: String,
    pub balance: Money,
    /// The part of the balance that active runs have used.
    pub held: Money,
    /// The sum of all charges.
    pub used: Money,
    /// The number of its entries.
    pub entries: u64,
    /// Seconds for which a repeated `Idempotency-Key` is not charged again.
    #[serde(default)]
    pub key_lifetime_seconds: u64,
}

#[derive(Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct ShowStatement {
    /// Another account than the token's own, which needs the permission `admin`.
    #[param(inline)]
    pub account: Option<Account>,
    /// The number of entries to skip: `closing.entries` of the previous statement.
    #[param(maximum = 4_294_967_295_u32)]
    pub after: Option<u32>,
    /// Whether the statement has `issued_unix_ms`, which programs before version 0.3 do not read.
    pub dated: Option<bool>,
}

impl Operation for ShowStatement {
    type Answer = SignedStatement;
    const PATH: &str = "/v1/account/statement";
}

#[derive(Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct ShowBill {
    /// Another account than the token's own, which needs the permission `admin`.
    #[param(inline)]
    pub account: Option<Account>,
    /// The month in UTC, such as `2027-01`; by default the current one.
    #[param(inline)]
    pub month: Option<Month>,
}

impl Operation for ShowBill {
    type Answer = MonthlyBill;
    const PATH: &str = "/v1/account/bill";
}

#[derive(Serialize)]
pub struct ListRotations {}

impl Operation for ListRotations {
    type Answer = Vec<String>;
    const PATH: &str = "/v1/key-rotations";
}

#[derive(Serialize)]
pub struct CancelOrder {
    #[serde(skip)]
    pub key: String,
}

impl Operation for CancelOrder {
    type Answer = CancelledOrder;
    const METHOD: Method = Method::POST;
    const PATH: &str = "/v1/orders/{key}/cancel";

    fn name(&self) -> Option<String> {
        Some(self.key.clone())
    }
}

/// The effect of a cancellation.
#[derive(Serialize, Deserialize, ToSchema)]
pub struct CancelledOrder {
    /// False if no request with this key was in progress.
    pub cancelled: bool,
}

#[derive(Serialize)]
pub struct ListAccounts {}

impl Operation for ListAccounts {
    type Answer = Vec<AccountSummary>;
    const PATH: &str = "/v1/accounts";
}

/// The kinds of entries that the operator records.
#[derive(Clone, Copy, Serialize, Deserialize, ToSchema, clap::ValueEnum)]
#[serde(rename_all = "snake_case")]
pub enum TransferKind {
    Deposit,
    Payout,
    Refund,
}

impl From<TransferKind> for EntryKind {
    fn from(kind: TransferKind) -> Self {
        match kind {
            TransferKind::Deposit => Self::Deposit,
            TransferKind::Payout => Self::Payout,
            TransferKind::Refund => Self::Refund,
        }
    }
}

/// A deposit, a payout or a refund.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RecordTransfer {
    pub kind: TransferKind,
    pub account: Account,
    pub amount: Money,
    /// A text such as the id of the bank transfer. The same one twice is one entry.
    #[schema(min_length = 1, max_length = 140)]
    pub reference: String,
}

impl Operation for RecordTransfer {
    type Answer = RecordedTransfer;
    const METHOD: Method = Method::POST;
    const FIELDS: FieldLocation = FieldLocation::Body;
    const PATH: &str = "/v1/accounts/entries";
}

/// A deposit, a payout or a refund that is to be taken back.
#[derive(Serialize, Deserialize, ToSchema, clap::Args)]
#[serde(deny_unknown_fields)]
pub struct ReverseTransfer {
    /// The kind of the wrong entry.
    pub kind: TransferKind,
    /// The account of that entry.
    pub account: Account,
    /// The reference of that entry.
    #[arg(long, value_name = "TEXT")]
    pub reference: String,
}

impl Operation for ReverseTransfer {
    type Answer = RecordedTransfer;
    const METHOD: Method = Method::POST;
    const FIELDS: FieldLocation = FieldLocation::Body;
    const PATH: &str = "/v1/accounts/reversals";
}

/// An account after a deposit, a payout, a refund or a reversal.
#[derive(Serialize, Deserialize, ToSchema)]
pub struct RecordedTransfer {
    /// False if the reference was recorded before.
    pub new: bool,
    pub account: AccountSummary,
}
