//! Records of what the inbox should have. After a `prune`, it has the only copy.
//!
//! The store and the inbox have the same *mark*: an id, and a counter that grows with each merge
//! and each `prune`. So files that the owner has removed leave the mark as it is, and an empty,
//! replaced or older inbox has no mark or a lower counter. A copy of the inbox may have the right
//! counter and lack files, so the mark's `file` also tells whether it is the original.

mod file;

use std::collections::HashSet;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;

use compute_folders::{
    FolderHistory, InboxComparison, InboxCopies, IncrementContent, MissingFiles,
};
use serde::{Deserialize, Serialize};

pub use self::file::{FoundMark, MarkOrigin};
use super::check::FsckReport;
use super::folders::{ReceivedFolder, StoredIncrement, increments_in};
use super::records::Received;
use super::{CourierStore, CourierStoreError, decode, keys, read};
use crate::base::text::{printable, short_list};
use crate::file_tree::PinnedDirectory;
use crate::key::{KeyName, PublicKey};
use crate::storage::{Database, if_exists};

/// Limit on the recorded path of the inbox, which must fit a record.
const PATH_BYTES_MAX: usize = 3 << 10;

/// Lost or damaged files that a message names.
const NAMED_MAX: usize = 20;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InboxMark {
    /// Several nodes may share an inbox.
    pub id: u64,
    /// The inbox has no mark while this is 0.
    pub counter: u64,
    /// The absolute path of the inbox, for a check that does not know of `serve --inbox`.
    path: Vec<u8>,
}

/// A folder whose increments were merged into the inbox.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InboxFolder {
    /// The name of the carrier. It outlasts the peer.
    pub peer: KeyName,
    pub name: String,
    /// The mark's counter after the last merge.
    pub merged_at: u64,
    /// Set until the inbox is compared with the folder's increments.
    pub doubt: Option<InboxDoubt>,
    /// The newest increment when the inbox was last found lost. The next one repairs that.
    pub lost_up_to: u64,
    pub lost_files: u64,
}

/// A mark that was not as expected, with the counter that has replaced it. The worst has the
/// highest number, and the order of the variants is that of the stored format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[repr(u8)]
pub enum InboxDoubt {
    /// The inbox is newer than the store's records. What it lacks was removed on purpose.
    Adopted(u64) = 0,
    /// The pruned content that the inbox lacks is lost.
    Lost(u64) = 1,
    /// The inbox is also a copy from before the folder's last merge.
    Outdated(u64) = 3,
    /// The inbox is a copy, which may have broken off. All that it lacks is lost.
    Copied(u64) = 2,
}

impl InboxMark {
    pub const fn new(id: u64) -> Self {
        Self { id, counter: 0, path: Vec::new() }
    }

    pub fn path(&self) -> &Path {
        Path::new(OsStr::from_bytes(&self.path))
    }

    pub fn set_path(&mut self, path: &Path) {
        self.path = path.as_os_str().as_bytes().to_vec();
        self.path.truncate(PATH_BYTES_MAX);
    }
}

impl InboxFolder {
    pub const fn new(peer: KeyName, name: String) -> Self {
        Self { peer, name, merged_at: 0, doubt: None, lost_up_to: 0, lost_files: 0 }
    }

    /// Describes the loss of `files` that only the inbox at `inbox` had.
    pub fn loss(&self, inbox: &Path, files: u64) -> String {
        let Self { peer, name, .. } = self;
        format!(
            "the inbox `{}` is empty, replaced, older or copied in part, and has lost {} of \
            `{peer}/{name}` after a prune; `node courier send --incremental` on `{peer}` restores \
            those that it has",
            inbox.display(),
            compute_interface::figures::counted(files, "file")
        )
    }

    fn damage(&self, inbox: &Path, files: &MissingFiles) -> String {
        let Self { peer, name, .. } = self;
        format!(
            "the inbox `{}` has pruned files of `{peer}/{name}` that are empty or damaged: {}; \
            `node courier send --incremental --again` on `{peer}` restores those that it has, or \
            delete them",
            inbox.display(),
            list_of(files)
        )
    }
}

/// Names the first of these files.
pub fn list_of(files: &MissingFiles) -> String {
    let first = files.paths.iter().take(NAMED_MAX).map(|it| format!("`{}`", it.display()));
    printable(&short_list(first, files.paths.len()))
}

impl CourierStore {
    pub(crate) fn inbox_mark(&self) -> Result<Option<InboxMark>, CourierStoreError> {
        self.get(keys::INBOX_MARK)
    }

