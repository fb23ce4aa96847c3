//! `POST /v1/disputes`.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::routing::post;
use axum::{Json, Router};
use compute_base::blocking::blocking;
use compute_interface::access::Permission;
use compute_interface::auth::Caller;
use compute_interface::body::{FormReader, UploadSource, is_form};
use compute_interface::log::Routes as _;
use compute_interface::pools::RequestMemory;
use compute_interface::problem::HttpProblem;
use compute_interface::query::Parameters;
use compute_interface::schema::{BinarySchema, DigestSchema};
use compute_jobs::job::RunSettings;
use compute_market::{Dispute, DisputeError, DisputeRuling};
use compute_proof::{JSON_BYTES_MAX, SliceProof};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, OpenApi, ToSchema};

use super::PATH;
use super::judge::{DisputeJudge, DisputedJob};
use crate::routes::slices::upload::{ReceivedSlice, RunSink, Upload, receive_form};
use crate::service::SliceService;

/// The route of disputes, and what it needs. Its description is this type's `OpenApi`.
#[derive(Clone, OpenApi)]
#[openapi(paths(dispute))]
pub struct DisputeService {
    pub slices: SliceService,
    pub judge: Arc<DisputeJudge>,
}

impl DisputeService {
    pub fn routes(self) -> Router {
        Router::new().at(PATH, post(dispute)).with_state(self)
    }
}

#[derive(Default, Serialize, Deserialize, IntoParams)]
#[serde(default)]
#[into_params(parameter_in = Query)]
pub struct DisputeQuery {
    /// A variable of the job's environment; may be repeated.
    #[param(style = Form, explode, required = false)]
    pub env: Vec<String>,
}

/// Form with a proof and the parts of its job.
#[derive(Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = DisputeForm)]
struct DisputeFormSchema {
    /// The proof, in binary or JSON format, as the first part of the form.
    proof: BinarySchema,
    #[serde(default)]
    arg: Vec<String>,
    #[serde(default)]
    asset: Vec<BinarySchema>,
    /// An asset that the node has, by its digest, in place of a part `asset`.
    #[serde(default)]
    asset_digest: Vec<DigestSchema>,
    /// The slice, as the last part of the form.
    slice: BinarySchema,
}

/// Runs the job of a paid proof again, and refunds a false one.
#[utoipa::path(
    post, path = "/v1/disputes", operation_id = "disputeProof", params(DisputeQuery),
    request_body(content = DisputeFormSchema, content_type = "multipart/form-data"),
    responses(
        (status = 200, body = DisputeRuling, description = "The verdict is on disk."),
        (status = 404, description = "The token's account has not been charged for this proof, or \
            the node lacks its module or an asset."),
        (status = 409, description = "The node cannot run the job again, or the header \
            `Price-List` names a list that is not the current one."),
        (status = 413, description = "A part of the form is too long."),
        (status = 422, description = "The form or the proof is invalid, or the parts are not those \
            of the proof's job."),
        (status = 507, description = "The disk has too little free space."),
    ),
)]
async fn dispute(
    State(DisputeService { slices, judge }): State<DisputeService>,
    caller: Caller,
    Parameters(DisputeQuery { env }): Parameters<DisputeQuery>,
    request: Request,
) -> Result<Json<DisputeRuling>, HttpProblem> {
    caller.require(Permission::Run)?;
    let tenant = caller.tenant.clone();
    let order = slices.runner.market().and_then(|market| market.order_of(&tenant));
    let order = order.ok_or(DisputeError::NotCharged)?;
    let mut memory = slices.pools.memory_of(&tenant)?;
    let (proof, form) = receive_proof(request, &mut memory).await?;
    let dispute = Dispute::open(order, proof.claim())?;
    let sink = RunSink { service: &slices, tenant: &tenant };
    let Upload { slice: ReceivedSlice { slice, file }, args, assets, memory } =
        receive_form(&slices, &tenant, memory, form, sink).await?;
    let environment = env.join("\0").into_bytes();
    let assets = assets.into_iter().map(|asset| asset.content).collect();
    let settings = RunSettings::of_job(proof.job(), args.join(&0), environment, assets);
    let permit = judge.permit(&tenant).await?;
    // From here on the dispute reaches its end, and is paid for, even if the client leaves.
    let ruling = blocking(move || {
        let job = DisputedJob { tenant, proof, settings, slice };
        let ruling = judge.decide(dispute, &job, &slices.runner);
        drop((permit, memory, file));
        ruling
    });
    ruling.await?.map(Json)
}

/// Returns the first part of the form, and the rest.
async fn receive_proof(
    request: Request,
    memory: &mut RequestMemory,
) -> Result<(SliceProof, FormReader), HttpProblem> {
    let expected = || HttpProblem::malformed("the body must be a form whose first part is `proof`");
    let (parts, body) = request.into_parts();
    if !is_form(&parts.headers) {
        return Err(expected());
    }
    let mut form = FormReader::new(&parts.headers, body)?;
    form.next_part().await?.filter(|name| name == "proof").ok_or_else(expected)?;
    let bytes = UploadSource::Part(&mut form).collect(JSON_BYTES_MAX as u64, memory).await?;
    let invalid = |error| HttpProblem::malformed(format!("the part `proof` is not valid: {error}"));
    Ok((SliceProof::read(&bytes).map_err(invalid)?, form))
}
