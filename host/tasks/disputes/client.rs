//! The buyer's request for a dispute.

use std::io;

use axum::body::Body;
use axum::http::Request;
use compute_interface::body::FormWriter;
use compute_interface::client::{ApiError, NodeClient};
use compute_interface::query;
use compute_jobs::job::RunSettings;
use compute_market::{COST_MAX, DisputeRuling, Money};
use compute_proof::SliceProof;
use compute_rerun::{JobInputs, SliceSource, other_job};
use compute_sandbox::mapped::read_whole;

use super::PATH;
use super::routes::DisputeQuery;

/// Error of a dispute that has got no ruling.
#[derive(Debug, thiserror::Error)]
pub enum SendDisputeError {
    #[error("{0}")]
    OtherJob(String),
    #[error("cannot send the files of the job: {0}")]
    Files(#[from] io::Error),
    #[error(transparent)]
    Api(#[from] ApiError),
}

/// Sends a proof with the files of its job, and waits for the ruling. The slice must be a file.
pub async fn send_dispute(
    seller: &NodeClient,
    proof: &SliceProof,
    inputs: &JobInputs,
    cost_max: Option<Money>,
) -> Result<DisputeRuling, SendDisputeError> {
    let SliceSource::File(slice) = &inputs.slice else {
        return Err(io::Error::other("the slice is not a file").into());
    };
    if let Some(why) = other_job(proof, proof.job().module, inputs) {
        return Err(SendDisputeError::OtherJob(why));
    }
    let RunSettings { args, assets, world, .. } = &inputs.settings;
    let mut form = FormWriter::new()?;
    form.add("proof", &proof.to_bytes());
    form.add("arg", args);
    for asset in assets {
        let digest = asset.digest().to_string();
        let find = Request::get(format!("/v1/assets/{digest}")).body(Body::empty());
        match seller.send(find.map_err(io::Error::other)?).await {
            Ok(_) => form.add("asset_digest", digest.as_bytes()),
            Err(_) => form.add("asset", &read_whole(asset)?),
        }
    }
    let environment = String::from_utf8_lossy(&world.environment);
    let env = environment.split_terminator('\0').map(str::to_owned).collect();
    let query = query::format(&DisputeQuery { env }).map_err(io::Error::other)?;
    let mut request = Request::post(format!("{PATH}?{query}"));
    if let Some(cost_max) = cost_max {
        request = request.header(COST_MAX, cost_max.to_string());
    }
    let response = seller.send(form.finish("slice", slice, request).await?).await?;
    Ok(seller.json(response).await?)
}
