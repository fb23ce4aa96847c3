//! Tasks of many parts, and their results until their clients remove them. Each has a directory
//! with the name of its id. `staged/` beside them has inputs that are being sent.

use std::collections::HashMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::files::TaskDirectory;
use super::quota::PartsQuota;
use super::task::{PartsOutcome, PartsTask};
use compute_base::digest::Digest;
use compute_base::private_file;
use compute_base::storage::{
    Evicted, NotARecord, Retention, StagingDirectory, StorageError, WrittenFile, decode, encode,
    entries, if_exists, warn,
};
use compute_base::tenant::Tenant;
use compute_tasks::queue::{KEPT_INPUT_SHARE, NewTask, TaskId, TaskInfo, WaitingTask};

/// Beginning of the name of a directory that is being deleted.
const REMOVED: &str = "removed-";

/// Longest record, with some margin for later versions.
const RECORD_BYTES_MAX: u64 = 64 << 10;

pub struct PartsStore<R> {
    directory: PathBuf,
    output_name: &'static str,
    pub(super) staging: StagingDirectory,
    pub(crate) quota: PartsQuota,
    index: Mutex<PartsIndex<R>>,
}

pub type PartsInfo<R> = TaskInfo<PartsTask<R>, PartsOutcome>;

/// The records of all tasks.
struct PartsIndex<R> {
    tasks: HashMap<TaskId, PartsInfo<R>>,
    ended: Retention<Tenant, TaskId>,
    last_number: u64,
}

impl<R: Clone + Serialize + DeserializeOwned> PartsStore<R> {
    /// Opens the store, and returns its unfinished tasks in the order of their acceptance. No
    /// other process may have it open.
    pub fn open(
        directory: PathBuf,
        output_name: &'static str,
        quota: PartsQuota,
    ) -> Result<(Self, Vec<WaitingTask>), StorageError> {
        let staging = StagingDirectory::new(directory.clone());
        staging.remove_leftovers()?;
        let index =
            PartsIndex { tasks: HashMap::new(), ended: Retention::default(), last_number: 0 };
        let store = Self { directory, output_name, staging, quota, index: index.into() };
        let mut waiting = Vec::new();
        for entry in entries(&store.directory)? {
            let path = entry.map_err(StorageError::at(&store.directory))?.path();
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            if let Ok(id) = name.parse::<TaskId>() {
                match store.read(id) {
                    Err(damage @ StorageError::Failed { .. }) => store.move_aside(id, &damage)?,
                    read => waiting.extend(read?),
                }
            } else if name.starts_with(REMOVED) {
                fs::remove_dir_all(&path).map_err(StorageError::at(&path))?;
            }
        }
        store.evict_over_quota();
        waiting.sort_by_key(|task| task.number);
        Ok((store, waiting))
    }

    /// Adds a task to the index, and returns it if it is unfinished. Removes what a killed process
    /// has left of one that was not accepted, or has ended.
    fn read(&self, id: TaskId) -> Result<Option<WaitingTask>, StorageError> {
        let files = self.files(&id);
        let Some(task) = record::<PartsTask<R>>(&files.task())? else {
            self.delete(&id)?;
            return Ok(None);
        };
        let bytes = task.bytes + files.job_bytes();
        let waiting = WaitingTask { number: task.number, tenant: task.tenant(), id, bytes };
        self.index.lock().add(id, task);
        let Some(outcome) = record(&files.ending())? else { return Ok(Some(waiting)) };
        self.end(&id, outcome);
        Ok(None)
    }

    fn move_aside(&self, id: TaskId, damage: &StorageError) -> Result<(), StorageError> {
        self.index.lock().remove(&id);
        let aside = self.directory.join(format!("damaged-{id}"));
        warn(format_args!("{damage}; the task {id} is lost, and moved to `{}`", aside.display()));
        fs::rename(self.files(&id).path, &aside).map_err(StorageError::at(&aside))
    }

    /// Returns the number of a new task when it is on disk, together with what `save` writes.
    pub fn accept(
        &self,
        new: &NewTask,
        source: WrittenFile,
        save: impl FnOnce(&TaskDirectory) -> io::Result<R>,
    ) -> Result<u64, StorageError> {
        let task = self.create(new, source.bytes(), Some(source.digest()), |files| {
            source.rename_durably(&files.source())?;
            save(files).map_err(StorageError::at(&files.path))
        })?;
        let number = task.number;
        self.index.lock().add(new.id, task);
        Ok(number)
    }

    /// Stores a job on an input of `bytes` that has run outside the queue, as an ended task.
    pub fn keep(
        &self,
        new: &NewTask,
        request: R,
        bytes: u64,
        write: impl FnOnce(&TaskDirectory) -> io::Result<PartsOutcome>,
    ) -> Result<(), StorageError> {
        self.create(new, bytes, None, |files| {
            let end = |outcome| private_file::create(&files.ending(), &encode(&outcome));
            write(files).and_then(end).map_err(StorageError::at(&files.path))?;
            Ok(request)
        })?;
        self.read(new.id)?;
        self.evict_over_quota();
        Ok(())
    }

