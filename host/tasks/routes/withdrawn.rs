//! The route by which a client finds the withdrawn ones among the outputs that it has saved.

use axum::Json;
use axum::extract::{Request, State};
use compute_base::digest::Digest;
use compute_interface::access::Permission;
use compute_interface::auth::Caller;
use compute_interface::negotiate::{JSON, check_content_type};
use compute_interface::problem::HttpProblem;
use compute_interface::schema::{DigestSchema, SliceIdSchema};
use compute_interface::spool::BodySpool;
use compute_jobs::job::{SliceId, Tenant};
use compute_runner::{RecordedResult, TenantEvidence};
use compute_sandbox::Outcome;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::service::SliceService;

/// Room for a thousand outputs with the longest slice ids.
const BODY_BYTES_MAX: u64 = 512 << 10;

/// Outputs of runs that have ended as `done`.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = SavedOutputs)]
pub struct SavedOutputsBody {
    outputs: Vec<SavedOutputBody>,
}

/// The saved outputs that may be false.
#[derive(Default, Serialize, ToSchema)]
#[schema(as = WithdrawnOutputs)]
pub struct WithdrawnOutputsBody {
    /// Those that are withdrawn.
    outputs: Vec<SavedOutputBody>,
    /// Those that the caller's token may not have got, if other tokens have withdrawn results. Ask
    /// with the token that got them.
    unknown: Vec<SavedOutputBody>,
}

/// An output, as its proof names it.
#[derive(Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = SavedOutput)]
struct SavedOutputBody {
    #[schema(value_type = SliceIdSchema)]
    slice_id: String,
    #[schema(value_type = DigestSchema)]
    blake3: Digest,
}

/// Selects the withdrawn outputs.
///
/// An expelled member of the cluster has computed them, so they may be false. Send their slices
/// again.
#[utoipa::path(
    post, path = "/v1/withdrawn", operation_id = "selectWithdrawn", tag = "slices",
    request_body = SavedOutputsBody,
    responses(
        (status = 200, body = WithdrawnOutputsBody, description = "Those that may be false."),
        (status = 413, description = "The body is longer than 512 KiB."),
        (status = 415, description = "The `Content-Type` is not `application/json`, or the body \
            has a `Content-Encoding`."),
        (status = 422, description = "The body is invalid."),
    ),
)]
pub async fn select(
    State(service): State<SliceService>,
    caller: Caller,
    request: Request,
) -> Result<Json<WithdrawnOutputsBody>, HttpProblem> {
    caller.require(Permission::Run)?;
    check_content_type(request.headers(), &[JSON])?;
    let (pools, owner) = (&service.pools, &caller.tenant);
    let mut memory = pools.memory_of(owner)?;
    let spool = BodySpool { pools, owner, bytes_max: BODY_BYTES_MAX };
    let text = spool.collect(request, &mut memory).await?;
    let saved = serde_json::from_slice(&text).map_err(malformed)?;
    let withdrawn = service.read_for(&caller, |service, tenant| among(saved, service, tenant));
    withdrawn.await?.map(Json)
}

fn among(
    saved: SavedOutputsBody,
    service: &SliceService,
    tenant: &Tenant,
) -> Result<WithdrawnOutputsBody, HttpProblem> {
    let mut found = WithdrawnOutputsBody::default();
    let Some(store) = service.runner.store() else { return Ok(found) };
    let evidence = TenantEvidence::open(Some(store), tenant)?;
    // A lookup in the results of other tokens would reveal their jobs.
    let others_have_some = TenantEvidence::exists_for_others(store, tenant)?;
    for saved in saved.outputs {
        let slice_id: &SliceId = &saved.slice_id.parse().map_err(malformed)?;
        let result = RecordedResult { slice_id, outcome: Outcome::Done, output: saved.blake3 };
        if evidence.as_ref().map_or(Ok(false), |evidence| evidence.has(result))? {
            found.outputs.push(saved);
        } else if others_have_some
            && !store.proof(tenant, slice_id)?.is_some_and(|proof| result.is_of(&proof))
        {
            found.unknown.push(saved);
        }
    }
    Ok(found)
}

fn malformed(error: impl std::error::Error) -> HttpProblem {
    HttpProblem::malformed(format!("the list of outputs is invalid: {error}"))
}
