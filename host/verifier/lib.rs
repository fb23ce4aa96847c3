//! The verifier of all kinds of proofs.
//!
//! Each kind is read into [`Evidence`]. [`check`] turns that into a [`VerifyReport`], which lists
//! each part as confirmed, refuted or not checked. The verdict follows from that list. The modules
//! are in reading order, and each uses only those above it.

mod report;
mod files;
mod any_proof;
mod signers;
mod evidence;
mod library;
mod root_tree;
mod job_parts;
mod outputs;
mod output_check;
mod kinds;
mod describe;
/// Node.js on the PATH.
pub mod nodejs;
mod v8;
mod parallel;
mod batch;
mod rerun;
mod queue;
mod check;
mod directory;
mod sniff;
/// A proof with all its files, as a ZIP file or a page.
pub mod pack;
mod repacked;
mod discovery;
mod own_inputs;
mod results;
mod summary;

pub use self::any_proof::{AnyProof, NotValid, ProofFile};
pub use self::batch::ProofEngines;
pub use self::check::{CheckDepth, check};
pub use self::describe::{StepSummary, describe_run};
pub use self::directory::ProofDirectory;
pub use self::discovery::may_be_pack;
pub use self::evidence::{Evidence, EvidenceKind, HeldFiles};
pub use self::files::stem_of;
pub use self::job_parts::{COMPARE_WITH_RESULTS, GivenParts, JobParts};
pub use self::kinds::is_response;
pub use self::library::GivenLibrary;
pub use self::own_inputs::OwnInputs;
pub use self::repacked::{SEARCH_COMMAND, contains_proof, serve_search};
pub use self::report::{CheckedPart, PartRole, PartStatus, VerifyReport};
pub use self::rerun::Rerunner;
pub use self::results::{CheckedResult, OpenedResult, RerunOptions, ResultWalk, WalkEvent};
pub use self::signers::{Signers, describe_owner};
pub use self::sniff::PathKind;
pub use self::summary::VerifySummary;
pub use self::v8::V8;
