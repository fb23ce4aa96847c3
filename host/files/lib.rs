//! The files of commands such as `run`, `compare` and `convert`.
//!
//! `inputs` and `lists` find the inputs, `job_inputs` has the other files of a job, and `new_files`
//! writes the results. The modules are in reading order, and each uses only those above it.

/// Files that commands have written.
mod made_files;
/// Notes about files in a directory that a command skips.
pub mod left_out;
pub mod acl;
mod real_paths;
pub mod privacy;
pub mod git;
pub mod output_directory;
pub mod assets;
/// The entries of a tree on disk.
mod listing;
pub mod sensitive;
pub mod inputs;
pub mod earlier_results;
pub mod result_names;
/// `--files-from` and `--files0-from`.
mod lists;
/// Copies of inputs from pipes.
mod spool;
mod tree_filter;
/// Directories as archives.
pub mod tree;
pub mod project;
/// Options of a job.
pub mod job_inputs;
/// Files that a command creates.
mod used_files;
mod origins;
mod new_files;
mod progress;
mod summary;

pub use self::listing::{PackedDirectory, TreeOrigin};
pub use self::lists::FileLists;
pub use self::made_files::MadeFiles;
pub use self::new_files::{ExistingFile, NewContent, NewFiles};
pub use self::origins::{ResultClaim, ResultOrigin};
pub use self::output_directory::TEMPORARY;
pub use self::progress::{BatchProgress, WorkBar};
pub use self::real_paths::RealPaths;
pub use self::spool::{Spool, temporary_directory};
pub use self::summary::{FileEnd, FilesSummary};
pub use self::tree_filter::TreeFilter;
