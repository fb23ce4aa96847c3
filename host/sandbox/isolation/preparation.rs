//! Preparations: the jobs with a snapshot that several workers use. A large model takes long, so
//! one worker does it, and the runs that need the same one wait for it.

use std::fs::File;
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use crate::digest::Digest;
use crate::engine::CodeTier;
use crate::mapped::MappedFiles;
use crate::priority::Priority;
use crate::snapshot::{SnapshotKey, StoredSnapshot, snapshot_file};

/// Bytes of assets from which runs wait for a common snapshot. Others are prepared in less time
/// than a new worker takes, or soon after.
pub const COSTLY_BYTES: u64 = 16 << 20;

/// Runs with the same key may use the same worker: the tenant, the digest of the module, where its
/// code comes from, and the priority.
pub type WorkerKey = (Arc<str>, Digest, CodeTier, Priority);

/// A snapshot that one worker makes, and others use too.
pub struct CommonSnapshot {
    file: File,
    /// Its place for later processes, until it is saved there.
    unsaved: Mutex<Option<StoredSnapshot>>,
    /// Its bytes, or one of the two other stages.
    stage: AtomicU64,
    /// The files that all its workers map.
    pub mapped: MappedFiles,
}

const PREPARING: u64 = u64::MAX;
const ABSENT: u64 = 0;

impl CommonSnapshot {
    /// Returns the bytes of the snapshot, once it can be used.
    pub fn bytes(&self) -> Option<u64> {
        Some(self.stage.load(Ordering::Acquire))
            .filter(|stage| ![PREPARING, ABSENT].contains(stage))
    }

    /// Ends the preparation with a stored snapshot, if there is one. Otherwise
    /// [`CommonSnapshot::save`] will store this one.
    pub fn load(&self, stored: StoredSnapshot) {
        match stored.load(&self.file) {
            Some(bytes) => self.finish(Some(bytes)),
            None => *self.unsaved.lock() = Some(stored),
        }
    }

    /// Stores a snapshot that has just been prepared.
    pub fn save(&self) {
        if let Some((stored, bytes)) = self.unsaved.lock().take().zip(self.bytes())
            && self.mapped.check().is_ok()
        {
            stored.save(&self.file, bytes);
        }
    }

    /// Ends the preparation, with a snapshot of `bytes` bytes or without one. Only the first call
    /// counts.
    pub fn finish(&self, bytes: Option<u64>) {
        let stage = bytes.unwrap_or(ABSENT);
        let (set, fetch) = (Ordering::Release, Ordering::Relaxed);
        // An earlier call stays.
        let _ = self.stage.compare_exchange(PREPARING, stage, set, fetch);
    }
}

impl AsFd for CommonSnapshot {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.file.as_fd()
    }
}

/// Task of a run that finds no worker with its snapshot.
pub enum PreparationRole {
    /// The run calls the start functions, and leaves a snapshot for the others.
    Prepare(Arc<CommonSnapshot>),
    /// The run begins from the snapshot.
    Use(Arc<CommonSnapshot>),
    /// Another one prepares.
    Wait,
    /// The job leaves no snapshot.
    Alone,
}

/// The common snapshots that workers hold.
#[derive(Default)]
pub struct Preparations(Mutex<Vec<(WorkerKey, SnapshotKey, Weak<CommonSnapshot>)>>);

impl Preparations {
    /// Decides what the next run of a job does.
    pub fn role(
        &self,
        key: &WorkerKey,
        job: &SnapshotKey,
        mapped: &MappedFiles,
    ) -> PreparationRole {
        let mut all = self.0.lock();
        // A snapshot is freed with its last worker.
        all.retain(|(.., snapshot)| snapshot.strong_count() > 0);
        let same = all.iter().filter(|(other, its_job, _)| other == key && its_job == job);
        let mut same = same.filter_map(|(.., snapshot)| snapshot.upgrade());
        if let Some(snapshot) = same.find(|snapshot| snapshot.mapped.can_replace(mapped)) {
            return match snapshot.stage.load(Ordering::Acquire) {
                PREPARING => PreparationRole::Wait,
                ABSENT => PreparationRole::Alone,
                _ => PreparationRole::Use(snapshot),
            };
        }
        let Ok(file) = snapshot_file() else { return PreparationRole::Alone };
        let (stage, mapped) = (PREPARING.into(), mapped.clone());
        let snapshot = Arc::new(CommonSnapshot {
            file: file.into(),
            unsaved: Mutex::default(),
            stage,
            mapped,
        });
        all.push((key.clone(), job.clone(), Arc::downgrade(&snapshot)));
        PreparationRole::Prepare(snapshot)
    }
}