    /// Creates the directory of a task, completely or not at all: its record is the last file.
    fn create(
        &self,
        NewTask { id, tenant, accepted_ms }: &NewTask,
        bytes: u64,
        source: Option<Digest>,
        fill: impl FnOnce(&TaskDirectory) -> Result<R, StorageError>,
    ) -> Result<PartsTask<R>, StorageError> {
        let number = self.index.lock().next_number();
        let token = tenant.token().map(str::to_owned);
        let files = self.files(id);
        let write = || {
            private_file::make_directory(&files.path).map_err(StorageError::at(&files.path))?;
            let request = fill(&files)?;
            let task =
                PartsTask { number, token, request, bytes, accepted_ms: *accepted_ms, source };
            let path = files.task();
            private_file::create(&path, &encode(&task)).map_err(StorageError::at(&path))?;
            Ok(task)
        };
        write().inspect_err(|_| drop(self.delete(id)))
    }

    pub fn task(&self, id: &TaskId) -> Option<PartsInfo<R>> {
        self.index.lock().tasks.get(id).cloned()
    }

    /// Returns the ids of the tasks of `tenant` with numbers below `before`, the newest first.
    pub fn ids(&self, tenant: &Tenant, before: u64) -> Vec<TaskId> {
        let index = self.index.lock();
        let is_wanted = |task: &PartsTask<R>| task.number < before && task.tenant() == *tenant;
        let mut own: Vec<_> = index.tasks.iter().filter(|(_, it)| is_wanted(&it.task)).collect();
        own.sort_unstable_by_key(|(_, known)| std::cmp::Reverse(known.task.number));
        own.into_iter().map(|(id, _)| *id).collect()
    }

    /// Returns the numbers and ids of up to `max` such tasks that have ended.
    pub fn ended(&self, tenant: &Tenant, before: u64, max: usize) -> Vec<(u64, TaskId)> {
        let index = self.index.lock();
        let ended = index.ended.newest_first(tenant, before);
        ended.map(|(number, id)| (number, *id)).take(max).collect()
    }

    /// Returns the bytes of the tasks that have ended.
    pub fn held_bytes(&self) -> u64 {
        self.index.lock().ended.all().bytes
    }

    pub fn files(&self, id: &TaskId) -> TaskDirectory {
        TaskDirectory { path: self.directory.join(id.to_string()), output_name: self.output_name }
    }

    /// Returns when the end is on disk. Deletes a task that was forgotten instead.
    pub fn finish(&self, id: &TaskId, outcome: &PartsOutcome) -> Result<(), StorageError> {
        if self.task(id).is_some() {
            let path = self.files(id).ending();
            private_file::replace(&path, &encode(outcome)).map_err(StorageError::at(&path))?;
        }
        if !self.end(id, outcome.clone()) {
            return self.delete(id);
        }
        self.evict_over_quota();
        Ok(())
    }

    /// Publishes an outcome that is on disk, and returns whether the task is known. Deletes what
    /// only an attempt needs. A failed task keeps its source, unless that is too long.
    fn end(&self, id: &TaskId, outcome: PartsOutcome) -> bool {
        let Some(known) = self.task(id) else { return false };
        let files = self.files(id);
        let bytes = known.input_bytes + files.job_bytes();
        let has_failed = matches!(outcome, PartsOutcome::Failed { .. });
        let keeps_input = has_failed
            && bytes <= self.quota.finished_bytes_max / KEPT_INPUT_SHARE
            && files.source().exists();
        // The next start tries again what fails here.
        let _ = fs::remove_dir_all(files.scratch());
        if !keeps_input {
            let _ = fs::remove_file(files.source());
            let _ = fs::remove_dir_all(files.job());
        }
        if has_failed {
            let _ = fs::remove_file(files.output());
            let _ = fs::remove_file(files.part_outputs());
            let _ = fs::remove_file(files.proof());
        }
        let PartsIndex { tasks, ended, .. } = &mut *self.index.lock();
        let Some(known) = tasks.get_mut(id) else { return false };
        let held_bytes = if keeps_input { bytes } else { outcome.bytes() };
        ended.add(&known.task.tenant(), known.task.number, *id, held_bytes);
        known.ending = Some(outcome);
        known.keeps_input = keeps_input;
        true
    }

    fn evict_over_quota(&self) {
        let PartsQuota { finished_max, finished_bytes_max, .. } = self.quota;
        loop {
            let mut index = self.index.lock();
            let Some(victim) = index.ended.next_victim(finished_max, finished_bytes_max) else {
                return;
            };
            index.remove(&victim.entry);
            drop(index);
            if let Err(error) = self.delete(&victim.entry) {
                tracing::warn!(task = %victim.entry, "cannot delete a task: {error}");
            }
        }
    }

