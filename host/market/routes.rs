//! Routes of the market: the price list, accounts, statements, and the operator's entries.

use std::sync::Arc;

use axum::extract::{Path, Request, State};
use axum::http::header::{ACCEPT, CONTENT_TYPE};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse as _, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use compute_base::key::{Keyring, Signer};
use compute_base::text::explained;
use compute_base::time::system_clock;
use compute_interface::access::Permission;
use compute_interface::auth::Caller;
use compute_interface::disk::of_storage;
use compute_interface::log::Routes as _;
use compute_interface::negotiate;
use compute_interface::operation::Operation as _;
use compute_interface::pools::ServicePools;
use compute_interface::problem::HttpProblem;
use compute_interface::query::Parameters;
use compute_interface::spool::BodySpool;
use serde::de::DeserializeOwned;
use utoipa::OpenApi;

use super::account::Account;
use super::entry::KEY_LIFETIME_MS;
use super::error::TransferError;
use super::identity::StandInKeys;
use super::market::Market;
use super::month::{Month, MonthlyBill, MonthlySums};
use super::operations::{
    AccountSummary, CancelOrder, CancelledOrder, ListAccounts, ListRotations, RecordTransfer,
    RecordedTransfer, ReverseTransfer, ShowAccount, ShowBill, ShowPriceList, ShowStatement,
};
use super::price_list::{PriceList, SignedPriceList};
use super::statement::{SignedStatement, bill_as_csv, marked, to_csv};

const CSV: &str = "text/csv";

/// Longest body of an entry, with each character of its reference escaped.
const ENTRY_BYTES_MAX: u64 = 4 << 10;

/// The market of a node, and what its routes need. Their description is its `OpenApi`.
#[derive(Clone, OpenApi)]
#[openapi(paths(
    price_list, account, statement, bill, rotations, cancel, accounts, record, reverse
))]
pub struct MarketService {
    pub market: Arc<Market>,
    pub signer: Arc<Signer>,
    pub(crate) keyring: Keyring,
    pub(crate) pools: ServicePools,
    pub(crate) stand_ins: StandInKeys,
}

impl MarketService {
    pub fn new(
        market: Arc<Market>,
        signer: Arc<Signer>,
        keyring: Keyring,
        pools: ServicePools,
    ) -> Self {
        Self { market, signer, keyring, pools, stand_ins: StandInKeys::default() }
    }

    pub fn routes(self) -> Router {
        Router::new()
            .at(ShowPriceList::PATH, get(price_list))
            .at(ShowAccount::PATH, get(account))
            .at(ShowStatement::PATH, get(statement))
            .at(ShowBill::PATH, get(bill))
            .at(ListRotations::PATH, get(rotations))
            .at(CancelOrder::PATH, post(cancel))
            .at(ReverseTransfer::PATH, post(reverse))
            .at(ListAccounts::PATH, get(accounts))
            .at(RecordTransfer::PATH, post(record))
            .with_state(self)
    }

    /// Returns the account that the caller has named and may read, or else its own.
    fn account(&self, caller: &Caller, named: Option<Account>) -> Result<Account, HttpProblem> {
        caller.require(Permission::Run)?;
        let own = self.market.account_of(&caller.tenant);
        let Some(named) = named.filter(|named| own.as_ref() != Some(named)) else {
            let detail = "the caller has no account, and pays nothing; name an account";
            return own.ok_or_else(|| HttpProblem::new(404, "no_such_account", detail));
        };
        caller.require(Permission::Admin)?;
        match self.market.accounts().contains(&named) {
            true => Ok(named),
            false => Err(TransferError::NoSuchAccount(named).into()),
        }
    }

    fn summary(&self, account: Account) -> AccountSummary {
        let (unit, books) = (self.market.unit(), self.market.ledger.lock());
        let book = books.accounts.get(&account);
        let figures = book.map(|book| (book.last.balance, book.held, book.used, book.last.entries));
        let (balance, held, used, entries) = figures.unwrap_or_default();
        let key_lifetime_seconds = KEY_LIFETIME_MS / 1_000;
        AccountSummary { account, unit, balance, held, used, entries, key_lifetime_seconds }
    }

    /// Reads an entry of the operator, and records it with `record`, which returns whether it is
    /// new, and its account.
    async fn record<T: DeserializeOwned + Send + 'static>(
        self,
        caller: &Caller,
        request: Request,
        record: impl FnOnce(&Market, T) -> Result<(bool, Account), TransferError> + Send + 'static,
    ) -> Result<(StatusCode, Json<RecordedTransfer>), HttpProblem> {
        caller.require(Permission::Admin)?;
        negotiate::check_content_type(request.headers(), &[negotiate::JSON])?;
        let pools = self.pools.clone();
        let owner = &caller.tenant;
        let spool = BodySpool { pools: &pools, owner, bytes_max: ENTRY_BYTES_MAX };
        let body = spool.collect(request, &mut pools.memory_of(owner)?).await?;
        let entry = serde_json::from_slice(&body)
            .map_err(|error| HttpProblem::malformed(explained(&error.to_string())))?;
        let response = pools.on_disk(owner, move || {
            let (new, account) = record(&self.market, entry)?;
            let status = if new { StatusCode::CREATED } else { StatusCode::OK };
            Ok((status, Json(RecordedTransfer { new, account: self.summary(account) })))
        });
        response.await?
    }
}

