//! `/v1/modules/{module}/recording`: starts and ends the recording of a name, and reads its calls.

use axum::Json;
use axum::extract::{Path, State};
use axum::http::HeaderMap;
use axum::response::Response;
use compute_base::digest::Digest;
use compute_interface::access::Permission;
use compute_interface::auth::Caller;
use compute_interface::negotiate;
use compute_interface::problem::HttpProblem;
use compute_interface::query::Parameters;
use compute_interface::response::{ContentLocation, ImmutableContent};
use compute_interface::schema::{BinarySchema, DigestSchema, NameSchema};
use compute_jobs::job::Tenant;
use compute_jobs::modules::{ModuleKey, ModuleName, NotAName, StoredError};
use serde::Deserialize;
use utoipa::IntoParams;

use crate::recordings::{CALLS_DEFAULT, RECORDINGS_MAX, RecordingBody};
use crate::service::SliceService;

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct RecordingQuery {
    /// Keeps so many calls that have succeeded, and so many that have failed; 1000 by default.
    #[param(minimum = 1, maximum = 10_000)]
    last: Option<usize>,
}

/// Starts to record the calls that the owner of a name makes, or changes their number.
#[utoipa::path(
    put, path = "/v1/modules/{module}/recording", operation_id = "startRecording",
    params(("module" = NameSchema, Path, description = "A name of the token."), RecordingQuery),
    responses(
        (status = 200, body = RecordingBody, description = "The state of the recording."),
        (status = 403, description = "The token lacks the permission `upload`, or the name belongs \
            to another."),
        (status = 404, description = "No module has this name."),
        (status = 422, description = "The name is invalid, or `last` is not from 1 to 10000."),
        (status = 507, description = "The token records too many names."),
    ),
)]
pub async fn start(
    State(service): State<SliceService>,
    caller: Caller,
    Path(name): Path<String>,
    Parameters(RecordingQuery { last }): Parameters<RecordingQuery>,
) -> Result<Json<RecordingBody>, HttpProblem> {
    let start = move |service: &SliceService, tenant: &Tenant, name: &ModuleName| {
        // Another's name would record nothing.
        let key = ModuleKey::Name(name.clone());
        if service.runner.modules().store()?.owners(&key)? != [tenant.clone()] {
            return Err(StoredError::NotFound(key).into());
        }
        let started = service.recordings.start(tenant, name, last.unwrap_or(CALLS_DEFAULT))?;
        let detail = format!("this token records {RECORDINGS_MAX} names; end a recording first");
        started.ok_or_else(|| HttpProblem::new(507, "module_quota", detail)).map(Some)
    };
    on_recording(service, caller, &name, start).await.map(Json)
}

/// Lists the recorded calls of a name.
#[utoipa::path(
    get, path = "/v1/modules/{module}/recording", operation_id = "showRecording",
    params(("module" = NameSchema, Path, description = "A name of the token.")),
    responses(
        (status = 200, body = RecordingBody, description = "The state of the recording."),
        (status = 403, description = "The token lacks the permission `upload`, or the name belongs \
            to another."),
        (status = 404, description = "The name is not recorded."),
        (status = 422, description = "The name is invalid."),
    ),
)]
pub async fn show(
    State(service): State<SliceService>,
    caller: Caller,
    Path(name): Path<String>,
) -> Result<Json<RecordingBody>, HttpProblem> {
    let show = |service: &SliceService, tenant: &Tenant, name: &ModuleName| {
        Ok(service.recordings.show(tenant, name.bare())?)
    };
    on_recording(service, caller, &name, show).await.map(Json)
}

/// Ends a recording, and removes its calls.
#[utoipa::path(
    delete, path = "/v1/modules/{module}/recording", operation_id = "stopRecording",
    params(("module" = NameSchema, Path, description = "A name of the token.")),
    responses(
        (status = 200, body = RecordingBody, description = "What was removed."),
        (status = 403, description = "The token lacks the permission `upload`, or the name belongs \
            to another."),
        (status = 404, description = "The name is not recorded."),
        (status = 422, description = "The name is invalid."),
    ),
)]
pub async fn stop(
    State(service): State<SliceService>,
    caller: Caller,
    Path(name): Path<String>,
) -> Result<Json<RecordingBody>, HttpProblem> {
    let stop = |service: &SliceService, tenant: &Tenant, name: &ModuleName| {
        Ok(service.recordings.stop(tenant, name.bare())?)
    };
    on_recording(service, caller, &name, stop).await.map(Json)
}

