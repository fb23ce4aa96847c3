//! `courier send --on`: a remote is the carrier.

use anyhow::bail;
use axum::body::Body;
use axum::http::Request;
use compute_interface::client::BlockingClient;
use compute_interface::event_stream::FollowingFile;
use compute_interface::query;
use tokio_util::io::ReaderStream;

use crate::base::process;
use crate::events::CourierEvent;
use crate::routes::outbox::{OUTBOX_PATH, OutboxQuery};

/// Bytes of a bundle that are read at once.
const PIECE_BYTES: usize = 256 << 10;

/// Uploads a bundle, and returns its receipt.
pub fn send(
    BlockingClient { runtime, client }: BlockingClient,
    query: &OutboxQuery,
    bundle: FollowingFile,
) -> anyhow::Result<CourierEvent> {
    let body = Body::from_stream(ReaderStream::with_capacity(bundle, PIECE_BYTES));
    let request = Request::post(format!("{OUTBOX_PATH}?{}", query::format(query)?)).body(body)?;
    let sent = runtime.block_on(async { client.json(client.send(request).await?).await });
    // A blocking read from a pipe cannot be cancelled.
    process::end_runtime(runtime);
    match sent? {
        sent @ CourierEvent::Sent { .. } => Ok(sent),
        _ => bail!("the response of the remote is no receipt; check its version"),
    }
}
