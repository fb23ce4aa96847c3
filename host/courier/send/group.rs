//! `UploadGroup`: complete bundles that share their syncs. Each gets the receipt that it would get
//! if it were sent alone, after the earlier ones.

use std::collections::{HashSet, VecDeque};
use std::sync::Arc;

use super::{BundleUpload, SendError, SentBundle, SentFile, TOKENS_QUOTA_PERCENT, UploadTerms};
use crate::Courier;
use crate::storage::{Amount, StagedGroup, WrittenFile};
use crate::store::{CourierStoreError, Submission, SubmitResult, blob_of};
use crate::wire::{BundleName, CourierFileId, Receipt, ReceiptId, ReceiptState, SentVersion};

/// Dropping it discards everything that was staged.
pub struct UploadGroup {
    courier: Arc<Courier>,
    staged: StagedGroup,
    terms: Vec<UploadTerms>,
}

/// A receipt that is not stored yet.
struct ReceiptDraft {
    receipt: Receipt,
    file: SentFile,
    quota_percent: u64,
    is_of_owner: bool,
    /// These are known after [`Courier::complete`].
    repeated: Option<ReceiptId>,
    repeats_folder: bool,
}

impl UploadGroup {
    pub fn new(courier: Arc<Courier>) -> Self {
        Self { courier, staged: StagedGroup::default(), terms: Vec::new() }
    }

    /// Adds a bundle that has all its bytes, and was begun after the earlier ones.
    pub fn push(&mut self, upload: BundleUpload) -> Result<(), SendError> {
        self.staged.push(upload.staged)?;
        self.terms.push(upload.terms);
        Ok(())
    }

    /// Adds each bundle to `sent` when it and its receipt are on disk. Stops at the first error.
    pub fn finish(self, sent: &mut Vec<SentBundle>) -> Result<(), SendError> {
        let Self { courier, staged, terms } = self;
        let mut rest = VecDeque::new();
        for (terms, bundle) in terms.into_iter().zip(staged.finish()?) {
            rest.push_back((courier.draft(terms, &bundle)?, bundle));
        }
        while !rest.is_empty() {
            let count = courier.count_independent(rest.iter().map(|(draft, _)| draft))?;
            let (drafts, bundles) = rest.drain(..count).unzip();
            courier.accept(drafts, bundles, sent)?;
        }
        Ok(())
    }
}

impl Courier {
    fn draft(&self, terms: UploadTerms, written: &WrittenFile) -> Result<ReceiptDraft, SendError> {
        let UploadTerms { sender, to, hops, expires_ms, name, file, quota_percent } = terms;
        let (bundle, now_ms) = (blob_of(written), self.now_ms());
        let mut receipt = Receipt {
            id: ReceiptId::of(&bundle, &sender, None),
            bundle,
            sender,
            destination: to.or_else(|| self.default_destination()),
            hops,
            created_ms: now_ms,
            expires_ms,
            state: ReceiptState::Pending,
            attempts: 0,
            attempted_ms: 0,
            due_ms: now_ms,
            last_error: None,
            name,
            version: None,
            increment: file.increment,
        };
        let is_of_owner = hops == 0 && quota_percent != TOKENS_QUOTA_PERCENT;
        let key = self.key_for(&receipt);
        let file_id = receipt.name.as_ref().map(|name| match &file.sealed_name {
            Some(name) => Ok(CourierFileId::of_name(name)),
            None => self.file_id(name, written, key),
        });
        receipt.version = file_id.transpose()?.map(|file_id| SentVersion {
            file: file_id,
            order: now_ms,
            content: file.attributes.content_of(&file.content.unwrap_or(bundle.blake3)),
            // A token could state the same content for all its bundles, and pay for one.
            credits_content: is_of_owner && file.content.is_some(),
            attributes: file.attributes,
            key,
        });
        Ok(ReceiptDraft {
            receipt,
            file,
            quota_percent,
            is_of_owner,
            repeated: None,
            repeats_folder: false,
        })
    }

