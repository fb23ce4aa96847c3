//! Routes of slices and modules.
//!
//! * `modules`, `upload` and `recordings` are the API for authors.
//! * `assets`, `slices`, `runs` and `withdrawn` are the API for them and for buyers.
//! * `schema` has the JSON bodies.

pub mod schema;
pub mod remedy;
pub mod policy;
mod modules;
mod upload;
mod recordings;
mod runs;
pub mod slices;
mod assets;
mod withdrawn;
mod batch;

use axum::Router;
use axum::routing::{any, get, post};
use compute_interface::event_stream::LongOperation as _;
use compute_interface::log::Routes as _;
use compute_interface::operation::Operation as _;
use compute_interface::schema::{SliceIdSchema, TaskIdSchema};
use compute_jobs::modules as stored;
use compute_runner::ReportBacklog;
use compute_runner::batch::BatchRequest;
use utoipa::OpenApi;

use self::schema::{ReferenceWorkloadSchema, TaskBody};
use self::slices::{events, handler, output, tasks};
use crate::recordings::ShowRecording;
use crate::runs::{CancelRun, ListRuns, MarkRun, RetryRun, ShowRun};
use crate::service::SliceService;

/// OpenAPI description of the routes.
#[derive(OpenApi)]
#[openapi(
    paths(
        modules::list,
        upload::add,
        modules::show,
        modules::roll_back,
        modules::remove,
        modules::prune,
        recordings::start,
        recordings::show,
        recordings::stop,
        recordings::input,
        assets::add,
        assets::find,
        slices::run,
        tasks::status,
        tasks::cancel,
        tasks::retry,
        events::events,
        runs::list,
        runs::show,
        runs::cancel,
        runs::retry,
        runs::mark,
        output::input,
        output::log,
        output::output,
        output::proof,
        slices::proof,
        withdrawn::select,
    ),
    components(schemas(ReferenceWorkloadSchema, SliceIdSchema, TaskBody, TaskIdSchema))
)]
pub struct SliceApi;

impl SliceService {
    /// Returns the routes for everybody with the required permissions.
    pub fn routes(self) -> Router {
        Router::new()
            .at(
                "/v1/modules",
                get(modules::list).post(upload::add).put(upload::add).delete(modules::prune),
            )
            .at("/v1/modules/{module}", get(modules::show).delete(modules::remove))
            .at("/v1/modules/{module}/rollback", post(modules::roll_back))
            .at(
                ShowRecording::PATH,
                get(recordings::show).put(recordings::start).delete(recordings::stop),
            )
            .at("/v1/modules/{module}/recording/{input}", get(recordings::input))
            .at("/v1/assets/{digest}", get(assets::find).put(assets::add))
            .at("/v1/slices", post(slices::run).put(slices::run))
            .at("/v1/slices/{task}", get(tasks::status))
            .at("/v1/slices/{task}/cancel", post(tasks::cancel))
            .at("/v1/slices/{task}/retry", post(tasks::retry))
            .at("/v1/slices/{task}/events", get(events::events))
            .at(ListRuns::PATH, get(runs::list))
            .at(ShowRun::PATH, get(runs::show))
            .at(CancelRun::PATH, post(runs::cancel))
            .at(RetryRun::PATH, post(runs::retry))
            .at(MarkRun::PATH, post(runs::mark))
            .at("/v1/runs/{id}/input", get(output::input))
            .at("/v1/runs/{id}/log", get(output::log))
            .at("/v1/runs/{id}/output", get(output::output))
            .at("/v1/runs/{id}/proof", get(output::proof))
            .at("/v1/proofs/{slice_id}", get(slices::proof))
            .at("/v1/withdrawn", post(withdrawn::select))
            .at("/handlers/{module}", any(handler::call))
            .at("/handlers/{module}/", any(handler::call))
            .at("/handlers/{module}/{*path}", any(handler::call))
            .with_state(self)
    }

    /// Returns the routes for the commands of the node's owner.
    pub fn owner_routes(self) -> Router {
        let modules = stored::commands::owner_routes(self.runner.modules().clone());
        Router::new()
            .at(BatchRequest::PATH, post(batch::execute))
            .at(ReportBacklog::PATH, post(batch::note_backlog))
            .with_state(self)
            .merge(modules)
    }
}
