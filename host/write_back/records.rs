//! `PlanRecords`: the transactions of commands, which have no journal of their own.
//!
//! Commands take turns by the lock in `state/write-backs/`, so that none passes its checks while
//! another one renames. Those of different data directories take turns by a lock on their target.
//! The recorded plan is `prepared` until the commit, which renames it to `committed`.

use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use serde::{Deserialize, Serialize};

use super::check::GuestView;
use super::plan::{NewContents, WritePlan};
use super::refusal::WriteRefusal;
use crate::target::TargetDirectory;
use compute_base::binary::Binary;
use compute_base::storage::if_exists;
use compute_base::{file_lock, private_file};

const LOCK: &str = "lock";
const PREPARED: &str = "prepared";
const COMMITTED: &str = "committed";

/// Limit on a record: the world's limit on changed paths, with the modes of each.
const RECORD_BYTES_MAX: u64 = 256 << 20;

/// Longest wait for the lock on a target, which any program can hold, and the time between tries.
const TARGET_WAIT: Duration = Duration::from_secs(10);
const POLL_EVERY: Duration = Duration::from_millis(2);

pub struct PlanRecords {
    directory: PathBuf,
    /// Tells the user what has become of an interrupted transaction.
    note: fn(&str),
    pub(crate) at_kill_point: fn(),
}

/// The right to write, until this is dropped.
pub struct WriteTurn<'a> {
    records: &'a PlanRecords,
    _lock: File,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct PlanRecord {
    /// The absolute path of the target.
    directory: Binary,
    plan: WritePlan,
}

impl PlanRecords {
    pub fn in_state(state: &Path, note: fn(&str)) -> Self {
        Self { directory: state.join("write-backs"), note, at_kill_point: || {} }
    }

    /// Returns a directory of the user as a target. Its path must be absolute, and have no link.
    pub fn target(&self, directory: PathBuf) -> TargetDirectory {
        let at_kill_point = self.at_kill_point;
        TargetDirectory {
            directory,
            is_users: true,
            has_hidden_names: true,
            copies: None,
            at_kill_point,
        }
    }

    /// Waits for a transaction in progress. Ends one whose command was killed.
    pub fn turn(&self) -> anyhow::Result<WriteTurn<'_>> {
        let lock = private_file::make_directory(&self.directory)
            .and_then(|()| file_lock::hold(&self.directory.join(LOCK)))
            .with_context(|| self.cannot_write())?;
        for name in [PREPARED, COMMITTED] {
            let record = self.directory.join(name);
            self.end_recorded(&record).with_context(|| {
                let record = record.display();
                format!("cannot end an interrupted --write; to give it up, remove `{record}`")
            })?;
        }
        Ok(WriteTurn { records: self, _lock: lock })
    }

    /// Ends each open transaction, so that a guest never gets half of one.
    pub fn recover(&self) -> anyhow::Result<()> {
        if [PREPARED, COMMITTED].iter().any(|name| self.directory.join(name).exists()) {
            self.turn()?;
        }
        Ok(())
    }

    fn cannot_write(&self) -> String {
        format!("cannot write to `{}`", self.directory.display())
    }

    /// Removes a record durably, so that no later command looks at its files again.
    fn remove(&self, record: &Path) -> io::Result<()> {
        if_exists(fs::remove_file(record))?;
        private_file::sync_directory(&self.directory)
    }

    fn end_recorded(&self, record: &Path) -> anyhow::Result<()> {
        let bytes = if_exists(private_file::read(record, RECORD_BYTES_MAX))?;
        let Some(bytes) = bytes else { return Ok(()) };
        let PlanRecord { directory, mut plan } = serde_json::from_slice(&bytes)?;
        let target = self.target(directory.into_path());
        let shown = target.directory.display();
        if record.ends_with(PREPARED) {
            target.handles().unstage(&plan);
        } else if target.directory.is_dir() {
            (self.note)(&format!("ending the interrupted --write in `{shown}`"));
            let missed = target.handles().resume(&mut plan, &NewContents::default());
            missed.iter().for_each(|note| (self.note)(note));
        } else {
            (self.note)(&format!("`{shown}` is gone, with its interrupted --write"));
        }
        Ok(self.remove(record)?)
    }
}

impl WriteTurn<'_> {
    /// Applies all changes of a plan, or refuses all. Returns a note on each change that another
    /// program has prevented after the commit.
    pub fn write(
        self,
        target: &TargetDirectory,
        mut plan: WritePlan,
        view: &dyn GuestView,
        contents: &NewContents<'_>,
    ) -> anyhow::Result<Result<Vec<String>, WriteRefusal>> {
        let _target_lock = lock_target(&target.directory, view);
        let (records, handles) = (self.records, target.handles());
        let context = || records.cannot_write();
        let [prepared, committed] = [PREPARED, COMMITTED].map(|name| records.directory.join(name));
        let record = |plan: &WritePlan| {
            let directory = Binary::of_path(target.directory.clone());
            let bytes = serde_json::to_vec(&PlanRecord { directory, plan: plan.clone() });
            let written = bytes.map_err(io::Error::from);
            let written = written.and_then(|bytes| private_file::replace(&prepared, &bytes));
            written.map_err(|error| WriteRefusal::of_error(&prepared.to_string_lossy(), &error))
        };
        let checked = handles.prepare(&mut plan, view, contents, &record);
        if checked.is_err() || plan.changes.is_empty() {
            records.remove(&prepared).with_context(context)?;
            return Ok(checked.map(|()| Vec::new()));
        }
        let commit = fs::rename(&prepared, &committed)
            .and_then(|()| private_file::sync_directory(&records.directory));
        if let Err(error) = commit {
            // No later command may complete what this one reports as failed.
            let _ = records.remove(&committed);
            handles.unstage(&plan);
            return Err(error).with_context(context);
        }
        let notes = handles.apply(&mut plan);
        records.remove(&committed).with_context(context)?;
        Ok(Ok(notes))
    }
}

/// Without this lock, a conflict is still found, but perhaps only after the commit.
fn lock_target(directory: &Path, view: &dyn GuestView) -> Option<File> {
    let (file, began) = (File::open(directory).ok()?, Instant::now());
    while matches!(file.try_lock(), Err(TryLockError::WouldBlock))
        && began.elapsed() < TARGET_WAIT
        && !view.is_interrupted()
    {
        std::thread::sleep(POLL_EVERY);
    }
    Some(file)
}
