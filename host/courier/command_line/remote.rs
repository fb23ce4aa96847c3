//! `courier send --on`: a remote is the carrier.

use anyhow::{Context as _, bail};
use axum::body::Body;
use axum::http::Request;
use compute_interface::client::NodeClient;
use compute_interface::event_stream::FollowingFile;
use compute_interface::query;
use tokio_util::io::ReaderStream;

use super::changes::PIECE_BYTES;
use crate::args::SendArguments;
use crate::base::time::millis;
use crate::events::{CourierEvent, SendStatus};
use crate::routes::outbox::{OUTBOX_PATH, OutboxQuery, OutboxReply, headers_of};

pub const KEEPS_NO_VERSIONS: &str = "the remote has an earlier version, which does not carry a \
    file's time, its mode (even a private one) or the order of its versions; have it updated";

/// Uploads a bundle, and returns its receipt.
pub async fn send(
    client: &NodeClient,
    arguments: SendArguments,
    bundle: FollowingFile,
) -> anyhow::Result<OutboxReply> {
    let SendArguments { to, name, expires, file, .. } = arguments;
    let to = to.context("--on needs --to")?;
    let query = query::format(&OutboxQuery { to, name, expires_in_ms: expires.map(millis) })?;
    let mut request = Request::post(format!("{OUTBOX_PATH}?{query}"));
    for (name, value) in headers_of(&file) {
        request = request.header(name, value);
    }
    let body = Body::from_stream(ReaderStream::with_capacity(bundle, PIECE_BYTES));
    match client.json(client.send(request.body(body)?).await?).await? {
        reply @ OutboxReply { sent: CourierEvent::Sent { .. }, .. } => Ok(reply),
        _ => bail!("the response of the remote is no receipt; check its version"),
    }
}

/// Returns why a file may not arrive, if the remote knows a bundle by its bytes alone.
pub fn dropped_as_repeat(reply: &OutboxReply, arguments: &SendArguments) -> Option<String> {
    let OutboxReply { sent: CourierEvent::Sent { was, .. }, keeps_versions: false, former_name } =
        reply
    else {
        return None;
    };
    let before = match former_name {
        Some(name) => format!("has these bytes as `{}`", name.as_str()),
        None if *was == SendStatus::Acknowledged && arguments.name.is_some() => {
            "has delivered these bytes, perhaps under another name or as an older version".into()
        }
        None if *was != SendStatus::New && arguments.again => "knows these bytes".into(),
        None => return None,
    };
    Some(format!(
        "the remote {before}, and its earlier version does not deliver them again; have it \
        updated, or add --seal"
    ))
}
