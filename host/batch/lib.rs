//! Machinery of the commands that run a workload on many files: `run`, `convert` and `infer`.
//!
//! `inputs` and `lists` find the inputs, [`execute`] runs them in the running node or in this
//! process, and `new_files` writes the results. The modules are in reading order, and each uses
//! only those above it.

/// Files that commands have written.
mod made_files;
mod session;
/// Notes about files in a directory that a command skips.
pub mod left_out;
pub mod privacy;
pub mod output_directory;
pub mod assets;
pub mod inputs;
pub mod earlier_results;
pub mod result_names;
/// `--files-from` and `--files0-from`.
mod lists;
/// Copies of inputs from pipes.
mod spool;
/// Directories as archives.
pub mod tree;
/// Options of a job.
pub mod job_inputs;
/// Files that a command creates.
mod used_files;
mod new_files;
mod progress;
mod summary;
mod results;
mod execute;

pub use compute_remote::{EstimatedWork, WorkSample};

pub use self::execute::{
    BatchArgs, BatchReporter, assets, batch_files, execute, of_module, of_workload, with_client,
    with_local_client, with_step_client,
};
pub use self::lists::FileLists;
pub use self::made_files::MadeFiles;
pub use self::new_files::{ExistingFile, NewContent, NewFiles};
pub use self::progress::{BatchProgress, WorkBar};
pub use self::results::{run_one, run_one_logged, warn_of_weak_confinement};
pub use self::session::{ApiPart, BatchClient, LocalNode, Session, SliceConfig};
pub use self::spool::Spool;
pub use self::summary::{FileEnd, FilesSummary};
