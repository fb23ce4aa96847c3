//! `TokenDataService`: shows and removes all that a node keeps under the name of a token.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::bail;
use axum::extract::{Path, State};
use axum::http::Method;
use axum::routing::get;
use axum::{Json, Router};
use compute_agents::AgentService;
use compute_interface::figures::counted;
use compute_interface::log::Routes as _;
use compute_interface::operation::Operation;
use compute_interface::problem::HttpProblem;
use compute_jobs::job::Tenant;
use compute_market::{Account, Market};
use compute_tasks::service::SliceService;
use compute_tasks::tenant_data::TenantData;
use serde::{Deserialize, Serialize};
use tokio::task::block_in_place;

const PATH: &str = "/v1/local/tokens/{name}/data";

/// Longest wait for the requests that a token has begun before its revocation.
const REQUESTS_WAIT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Clone)]
pub struct TokenDataService {
    pub slices: SliceService,
    pub agents: AgentService,
    pub market: Arc<Market>,
}

#[derive(Serialize, Deserialize)]
pub struct TokenData {
    #[serde(flatten)]
    stored: TenantData,
    sessions: usize,
    /// Of the account with the token's name, with its unit; `None` unless that has entries.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub balance: Option<String>,
}

#[derive(Serialize)]
pub struct ShowTokenData<'a> {
    #[serde(skip)]
    pub name: &'a str,
}

/// The token must be revoked. The response is what was removed.
#[derive(Serialize)]
pub struct ForgetToken<'a> {
    #[serde(skip)]
    pub name: &'a str,
}

impl Operation for ShowTokenData<'_> {
    type Answer = TokenData;
    const PATH: &'static str = PATH;

    fn name(&self) -> Option<String> {
        Some(self.name.to_owned())
    }
}

impl Operation for ForgetToken<'_> {
    type Answer = TokenData;
    const METHOD: Method = Method::DELETE;
    const PATH: &'static str = PATH;

    fn name(&self) -> Option<String> {
        Some(self.name.to_owned())
    }
}

impl TokenData {
    /// Returns `None` if nothing is stored.
    pub fn counts(&self) -> Option<String> {
        let TenantData { tasks, proofs, modules, handlers, recordings } = self.stored;
        let all = [
            (tasks, "task"),
            (proofs, "proof"),
            (modules, "module"),
            (handlers, "handler configuration"),
            (recordings, "recording"),
            (self.sessions, "session"),
        ];
        let present = all.into_iter().filter(|(count, _)| *count > 0);
        let counts = Vec::from_iter(present.map(|(count, noun)| counted(count as u64, noun)));
        (!counts.is_empty()).then(|| counts.join(", "))
    }

    /// Fails if a new token of this name would get the data of an earlier one.
    pub fn check_new_token(&self, name: &str) -> anyhow::Result<()> {
        let Some(counts) = self.counts() else { return Ok(()) };
        bail!(
            "a new token `{name}` would get the data of the earlier token of this name: {counts}; \
            for the same holder, create it with --renew; for another, choose another name, or run \
            `node token forget {name}` first"
        )
    }

    /// Does the same for a new customer, who would also get the account of this name.
    pub fn check_new_customer(&self, name: &str) -> anyhow::Result<()> {
        let Some(balance) = &self.balance else { return self.check_new_token(name) };
        bail!(
            "the account `{name}` has statements, and a balance of {balance}; for the same \
            customer, run `node token invite {name} --renew`; for another, choose another name"
        )
    }
}

impl TokenDataService {
    pub fn owner_routes(self) -> Router {
        Router::new().at(PATH, get(show).delete(forget)).with_state(self)
    }

    /// Reads the disk.
    pub fn data_of(&self, tenant: &Tenant) -> anyhow::Result<TokenData> {
        let with_unit = |balance| format!("{balance} {}", self.market.unit());
        let account = Account::Buyer(tenant.token().unwrap_or_default().to_owned());
        Ok(TokenData {
            stored: self.slices.data_of(tenant)?,
            sessions: self.agents.count_sessions(tenant),
            balance: self.market.balance_of(&account).map(with_unit),
        })
    }

    async fn forget(&self, tenant: &Tenant) -> anyhow::Result<TokenData> {
        let began = Instant::now();
        self.slices.cancel_tasks_of(tenant).await?;
        while self.slices.works_for(tenant) {
            anyhow::ensure!(
                began.elapsed() < REQUESTS_WAIT,
                "the token is revoked, but one of its requests is still in progress, so nothing is \
                removed yet; repeat the command when it has ended, or restart the node"
            );
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        // An upload may have become a task meanwhile.
        self.slices.cancel_tasks_of(tenant).await?;
        block_in_place(|| {
            let data = self.data_of(tenant)?;
            self.agents.forget(tenant);
            self.slices.forget(tenant)?;
            Ok(data)
        })
    }
}

async fn show(
    State(service): State<TokenDataService>,
    Path(name): Path<String>,
) -> Result<Json<TokenData>, HttpProblem> {
    respond(block_in_place(|| service.data_of(&name.parse()?)))
}

async fn forget(
    State(service): State<TokenDataService>,
    Path(name): Path<String>,
) -> Result<Json<TokenData>, HttpProblem> {
    respond(async { service.forget(&name.parse()?).await }.await)
}

fn respond(data: anyhow::Result<TokenData>) -> Result<Json<TokenData>, HttpProblem> {
    data.map(Json).map_err(|error| HttpProblem::of_host("store", &format!("{error:#}")))
}
