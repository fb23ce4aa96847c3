//! Verification: runs a job again on each engine, in a confined process for each.

pub use compute_compare::{Cell, Diagnosis, Matrix, RunCount, doctor};
pub use compute_jobs::export::{
    CHECKER, JAVASCRIPT_PACKAGE, OmittedKind, OmittedPart, PACKED_BYTES_MAX, PackManifest,
    PackWriter, Packed, PackedFile, extension_of, page,
};
pub use compute_layout::Verdict;
pub use compute_rerun::{
    AnswerCheck, CodeCaches, CodeOpener, DiffSide, Difference, EngineResult, EngineRun,
    FunctionGas, GuestError, GuestModule, GuestReader, JobInputs, NamedGuest, Profile,
    ProfileEntry, SliceSource, TraceError, TraceFile, VERIFY_COMMAND, Verifier, diff, profile,
    recheck, rerun, serve_one_job, trace, verify_result,
};
#[doc(hidden)]
pub use compute_rerun::{Finding, Scrutiny, judge};
