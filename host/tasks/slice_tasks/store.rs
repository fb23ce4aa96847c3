//! Store of tasks. Each task is on disk before its client gets a reply. The task stays there until
//! it has ended, even if the process is killed. All files are in one directory:
//!
//! | name            |                                                                          |
//! |-----------------|--------------------------------------------------------------------------|
//! | `queue/`        | the database, below                                                      |
//! | `files/`        | `<task>.slice`, `.assets` and `.output`: parts too long for the database |
//! | `files/staged/` | files that are being written                                             |
//!
//! | key        | value                                  |
//! |------------|----------------------------------------|
//! | `e` number | `TaskRecord`: a task, and how it ended |
//! | `a` number | its arguments and assets, until done   |
//! | `i` number | its slice, until done                  |
//! | `o` number | its guest's output, after it ended     |
//! | `t`        | `TaskCounts`                           |
//!
//! Acceptance is a promise. So a missing database is not replaced by an empty one, and a lost batch
//! is named.

mod blob;
mod record;
mod index;
mod repair;

use std::collections::HashSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use compute_base::private_file;
use compute_base::storage::{
    Change, Database, Evicted, Eviction, FormerLayout, StagingDirectory, StorageError, StoreHealth,
    WriteBatch, encode,
};
use compute_jobs::job::{JobSpec, RunRequest, RunSettings, Slice, SliceId, Tenant};
use parking_lot::Mutex;

use self::blob::{ALL, ASSETS, INPUTS, OUTPUT, SLICE, StoredBlob};
pub use self::blob::{BlobWriter, encode_arguments, read_arguments};
use self::index::{EndedTask, TaskIndex, damaged, read};
use self::record::{EndRecord, TaskCounts, TaskRecord};
use super::limits::QueueLimits;
use super::task::{Task, TaskOutcome, TaskOutput};
use crate::queue::{KEPT_INPUT_SHARE, TaskId, TaskInfo, TaskStoreError, WaitingTask};

const FORMER: FormerLayout = FormerLayout { in_pieces: &ALL, changes: Some(b"n") };

const TALLY: &[u8] = b"t";
const RECORD: u8 = b'e';

/// Returns the bytes that the arguments and assets of a task take.
pub fn job_bytes(settings: &RunSettings) -> u64 {
    encode_arguments(settings).iter().map(|piece| piece.len() as u64).sum()
}

/// Returns the key of a task's record or part. The number grows with each accepted task.
fn key(prefix: u8, number: u64) -> Vec<u8> {
    [&[prefix][..], &number.to_be_bytes()].concat()
}

fn number_in(key: &[u8]) -> Option<u64> {
    Some(u64::from_be_bytes(*key.get(1..)?.as_array()?))
}

pub struct TaskStore {
    database: Database,
    staging: StagingDirectory,
    directory: PathBuf,
    quota: QueueLimits,
    /// Locked by each caller that makes a change.
    index: Mutex<TaskIndex>,
}

/// An opened store, and the tasks that had not ended when it was last closed or its process died.
pub struct OpenedTasks {
    pub store: Arc<TaskStore>,
    /// In order of acceptance.
    pub waiting: Vec<WaitingTask>,
}

impl TaskStore {
    /// Opens or creates the store in `directory`. No other process may have it open.
    pub fn open(directory: &Path, quota: QueueLimits) -> Result<OpenedTasks, TaskStoreError> {
        let io = |cause| StorageError::Io { path: directory.to_owned(), cause };
        private_file::make_directory(directory).map_err(io)?;
        let damaged = |message: &str| damaged(directory, message);
        let database =
            Database::open(&directory.join("queue"), FORMER).map_err(|error| match error {
                StorageError::Failed { message, .. } => damaged(&message),
                other => other.into(),
            })?;
        let files = directory.join("files");
        repair::after_loss(&database, directory)?;
        let is_new = database.get(TALLY)?.is_none();
        if is_new && blob::files_in(&files)?.next().is_some() {
            return Err(damaged("its database is empty, but the files beside it are not"));
        }
        let (index, waiting) = TaskIndex::read(&database, directory)?;
        let store = Self {
            database,
            staging: StagingDirectory::new(files),
            directory: directory.to_owned(),
            quota,
            index: Mutex::new(index),
        };
        if is_new {
            store.change(|_, _| Ok(()), |_, ()| ())?;
        }
        // The process may have died before it finished its evictions, or the quota may be smaller
        // now.
        store.evict_over_quota(store.database.latest_change())?;
        store.staging.remove_leftovers()?;
        let mut has_input: HashSet<TaskId> = waiting.iter().map(|waiting| waiting.id).collect();
        let mut has_output = HashSet::new();
        for ended in store.index.lock().retention.with_bytes() {
            if ended.keeps_input { &mut has_input } else { &mut has_output }.insert(ended.id);
        }
        let is_needed =
            |id: &TaskId, what| if what == OUTPUT { &has_output } else { &has_input }.contains(id);
        blob::remove_but(&store.files_directory(), is_needed)?;
        Ok(OpenedTasks { store: Arc::new(store), waiting })
    }

