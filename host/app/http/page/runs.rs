//! The lists of runs, and the documents and files of single runs.

mod scope;
mod hours;
mod list;
mod output;
mod proof;
mod kept;
pub mod sessions;
mod run;
mod active;
mod pack;

use axum::Router;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Path, Query, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use axum::routing::get;
use compute_base::text::{explained, printable};
use compute_interface::log::Routes as _;
use compute_interface::page::{Document, PageFrame, respond};
use compute_interface::problem::HttpProblem;
use compute_tasks::routes::slices::output::open;
use compute_tasks::runs::TaskFile;
use serde::Deserialize;

pub use self::active::render as active;
pub use self::list::{address, list, newest};
pub use self::pack::{PackRequest, RunPack};
pub use self::scope::RunScope;
use crate::http::AppState;

pub fn routes(state: &AppState, frame: PageFrame) -> Router<AppState> {
    let documents = Router::new()
        .at("/runs/{id}", get(run))
        .at("/proofs/{slice_id}", get(run))
        .with_state((state.clone(), frame));
    documents
        .at("/page/run/{id}", get(run_part))
        .at("/page/output/{id}", get(card))
        .at("/runs/{id}/output", get(run_output))
        .at("/runs/{id}/proof", get(run_proof))
}

/// Returns the response to a request whose query is invalid.
pub fn of_query(error: QueryRejection) -> HttpProblem {
    HttpProblem::malformed(explained(&error.body_text()))
}

/// `GET /runs/{id}`, and `GET /proofs/{slice_id}`
async fn run(
    State((state, frame)): State<(AppState, PageFrame)>,
    scope: RunScope,
    Path(id): Path<String>,
) -> Result<Response, HttpProblem> {
    let title = format!("Run {}", printable(&id));
    let page = scope.read(state, move |state, scope| run::page(state, scope, &id));
    let (status, title, body) = match page.await {
        Ok(body) => (StatusCode::OK, title, body),
        Err(problem) if problem.status() == StatusCode::NOT_FOUND => {
            (StatusCode::NOT_FOUND, "No such run".to_owned(), run::not_found())
        }
        Err(problem) => return Err(problem),
    };
    Ok(respond(status, frame(&scope.caller, &Document { title, root: "../", body })))
}

/// `GET /page/run/{id}`
async fn run_part(
    State(state): State<AppState>,
    scope: RunScope,
    Path(id): Path<String>,
) -> Result<Response, HttpProblem> {
    let part = scope.read(state, move |state, scope| run::part(state, scope, &id));
    Ok(respond(StatusCode::OK, part.await?))
}

/// `GET /page/output/{id}`
async fn card(
    State(state): State<AppState>,
    scope: RunScope,
    Path(id): Path<String>,
) -> Result<Response, HttpProblem> {
    let card = scope.read(state, move |state, scope| output::card(&state.slices, scope, &id));
    Ok(respond(StatusCode::OK, card.await?))
}

#[derive(Deserialize)]
struct OutputQuery {
    /// The number of a file in a tree, whose name need not be text.
    file: Option<usize>,
}

/// `GET /runs/{id}/output`
async fn run_output(
    State(state): State<AppState>,
    scope: RunScope,
    Path(id): Path<String>,
    query: Result<Query<OutputQuery>, QueryRejection>,
    headers: HeaderMap,
) -> Result<Response, HttpProblem> {
    let Query(OutputQuery { file }) = query.map_err(of_query)?;
    let response = scope.read(state, move |state, scope| match file {
        Some(number) => output::respond_with_file(&state.slices, scope, &id, number, &headers),
        None => output::respond(&state.slices, scope, &id, &headers),
    });
    response.await
}

/// `GET /runs/{id}/proof`
async fn run_proof(
    State(state): State<AppState>,
    scope: RunScope,
    Path(id): Path<String>,
) -> Result<Response, HttpProblem> {
    let proof = scope
        .read(state, move |state, scope| open(&state.slices, &scope.tenant, &id, TaskFile::Proof));
    proof.await?.respond(&HeaderMap::new())
}
