//! Machinery of the commands that run a workload on many files: `run`, `convert` and `infer`.
//!
//! `files` and `lists` find the inputs, [`execute`] runs them in the running node or in this
//! process, and `new_files` writes the results. The modules are in reading order, and each uses
//! only those above it.

/// Options that are defined when their command is called.
pub mod deferred;
/// Files that commands have written.
mod made_files;
/// The data directory of a command's node.
mod node_dir;
/// Notes about files in a directory that a command skips.
pub mod left_out;
/// Input files.
pub mod files;
/// `--files-from` and `--files0-from`.
mod lists;
/// Copies of inputs from pipes.
mod spool;
/// Directories as archives.
pub mod tree;
/// Files that a command creates.
mod new_files;
mod progress;
mod summary;
mod execute;

pub use self::execute::{
    BatchArgs, BatchReporter, JobRunner, assets, execute, of_workload, warn_of_weak_confinement,
    with_runner,
};
pub use self::lists::FileLists;
pub use self::made_files::MadeFiles;
pub use self::new_files::{NewContent, NewFiles};
pub use self::node_dir::{BatchExecutor, NodeDir, SliceConfig};
pub use self::progress::{BatchProgress, WorkBar};
pub use self::spool::Spool;
pub use self::summary::{FileEnd, FilesSummary};
