//! Verification: runs a job again on each engine, in a confined process for each.

pub use compute_compare::{Cell, Diagnosis, Matrix, RunCount, doctor};
#[doc(hidden)]
pub use compute_jobs::export::extension_of as ending_of;
pub use compute_jobs::export::{
    CHECKER, JAVASCRIPT_PACKAGE, OmittedKind, OmittedPart, PACKED_BYTES_MAX, PackManifest,
    PackWriter, Packed, PackedFile, extension_of, page,
};
pub use compute_layout::Verdict;
pub use compute_rerun::{
    AnswerCheck, CodeCaches, CodeOpener, DiffSide, Difference, EngineResult, EngineRun,
    FunctionGas, GuestError, GuestModule, GuestReader, JobInputs, NamedGuest, Profile,
    ProfileEntry, SliceSource, TraceError, TraceFile, VERIFY_COMMAND, Verifier, check_answer, diff,
    profile, recheck, rerun, serve_one_job, trace, verify_result,
};
#[doc(hidden)]
pub use compute_rerun::{Finding, JobInputs as Case, Scrutiny, judge};