    /// Removes a task from the index if it has not ended. Its end then deletes its files.
    pub fn forget_unfinished(&self, id: &TaskId) {
        let mut index = self.index.lock();
        if index.tasks.get(id).is_some_and(|known| known.ending.is_none()) {
            index.remove(id);
        }
    }

    /// Deletes all of a task that does not run.
    pub fn remove(&self, id: &TaskId) -> Result<(), StorageError> {
        self.index.lock().remove(id);
        self.delete(id)
    }

    fn delete(&self, id: &TaskId) -> Result<(), StorageError> {
        let removed = self.directory.join(format!("{REMOVED}{id}"));
        let renamed = if_exists(fs::rename(self.files(id).path, &removed))
            .and_then(|found| found.map_or(Ok(()), |()| fs::remove_dir_all(&removed)));
        renamed.map_err(StorageError::at(&removed))
    }
}

impl<R> PartsIndex<R> {
    const fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    fn add(&mut self, id: TaskId, task: PartsTask<R>) {
        self.last_number = self.last_number.max(task.number);
        let PartsTask { bytes: input_bytes, accepted_ms, .. } = task;
        let known = TaskInfo { task, input_bytes, accepted_ms, ending: None, keeps_input: false };
        self.tasks.insert(id, known);
    }

    fn remove(&mut self, id: &TaskId) {
        if let Some(TaskInfo { task, .. }) = self.tasks.remove(id) {
            self.ended.remove(&task.tenant(), task.number, Evicted::Entry);
        }
    }
}

/// Reads a record; `None` if there is none.
pub(super) fn record<T: DeserializeOwned>(path: &Path) -> Result<Option<T>, StorageError> {
    let bytes = if_exists(private_file::read(path, RECORD_BYTES_MAX));
    let bytes = bytes.map_err(StorageError::at(path))?;
    let decoded = bytes.map(|bytes| decode(&bytes)).transpose();
    decoded.map_err(|error| match error {
        NotARecord::Damaged => {
            StorageError::Failed { path: path.into(), message: error.to_string() }
        }
        NotARecord::Newer(_) => StorageError::Version { path: path.into() },
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The source of a failed task is kept up to 7 bytes.
    fn open(directory: &Path) -> (PartsStore<String>, Vec<WaitingTask>) {
        let quota =
            PartsQuota { finished_bytes_max: 7 * KEPT_INPUT_SHARE, ..PartsQuota::default() };
        PartsStore::open(directory.join("tasks"), "output", quota).unwrap()
    }

    fn accept(store: &PartsStore<String>, number: u8, source: &[u8]) -> TaskId {
        let id = TaskId::from_bytes([number; 16]);
        let mut staged = store.staging.stage().unwrap();
        staged.write(source).unwrap();
        let new = NewTask { id, tenant: Tenant::OWNER, accepted_ms: 0 };
        store.accept(&new, staged.finish().unwrap(), |_| Ok("webm".to_owned())).unwrap();
        id
    }

    #[test]
    fn a_killed_process_leaves_whole_tasks_or_nothing() {
        let top = tempfile::tempdir().unwrap();
        let (store, _) = open(top.path());
        let [first, second, unaccepted, kept] =
            [2, 1, 3, 4].map(|it| accept(&store, it, b"a table"));
        let long = accept(&store, 5, b"a long table");
        fs::remove_file(store.files(&unaccepted).task()).unwrap();
        for id in [kept, long] {
            store.finish(&id, &PartsOutcome::failed("guest_failed", "no input", "")).unwrap();
        }
        let output = store.files(&long).output();
        for left in [&store.files(&long).source(), &output] {
            fs::write(left, "left").unwrap();
        }
        fs::create_dir(top.path().join("tasks").join(format!("{REMOVED}x"))).unwrap();
        std::mem::forget(store.staging.stage().unwrap());

        let (store, waiting) = open(top.path());
        assert_eq!(waiting.iter().map(|task| task.id).collect::<Vec<_>>(), [first, second]);
        assert_eq!(fs::read(store.files(&kept).source()).unwrap(), b"a table");
        assert_eq!([kept, long].map(|id| store.task(&id).unwrap().keeps_input), [true, false]);
        assert!(!store.files(&long).source().exists() && !output.exists());
        assert_eq!(store.held_bytes(), 7);
        assert_eq!(entries(&store.directory).unwrap().count(), 5, "four tasks and `staged`");
        store.remove(&first).unwrap();
        store.remove(&first).unwrap();
        assert_eq!(open(top.path()).1.len(), 1);

        fs::write(store.files(&kept).ending(), "damage").unwrap();
        let (store, waiting) = open(top.path());
        assert!(store.task(&kept).is_none() && store.task(&long).is_some() && waiting.len() == 1);
    }
}