/// Shows the signed price list.
#[utoipa::path(
    get, path = "/v1/price-list", operation_id = "showPriceList",
    responses(
        (status = 200, body = SignedPriceList, description = "The current prices of this node."),
        (status = 404, description = "This node does not charge."),
    ),
)]
async fn price_list(
    State(service): State<MarketService>,
    caller: Caller,
) -> Result<Json<SignedPriceList>, HttpProblem> {
    caller.require(Permission::Run)?;
    let is_free = || HttpProblem::new(404, "no_price_list", "this node does not charge");
    let list = service.market.price_list().ok_or_else(is_free)?;
    Ok(Json(SignedPriceList::of(PriceList::clone(&list), &service.signer.key())))
}

/// Shows the balance of an account.
#[utoipa::path(
    get, path = "/v1/account", operation_id = "showAccount", params(ShowAccount),
    responses(
        (status = 200, body = AccountSummary, description = "The state of the account."),
        (status = 404, description = "There is no such account."),
        (status = 422, description = "A parameter is invalid or unknown."),
    ),
)]
async fn account(
    State(service): State<MarketService>,
    caller: Caller,
    Parameters(ShowAccount { account }): Parameters<ShowAccount>,
) -> Result<Json<AccountSummary>, HttpProblem> {
    Ok(Json(service.summary(service.account(&caller, account)?)))
}

/// Shows a signed statement of an account.
#[utoipa::path(
    get, path = "/v1/account/statement", operation_id = "showStatement", params(ShowStatement),
    responses(
        (status = 200, description = "Up to 2,000 entries; as CSV for `Accept: text/csv`.",
            content((SignedStatement = "application/json"), (String = "text/csv"))),
        (status = 404, description = "There is no such account."),
        (status = 422, description = "A parameter is invalid or unknown."),
    ),
)]
async fn statement(
    State(service): State<MarketService>,
    caller: Caller,
    Parameters(ShowStatement { account, after, dated }): Parameters<ShowStatement>,
    headers: HeaderMap,
) -> Result<Response, HttpProblem> {
    let account = service.account(&caller, account)?;
    let MarketService { market, signer, pools, .. } = service;
    let response = pools.on_disk(&caller.tenant, move || {
        let statement = market.statement(account, after.unwrap_or(0).into());
        let mut statement = statement.map_err(|error| of_storage("store", &error))?;
        statement.issued_unix_ms.take_if(|_| dated != Some(true));
        match wants_csv(&headers) {
            true => csv_response(to_csv(&statement, true).map(marked)),
            false => Ok(Json(SignedStatement::of(statement, &signer.key())).into_response()),
        }
    });
    response.await?
}

/// Shows a month of a customer, by kind of work and token.
#[utoipa::path(
    get, path = "/v1/account/bill", operation_id = "showBill", params(ShowBill),
    responses(
        (status = 200, description = "The sums, in cents; as CSV for `Accept: text/csv`.",
            content((MonthlyBill = "application/json"), (String = "text/csv"))),
        (status = 404, description = "There is no such account of a customer."),
        (status = 422, description = "A parameter is invalid or unknown."),
    ),
)]
async fn bill(
    State(service): State<MarketService>,
    caller: Caller,
    Parameters(ShowBill { account, month }): Parameters<ShowBill>,
    headers: HeaderMap,
) -> Result<Response, HttpProblem> {
    let account = service.account(&caller, account)?;
    if !matches!(account, Account::Buyer(_)) {
        let detail = format!("`{account}` is no customer, and has only a statement");
        return Err(HttpProblem::new(404, "no_such_account", detail));
    }
    let month = month.unwrap_or_else(|| Month::at(system_clock()));
    let unit = service.market.unit();
    let bill = match service.market.ledger.lock().accounts.get(&account) {
        Some(book) => book.months.bill(account, unit, month),
        None => MonthlySums::default().bill(account, unit, month),
    };
    if wants_csv(&headers) {
        csv_response(bill_as_csv(&bill))
    } else {
        Ok(Json(bill).into_response())
    }
}

fn wants_csv(headers: &HeaderMap) -> bool {
    headers.get(ACCEPT).is_some_and(|types| types.as_bytes().starts_with(CSV.as_bytes()))
}

