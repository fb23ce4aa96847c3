//! A host for untrusted WebAssembly. The input is a module and a slice of data; the output is a
//! proof that anyone can check again.
//!
//! ```no_run
#![doc = include_str!("../../examples/run_untrusted.rs")]
//! ```
//!
//! `docs/library.md` is the guide, and `docs/compatibility.md` states what later releases keep.

pub use compute_app::serve_if_child;

/// A job: a workload on a slice.
pub mod job {
    pub use compute_jobs::job::{
        Asset, JobError, JobSpec, Reuse, RunOptions, RunRequest, RunSettings, Slice, SliceError,
        Workload,
    };
}

/// Runs a job, and signs its result.
pub mod runner {
    pub use compute_runner::{
        CacheSource, Capacity, OpenedProofs, ProofStore, RunAnswer, RunError, RunResult,
        WorkloadRunner,
    };
}

/// Checks and compiles the modules of a runner.
pub mod modules {
    pub use compute_jobs::modules::{Modules, ModulesError};
}

/// The signed result of a run.
pub mod proof {
    pub use compute_proof::{Blob, Claim, Job, SliceId, SliceProof};
}

/// Checks a result by a second run.
pub mod verify {
    pub use compute_layout::Verdict;
    pub use compute_rerun::{GuestModule, verify_result};
}

/// The key that signs proofs.
pub mod key {
    pub use compute_base::key::{NodeKey, PublicKey, Signer};
}

/// The world and the outcome of a guest, and the parts from which a runner is made.
pub mod sandbox {
    pub use compute_sandbox::{
        Admitted, Compiler, GateLimits, JobInput, Outcome, OutputSource, Sandbox, WorldSettings,
    };

    /// The confined processes that run guests.
    pub mod isolation {
        pub use compute_sandbox::isolation::{Isolation, WorkerPool};
    }
}

/// Limits of a run.
pub mod limits {
    pub use compute_sandbox::limits::Limits;
}

/// BLAKE3 digests.
pub mod digest {
    pub use compute_sandbox::digest::Digest;
}