    pub fn health(&self) -> StoreHealth {
        self.database.health()
    }

    /// Reopens a store that has failed. Returns whether the store had failed. Afterwards it
    /// reflects what is on disk: every task that was reported as accepted, and none that was
    /// reported as failed.
    pub fn reopen(&self) -> Result<bool, TaskStoreError> {
        if !self.database.has_failed() {
            return Ok(false);
        }
        let withdrawn: Vec<TaskId> = {
            let index = &mut *self.index.lock();
            self.database.reopen()?;
            let read = repair::after_loss(&self.database, &self.directory)
                .and_then(|()| index.read_again(&self.database, &self.directory));
            read.map_err(|error| self.database.fail(error.into()))?;
            index.withdrawn.iter().copied().collect()
        };
        withdrawn.iter().for_each(|id| self.withdraw(id));
        Ok(true)
    }

    /// Returns the task and, if it has ended, its outcome.
    pub fn task(&self, id: &TaskId) -> Result<Option<TaskInfo<Task, TaskOutcome>>, TaskStoreError> {
        let Some((_, record)) = self.record(id)? else { return Ok(None) };
        let task = record.task().ok_or(TaskStoreError::TaskDamaged { id: *id })?;
        let ending = match &record.ended {
            Some(ended) => Some(ended.ending().ok_or(TaskStoreError::TaskDamaged { id: *id })?),
            None => None,
        };
        let TaskRecord { slice, keeps_input, .. } = record;
        let accepted_ms = task.accepted_ms;
        Ok(Some(TaskInfo { task, input_bytes: slice.bytes(), accepted_ms, ending, keeps_input }))
    }

    /// Returns the tasks of `tenant` that failed without a run, newest first, with their numbers.
    /// These are below `before`.
    pub fn failed(&self, tenant: &Tenant, before: u64, max: usize) -> Vec<(u64, TaskId)> {
        let index = self.index.lock();
        let ended = index.retention.newest_first(tenant, before);
        let failed = ended.filter(|(_, task)| task.run.is_none());
        failed.map(|(order, task)| (order, task.id)).take(max).collect()
    }

    /// Returns the last task of `tenant` that ended with the run `id`.
    pub fn task_of_run(&self, tenant: &Tenant, id: &SliceId) -> Option<TaskId> {
        self.index.lock().task_of_run(tenant, id)
    }

    /// Returns the guest's input of a task that has not ended, or that has failed and still has its
    /// input. A slice in a file is verified when it is opened.
    pub fn content(&self, id: &TaskId) -> Result<(RunSettings, Slice), TaskStoreError> {
        let damaged = TaskStoreError::TaskDamaged { id: *id };
        let Some((number, record)) = self.record(id)? else { return Err(damaged) };
        let TaskRecord { arguments, slice, limits, ended, keeps_input, .. } = record;
        if ended.is_some() && !keeps_input {
            return Err(damaged);
        }
        let input =
            arguments.settings(&self.database, number, &self.files_directory(), id, limits)?;
        let slice = slice.slice(&self.database, number, &self.files_directory(), id)?;
        Ok((input, slice))
    }

    /// Reads the request of a task whose input is stored.
    pub fn request(&self, id: &TaskId) -> Result<RunRequest, TaskStoreError> {
        let known = self.task(id)?.ok_or(TaskStoreError::TaskDamaged { id: *id })?;
        let (settings, slice) = self.content(id)?;
        let Task { workload, options, names, .. } = known.task;
        let job = JobSpec { workload: workload.into(), settings };
        Ok(RunRequest { job, slice: slice.with_names(names), options })
    }

