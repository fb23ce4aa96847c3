//! `AccountReader`: accounts and statements for the pages. The reader calls the routes of the
//! market as the caller, so a page shows no more than the API gives to the same token.

use axum::Extension;
use compute_interface::auth::Caller;
use compute_interface::client::{ApiError, NodeClient};
use compute_interface::problem::HttpProblem;
use compute_market::{
    Account, AccountStatement, AccountSummary, ListAccounts, Month, MonthlyBill, ShowAccount,
    ShowBill, ShowStatement,
};

use crate::http::AppState;

pub struct AccountReader(NodeClient);

impl AccountReader {
    pub fn new(state: &AppState, caller: &Caller) -> Self {
        Self(NodeClient::InProcess(state.market.clone().routes().layer(Extension(caller.clone()))))
    }

    /// Returns the named account, or else the caller's own.
    pub async fn account(&self, account: Option<Account>) -> Result<AccountSummary, HttpProblem> {
        self.0.call(&ShowAccount { account }).await.map_err(of_refusal)
    }

    pub async fn accounts(&self) -> Result<Vec<AccountSummary>, HttpProblem> {
        self.0.call(&ListAccounts {}).await.map_err(of_refusal)
    }

    /// Returns some of the entries that follow the first `after`.
    pub async fn statement(
        &self,
        account: &Account,
        after: u64,
    ) -> Result<AccountStatement, HttpProblem> {
        let after = Some(u32::try_from(after).unwrap_or(u32::MAX));
        let request = ShowStatement { account: Some(account.clone()), after, dated: None };
        Ok(self.0.call(&request).await.map_err(of_refusal)?.statement)
    }

    pub async fn bill(
        &self,
        account: &Account,
        month: Option<Month>,
    ) -> Result<MonthlyBill, HttpProblem> {
        self.0.call(&ShowBill { account: Some(account.clone()), month }).await.map_err(of_refusal)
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
