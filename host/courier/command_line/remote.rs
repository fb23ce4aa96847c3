//! `courier send --on`: a remote is the carrier.

use anyhow::{Context as _, bail};
use axum::body::Body;
use axum::http::Request;
use compute_interface::client::NodeClient;
use compute_interface::event_stream::FollowingFile;
use compute_interface::query;
use tokio_util::io::ReaderStream;

use super::changes::PIECE_BYTES;
use crate::args::{FollowingBundle, SendArguments};
use crate::base::time::millis;
use crate::events::CourierEvent;
use crate::routes::outbox::{OUTBOX_PATH, OutboxQuery, OutboxReply, headers_of};

/// Uploads a bundle, and returns its receipt.
pub async fn send(
    client: &NodeClient,
    arguments: &SendArguments,
    described: FollowingBundle,
    bundle: FollowingFile,
) -> anyhow::Result<OutboxReply> {
    let FollowingBundle { name, file, .. } = described;
    let to = arguments.to.clone().context("--on needs --to")?;
    let expires_in_ms = arguments.expires.map(millis);
    let query = query::format(&OutboxQuery { to, name, expires_in_ms })?;
    let mut request = Request::post(format!("{OUTBOX_PATH}?{query}"));
    for (name, value) in headers_of(&file) {
        request = request.header(name, value);
    }
    let body = Body::from_stream(ReaderStream::with_capacity(bundle, PIECE_BYTES));
    match client.json(client.send(request.body(body)?).await?).await? {
        reply @ OutboxReply { sent: CourierEvent::Sent { .. }, keeps_versions: true } => Ok(reply),
        _ => bail!(
            "the remote is older than 0.7.0, and may drop this file or deliver it without its \
            mode; have it upgraded, and send the file with --again"
        ),
    }
}
