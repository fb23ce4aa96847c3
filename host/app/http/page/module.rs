//! The page of one module, and the name of a dropped one.

use axum::Json;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::Response;
use compute_base::blocking::blocking;
use compute_base::text::printable;
use compute_commands::guest::default_name;
use compute_commands::report::{facts, refusal_messages};
use compute_interface::access::Permission;
use compute_interface::auth::Caller;
use compute_interface::figures::ago;
use compute_interface::page::{Document, empty, heading, respond};
use compute_interface::problem::HttpProblem;
use compute_interface::query::Parameters;
use compute_jobs::modules::{CompilerPermit, ModuleKey, ModuleName, StoredError};
use compute_sandbox::{GateLimits, GateReport};
use compute_tasks::problems::of_module;
use maud::{Html, html};
use serde::Deserialize;
use serde_json::{Value, json};
use utoipa::IntoParams;

use super::frame::frame;
use super::navigation::UiPage;
use crate::http::AppState;

/// `GET /modules/{module}`
pub async fn page(
    State(state): State<AppState>,
    caller: Caller,
    Path(key): Path<String>,
) -> Response {
    let (status, document) = match load(state.clone(), caller.clone(), &key).await {
        Ok(document) => (StatusCode::OK, document),
        Err(problem) => {
            let reason = html! { (printable(problem.detail())) "." };
            let body =
                html! { (heading("Module", "")) (empty("This page cannot be shown", &reason)) };
            (problem.status(), Document { title: "Module".to_owned(), root: "../", body })
        }
    };
    respond(status, frame(&state, &caller, UiPage::Modules, &document))
}

async fn load(state: AppState, caller: Caller, key: &str) -> Result<Document, HttpProblem> {
    caller.require(Permission::Run).or_else(|_| caller.require(Permission::Upload))?;
    let key = key.parse::<ModuleKey>().map_err(|why| HttpProblem::malformed(why.to_string()))?;
    // The gate reads the module in a compiler's confined process.
    let turn = state.slices.runner.modules().compiler_permit(&caller.tenant).await;
    let turn = turn.map_err(|error| of_module(&error))?;
    blocking(move || render(&state, &caller, &key, &turn)).await?
}

fn render(
    state: &AppState,
    caller: &Caller,
    key: &ModuleKey,
    turn: &CompilerPermit,
) -> Result<Document, HttpProblem> {
    let view = state.slices.modules_of(caller)?;
    let digest = view.find(key)?;
    let record = view.record(&digest)?;
    let names = view.names_of(&digest)?;
    let names: Vec<&str> = names.iter().map(ModuleName::as_str).collect();
    let found = state.slices.runner.modules().report(turn, &view.stored.read(&digest)?);
    let (report, limits) = found.map_err(|error| of_module(&error))?;
    let digest = digest.to_string();
    let name = names.first().copied().unwrap_or(&digest[..16]);
    let adders: Vec<&str> = record.adders().map(String::as_str).collect();
    let title = format!("Module {name}");
    let body = html! {
        (heading(&title, ""))
        p .purpose {
            "Added " (ago(record.added_unix_ms, state.slices.now_ms()))
            ", by " (printable(&adders.join(", "))) "."
            @if names.len() > 1 { " Its other names: " (names[1..].join(", ")) "." }
        }
        p .actions.scripted {
            @if caller.may(Permission::Run) {
                a #run .button
                    href={ "../?module=" (names.first().copied().unwrap_or(&digest)) } { "Run" }
            }
            button type="button" data-download={ "/v1/modules/" (digest) }
                data-accept="application/wasm" data-file={ (name) ".wasm" } { "Save" }
        }
        (findings(&report, limits))
    };
    Ok(Document { title, root: "../", body })
}

fn findings(report: &GateReport, limits: &GateLimits) -> Html {
    let mut facts = facts(report, limits);
    facts.extend(report.functions.iter().map(|function| ("function", function.clone())));
    facts.sort_by_key(|(label, _)| *label == "digest");
    html! {
        h2 { "What the gate found" }
        @if report.refusals.is_empty() {
            p { span .badge.good { "admitted" } }
        } @else {
            p { span .badge.bad { "refused" } }
        }
        @for (_, message) in refusal_messages(report) {
            p .bad { (printable(&message)) }
        }
        @for import in &report.missing_imports {
            p { "The node does not provide " code { (printable(import)) } "; a call of it traps." }
        }
        dl #findings .facts.panel {
            @for (label, value) in facts {
                dt { (label) @if label == "nearest" { " limits" } }
                dd { (printable(&value)) }
            }
        }
    }
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct NamingQuery {
    /// The name of the dropped file.
    file: String,
    /// The name that the user has typed.
    #[param(value_type = Option<String>)]
    name: Option<ModuleName>,
}

/// `GET /page/module-name`: the `name` of a dropped module with its current `holder`, or the
/// `reason` why it gets none.
pub async fn name(
    State(state): State<AppState>,
    caller: Caller,
    Parameters(NamingQuery { file, name }): Parameters<NamingQuery>,
) -> Result<Json<Value>, HttpProblem> {
    caller.require(Permission::Upload)?;
    let name = match name.map_or_else(|| default_name(&file), Ok) {
        Ok(name) => name,
        Err(reason) => return Ok(Json(json!({ "reason": reason }))),
    };
    let tenant = caller.tenant.clone();
    let service = state.slices.clone();
    let key = ModuleKey::Name(name.clone());
    let find = move || service.modules_of(&caller)?.find(&key);
    match state.pools.on_disk(&tenant, find).await? {
        Ok(holder) => Ok(Json(json!({ "name": name, "holder": holder }))),
        Err(StoredError::NotFound(_)) => Ok(Json(json!({ "name": name }))),
        Err(error) => Err(error.into()),
    }
}
