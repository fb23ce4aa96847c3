//! Verification: runs a job again on each engine, in a confined process for each.

mod module;
mod caches;
mod guest;
mod job;
mod child;
mod verifier;
mod matrix;
mod recheck;
mod result;
mod finding;
mod answer;
mod diff;
mod doctor;
mod profile;
mod page;
mod pack;
mod aliases;

pub use self::aliases::check_answer;
pub use self::answer::AnswerCheck;
pub use self::caches::{CodeCaches, CodeOpener};
pub use self::child::{COMMAND as VERIFY_COMMAND, serve_one_job};
pub use self::diff::{DiffSide, Difference, TraceError, TraceFile, diff, trace};
pub use self::doctor::{Diagnosis, doctor};
#[doc(hidden)]
pub use self::finding::{Finding, Scrutiny, judge};
pub use self::guest::{GuestError, GuestReader, NamedGuest};
#[doc(hidden)]
pub use self::job::JobInputs as Case;
pub use self::job::{EngineResult, EngineRun, JobInputs, SliceSource};
pub use self::matrix::{Cell, Matrix, RunCount};
pub use self::module::GuestModule;
pub use self::pack::{OmittedKind, OmittedPart, PackManifest, PackWriter};
#[doc(hidden)]
pub use self::page::extension_of as ending_of;
pub use self::page::{
    CHECKER, JAVASCRIPT_PACKAGE, PACKED_BYTES_MAX, Packed, PackedFile, extension_of, page,
};
pub use self::profile::{FunctionGas, Profile, ProfileEntry, profile};
pub(crate) use self::recheck::other_job;
pub use self::recheck::{Verdict, recheck, rerun};
pub use self::result::verify_result;
pub use self::verifier::Verifier;
