//! The page that lists and revokes tokens, for admins.

use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use compute_base::program;
use compute_interface::access::{Expiry, Permission};
use compute_interface::auth::Caller;
use compute_interface::page::TableColumn::Text;
use compute_interface::page::{empty, table};
use compute_interface::problem::HttpProblem;
use compute_interface::query::Parameters;
use maud::{Html, html};
use serde::Deserialize;
use utoipa::IntoParams;

use crate::config::TokenEntry;
use crate::http::AppState;

/// The tokens of a serving node.
pub trait TokenRegistry: Send + Sync {
    fn list(&self) -> anyhow::Result<Vec<(String, TokenEntry)>>;
    /// Adds a customer, and returns the secret of its token.
    fn invite(&self, name: &str) -> anyhow::Result<String>;
    /// Revokes a token at once and permanently.
    fn revoke(&self, name: &str) -> anyhow::Result<()>;
}

pub fn registry(state: &AppState) -> Result<Arc<dyn TokenRegistry>, HttpProblem> {
    state.tokens.clone().ok_or_else(|| HttpProblem::internal("this node does not serve"))
}

pub fn render(state: &AppState, caller: &Caller) -> Result<Html, HttpProblem> {
    let tokens = registry(state)?.list().map_err(|error| HttpProblem::of_host("store", &error))?;
    let create = html! {
        "Create a token with "
        code { (program::name()) " token new NAME --permission "
            @if tokens.is_empty() { "admin" } @else { "run" } " --save" } "."
    };
    if tokens.is_empty() {
        let hint = html! { "Only you and root can open these pages. " (create) };
        return Ok(empty("No tokens yet", &hint));
    }
    let columns = ["Token", "Permissions", "Account", "Validity", "Action"].map(Text);
    let rows = tokens.iter().map(|(name, entry)| row(name, entry, caller));
    Ok(html! { (table("The tokens in the config", columns, rows)) p .note { (create) } })
}

fn row(name: &str, entry: &TokenEntry, caller: &Caller) -> [Html; 5] {
    let permissions: Vec<&str> = entry.permissions.iter().map(|one| one.name()).collect();
    let validity = match entry.expires {
        None => html! { "unlimited" },
        Some(Expiry::REVOKED) => html! { span .badge.bad { "revoked" } },
        Some(end) if end.has_passed() => html! { span .bad { "expired " (end) } },
        Some(end) => html! { "until " (end) },
    };
    let action = html! {
        @if caller.tenant.token() == Some(name) {
            span .note { "your token" }
        } @else if !entry.expires.is_some_and(Expiry::has_passed) {
            button .link.scripted type="button" aria-label={ "Revoke " (name) }
                data-post={ "/tokens/revoke?name=" (name) }
                data-confirm={ "Revoke " (name) " permanently, and cancel its tasks?" } { "Revoke" }
        }
    };
    [
        html! { a href={ "runs?token=" (name) } { (name) } },
        html! { (permissions.join(", ")) },
        html! { (entry.account.as_deref().unwrap_or("none")) },
        validity,
        action,
    ]
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct RevokedName {
    name: String,
}

/// `POST /tokens/revoke`
pub async fn revoke(
    State(state): State<AppState>,
    caller: Caller,
    Parameters(RevokedName { name }): Parameters<RevokedName>,
) -> Result<Json<String>, HttpProblem> {
    caller.require(Permission::Admin)?;
    if caller.tenant.token() == Some(&name) {
        let detail = "revoking your own token would lock you out; use `node token revoke`";
        return Err(HttpProblem::malformed(detail));
    }
    let tokens = registry(&state)?;
    let revoke = move || tokens.revoke(&name).map(|()| name);
    let revoked = state.pools.on_disk(&caller.tenant, revoke).await?;
    let name = revoked.map_err(|error| HttpProblem::malformed(format!("{error:#}")))?;
    tracing::info!("{} revoked the token {name}", caller.name());
    Ok(Json(format!("The token {name} is revoked.")))
}