    /// Returns how many of the first drafts can be decided before any of them is stored. Fails if
    /// the first one exceeds the quota.
    fn count_independent<'a>(
        &self,
        drafts: impl Iterator<Item = &'a ReceiptDraft>,
    ) -> Result<usize, SendError> {
        let (mut files, mut amount) = (HashSet::new(), Amount::default());
        for ReceiptDraft { receipt, quota_percent, .. } in drafts {
            amount = amount.and(Amount { entries: 1, bytes: receipt.bundle.bytes });
            match self.check_quota(amount, *quota_percent) {
                Err(full) if files.is_empty() => return Err(full),
                // The earlier ones may be repeats, which take no room.
                Err(_) => break,
                Ok(()) => {}
            }
            // A bundle whose file is unknown may be a version of any other.
            let unknown = CourierFileId::unknown();
            let file = receipt.version.map_or(unknown, |version| version.file);
            if files.contains(&unknown) || !files.insert(file) {
                break;
            }
        }
        Ok(files.len())
    }

    fn accept(
        &self,
        mut drafts: Vec<ReceiptDraft>,
        bundles: Vec<WrittenFile>,
        sent: &mut Vec<SentBundle>,
    ) -> Result<(), CourierStoreError> {
        let versions = drafts.iter().filter_map(|draft| draft.receipt.version);
        let _one_at_a_time = self.lock_files(versions.map(|version| version.file));
        drafts.iter_mut().try_for_each(|draft| self.complete(draft))?;
        let submissions = drafts.iter().zip(bundles).map(|(draft, bundle)| Submission {
            bundle,
            receipt: &draft.receipt,
            repeated: draft.repeated,
        });
        let results = self.store.submit_all(submissions.collect())?;
        let concluded = drafts.into_iter().zip(results).try_for_each(|(draft, submitted)| {
            self.conclude(draft, submitted).map(|bundle| sent.push(bundle))
        });
        self.new_work.send_replace(());
        concluded
    }

    /// Compares a draft with the earlier versions of its file.
    fn complete(&self, draft: &mut ReceiptDraft) -> Result<(), CourierStoreError> {
        let ReceiptDraft { receipt, file, is_of_owner, .. } = draft;
        let own_name = file.sealed_name.as_ref().or(receipt.name.as_ref());
        let is_archive = file.increment.is_none() && own_name.is_some_and(BundleName::is_folder);
        let folder = receipt.version.filter(|_| *is_of_owner && is_archive);
        draft.repeats_folder = folder.map_or(Ok(false), |version| self.was_sent(&version))?;
        draft.repeated = self.identify(receipt, file.again)?;
        self.note_in_folder(receipt)
    }

    /// Records a new increment, or that another bundle replaces the folder of earlier ones.
    fn note_in_folder(&self, receipt: &Receipt) -> Result<(), CourierStoreError> {
        if let Some(SentVersion { file, key: Some(to), .. }) = &receipt.version
            && (receipt.increment.is_some() || self.store.sent_folder(to, file)?.is_some())
        {
            self.store.update_sent_folder(to, file, |sent| match receipt.increment {
                Some(span) => sent.expect(span),
                None => sent.set_stale(),
            })?;
        }
        Ok(())
    }

    /// Updates the receipts that a submitted one repeats or replaces.
    fn conclude(
        &self,
        draft: ReceiptDraft,
        submitted: SubmitResult,
    ) -> Result<SentBundle, CourierStoreError> {
        let ReceiptDraft { receipt, file, is_of_owner, repeated, repeats_folder, .. } = draft;
        let repeated = match submitted {
            SubmitResult::Known(_) if file.again => {
                self.store.forget_repeated(&receipt.id)?;
                None
            }
            SubmitResult::Known(_) => self.store.repeated(&receipt.id)?,
            SubmitResult::New | SubmitResult::Credited(_) => repeated,
        };
        if is_of_owner && matches!(submitted, SubmitResult::Known(_)) {
            self.store.revive(&receipt.id, receipt.due_ms, receipt.expires_ms)?;
        }
        // A receipt for the default destination must not follow a later default now.
        if let (SubmitResult::Known(known), Some(name), Some(key)) =
            (&submitted, &receipt.destination, receipt.key())
        {
            self.store.readdress(known, name, key)?;
        }
        // Neither a token nor a relay decides where the owner's bundle goes.
        let replaces = if is_of_owner { self.replace_waiting(&receipt)? } else { None };
        let Receipt { id, bundle, sender, destination, .. } = receipt;
        Ok(SentBundle {
            id,
            bytes: bundle.bytes,
            sender,
            to: destination,
            submitted,
            repeated,
            replaces,
            repeats_folder,
        })
    }

    /// Removes the receipt that waits for a destination, if `receipt` gives its bundle one.
    fn replace_waiting(&self, receipt: &Receipt) -> Result<Option<ReceiptId>, CourierStoreError> {
        let Some(waiting) = self.waiting_twin(receipt)? else { return Ok(None) };
        Ok(self.store.drop_receipt(&waiting)?.map(|dropped| dropped.id))
    }
}
