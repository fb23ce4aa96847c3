//! Lists of receipts and bundles, read page by page.

use std::sync::Arc;

use super::super::Courier;
use super::super::events::{CourierEvent, acknowledged, received_bundle};
use super::super::wire::{Receipt, ReceiptState};
use crate::base::blocking::blocking;

/// Entries per read from the store.
pub const LIST_PAGE: usize = 256;

#[derive(Clone, Copy)]
pub enum ListFilter {
    /// The pending receipts, and then the dead ones.
    Undelivered,
    Pending,
    Dead,
    Acknowledged,
    Received,
}

async fn list_receipts(
    courier: &Arc<Courier>,
    state: ReceiptState,
    reply: &mut impl FnMut(CourierEvent),
) -> anyhow::Result<()> {
    let mut last: Option<Receipt> = None;
    loop {
        let (courier, after) = (courier.clone(), last.take());
        let read = move || courier.store.receipts_in(state, after.as_ref(), LIST_PAGE);
        let page = blocking(read).await??;
        let Some(next) = page.last().cloned() else { return Ok(()) };
        last = Some(next);
        page.into_iter().for_each(|receipt| reply(CourierEvent::Receipt(receipt)));
    }
}

pub async fn list(
    courier: &Arc<Courier>,
    which: ListFilter,
    reply: &mut impl FnMut(CourierEvent),
) -> anyhow::Result<()> {
    match which {
        ListFilter::Undelivered => {
            list_receipts(courier, ReceiptState::Pending, reply).await?;
            list_receipts(courier, ReceiptState::Dead, reply).await?;
        }
        ListFilter::Pending => list_receipts(courier, ReceiptState::Pending, reply).await?,
        ListFilter::Dead => list_receipts(courier, ReceiptState::Dead, reply).await?,
        ListFilter::Acknowledged => {
            // The list reads the archive, which lags behind a running or killed flush.
            let archiver = courier.clone();
            let archived = blocking(move || archiver.archive_all()).await?;
            let mut last = None;
            loop {
                let (from, courier) = (last.take(), courier.clone());
                let read = move || courier.store.acknowledged_after(from, LIST_PAGE);
                let page = blocking(read).await??;
                let Some((next, _)) = page.last() else { break };
                last = Some(*next);
                page.iter()
                    .for_each(|(_, entry)| reply(CourierEvent::Acknowledged(acknowledged(entry))));
            }
            archived?;
        }
        ListFilter::Received => {
            let mut last = None;
            loop {
                let (from, reader) = (last.take(), courier.clone());
                let read = move || reader.store.received_list(from, LIST_PAGE);
                let page = blocking(read).await??;
                let Some((carrier, id, received)) = page.last() else { break };
                last = Some((received.stored_ms, *carrier, *id));
                for (carrier, id, received) in page {
                    reply(CourierEvent::Received(received_bundle(courier, carrier, id, received)?));
                }
            }
        }
    }
    Ok(())
}
