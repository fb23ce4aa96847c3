//! Bundles that arrive as a stream of bytes, from `send` or from the store.

use std::sync::Arc;

use anyhow::{anyhow, ensure};
use tokio::io::{AsyncRead, AsyncReadExt as _};

use crate::Courier;
use crate::args::{AcceptRequest, FollowingBundle};
use crate::base::blocking::blocking;
use crate::base::time::millis;
use crate::events::{CourierEvent, SendStatus};
use crate::send::{BundleUpload, SentBundle, UploadGroup};
use crate::store::SubmitResult;
use crate::wire::{ReceiptState, Sender};

/// Bytes of a bundle per write.
const CHUNK_BYTES: usize = 256 << 10;

/// Replies to the bundles in their order. An error belongs to the first one without a reply.
pub async fn accept(
    courier: &Arc<Courier>,
    request: AcceptRequest,
    mut stream: impl AsyncRead + Unpin,
    mut reply: impl FnMut(CourierEvent),
) -> anyhow::Result<()> {
    let AcceptRequest { sender, to, expires, bundles } = request;
    let sender = sender.unwrap_or_else(|| Sender::of_node(&courier.public_key()));
    let mut group = UploadGroup::new(courier.clone());
    let mut staged = Ok(());
    for FollowingBundle { name, file, bytes } in bundles {
        let stage = async {
            let upload = courier.begin_send(sender.clone(), to.clone(), expires.map(millis))?;
            let mut own = (&mut stream).take(bytes.unwrap_or(u64::MAX));
            let upload = write_all(upload.with_file(name, file), &mut own).await?;
            ensure!(bytes.is_none() || own.limit() == 0, "cannot read the bundle: it is cut off");
            Ok(group.push(upload)?)
        };
        staged = stage.await;
        if staged.is_err() {
            break;
        }
    }
    let mut sent = Vec::new();
    let (finished, sent) = blocking(move || (group.finish(&mut sent), sent)).await?;
    sent.into_iter().for_each(|bundle| reply(bundle.into()));
    finished?;
    staged
}

pub async fn accept_one(
    upload: BundleUpload,
    stream: impl AsyncRead + Unpin,
) -> anyhow::Result<CourierEvent> {
    let upload = write_all(upload, stream).await?;
    Ok(blocking(move || upload.finish()).await??.into())
}

async fn write_all(
    mut upload: BundleUpload,
    mut stream: impl AsyncRead + Unpin,
) -> anyhow::Result<BundleUpload> {
    loop {
        let mut chunk = Vec::with_capacity(CHUNK_BYTES);
        let read = (&mut stream).take(CHUNK_BYTES as u64).read_to_end(&mut chunk).await;
        read.map_err(|error| anyhow!("cannot read the bundle: {error}"))?;
        let is_last = chunk.len() < CHUNK_BYTES;
        upload = blocking(move || upload.write(&chunk).map(|()| upload)).await??;
        if is_last {
            return Ok(upload);
        }
    }
}

impl From<SentBundle> for CourierEvent {
    fn from(sent: SentBundle) -> Self {
        let SentBundle { id, bytes, sender, to, submitted, repeated, replaces, repeats_folder } =
            sent;
        let was = match submitted {
            SubmitResult::Known(receipt) if receipt.state == ReceiptState::Dead => SendStatus::Dead,
            _ if repeated.is_some() => SendStatus::Acknowledged,
            SubmitResult::New => SendStatus::New,
            SubmitResult::Known(_) => SendStatus::Pending,
            SubmitResult::Credited(_) => SendStatus::Acknowledged,
        };
        // The receipt of a repeat leaves no acknowledgement if the peer still has the bundle.
        let (id, repeat) = repeated.map_or((id, None), |repeated| (repeated, Some(id)));
        Self::Sent { id, bytes, was, sender, to, repeat, replaces, repeats_folder }
    }
}