    /// Appends bytes to a slice that is being uploaded.
    pub fn write(&self, slice: &mut BlobWriter, bytes: &[u8]) -> Result<(), TaskStoreError> {
        Ok(slice.write(&self.staging, bytes)?)
    }

    /// Returns the number of a new task when the task and all its input are on disk. After an
    /// error, nothing of it is stored.
    pub fn accept(
        &self,
        task: &Task,
        settings: &RunSettings,
        slice: BlobWriter,
    ) -> Result<u64, TaskStoreError> {
        self.insert(task, settings, slice).inspect_err(|_| self.withdraw(&task.id))
    }

    fn insert(
        &self,
        task: &Task,
        settings: &RunSettings,
        slice: BlobWriter,
    ) -> Result<u64, TaskStoreError> {
        let mut arguments = BlobWriter::default();
        for piece in encode_arguments(settings) {
            self.write(&mut arguments, &piece)?;
        }
        let directory = self.files_directory();
        let (arguments, arguments_inline) = arguments.finish(&directory, &task.id, ASSETS)?;
        let (slice, slice_inline) = slice.finish(&directory, &task.id, SLICE)?;
        let record = TaskRecord::new(task, arguments, slice);
        let insert = |_: &TaskIndex, change: &mut TaskChange| {
            let number = change.tally.accepted;
            change.batch.insert(key(RECORD, number), record.to_bytes());
            change.insert_part(ASSETS, number, &arguments_inline);
            change.insert_part(SLICE, number, &slice_inline);
            change.tally.accepted += 1;
            change.tally.waiting += 1;
            Ok(number)
        };
        self.change(insert, |index, number| {
            index.numbers.insert(task.id, *number);
        })
    }

    /// Removes whatever was written of a task whose acceptance failed and was reported as
    /// failed.
    fn withdraw(&self, id: &TaskId) {
        let _ = blob::remove(&self.files_directory(), id, &INPUTS);
        let removes = |index: &TaskIndex, change: &mut TaskChange| {
            let Some(number) = index.numbers.get(id).copied() else { return Ok(()) };
            if self.record_at(number)?.is_some() {
                change.remove_input(number);
                change.batch.remove(key(RECORD, number));
                change.tally.waiting = change.tally.waiting.saturating_sub(1);
            }
            Ok(())
        };
        let removed = self.change(removes, |index, ()| {
            index.numbers.remove(id);
        });
        let mut index = self.index.lock();
        match removed {
            Ok(()) => index.withdrawn.remove(id),
            Err(_) => index.withdrawn.insert(*id),
        };
    }

    /// Makes one change, applies `note` to the index, and returns when the change is on disk.
    /// Concurrent changes share a flush. If the change cannot be made, nothing changes. If the disk
    /// fails, no later change can be written before [`TaskStore::reopen`].
    fn change<T>(
        &self,
        make: impl FnOnce(&TaskIndex, &mut TaskChange) -> Result<T, TaskStoreError>,
        note: impl FnOnce(&mut TaskIndex, &T),
    ) -> Result<T, TaskStoreError> {
        let (made, unflushed) = self.apply(make, note)?;
        self.database.flush(unflushed)?;
        Ok(made)
    }

    /// Makes a change as [`TaskStore::change`] does, but returns before it is on disk.
    fn apply<T>(
        &self,
        make: impl FnOnce(&TaskIndex, &mut TaskChange) -> Result<T, TaskStoreError>,
        note: impl FnOnce(&mut TaskIndex, &T),
    ) -> Result<(T, Change), TaskStoreError> {
        let mut index = self.index.lock();
        let mut change = TaskChange { batch: WriteBatch::default(), tally: index.tally };
        let made = make(&index, &mut change)?;
        change.batch.insert(TALLY, encode(&change.tally));
        let unflushed = self.database.apply(change.batch)?;
        index.tally = change.tally;
        note(&mut index, &made);
        Ok((made, unflushed))
    }

    fn record(&self, id: &TaskId) -> Result<Option<(u64, TaskRecord)>, TaskStoreError> {
        let number = self.index.lock().numbers.get(id).copied();
        let Some(number) = number else { return Ok(None) };
        Ok(self.record_at(number)?.map(|record| (number, record)))
    }

    fn record_at(&self, number: u64) -> Result<Option<TaskRecord>, TaskStoreError> {
        let bytes = self.database.get(&key(RECORD, number))?;
        bytes.map(|bytes| read(&self.directory, &bytes)).transpose()
    }

