//! Reruns one job on any engine, in a confined process, to check a proof or to examine a guest.
//!
//! [`GuestReader`] admits a guest, [`Verifier`] runs it, and [`recheck`] compares the run with a
//! proof. The modules are in reading order, and each uses only those above it.

use compute_base as base;
use compute_jobs::{job, modules};
use compute_layout::Verdict;
use compute_proof as proof;
use compute_sandbox::{self as sandbox, digest, limits};

mod varied_code;
mod module;
mod caches;
mod guest;
mod observation;
mod messages;
mod series;
mod symbols;
mod functions;
mod place;
mod jobs;
mod child;
mod verifier;
mod recheck;
mod result;
mod finding;
mod answer;
mod diff;
mod profile;
mod backtrace;

pub use self::answer::AnswerCheck;
pub use self::backtrace::{
    backtrace_of_job, backtrace_of_proof, has_backtrace, is_backtrace_quick,
};
pub use self::caches::{CodeCaches, CodeOpener};
pub use self::child::{COMMAND as VERIFY_COMMAND, serve_one_job};
pub use self::diff::{DiffSide, Difference, TraceError, TraceFile, diff, trace};
pub use self::finding::{Finding, Scrutiny, judge};
pub use self::functions::{NamedFunction, named_functions};
pub use self::guest::{GuestError, GuestReader, NamedGuest};
pub use self::jobs::SeriesRunner;
pub use self::messages::{EngineJob, EngineResult, EngineRun, JobInputs, SliceSource};
pub use self::module::GuestModule;
pub use self::observation::{ChangedFile, Detail, RunObservation};
pub use self::place::source_lines;
pub use self::profile::{FunctionGas, Profile, ProfileEntry, profile};
pub use self::recheck::{RerunResult, other_job, recheck, rerun_series};
pub use self::result::verify_result;
pub use self::series::JobSeries;
pub use self::varied_code::PlainModule;
pub use self::verifier::Verifier;
pub use compute_sandbox::examine::FileChange;