/// Returns the input of a recorded call.
#[utoipa::path(
    get, path = "/v1/modules/{module}/recording/{input}", operation_id = "showRecordedInput",
    params(
        ("module" = NameSchema, Path, description = "A name of the token."),
        ("input" = DigestSchema, Path, description = "Digest of an input that is not empty."),
    ),
    responses(
        (status = 200, body = BinarySchema, content_type = "application/octet-stream",
            description = "The bytes of the input."),
        (status = 403, description = "The token lacks the permission `upload`, or the name belongs \
            to another."),
        (status = 404, description = "The name is not recorded, or has no call with this input."),
        (status = 422, description = "The name or the digest is invalid."),
    ),
)]
pub async fn input(
    State(service): State<SliceService>,
    caller: Caller,
    Path((name, input)): Path<(String, String)>,
) -> Result<Response, HttpProblem> {
    let digest = input.parse::<Digest>();
    let digest = digest.map_err(|error| HttpProblem::malformed(error.to_string()))?;
    let open = move |service: &SliceService, tenant: &Tenant, name: &ModuleName| {
        let found = service.recordings.input(tenant, name.bare(), &digest)?;
        let detail = format!("`{}` has no recorded call with this input", name.bare());
        found.ok_or_else(|| HttpProblem::new(404, "no_recorded_calls", detail)).map(Some)
    };
    let (file, bytes) = on_recording(service, caller, &name, open).await?;
    let bytes = ContentLocation::File { file, bytes };
    ImmutableContent { media_type: negotiate::BYTES, digest, bytes }.respond(&HeaderMap::new())
}

/// Calls `work` with the owner of a name and its stored form, if that is the caller or the caller
/// is an admin. `None` means that there is no recording.
async fn on_recording<T: Send + 'static>(
    service: SliceService,
    caller: Caller,
    name: &str,
    work: impl FnOnce(&SliceService, &Tenant, &ModuleName) -> Result<Option<T>, HttpProblem>
    + Send
    + 'static,
) -> Result<T, HttpProblem> {
    caller.require(Permission::Upload)?;
    let name: ModuleName =
        name.parse().map_err(|it: NotAName| HttpProblem::malformed(it.to_string()))?;
    let (pools, tenant) = (service.pools.clone(), caller.tenant.clone());
    let find = move || {
        let (owner, stored_name) = owner_of(&service, &caller, &name)?;
        if owner != caller.tenant && !caller.may(Permission::Admin) {
            let detail = format!(
                "this token does not own the name `{name}`; only its owner or an admin may use its recording"
            );
            return Err(HttpProblem::new(403, "forbidden", detail));
        }
        let detail = format!("`{name}` is not recorded; `node module record {name}` starts that");
        let found = work(&service, &owner, &stored_name)?;
        found.ok_or_else(|| HttpProblem::new(404, "no_recorded_calls", detail))
    };
    pools.on_disk(&tenant, find).await?
}

/// A token can still read and end its recording after another has taken the name over.
fn owner_of(
    service: &SliceService,
    caller: &Caller,
    name: &ModuleName,
) -> Result<(Tenant, ModuleName), HttpProblem> {
    let view = service.modules_of(caller)?;
    let named = name.token().and_then(|token| token.parse().ok());
    let meant = named.unwrap_or_else(|| caller.tenant.clone());
    match view.resolve(&ModuleKey::Name(name.clone())) {
        Ok((ref key @ ModuleKey::Name(ref stored_name), _)) => {
            let is_recorded = service.recordings.has(&meant, name.bare())?;
            let owner = view.stored.owners(key)?.pop().filter(|_| !is_recorded);
            Ok((owner.unwrap_or(meant), stored_name.clone()))
        }
        Ok(_) | Err(StoredError::NotFound(_)) => Ok((meant, name.clone())),
        Err(error) => Err(error.into()),
    }
}
