//! `/v1/models`: the stored models.

use axum::Json;
use axum::extract::{Path, State};
use serde::Serialize;
use utoipa::ToSchema;

use crate::service::ModelService;
use crate::store::{ModelRecord, ModelTask, StoredFile, bytes_of};
use compute_interface::access::Permission;
use compute_interface::auth::Caller;
use compute_interface::problem::HttpProblem;

/// A stored model.
#[derive(Serialize, ToSchema)]
#[schema(as = Model)]
pub struct ModelBody {
    /// Name of the model in requests.
    id: String,
    /// Always the string `model`.
    object: &'static str,
    /// Time at which the model was stored, in seconds since 1970.
    created: u64,
    /// Always `owner`: the node's owner has stored it.
    owned_by: &'static str,
    /// `write` for text generation, `listen` for speech recognition, `read` for embeddings and text
    /// classification, or `other`.
    #[schema(value_type = String)]
    task: ModelTask,
    bytes: u64,
    /// The workload that runs it.
    workload: String,
    /// The assets of its jobs, each with `name`, `digest` and `bytes`.
    #[schema(value_type = Vec<Object>)]
    files: Vec<StoredFile>,
}

/// All stored models.
#[derive(Serialize, ToSchema)]
#[schema(as = ModelList)]
pub struct ModelListBody {
    /// Always the string `list`.
    object: &'static str,
    data: Vec<ModelBody>,
}

fn describe(record: &ModelRecord) -> ModelBody {
    ModelBody {
        id: record.name.to_string(),
        object: "model",
        created: record.added_unix_ms / 1_000,
        owned_by: "owner",
        task: record.task,
        bytes: bytes_of(record),
        workload: record.workload.clone(),
        files: record.files.clone(),
    }
}

/// Lists the stored models.
#[utoipa::path(
    get, path = "/v1/models", operation_id = "listModels", tag = "models",
    responses(
        (status = 200, body = ModelListBody, description = "The stored models, by their names."),
    ),
)]
pub async fn list(
    State(service): State<ModelService>,
    caller: Caller,
) -> Result<Json<ModelListBody>, HttpProblem> {
    caller.require(Permission::Run)?;
    let models = service.models.clone();
    let records = service.slices.pools.on_disk(&caller.tenant, move || models.list()).await??;
    Ok(Json(ModelListBody { object: "list", data: records.iter().map(describe).collect() }))
}

/// Describes a stored model.
#[utoipa::path(
    get, path = "/v1/models/{model}", operation_id = "showModel", tag = "models",
    params(("model" = String, Path, description = "Name of the model; a `/` in it may stay.")),
    responses(
        (status = 200, body = ModelBody, description = "The model with this name."),
        (status = 404, description = "No model with this name is stored."),
    ),
)]
pub async fn show(
    State(service): State<ModelService>,
    caller: Caller,
    Path(name): Path<String>,
) -> Result<Json<ModelBody>, HttpProblem> {
    caller.require(Permission::Run)?;
    let models = service.models.clone();
    let record = service.slices.pools.on_disk(&caller.tenant, move || models.find(&name)).await??;
    Ok(Json(describe(&record)))
}
