//! Flush, Retry and Save, for admins.

use std::time::Duration;

use axum::Json;
use axum::extract::{Path, State};
use axum::http::HeaderMap;
use axum::http::header::{CACHE_CONTROL, CONTENT_DISPOSITION};
use axum::response::Response;
use compute_base::key::PublicKey;
use compute_base::program;
use compute_courier::wire::ReceiptId;
use compute_interface::access::Permission;
use compute_interface::auth::Caller;
use compute_interface::disk::{of_write, refused};
use compute_interface::figures::{count, counted};
use compute_interface::problem::HttpProblem;
use compute_interface::query::Parameters;
use compute_interface::response::{ContentLocation, ImmutableContent, with_reservation};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use utoipa::IntoParams;

use crate::http::AppState;

/// A longer flush continues after the response.
const FLUSH_WAIT: Duration = Duration::from_secs(5);

/// `POST /courier/flush`
pub async fn flush(
    State(state): State<AppState>,
    caller: Caller,
) -> Result<Json<String>, HttpProblem> {
    caller.require(Permission::Admin)?;
    let continues = || Json("The flush continues in the background.".to_owned());
    let mut stopping = state.stopping();
    let AppState { courier, page_flush, .. } = state;
    let Ok(turn) = page_flush.try_lock_owned() else { return Ok(continues()) };
    let flush = tokio::spawn(async move {
        let _turn = turn;
        let stopped = async { drop(stopping.wait_for(|stopping| *stopping).await) };
        courier.flush_pending(stopped).await.map_err(|it| HttpProblem::of_host("store", &it))
    });
    let Ok(ended) = tokio::time::timeout(FLUSH_WAIT, flush).await else { return Ok(continues()) };
    let (summary, reason) = ended??;
    Ok(Json(format!(
        "{} delivered, {} pending, {}{}.",
        counted(summary.forwarded, "bundle"),
        count(summary.pending),
        counted(summary.dead, "dead letter"),
        reason.map(|reason| format!(": {}", program::named(&reason))).unwrap_or_default(),
    )))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct RetriedBundle {
    /// `None` for all dead letters.
    #[param(value_type = Option<String>)]
    id: Option<ReceiptId>,
}

/// `POST /courier/retry`
pub async fn retry(
    State(AppState { courier, pools, .. }): State<AppState>,
    caller: Caller,
    Parameters(RetriedBundle { id }): Parameters<RetriedBundle>,
) -> Result<Json<String>, HttpProblem> {
    caller.require(Permission::Admin)?;
    let retried = pools.on_disk(&caller.tenant, move || courier.retry(id)).await?;
    let number = retried.map_err(|error| HttpProblem::malformed(format!("{error:#}")))?;
    Ok(Json(format!("{} will be tried again.", counted(number, "bundle"))))
}

/// `GET /courier/received/{carrier}/{id}`
pub async fn save(
    State(state): State<AppState>,
    caller: Caller,
    Path((carrier, id)): Path<(String, String)>,
) -> Result<Response, HttpProblem> {
    caller.require(Permission::Admin)?;
    let (carrier, id) = carrier.parse().ok().zip(id.parse().ok()).ok_or_else(not_received)?;
    let pools = state.pools.clone();
    let tenant = caller.tenant.clone();
    pools.on_disk(&tenant, move || attachment(&state, &caller, &carrier, &id)).await?
}

/// Responds with a copy, so that no byte of a damaged bundle is sent.
fn attachment(
    AppState { courier, pools, .. }: &AppState,
    caller: &Caller,
    carrier: &PublicKey,
    id: &ReceiptId,
) -> Result<Response, HttpProblem> {
    let received = courier.store().received(carrier, id);
    let received = received.map_err(|error| HttpProblem::of_host("store", &error))?;
    let received = received.filter(|received| received.is_stored).ok_or_else(not_received)?;
    if received.bundle.bytes > pools.spool.max_of(&caller.tenant) {
        let detail = format!(
            "the bundle exceeds your share of `serve.spool_bytes_max`; use `node courier save {id}`"
        );
        return Err(HttpProblem::new(413, "too_large", detail));
    }
    let share = pools.spool.reserve(&caller.tenant, received.bundle.bytes)?;
    pools.reserve.check(received.bundle.bytes).map_err(|error| refused(&error))?;
    let failed = |error: std::io::Error| of_write("store", &error, &error);
    let mut file = tempfile::tempfile_in(&pools.directory).map_err(failed)?;
    let name = courier
        .copy_received(id, &received, &mut file)
        .map_err(|error| HttpProblem::malformed(format!("cannot save {id}: {error:#}")))?;
    let bytes = file.metadata().map_err(failed)?.len();
    let content = ImmutableContent {
        media_type: "application/octet-stream",
        digest: received.bundle.blake3,
        bytes: ContentLocation::File { file, bytes },
    };
    let name = utf8_percent_encode(&name, NON_ALPHANUMERIC);
    let headers = [
        (CONTENT_DISPOSITION, format!("attachment; filename*=UTF-8''{name}")),
        (CACHE_CONTROL, "no-store".to_owned()),
    ];
    Ok(with_reservation((headers, content.respond(&HeaderMap::new())?), share))
}

fn not_received() -> HttpProblem {
    HttpProblem::new(404, "not_found", "this node has no such bundle; it may have been dropped")
}