    /// Sets the mark. `merged` is the folder for which it has grown, with its record if it is new.
    pub(crate) fn set_inbox_mark(
        &self,
        mark: &InboxMark,
        merged: Option<(ReceivedFolder, InboxFolder)>,
    ) -> Result<(), CourierStoreError> {
        self.change(|change| {
            change.put(keys::INBOX_MARK.to_vec(), mark);
            if let Some((folder, new)) = merged {
                let key = keys::inbox_folder(&folder.carrier, &folder.file);
                let peer = new.peer.clone();
                let record = change.get(&key)?.unwrap_or(new);
                change.put(key, &InboxFolder { peer, merged_at: mark.counter, ..record });
            }
            Ok(())
        })
    }

    pub(crate) fn inbox_folder(
        &self,
        folder: &ReceivedFolder,
    ) -> Result<Option<InboxFolder>, CourierStoreError> {
        self.get(&keys::inbox_folder(&folder.carrier, &folder.file))
    }

    pub(crate) fn inbox_folders(
        &self,
    ) -> Result<Vec<(ReceivedFolder, InboxFolder)>, CourierStoreError> {
        inbox_folders_in(&self.database)
    }

    /// Changes the record of a folder, or sets a new one.
    pub(crate) fn update_inbox_folder(
        &self,
        folder: &ReceivedFolder,
        update: impl FnOnce(&mut Option<InboxFolder>),
    ) -> Result<(), CourierStoreError> {
        let key = keys::inbox_folder(&folder.carrier, &folder.file);
        self.revise(|change| {
            let former: Option<InboxFolder> = change.get(&key)?;
            let mut record = former.clone();
            update(&mut record);
            if let Some(record) = record.filter(|record| Some(record) != former.as_ref()) {
                change.put(key, &record);
            }
            Ok(())
        })
    }

    /// Returns the folders of the received bundles, among them those that 0.6.0 has pruned.
    pub(crate) fn received_folders(&self) -> Result<HashSet<ReceivedFolder>, CourierStoreError> {
        let mut folders = HashSet::new();
        for pair in self.database.prefixed(&[keys::RECEIVED]) {
            let (key, value) = pair?;
            let received: Received = decode(&self.database, &value)?;
            let carrier = keys::carrier_and_id_in(&key).map(|(carrier, _)| carrier);
            folders.extend(carrier.and_then(|carrier| ReceivedFolder::of(&carrier, &received)));
        }
        Ok(folders)
    }

    /// Records that only the inbox has a bundle which has arrived at `stored_ms`, and was no
    /// increment.
    pub(crate) fn note_pruned_whole(
        &self,
        carrier: &PublicKey,
        stored_ms: u64,
    ) -> Result<(), CourierStoreError> {
        let key = keys::pruned_whole(carrier);
        self.change(|change| {
            if change.get::<u64>(&key)?.is_none_or(|newest_ms| newest_ms < stored_ms) {
                change.put(key, &stored_ms);
            }
            Ok(())
        })
    }

    /// Removes that record of each chosen carrier, unless it is of a bundle after `before_ms`.
    pub(crate) fn forget_pruned_whole(
        &self,
        is_chosen: impl Fn(&PublicKey) -> bool,
        before_ms: u64,
    ) -> Result<(), CourierStoreError> {
        self.change(|change| {
            for pair in self.database.prefixed(&[keys::PRUNED_WHOLE]) {
                let (key, value) = pair?;
                let carrier = key.last_chunk().copied().map(PublicKey::from_stored_bytes);
                if carrier.is_some_and(|it| is_chosen(&it))
                    && decode::<u64>(&self.database, &value)? <= before_ms
                {
                    change.remove(key.to_vec());
                }
            }
            Ok(())
        })
    }

    /// Adds the losses of the inbox to a report. `inbox` is its path, if that is known.
    pub(crate) fn check_inbox(
        &self,
        inbox: Option<&Path>,
        comparison: InboxComparison,
        is_cancelled: &dyn Fn() -> bool,
        report: &mut FsckReport,
    ) -> Result<(), CourierStoreError> {
        for loss in inbox_losses(&self.database, &self.directory, inbox, comparison, is_cancelled)?
        {
            report.problem(loss);
        }
        Ok(())
    }
}

