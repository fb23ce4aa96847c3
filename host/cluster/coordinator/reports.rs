//! Reports: members ask for contents, and send outputs and results.

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::Semaphore;

use super::Coordinator;
use crate::active_owners::ActiveOwners;
use crate::base::blocking::blocking;
use crate::connection::{ConnectionError, IncomingMessage, Listener};
use crate::digest::Digest;
use crate::job::OwnerName;
use crate::message::{self, BatchId, MemberId, NatsReply, Report, SliceResult};
use crate::proof::CheckedSignatures;
use crate::sandbox::mapped::read_at;
use crate::sent_run::{MemberEnd, ReceivedEnd, Terms};

/// Reports of one owner that are dealt with at once. Each keeps up to a mebibyte in memory until
/// its reply is on its way.
const REPORTS_MAX: usize = 32;

/// Bytes of an owner's reports that wait for that. Further ones are dropped, and come again. Each
/// counts as [`REPORT_BYTES_MIN`] at least, so up to 4,096 can wait.
const WAITING_BYTES_MAX: usize = 64 << 20;
const REPORT_BYTES_MIN: usize = 16 << 10;

/// Results that are checked before others get their turn. Each takes some 50 us.
const AT_A_TIME: usize = 16;

impl Coordinator {
    /// Takes the reports of an owner from now on.
    pub(super) async fn receive_reports(
        self: &Arc<Self>,
        owner: &OwnerName,
        owners: &mut ActiveOwners,
    ) -> Result<(), ConnectionError> {
        if !owners.has_reports(owner) {
            let reports = self.connection.listen(self.id.reports_subject(owner)).await?;
            owners.set_reports(owner, self.clone().take_reports(reports));
        }
        Ok(())
    }

    async fn take_reports(self: Arc<Self>, mut reports: Listener) {
        // No owner: all of them are for one.
        let permits = Arc::new(Semaphore::new(REPORTS_MAX));
        let capacity = Arc::new(Semaphore::new(WAITING_BYTES_MAX));
        while let Some(report) = reports.next().await {
            let bytes = report.bytes.len().max(REPORT_BYTES_MIN) as u32;
            // The client library keeps few messages, so none waits there.
            let Ok(part) = capacity.clone().try_acquire_many_owned(bytes) else {
                tracing::debug!("too many reports of one owner wait; one is dropped");
                continue;
            };
            let (node, permits) = (self.clone(), permits.clone());
            tokio::spawn(async move {
                let permit = permits.acquire().await;
                node.take_report(report).await;
                drop((permit, part));
            });
        }
    }

    async fn take_report(self: Arc<Self>, report: IncomingMessage) {
        let Some(member) = MemberId::at_end_of(&report.subject) else { return };
        let mut piece = Vec::new();
        let reply = match message::decode::<Report>(report.bytes.clone()) {
            Ok((Report::Content { batch, content, offset, is_direct }, _)) => {
                let node = self.clone();
                let find = move || node.content(&batch, &member, &content, offset, is_direct);
                match blocking(find).await {
                    Ok(Some((reply, found))) => {
                        piece = found;
                        reply
                    }
                    _ => NatsReply::Unknown,
                }
            }
            Ok((Report::Output { batch, slice, offset }, body)) => {
                let mut fleet = self.fleet.lock();
                let run = fleet.run(&batch, &member, slice).cloned();
                let output = run.zip(fleet.output(&batch, &member, slice));
                match output.is_some_and(|(run, output)| run.add_output(output, offset, &body)) {
                    true => NatsReply::Done,
                    false => NatsReply::Unknown,
                }
            }
            Ok((Report::Results { batch, results }, body)) => {
                self.take_results(batch, &member, results, body).await
            }
            Err(error) => NatsReply::Refused(error.to_string()),
        };
        self.connection.reply(report, message::encode(&reply, &[&piece])).await;
        if !piece.is_empty() {
            // On a slow link, pieces would else gather in memory, and members ask again.
            self.connection.flush().await;
        }
    }

