//! The check of the tasks' files against their digests.

use std::path::Path;

use compute_base::storage::{StorageError, entries};
use compute_tasks::queue::TaskId;

use super::files::{TaskDirectory, check_file};
use super::kind::PartsWork;
use super::store::record;
use super::task::{PartsOutcome, PartsTask};

/// Returns the first damage of each task in `directory`, and changes nothing.
pub fn inspect<W: PartsWork>(directory: &Path) -> Result<Vec<StorageError>, StorageError> {
    let mut problems = Vec::new();
    for entry in entries(directory)? {
        let entry = entry.map_err(StorageError::at(directory))?;
        if entry.file_name().to_string_lossy().parse::<TaskId>().is_ok() {
            let files = TaskDirectory { path: entry.path(), output_name: W::OUTPUT_NAME };
            problems.extend(check_task::<W>(&files).err());
        }
    }
    Ok(problems)
}

fn check_task<W: PartsWork>(files: &TaskDirectory) -> Result<(), StorageError> {
    let Some(task) = record::<PartsTask<W::Request>>(&files.task())? else { return Ok(()) };
    match record(&files.ending())? {
        None => check_file(&files.source(), task.source),
        Some(PartsOutcome::Failed { .. }) => Ok(()),
        Some(PartsOutcome::Done(result)) => {
            check_file(&files.output(), Some(result.output.blake3))?;
            check_file(&files.proof(), Some(result.proof.blake3))?;
            check_file(&files.part_outputs(), result.part_outputs.map(|it| it.blake3))
        }
    }
}
