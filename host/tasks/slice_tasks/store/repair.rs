//! The check of all tasks, and their repair after a lost batch.

use std::collections::HashSet;
use std::path::Path;

use compute_base::storage::{Database, WriteBatch, encode};

use super::blob::{ALL, OUTPUT};
use super::index::{TaskIndex, records};
use super::record::TaskCounts;
use super::{FORMER, TALLY, TaskStore, key};
use crate::queue::TaskStoreError;

/// Counts the remaining tasks again, and removes the parts that none of them has.
pub fn after_loss(database: &Database, directory: &Path) -> Result<(), TaskStoreError> {
    if database.loss()?.is_none() {
        return Ok(());
    }
    let (mut tally, mut parts) = (TaskCounts::default(), HashSet::new());
    for numbered in records(database, directory) {
        let (number, record) = numbered?;
        parts.extend(record.parts().map(|(prefix, _)| key(prefix, number)));
        tally.accepted = number + 1;
        if let Some(ended) = record.ended {
            tally.ended = tally.ended.max(ended.order + 1);
            tally.finished += 1;
        } else {
            tally.waiting += 1;
        }
    }
    let mut repair = WriteBatch::default();
    for pair in ALL.into_iter().flat_map(|prefix| database.prefixed(&[prefix])) {
        let (key, _) = pair?;
        if !parts.contains(&*key) {
            repair.remove(key);
        }
    }
    repair.insert(TALLY, encode(&tally));
    let effect = "a task that was accepted there is gone, and one that ended there runs again";
    Ok(database.accept_loss(effect, repair)?)
}

impl TaskStore {
    /// Returns the tasks whose bytes are damaged, and changes nothing.
    pub fn inspect(directory: &Path) -> Result<Vec<TaskStoreError>, TaskStoreError> {
        Database::inspect(&directory.join("queue"), FORMER, |database| {
            TaskIndex::read(database, directory)?;
            let (files, mut problems) = (directory.join("files"), Vec::new());
            for numbered in records(database, directory) {
                let (number, record) = numbered?;
                // A task that has failed has told its client so.
                let is_needed = |(prefix, _): &(u8, _)| *prefix == OUTPUT || record.ended.is_none();
                for (prefix, part) in record.parts().filter(is_needed) {
                    match part.verified(database, prefix, number, &files, &record.id) {
                        Err(TaskStoreError::OutputDamaged { .. }) if prefix != OUTPUT => {
                            problems.push(TaskStoreError::TaskDamaged { id: record.id });
                        }
                        Err(TaskStoreError::OutputDamaged { path }) if path == database.path() => {
                            problems.push(TaskStoreError::OutputDamaged { path: directory.into() });
                        }
                        verified => problems.extend(verified.err()),
                    }
                }
            }
            Ok(problems)
        })?
    }
}
