//! Market: a price list, a ledger, and statements from which a buyer can recompute each charge.
//!
//! Money moves outside; the operator records it. Each request of a paying token is an `Order`, and
//! the runner opens a `Bill` for each of its runs. The modules are in reading order.

mod money;
mod account;
mod seal;
mod price_list;
mod settings;
mod entry;
mod month;
mod ledger;
mod error;
mod keys;
mod market;
mod transfer;
mod order;
mod bill;
mod dispute;
mod reward;
mod statement;
mod operations;
mod fetch;
mod purchases;
mod identity;
mod outlive;
mod routes;
mod layer;
pub mod command_line;

pub use self::account::Account;
pub use self::bill::Bill;
pub use self::dispute::{Dispute, DisputeRuling, DisputeVerdict, SoldResult};
pub use self::entry::{CarriedBundles, EntryKind, LedgerEntry, MemberWork};
pub use self::error::{DisputeError, PaymentError};
pub use self::identity::{IDEMPOTENCY_KEY, Repeatable};
pub use self::layer::{COST_MAX, PRICE_LIST, SLICE_COST, order_layer};
pub use self::ledger::{Authorship, Earned, RewardCursor, UnsoldResults};
pub use self::market::{Market, MarketTerms, PriceSource};
pub use self::money::Money;
pub use self::month::{Month, MonthlyBill};
pub use self::operations::{
    AccountSummary, CancelOrder, ListAccounts, ShowAccount, ShowBill, ShowPriceList, ShowStatement,
};
pub use self::order::{Order, carry, within};
pub use self::price_list::{LaneGuest, PriceList, Rates, SignedPriceList, UnitPrice, billed_bytes};
pub use self::purchases::{BookedCharges, PurchaseLog};
pub use self::reward::CreditedBundle;
pub use self::routes::MarketService;
pub use self::settings::{Settings, Storefront};
pub use self::statement::{AccountStatement, SignedStatement};

#[cfg(test)]
mod tests;