fn inbox_folders_in(
    database: &Database,
) -> Result<Vec<(ReceivedFolder, InboxFolder)>, CourierStoreError> {
    let mut folders = Vec::new();
    for pair in database.prefixed(&[keys::INBOX_FOLDER]) {
        let (key, value) = pair?;
        let Some((carrier, file)) = keys::carrier_and_file_in(&key) else { continue };
        folders.push((ReceivedFolder { carrier, file }, decode(database, &value)?));
    }
    Ok(folders)
}

/// Returns whether the inbox has the only copy of any content.
pub(super) fn relies_on_inbox(database: &Database) -> Result<bool, CourierStoreError> {
    for pair in database.prefixed(&[keys::INCREMENT]) {
        let (key, value) = pair?;
        let increment: StoredIncrement = decode(database, &value)?;
        if increment.is_pruned && database.get(&keys::removed(&key))?.is_none() {
            return Ok(true);
        }
    }
    Ok(database.any_but(&[keys::PRUNED_WHOLE], &[])?)
}

/// Returns the losses that no increment has repaired, and those that the next start will find. A
/// comparison of the content also finds damage.
pub(super) fn inbox_losses(
    database: &Database,
    directory: &Path,
    inbox: Option<&Path>,
    comparison: InboxComparison,
    is_cancelled: &dyn Fn() -> bool,
) -> Result<Vec<String>, CourierStoreError> {
    let Some(mark) = read::<InboxMark>(database, keys::INBOX_MARK)? else { return Ok(Vec::new()) };
    // `serve --inbox` overrides the config, and the config may have changed since the last start.
    let paths = [Some(mark.path()), inbox.filter(|inbox| !is_same_place(inbox, mark.path()))];
    let open = |path: &Path| std::fs::File::open(path).map(PinnedDirectory);
    let is_marked = |path: &Path| match if_exists(open(path).and_then(|it| mark.read(&it))) {
        Ok(Some(found)) => found.counter >= mark.counter && found.origin != MarkOrigin::Copy,
        Ok(None) => mark.counter == 0,
        // An inbox that this user cannot read is not lost.
        Err(_) => true,
    };
    let marked = paths.into_iter().flatten().find(|path| is_marked(path));
    let mut losses = Vec::new();
    for (folder, record) in inbox_folders_in(database)? {
        let increments = increments_in(database, &folder)?;
        let missing_at = |path: &Path, comparison, is_removed: fn(IncrementContent) -> bool| {
            let mut history = history_of(directory, &increments, is_removed);
            let copies = |it| InboxCopies::new(it, record.peer.as_str(), &record.name);
            history.use_inbox(open(path).ok().map(copies));
            history.missing_files(comparison, is_cancelled)
        };
        let count_missing = |is_removed: fn(IncrementContent) -> bool| {
            let count = |path| missing_at(path, comparison, is_removed).paths.len() as u64;
            paths.into_iter().flatten().map(count).min().unwrap_or(0)
        };
        let is_removed: fn(IncrementContent) -> bool = |it| it == IncrementContent::Removed;
        let mut lost = 0;
        let is_repaired = increments.last().is_some_and(|(it, _)| it.span.last > record.lost_up_to);
        if !is_repaired && record.lost_files > 0 {
            // The files may be back, with a drive that was not mounted.
            lost += record.lost_files.min(count_missing(|_| false));
        }
        match marked.filter(|_| record.doubt < Some(InboxDoubt::Lost(0))) {
            None => lost += count_missing(is_removed),
            Some(path) if comparison == InboxComparison::Content => {
                let damaged = missing_at(path, InboxComparison::Damage, is_removed);
                losses.extend((!damaged.paths.is_empty()).then(|| record.damage(path, &damaged)));
            }
            Some(_) => {}
        }
        if lost > 0 {
            let remedy = "`node courier prune --force` gives them up";
            losses.push(format!("{}, and {remedy}", record.loss(mark.path(), lost)));
        }
    }
    Ok(losses)
}

fn is_same_place(one: &Path, other: &Path) -> bool {
    one.canonicalize().is_ok_and(|one| other.canonicalize().is_ok_and(|other| one == other))
}

fn history_of(
    directory: &Path,
    increments: &[(StoredIncrement, IncrementContent)],
    is_removed: fn(IncrementContent) -> bool,
) -> FolderHistory {
    let mut history = FolderHistory::default();
    for &(StoredIncrement { span, bundle, is_pruned, .. }, content) in increments {
        let is_expected = is_pruned && !is_removed(content);
        let content = if is_expected { IncrementContent::InInbox } else { content };
        history.add(span.last, StoredIncrement::path_in(directory, &bundle, is_pruned), content);
    }
    history
}
