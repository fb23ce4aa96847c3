//! `/v1/assets`: assets that are sent once, and that the form of a run names by their digests.

use axum::extract::{Path, Request, State};
use axum::http::StatusCode;
use compute_base::digest::Digest;
use compute_interface::access::Permission;
use compute_interface::auth::Caller;
use compute_interface::body::{BodyPieces, UploadSource, check_length, content_length};
use compute_interface::problem::HttpProblem;
use compute_interface::schema::{BinarySchema, DigestSchema};
use compute_interface::spool::BodySpool;
use compute_jobs::job::ASSETS_BYTES_MAX;

use super::slices::upload::{asset_named, map_asset};
use crate::service::SliceService;

/// Keeps an asset until ten minutes after its last use.
#[utoipa::path(
    put, path = "/v1/assets/{digest}", operation_id = "addAsset",
    params(("digest" = DigestSchema, Path, description = "BLAKE3 digest of the asset.")),
    request_body(content((BinarySchema = "application/octet-stream"))),
    responses(
        (status = 204, description = "The token's runs can name the asset in a part \
            `asset_digest`."),
        (status = 413, description = "The asset is longer than the assets of a job may be."),
        (status = 422, description = "The path is not the digest of the body."),
        (status = 507, description = "The disk has too little free space."),
    ),
)]
pub async fn add(
    State(service): State<SliceService>,
    caller: Caller,
    Path(digest): Path<String>,
    request: Request,
) -> Result<StatusCode, HttpProblem> {
    caller.require(Permission::Run)?;
    let other = || HttpProblem::malformed("the path must end in the BLAKE3 digest of the body");
    let digest: Digest = digest.parse().map_err(|_| other())?;
    check_length(request.headers(), ASSETS_BYTES_MAX)?;
    let (pools, owner) = (&service.pools, &caller.tenant);
    let spool = BodySpool { pools, owner, bytes_max: ASSETS_BYTES_MAX };
    spool.check_space(content_length(request.headers()).unwrap_or(0))?;
    let mut source = UploadSource::Body(BodyPieces::new(request.into_body()));
    let file = spool.write(&mut source, Vec::new(), &mut pools.memory_of(owner)?).await?;
    let asset = pools.on_disk(owner, move || map_asset(file)).await??;
    if asset.digest() != digest {
        return Err(other());
    }
    service.uploaded_assets.insert(owner, asset)?;
    Ok(StatusCode::NO_CONTENT)
}

/// Tells whether a run can name an asset by its digest.
#[utoipa::path(
    get, path = "/v1/assets/{digest}", operation_id = "findAsset",
    params(("digest" = DigestSchema, Path, description = "BLAKE3 digest of the asset.")),
    responses(
        (status = 204, description = "The token has sent the asset, or a stored model or \
            runtime has it."),
        (status = 404, description = "The asset must be sent first."),
        (status = 422, description = "The path is not a digest."),
    ),
)]
pub async fn find(
    State(service): State<SliceService>,
    caller: Caller,
    Path(digest): Path<String>,
) -> Result<StatusCode, HttpProblem> {
    caller.require(Permission::Run)?;
    asset_named(&service, &caller.tenant, &digest).await?;
    Ok(StatusCode::NO_CONTENT)
}
