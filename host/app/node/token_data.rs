//! `TokenDataService`: shows and removes all that a node keeps under the name of a token.

use std::sync::Arc;
use std::time::{Duration, Instant};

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
use compute_market::Market;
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
    /// With its unit; `None` unless the token has an account with entries.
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
        let TenantData { tasks, proofs, modules } = self.stored;
        let all =
            [(tasks, "task"), (proofs, "proof"), (modules, "module"), (self.sessions, "session")];
        let present = all.into_iter().filter(|(count, _)| *count > 0);
        let counts = Vec::from_iter(present.map(|(count, noun)| counted(count as u64, noun)));
        (!counts.is_empty()).then(|| counts.join(", "))
    }

    /// Says what a new token of this name gets.
    pub fn inheritance(&self, name: &str) -> Vec<String> {
        let of_stores = self.counts().map(|counts| {
            format!(
                "`{name}` inherits from an earlier token of this name: {counts}, with their \
                outputs. For another holder, run `node token forget {name}`, and create it again"
            )
        });
        let of_ledger = self.balance.as_ref().map(|balance| {
            format!("`{name}` gets an account that has statements, and a balance of {balance}")
        });
        of_stores.into_iter().chain(of_ledger).collect()
    }
}

impl TokenDataService {
    pub fn owner_routes(self) -> Router {
        Router::new().at(PATH, get(show).delete(forget)).with_state(self)
    }

    /// Reads the disk.
    pub fn data_of(&self, tenant: &Tenant) -> anyhow::Result<TokenData> {
        let with_unit = |balance| format!("{balance} {}", self.market.unit());
        Ok(TokenData {
            stored: self.slices.data_of(tenant)?,
            sessions: self.agents.count_sessions(tenant),
            balance: self.market.balance_of(tenant).map(with_unit),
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
