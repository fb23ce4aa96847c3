//! Parts of the web UI about slices, runs and modules, and the documents about single runs.
//!
//! maud escapes untrusted text, and [`printable`] escapes bidirectional control characters.
//!
//! [`printable`]: crate::base::text::printable

mod hours;
pub mod runs;
mod output;
mod proof;
mod run;
pub mod slices;
pub mod form;
pub mod modules;
mod verify;
mod buyer;
pub mod pack;

use axum::Router;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use axum::routing::get;
use compute_interface::auth::Caller;
use compute_interface::log::Routes as _;
use compute_interface::page::{Document, PageFrame, respond};
use compute_interface::problem::HttpProblem;

use crate::base::text::{explained, printable};
use crate::routes::slices::output::EndedRun;
use crate::service::SliceService;

/// The documents about runs.
#[derive(Clone)]
struct RunDocuments {
    service: SliceService,
    frame: PageFrame,
}

impl SliceService {
    /// Returns the routes of the documents about single runs, and of the verifier.
    pub fn page_routes(self, frame: PageFrame) -> Router {
        let documents = Router::new()
            .at("/runs/{id}", get(run))
            .at("/proofs/{slice_id}", get(run))
            .with_state(RunDocuments { service: self.clone(), frame });
        Router::new()
            .at("/page/run/{id}", get(run_part))
            .at("/runs/{id}/output", get(run_output))
            .at("/runs/{id}/page", get(run_for_buyer))
            .at("/verify", get(verify::verify))
            .with_state(self)
            .merge(documents)
    }
}

/// Returns the response to a request whose query is invalid.
fn of_query(error: QueryRejection) -> HttpProblem {
    HttpProblem::malformed(explained(&error.body_text()))
}

/// `GET /runs/{id}`, and `GET /proofs/{slice_id}`
async fn run(
    State(RunDocuments { service, frame }): State<RunDocuments>,
    caller: Caller,
    Path(id): Path<String>,
) -> Result<Response, HttpProblem> {
    let name = id.clone();
    let page = service.read_for(&caller, move |service, tenant| run::page(service, tenant, &name));
    let (status, title, body) = match page.await? {
        Ok(body) => (StatusCode::OK, format!("Run {}", printable(&id)), body),
        Err(problem) if problem.status() == StatusCode::NOT_FOUND => {
            (StatusCode::NOT_FOUND, "No such run".to_owned(), run::not_found())
        }
        Err(problem) => return Err(problem),
    };
    Ok(respond(status, frame(&caller, &Document { title, root: "../", body })))
}

/// `GET /page/run/{id}`
async fn run_part(
    State(service): State<SliceService>,
    caller: Caller,
    Path(id): Path<String>,
) -> Result<Response, HttpProblem> {
    let part = service.read_for(&caller, move |service, tenant| run::part(service, tenant, &id));
    Ok(respond(StatusCode::OK, part.await??))
}

/// `GET /runs/{id}/page`
async fn run_for_buyer(
    State(service): State<SliceService>,
    caller: Caller,
    Path(id): Path<String>,
) -> Result<Response, HttpProblem> {
    service.read_for(&caller, move |service, tenant| buyer::page(service, tenant, &id)).await?
}

/// `GET /runs/{id}/output`
async fn run_output(
    State(service): State<SliceService>,
    caller: Caller,
    Path(id): Path<String>,
    headers: HeaderMap,
) -> Result<Response, HttpProblem> {
    let response = service.read_for(&caller, move |service, tenant| {
        let run = EndedRun::find(service, tenant, &id)?;
        output::respond(run.output.blake3, run.read(service, tenant)?, &headers)
    });
    response.await?
}