    fn files_directory(&self) -> PathBuf {
        self.directory.join("files")
    }
}

enum TaskEnd {
    Now { tenant: Tenant, order: u64, keeps_input: bool, held_bytes: u64 },
    Before(TaskOutcome),
}

// End of a task: the outcome and the guest's output are on disk before they are reported.
// Evictions run when the quota is exceeded.
impl TaskStore {
    /// Ends a task and returns its outcome when that is on disk. If the task had already ended, its
    /// first outcome counts. Stores the guest's output if `output` contains it and the quota has
    /// space for it. Keeps the input of a failed task as it would keep an output, if that is not
    /// too long, and deletes any other input.
    pub fn finish(
        &self,
        id: &TaskId,
        ending: &TaskOutcome,
        output: Option<&[u8]>,
    ) -> Result<TaskOutcome, TaskStoreError> {
        let damaged = || TaskStoreError::TaskDamaged { id: *id };
        let (_, known) = self.record(id)?.ok_or_else(damaged)?;
        let outputs_bytes_max = self.quota.outputs_bytes_max;
        let stored = match (ending, output) {
            (TaskOutcome::Done { .. }, Some(bytes))
                if known.ended.is_none() && bytes.len() as u64 <= outputs_bytes_max =>
            {
                let mut writer = BlobWriter::default();
                writer.write(&self.staging, bytes)?;
                Some(writer.finish(&self.files_directory(), id, OUTPUT)?)
            }
            _ => None,
        };
        let ends = |index: &TaskIndex, change: &mut TaskChange| {
            let number = *index.numbers.get(id).ok_or_else(damaged)?;
            let mut record = self.record_at(number)?.ok_or_else(damaged)?;
            if let Some(ended) = &record.ended {
                return Ok(TaskEnd::Before(ended.ending().ok_or_else(damaged)?));
            }
            let tenant = record.task().ok_or_else(damaged)?.options.tenant;
            let order = change.tally.ended;
            let is_success =
                matches!(ending, TaskOutcome::Done { outcome, .. } if outcome.is_done());
            record.keeps_input =
                !is_success && record.input_bytes() <= outputs_bytes_max / KEPT_INPUT_SHARE;
            if !record.keeps_input {
                change.remove_input(number);
            }
            record.ended = Some(EndRecord::new(order, ending));
            if let Some((part, held)) = &stored {
                record.set_output(*part);
                change.insert_part(OUTPUT, number, held);
            }
            change.batch.insert(key(RECORD, number), record.to_bytes());
            change.tally.ended += 1;
            change.tally.waiting = change.tally.waiting.saturating_sub(1);
            change.tally.finished += 1;
            let held_bytes = record.held_bytes();
            Ok(TaskEnd::Now { tenant, order, keeps_input: record.keeps_input, held_bytes })
        };
        let (ended, unflushed) = self.apply(ends, |index, ended| {
            let TaskEnd::Now { tenant, order, keeps_input, held_bytes } = ended else {
                return;
            };
            index.add_ended(tenant, *order, EndedTask::new(*id, ending, *keeps_input), *held_bytes);
        })?;
        let evicted = self.evict_over_quota(unflushed)?;
        // If a removal fails, the next open of the store removes the files.
        if matches!(ended, TaskEnd::Now { keeps_input: false, .. }) {
            let _ = blob::remove(&self.files_directory(), id, &INPUTS);
        }
        evicted.iter().for_each(|id| drop(blob::remove(&self.files_directory(), id, &ALL)));
        Ok(match ended {
            TaskEnd::Before(ending) => ending,
            TaskEnd::Now { .. } => ending.clone(),
        })
    }

    /// Evicts until the quota holds and returns the affected tasks, so that the caller can delete
    /// their output files. Makes one change for each eviction: usually there is none or one. These
    /// share a flush with the change `before` them.
    fn evict_over_quota(&self, before: Change) -> Result<Vec<TaskId>, TaskStoreError> {
        self.evict(before, |index| {
            index.retention.next_victim(self.quota.finished_max, self.quota.outputs_bytes_max)
        })
    }

    pub fn count_ended(&self, tenant: &Tenant) -> usize {
        self.index.lock().retention.newest_first(tenant, u64::MAX).count()
    }