    /// Returns the piece of a content at an offset, or the address of all of it. Only a member that
    /// has the batch gets it. Reads the disk.
    fn content(
        &self,
        batch: &BatchId,
        member: &MemberId,
        digest: &Digest,
        offset: u64,
        is_direct: bool,
    ) -> Option<(NatsReply, Vec<u8>)> {
        let runs = self.fleet.lock().runs(batch, member);
        if let Some(run) = runs.iter().find(|run| run.contents.job.input.blake3 == *digest) {
            let bytes = run.contents.job.input.bytes;
            return Some((NatsReply::Piece { bytes }, run.contents.slice_piece(offset)?));
        }
        let first = runs.first()?;
        let store = self.store.as_ref().filter(|_| !is_direct);
        let mut assets = first.contents.request.job.settings.assets.iter();
        if let Some(asset) = assets.find(|asset| asset.digest() == *digest)
            && store.is_none()
        {
            // Members ask for several assets in turn, so a piece must not cost a copy of the whole.
            let offset = usize::try_from(offset).ok()?;
            let bytes = asset.bytes().len();
            let mut piece = vec![0; bytes.checked_sub(offset)?.min(message::PIECE_BYTES)];
            read_at(asset, offset, &mut piece).ok()?;
            return Some((NatsReply::Piece { bytes: bytes as u64 }, piece));
        }
        let is_shared = *digest == first.contents.job.module
            || *digest == first.contents.job.args
            || *digest == first.contents.job.world.environment
            || first.contents.job.assets.contains(digest);
        let last = self.last_content.lock().clone();
        let bytes = match last.filter(|(known, _)| known == digest && is_shared) {
            Some((_, bytes)) => bytes,
            None => {
                let bytes = first.contents.shared_content(digest, self.modules.store().ok()?)?;
                *self.last_content.lock() = Some((*digest, bytes.clone()));
                bytes
            }
        };
        let length = bytes.len() as u64;
        if let Some(store) = store
            && let Some(address) = store.address_of(digest, &bytes)
        {
            return Some((NatsReply::Stored { bytes: length, address }, Vec::new()));
        }
        let rest = bytes.get(usize::try_from(offset).ok()?..)?;
        let piece = &rest[..rest.len().min(message::PIECE_BYTES)];
        Some((NatsReply::Piece { bytes: length }, piece.to_vec()))
    }

    /// Takes results, and passes them to the callers that wait for them.
    async fn take_results(
        &self,
        batch: BatchId,
        member: &MemberId,
        results: Vec<SliceResult>,
        mut body: Bytes,
    ) -> NatsReply {
        let (mut checked, mut reply) = (CheckedSignatures::default(), NatsReply::Unknown);
        for (number, SliceResult { slice, end }) in results.into_iter().enumerate() {
            if number % AT_A_TIME == AT_A_TIME - 1 {
                tokio::task::yield_now().await;
            }
            let mut end = match ReceivedEnd::read(end, &mut body) {
                Ok(end) => end,
                Err(error) => {
                    self.fleet.lock().fail_batch(&batch, member);
                    self.changed.notify_one();
                    return NatsReply::Refused(error.to_string());
                }
            };
            let (run, terms) = {
                let mut fleet = self.fleet.lock();
                if let ReceivedEnd::Ran { output: output @ None, .. } = &mut end {
                    let long = fleet.output(&batch, member, slice).map(std::mem::take);
                    *output = long.map(Bytes::from);
                }
                let terms = fleet.member(member).map(|it| Terms {
                    key: it.key,
                    price: it.price,
                    wages: &self.wages,
                });
                (fleet.run(&batch, member, slice).cloned(), terms)
            };
            let (Some(run), Some(terms)) = (run, terms) else { continue };
            reply = NatsReply::Done;
            let ended = run.ended(member, terms, end, &mut checked);
            let mut fleet = self.fleet.lock();
            match ended {
                Ok((ended, took)) => {
                    let mut counts = self.counts.lock();
                    match ended {
                        MemberEnd::Deadline => counts.deadline += 1,
                        MemberEnd::Ran { .. } => counts.proved += 1,
                        MemberEnd::Unpaid | MemberEnd::Declined => {}
                    }
                    drop(counts);
                    if fleet.finish(&batch, member, slice, took).is_some() {
                        run.end(ended);
                    }
                }
                Err(error) => {
                    fleet.fail(&batch, member, slice);
                    self.counts.lock().failed += 1;
                    tracing::warn!(%member, "a member did not run a slice: {error}");
                }
            }
        }
        self.changed.notify_one();
        reply
    }
}
