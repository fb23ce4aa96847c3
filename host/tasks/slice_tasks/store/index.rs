//! In-memory index of the tasks.

use std::collections::{HashMap, HashSet};
use std::path::Path;

use compute_base::storage::{
    Database, Evicted, Eviction, NotARecord, Retention, StorageError, decode,
};
use compute_jobs::job::{SliceId, Tenant};

use super::record::{TaskCounts, TaskRecord};
use super::{RECORD, TALLY, number_in};
use crate::queue::{TaskId, TaskStoreError, WaitingTask};
use crate::slice_tasks::task::TaskOutcome;

#[derive(Default)]
pub struct TaskIndex {
    pub tally: TaskCounts,
    pub numbers: HashMap<TaskId, u64>,
    pub retention: Retention<Tenant, EndedTask>,
    /// The last task that ended with each run.
    tasks_of_runs: HashMap<(Tenant, SliceId), TaskId>,
    /// Records that must be removed, because their clients were told of a failure.
    pub withdrawn: HashSet<TaskId>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EndedTask {
    pub id: TaskId,
    /// The run that it ended with, unless it failed without one.
    pub run: Option<SliceId>,
    pub keeps_input: bool,
}

impl EndedTask {
    pub fn new(id: TaskId, ending: &TaskOutcome, keeps_input: bool) -> Self {
        let run = match ending {
            TaskOutcome::Done { slice_id, .. } => Some(slice_id.clone()),
            TaskOutcome::Failed { .. } => None,
        };
        Self { id, run, keeps_input }
    }
}

impl TaskIndex {
    /// Reads all records. Returns the tasks that have not ended.
    pub fn read(
        database: &Database,
        directory: &Path,
    ) -> Result<(Self, Vec<WaitingTask>), TaskStoreError> {
        let tally = database.get(TALLY)?.map(|bytes| read(directory, &bytes)).transpose()?;
        let mut index = Self { tally: tally.unwrap_or_default(), ..Self::default() };
        let waiting = index.read_records(database, directory)?;
        Ok((index, waiting))
    }

    /// Reads all records again after the database was reopened.
    pub fn read_again(
        &mut self,
        database: &Database,
        directory: &Path,
    ) -> Result<(), TaskStoreError> {
        let (index, _) = Self::read(database, directory)?;
        *self = Self { withdrawn: std::mem::take(&mut self.withdrawn), ..index };
        Ok(())
    }

    fn read_records(
        &mut self,
        database: &Database,
        directory: &Path,
    ) -> Result<Vec<WaitingTask>, TaskStoreError> {
        let mut waiting = Vec::new();
        for numbered in records(database, directory) {
            let (number, record) = numbered?;
            let task = record.task().ok_or_else(|| damaged(directory, "a record is invalid"))?;
            self.numbers.insert(task.id, number);
            match &record.ended {
                Some(ended) => {
                    let ending = ended
                        .ending()
                        .ok_or_else(|| damaged(directory, "the ending of a task is invalid"))?;
                    let entry = EndedTask::new(task.id, &ending, record.keeps_input);
                    self.add_ended(&task.options.tenant, ended.order, entry, record.held_bytes());
                }
                None => {
                    let tenant = task.options.tenant;
                    let bytes = record.input_bytes();
                    waiting.push(WaitingTask { number, tenant, id: task.id, bytes });
                }
            }
        }
        let TaskCounts { waiting: all_waiting, finished, .. } = self.tally;
        if (waiting.len() as u64, self.retention.all().entries) == (all_waiting, finished) {
            Ok(waiting)
        } else {
            Err(damaged(directory, "records are missing in it"))
        }
    }

    /// Adds a task that has ended. `order` grows with each of them.
    pub fn add_ended(&mut self, tenant: &Tenant, order: u64, task: EndedTask, held_bytes: u64) {
        if let Some(run) = &task.run {
            self.tasks_of_runs.insert((tenant.clone(), run.clone()), task.id);
        }
        self.retention.add(tenant, order, task, held_bytes);
    }

    /// Removes what was evicted.
    pub fn evict(&mut self, eviction: &Eviction<Tenant, EndedTask>) {
        self.retention.evict(eviction);
        if eviction.what == Evicted::Bytes {
            return;
        }
        let EndedTask { id, run, .. } = &eviction.entry;
        self.numbers.remove(id);
        if let Some(run) = run {
            let key = (eviction.owner.clone(), run.clone());
            if self.tasks_of_runs.get(&key) == Some(id) {
                self.tasks_of_runs.remove(&key);
            }
        }
    }

    /// Returns the last task of `tenant` that ended with the run `id`.
    pub fn task_of_run(&self, tenant: &Tenant, id: &SliceId) -> Option<TaskId> {
        self.tasks_of_runs.get(&(tenant.clone(), id.clone())).copied()
    }
}

/// Returns the records of all tasks, with their numbers.
pub fn records(
    database: &Database,
    directory: &Path,
) -> impl Iterator<Item = Result<(u64, TaskRecord), TaskStoreError>> {
    database.prefixed(&[RECORD]).map(|pair| {
        let (key, bytes) = pair?;
        let number = number_in(&key).ok_or_else(|| damaged(directory, "a key is invalid"))?;
        Ok((number, read(directory, &bytes)?))
    })
}

pub fn read<T: serde::de::DeserializeOwned>(
    directory: &Path,
    bytes: &[u8],
) -> Result<T, TaskStoreError> {
    decode(bytes).map_err(|error| match error {
        NotARecord::Damaged => damaged(directory, &error.to_string()),
        NotARecord::Newer(_) => StorageError::Version { path: directory.to_owned() }.into(),
    })
}

pub fn damaged(directory: &Path, message: &str) -> TaskStoreError {
    TaskStoreError::Damaged { path: directory.to_owned(), message: message.to_owned() }
}
