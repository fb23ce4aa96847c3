//! A check of the store that changes nothing, for `node fsck`.

use std::path::Path;

use compute_folders::InboxComparison;

use super::archive::Archive;
use super::bundles::{BundleFiles, Health};
use super::mark::{inbox_losses, relies_on_inbox};
use super::records::Received;
use super::{CourierStore, CourierStoreError, FORMER, decode, keys, read_tally, received_in};
use crate::proof::Blob;
use crate::storage::Database;
use crate::wire::{Receipt, ReceiptState};

impl CourierStore {
    /// Returns the damage of the bundles and the archive of a node, and the losses of its inbox.
    pub fn inspect(state: &Path, inbox: Option<&Path>) -> Result<Vec<String>, CourierStoreError> {
        let directory = &crate::directory_in(state);
        Database::inspect(&directory.join("queue"), FORMER, |database| {
            let end = read_tally(database, directory)?.archive_end;
            let damages = Archive::inspect(directory.join("archive"), end)?.damages;
            let mut problems: Vec<String> = damages.iter().map(ToString::to_string).collect();
            let sent = BundleFiles::new(directory.join("bundles"));
            for pair in database.prefixed(&[keys::RECEIPT]) {
                let receipt: Receipt = decode(database, &pair?.1)?;
                if receipt.state == ReceiptState::Pending {
                    problems.extend(problem_of(&sent, receipt.bundle)?);
                }
            }
            let received = received_in(directory);
            for pair in database.prefixed(&[keys::RECEIVED]) {
                let Received { bundle, is_stored, .. } = decode(database, &pair?.1)?;
                if is_stored {
                    problems.extend(problem_of(&received, bundle)?);
                }
            }
            problems.extend(inbox_losses(
                database,
                directory,
                inbox,
                InboxComparison::Content,
                &|| false,
            )?);
            Ok(problems)
        })?
    }

    /// Returns whether a node has pruned content that only its inbox has.
    pub fn relies_on_inbox(state: &Path) -> Result<bool, CourierStoreError> {
        Database::inspect(&crate::directory_in(state).join("queue"), FORMER, relies_on_inbox)?
    }

    /// Does what `courier fsck` does, and returns its repairs and its losses.
    pub fn repair(directory: &Path) -> Result<(Vec<String>, Vec<String>), CourierStoreError> {
        Self::fsck(directory).map(|report| (report.done, report.problems))
    }
}

fn problem_of(files: &BundleFiles, bundle: Blob) -> Result<Option<String>, CourierStoreError> {
    let finding = match files.verify(&bundle.blake3, bundle.bytes)? {
        Health::Intact => return Ok(None),
        Health::Missing => "missing",
        Health::Damaged => "damaged",
    };
    let path = files.path(&bundle.blake3);
    Ok(Some(format!("`{}` is {finding}; `node courier fsck` names its receipts", path.display())))
}
