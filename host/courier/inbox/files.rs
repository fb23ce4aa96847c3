//! Files and folders that arrive whole. Several files share the syncs of their way to the inbox.

use anyhow::{Context as _, anyhow};
use compute_folders::databases::is_database;
use compute_folders::staging::StagingArea;
use compute_folders::{ExtractError, ExtractResult};

use super::mark::MarkedInbox;
use super::{CAUSE_CHARS_MAX, CourierInbox, InboxTurn, NO_PEER};
use crate::Courier;
use crate::base::text::printable;
use crate::extract::ExtractedFile;
use crate::key::PublicKey;
use crate::storage::{StorageError, SyncGroup};
use crate::store::{CourierStoreError, Received, UnpublishedBundle};
use crate::wire::ReceiptId;

/// The newest version of a file, which no other thread publishes meanwhile.
pub struct WaitingFile<'a> {
    pub id: ReceiptId,
    pub received: Received,
    pub record: UnpublishedBundle,
    pub(super) _turn: InboxTurn<'a>,
}

impl Courier {
    /// After any failure, each file is tried alone, which tells whose failure it is.
    pub(super) fn publish_files(
        &self,
        inbox: &CourierInbox,
        carrier: &PublicKey,
        files: Vec<WaitingFile<'_>>,
    ) -> Result<(), CourierStoreError> {
        if files.len() > 1 && self.write_to_inbox(inbox, &files).is_ok() {
            return self.store.mark_published(carrier, files.iter().map(|file| file.id));
        }
        files.into_iter().try_for_each(|file| {
            let write = || self.write_to_inbox(inbox, std::slice::from_ref(&file));
            self.write_and_record(inbox, carrier, &file.id, file.record.clone(), write)
        })
    }

    pub(super) fn write_and_record(
        &self,
        inbox: &CourierInbox,
        carrier: &PublicKey,
        id: &ReceiptId,
        former: UnpublishedBundle,
        mut write: impl FnMut() -> ExtractResult<()>,
    ) -> Result<(), CourierStoreError> {
        let result = match write() {
            // One bad read looks like a bad archive.
            Err(error) if error.is_final() && !former.is_final => write(),
            result => result,
        };
        let Err(error) = result else {
            return self.store.update_unpublished(carrier, id, None);
        };
        let is_final = error.is_final();
        if !is_final {
            inbox.failed.notify_one();
        }
        let causes = anyhow::Chain::new(&error)
            .map(|cause| format!("{:.CAUSE_CHARS_MAX$}", cause.to_string()));
        let problem = printable(&causes.collect::<Vec<_>>().join(": "));
        if former.problem.as_ref() == Some(&problem) {
            return Ok(());
        }
        let peer = former.peer;
        tracing::warn!(%peer, "the bundle {id} is stored, but not in the inbox: {problem}");
        let record = UnpublishedBundle { peer, problem: Some(problem), is_final };
        self.store.update_unpublished(carrier, id, Some(&record))
    }

    /// Writes one folder, or at least one file of one peer.
    fn write_to_inbox(&self, inbox: &CourierInbox, files: &[WaitingFile<'_>]) -> ExtractResult<()> {
        let (peers, peer) = (self.peers(), &files[0].record.peer);
        peers.named(peer).context(NO_PEER)?;
        // A bundle that cannot be opened leaves no trace in the inbox.
        let mut first = Some(self.open_received(&files[0].received)?);
        let directory = MarkedInbox::open(self, &inbox.location)?.directory;
        let place = directory.place(peer)?;
        let mut staging = StagingArea::new(&directory.staging)?;
        let new = ExtractedFile::begin(staging.like(&place.directory)?, "")?;
        let (mut unsynced, mut written) = (SyncGroup::default(), Vec::new());
        for WaitingFile { id, received, record, .. } in files {
            let file = first.take().map_or_else(|| self.open_received(received), Ok)?;
            if record.peer != *peer || file.is_folder() && files.len() > 1 {
                return Err(anyhow!("it must be written alone").into());
            }
            let name = file.file_name(id);
            place.check_replaceable(&name)?;
            let mut reservation = inbox.space.begin(&directory.root, &peers, peer)?;
            let reserve = |bytes| Ok(reservation.add_entry(bytes)?);
            let (attributes, access) = (received.attributes(), self.settings.private_files);
            if let Some(file) = file.write(&new.directory, &name, attributes, access, reserve)? {
                unsynced.add_file(&new.path, file).map_err(without_path)?;
            }
            written.push((name, reservation));
        }
        unsynced.sync().map_err(without_path)?;
        for (name, reservation) in written {
            let new = new.directory.join(&name);
            place.fill(&name, &new, is_database(&new), reservation, self.now_ms())?;
        }
        Ok(place.directory.flush().map_err(anyhow::Error::from)?)
    }
}

/// The path of a staged file would mean nothing to a reader.
fn without_path(error: StorageError) -> ExtractError {
    ExtractError::Disk(match error {
        StorageError::File { cause, .. } => cause.into(),
        other => other.into(),
    })
}