fn csv_response(rows: csv::Result<Vec<u8>>) -> Result<Response, HttpProblem> {
    let rows = rows.map_err(|error| HttpProblem::internal(error.to_string()))?;
    Ok(([(CONTENT_TYPE, "text/csv; charset=utf-8")], rows).into_response())
}

/// Lists the rotations of this node's key.
#[utoipa::path(
    get, path = "/v1/key-rotations", operation_id = "listRotations",
    responses((status = 200, body = Vec<String>,
        description = "For each former key, the statement that it and its successor have signed.")),
)]
async fn rotations(
    State(MarketService { keyring, pools, .. }): State<MarketService>,
    caller: Caller,
) -> Result<Json<Vec<String>>, HttpProblem> {
    caller.require(Permission::Run)?;
    let former = pools.on_disk(&caller.tenant, move || keyring.former()).await?;
    let former = former.map_err(|error| HttpProblem::of_host("key", &error))?;
    Ok(Json(former.iter().map(|retired| retired.rotation.to_text()).collect()))
}

/// Cancels the run of a paid request, which would otherwise outlive its connection.
#[utoipa::path(
    post, path = "/v1/orders/{key}/cancel", operation_id = "cancelOrder",
    params(("key" = String, Path, description = "The `Idempotency-Key`, percent-encoded.")),
    responses((status = 200, body = CancelledOrder, description = "No run of this key goes on.")),
)]
async fn cancel(
    State(service): State<MarketService>,
    caller: Caller,
    Path(key): Path<String>,
) -> Result<Json<CancelledOrder>, HttpProblem> {
    caller.require(Permission::Run)?;
    let id = format!("{}/{key}", caller.tenant.token().unwrap_or_default());
    Ok(Json(CancelledOrder { cancelled: service.market.keys.cancel(&id) }))
}

/// Lists all accounts of this node.
#[utoipa::path(
    get, path = "/v1/accounts", operation_id = "listAccounts",
    responses(
        (status = 200, body = Vec<AccountSummary>, description = "The state of each account."),
        (status = 403, description = "The token lacks the permission `admin`."),
    ),
)]
async fn accounts(
    State(service): State<MarketService>,
    caller: Caller,
) -> Result<Json<Vec<AccountSummary>>, HttpProblem> {
    caller.require(Permission::Admin)?;
    let accounts = service.market.accounts().into_iter();
    Ok(Json(accounts.map(|account| service.summary(account)).collect()))
}

/// Records a deposit, a payout or a refund.
#[utoipa::path(
    post, path = "/v1/accounts/entries", operation_id = "recordTransfer",
    request_body = RecordTransfer,
    responses(
        (status = 200, body = RecordedTransfer, description = "The entry was recorded before."),
        (status = 201, body = RecordedTransfer, description = "The entry is on disk."),
        (status = 403, description = "The token lacks the permission `admin`."),
        (status = 404, description = "There is no such account."),
        (status = 409, description = "The reference has another amount, a payout is more than \
            the account has, or a refund is more than its charges."),
        (status = 413, description = "The body is longer than 4 KiB."),
        (status = 422, description = "The entry is not valid."),
        (status = 507, description = "The disk has too little free space."),
    ),
)]
async fn record(
    State(service): State<MarketService>,
    caller: Caller,
    request: Request,
) -> Result<(StatusCode, Json<RecordedTransfer>), HttpProblem> {
    let transfer = |market: &Market, entry: RecordTransfer| {
        let RecordTransfer { kind, account, amount, reference } = entry;
        Ok((market.transfer(kind.into(), &account, amount, &reference)?, account))
    };
    service.record(&caller, request, transfer).await
}

/// Reverses a deposit, a payout or a refund.
#[utoipa::path(
    post, path = "/v1/accounts/reversals", operation_id = "reverseTransfer",
    request_body = ReverseTransfer,
    responses(
        (status = 200, body = RecordedTransfer, description = "The entry was reversed before."),
        (status = 201, body = RecordedTransfer, description = "The reversal is on disk."),
        (status = 403, description = "The token lacks the permission `admin`."),
        (status = 404, description = "The account has no entry of this kind with this reference."),
        (status = 413, description = "The body is longer than 4 KiB."),
        (status = 422, description = "The body is not valid."),
        (status = 507, description = "The disk has too little free space."),
    ),
)]
async fn reverse(
    State(service): State<MarketService>,
    caller: Caller,
    request: Request,
) -> Result<(StatusCode, Json<RecordedTransfer>), HttpProblem> {
    let reverse = |market: &Market, entry: ReverseTransfer| {
        let ReverseTransfer { kind, account, reference } = entry;
        Ok((market.reverse(kind.into(), &account, &reference)?, account))
    };
    service.record(&caller, request, reverse).await
}
