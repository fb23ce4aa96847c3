//! Jobs of many parts with one proof. An input is cut into parts, a job maps each part, and a last
//! job may reduce their outputs. Videos share the recipes, the driver, the checks and the tasks.
//!
//! The modules are in reading order, and each uses only those above it.

/// New files from ranges of another.
pub mod recipe;
mod part_files;
/// Runs the parts of a job in parallel.
pub mod driver;
/// The file of a proof of many jobs.
pub mod container;
/// Checks that all proofs of many jobs need.
pub mod checks;
/// Jobs of many parts as tasks.
pub mod tasks;
mod gzip;
mod records;
mod dialect;
mod header;
mod survey;
mod cut;
mod sample;
mod proof;
mod warnings;
mod job;
mod request;
mod queue;
mod status;
mod routes;

pub use self::cut::{CutInputs, SplitInput};
pub use self::gzip::{GzipContent, gunzip};
pub use self::job::{GuestFailure, PartSteps, SplitJob, SplitResult};
pub use self::part_files::PartFiles;
pub use self::proof::{LENGTHS_ASSET, SplitProof};
pub use self::queue::{SplitQueue, SplitWork, TABLE as METRICS, read_metrics};
pub use self::records::{RecordFormat, RecordRule, RuleChoice};
pub use self::routes::SplitApi;
pub use self::sample::NO_SAMPLE;
pub use self::status::SplitService;
pub use self::warnings::{HeaderEvidence, is_text, output_warnings};