    /// Removes all ended tasks of a tenant, also from the files.
    pub fn forget_ended(&self, tenant: &Tenant) -> Result<(), TaskStoreError> {
        let evicted = self.evict(self.database.latest_change(), |index| {
            let (number, entry) = index.retention.newest_first(tenant, u64::MAX).next()?;
            let (entry, owner) = (entry.clone(), tenant.clone());
            Some(Eviction { what: Evicted::Entry, entry, owner, number })
        })?;
        evicted.iter().try_for_each(|id| blob::remove(&self.files_directory(), id, &ALL))?;
        Ok(self.database.purge()?)
    }

    fn evict(
        &self,
        before: Change,
        next: impl Fn(&TaskIndex) -> Option<Eviction<Tenant, EndedTask>>,
    ) -> Result<Vec<TaskId>, TaskStoreError> {
        let (mut evicted, mut changes) = (Vec::new(), vec![before]);
        while next(&self.index.lock()).is_some() {
            let evict = |index: &TaskIndex, change: &mut TaskChange| {
                // Another thread may have evicted it meanwhile.
                let Some(eviction) = next(index) else { return Ok(None) };
                self.remove_evicted(index, change, &eviction)?;
                Ok(Some(eviction))
            };
            let (eviction, change) = self.apply(evict, |index, eviction| {
                if let Some(eviction) = eviction {
                    index.evict(eviction);
                }
            })?;
            changes.push(change);
            evicted.extend(eviction.map(|eviction| eviction.entry.id));
        }
        changes.into_iter().try_for_each(|change| self.database.flush(change))?;
        Ok(evicted)
    }

    /// Deletes what an eviction removes. A missing record is no error, so that it cannot prevent
    /// other tasks from ending.
    fn remove_evicted(
        &self,
        index: &TaskIndex,
        change: &mut TaskChange,
        eviction: &Eviction<Tenant, EndedTask>,
    ) -> Result<(), TaskStoreError> {
        let number = index.numbers.get(&eviction.entry.id).copied();
        if let Some(number) = number
            && let Some(mut record) = self.record_at(number)?
        {
            if let Some(part) = record.output() {
                change.batch.remove(key(OUTPUT, number));
                record.set_output(StoredBlob::gone(part.blob()));
            }
            if std::mem::take(&mut record.keeps_input) {
                change.remove_input(number);
            }
            match eviction.what {
                Evicted::Bytes => change.batch.insert(key(RECORD, number), record.to_bytes()),
                Evicted::Entry => change.batch.remove(key(RECORD, number)),
            }
        }
        if eviction.what == Evicted::Entry {
            change.tally.finished = change.tally.finished.saturating_sub(1);
        }
        Ok(())
    }

    /// Returns the stored output of a task that is done. Reads the disk.
    /// [`TaskStoreError::OutputDamaged`] means that the stored bytes are damaged or missing.
    pub fn output(&self, id: &TaskId) -> Result<TaskOutput, TaskStoreError> {
        let Some((number, part)) = self.stored_output(id)? else { return Ok(TaskOutput::Gone) };
        match part.verified(&self.database, OUTPUT, number, &self.files_directory(), id) {
            // The output may have been evicted during the read.
            Err(TaskStoreError::OutputDamaged { .. }) if self.stored_output(id)?.is_none() => {
                Ok(TaskOutput::Gone)
            }
            read => read,
        }
    }

    fn stored_output(&self, id: &TaskId) -> Result<Option<(u64, StoredBlob)>, TaskStoreError> {
        let record = self.record(id)?;
        Ok(record.and_then(|(number, record)| {
            Some((number, record.output().filter(|part| !part.is_gone())?))
        }))
    }

    /// Returns the size of all stored outputs and kept inputs, in bytes.
    pub fn output_bytes(&self) -> u64 {
        self.index.lock().retention.all().bytes
    }
}

/// A change that is being made.
struct TaskChange {
    batch: WriteBatch,
    tally: TaskCounts,
}

impl TaskChange {
    /// `held` is empty for a part in a file.
    fn insert_part(&mut self, prefix: u8, number: u64, held: &[u8]) {
        if !held.is_empty() {
            self.batch.insert(key(prefix, number), held);
        }
    }

    fn remove_input(&mut self, number: u64) {
        INPUTS.into_iter().for_each(|prefix| self.batch.remove(key(prefix, number)));
    }
}

#[cfg(test)]
mod tests;
