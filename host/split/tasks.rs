//! Videos and split jobs as tasks. One that a crash interrupts resumes at the next start, with its
//! finished parts. `PartsKind` has what they share, and a `PartsWork` the rest.

mod task;
mod quota;
mod files;
mod store;
mod progress;
mod kind;
mod inspect;

pub use self::files::{TaskDirectory, write_durably};
pub use self::inspect::inspect;
pub use self::kind::{PartsAttempt, PartsKind, PartsWork};
pub use self::quota::PartsQuota;
pub use self::task::{NOTES_BYTES_MAX, PartsOutcome, PartsResult, bounded_notes};
