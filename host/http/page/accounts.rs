//! `AccountReader`: accounts and statements for the pages. The reader calls the routes of the
//! market as the caller, so a page shows no more than the API gives to the same token.

use axum::Extension;
use compute_market::{Account, Money};
use serde::{Deserialize, Serialize};

use crate::http::AppState;
use crate::interface::auth::Caller;
use crate::interface::client::{ApiError, NodeClient};
use crate::interface::operation::Operation;
use crate::interface::problem::HttpProblem;

pub struct AccountReader(NodeClient);

/// The state of an account.
#[derive(Deserialize)]
pub struct AccountFigures {
    pub account: Account,
    pub unit: String,
    pub balance: Money,
    pub held: Money,
    pub used: Money,
    pub entries: u64,
}

/// Consecutive entries of an account.
#[derive(Deserialize)]
pub struct StatementLines {
    pub opening: OpeningBalance,
    pub entries: Vec<StatementLine>,
}

#[derive(Deserialize)]
pub struct OpeningBalance {
    pub balance: Money,
}

/// An entry of any kind.
#[derive(Deserialize)]
pub struct StatementLine {
    pub time_unix_ms: u64,
    pub kind: String,
    pub from: Account,
    pub amount: Money,
    pub reference: Option<String>,
    pub run: Option<StatementRun>,
}

#[derive(Deserialize)]
pub struct StatementRun {
    pub token: String,
    pub slice_id: String,
    pub lane: String,
}

impl StatementLine {
    /// Returns the change of the balance of `account`, which is one side of the entry.
    pub fn change_of(&self, account: &Account) -> Money {
        if self.from == *account { -self.amount } else { self.amount }
    }
}

#[derive(Serialize)]
struct ReadAccount {
    account: Option<Account>,
}

impl Operation for ReadAccount {
    type Answer = AccountFigures;
    const PATH: &str = "/v1/account";
}

#[derive(Serialize)]
struct ReadAccounts {}

impl Operation for ReadAccounts {
    type Answer = Vec<AccountFigures>;
    const PATH: &str = "/v1/accounts";
}

#[derive(Serialize)]
struct ReadStatement {
    account: Account,
    after: u64,
}

#[derive(Deserialize)]
struct SealedLines {
    statement: StatementLines,
}

impl Operation for ReadStatement {
    type Answer = SealedLines;
    const PATH: &str = "/v1/account/statement";
}

impl AccountReader {
    pub fn new(state: &AppState, caller: &Caller) -> Self {
        Self(NodeClient::InProcess(state.market.clone().routes().layer(Extension(caller.clone()))))
    }

    /// Returns the named account, or else the caller's own.
    pub async fn account(&self, account: Option<Account>) -> Result<AccountFigures, HttpProblem> {
        self.0.call(&ReadAccount { account }).await.map_err(of_refusal)
    }

    pub async fn accounts(&self) -> Result<Vec<AccountFigures>, HttpProblem> {
        self.0.call(&ReadAccounts {}).await.map_err(of_refusal)
    }

    /// Returns some of the entries that follow the first `after`.
    pub async fn statement(
        &self,
        account: &Account,
        after: u64,
    ) -> Result<StatementLines, HttpProblem> {
        let sealed = self.0.call(&ReadStatement { account: account.clone(), after }).await;
        Ok(sealed.map_err(of_refusal)?.statement)
    }
}

fn of_refusal(error: ApiError) -> HttpProblem {
    match error {
        ApiError::Refused(problem) if problem.code == "forbidden" => {
            HttpProblem::new(403, "forbidden", problem.detail)
        }
        ApiError::Refused(problem) if problem.code == "no_such_account" => {
            HttpProblem::new(404, "no_such_account", problem.detail)
        }
        error => HttpProblem::of_host("store", &error),
    }
}
