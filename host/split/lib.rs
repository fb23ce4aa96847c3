//! Jobs of many parts with one proof. An input is cut into parts, a job maps each part, and a last
//! job may reduce their outputs. Videos share the recipes, the files and the checks.
//!
//! The modules are in reading order, and each uses only those above it.

/// New files from ranges of another.
pub mod recipe;
mod part_files;
/// The file of a proof of many jobs.
pub mod container;
/// Checks that all proofs of many jobs need.
pub mod checks;
mod records;
mod cut;
mod proof;
mod job;
mod routes;

pub use self::cut::{CutInputs, SplitInput};
pub use self::job::{GuestFailure, PartSteps, SplitJob, SplitResult};
pub use self::part_files::PartFiles;
pub use self::proof::{LENGTHS_ASSET, SplitProof};
pub use self::records::{RecordFormat, RecordRule};
pub use self::routes::SplitService;
