//! Retry policy: which errors are retried, and when. A caller's error ends the task; a host failure
//! may be transient.

use std::time::Duration;

use compute_jobs::job::SliceError;
use compute_jobs::modules::{ModulesError, StoredError};
use compute_runner::RunError;
use compute_sandbox::{InputError, SandboxError};

use super::error::TaskStoreError;
use super::id::TaskId;

/// With the delays below, the attempts take about four minutes. By then a full disk may have been
/// cleared. A failed compiler's result is forgotten after one minute.
pub const ATTEMPTS_MAX: u32 = 10;

const DELAY_MIN: Duration = Duration::from_secs(1);
const DELAY_MAX: Duration = Duration::from_secs(60);

/// Returns the delay after so many attempts, from 1 on.
pub fn delay(attempts: u32) -> Duration {
    DELAY_MIN.saturating_mul(1 << attempts.saturating_sub(1).min(16)).min(DELAY_MAX)
}

/// Maximum number of attempts counted for the delay when the store failed. The store opens itself
/// again, and accepted tasks wait for that.
pub const STORE_ATTEMPTS: u32 = 4;

/// The failure of an attempt.
#[derive(Debug)]
pub struct AttemptError {
    pub(super) retry: RetryRule,
    /// The cause, for the node's owner.
    pub(super) cause: String,
    pub(super) code: &'static str,
    /// The message for the client, if no attempt follows. It does not reveal the host's files.
    pub(super) message: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RetryRule {
    Never,
    /// Up to [`ATTEMPTS_MAX`].
    Counted,
    /// The task waits for the node's own store, for machines of more owners, or for a deposit.
    Always,
}

impl RetryRule {
    /// Returns how many of `attempts` count; `None` if no further one can succeed.
    pub fn counted(self, attempts: u32) -> Option<u32> {
        match self {
            Self::Never => None,
            Self::Counted => Some(attempts),
            Self::Always => Some(attempts.min(STORE_ATTEMPTS)),
        }
    }
}

impl AttemptError {
    /// Creates an error of the task itself, which ends it.
    pub fn of_task(code: &'static str, message: String) -> Self {
        Self { retry: RetryRule::Never, cause: message.clone(), code, message }
    }

    /// Creates an error of the host, which may pass.
    pub fn of_host(code: &'static str, cause: String) -> Self {
        let message = "the node could not run this task; submit it again later".to_owned();
        Self { retry: RetryRule::Counted, cause, code, message }
    }

    /// Creates the error of a task whose stored bytes differ from what was accepted.
    pub fn damaged(id: &TaskId) -> Self {
        Self::of_task("task_damaged", TaskStoreError::TaskDamaged { id: *id }.to_string())
    }

    pub fn of_run(id: &TaskId, error: &RunError) -> Self {
        let of_host = Self::of_host(error.code(), error.to_string());
        match error {
            RunError::Store(_) | RunError::TooFewOwners | RunError::Payment(_)
                if is_transient(error) =>
            {
                Self { retry: RetryRule::Always, ..of_host }
            }
            _ if is_transient(error) => of_host,
            RunError::Slice(_) => Self::damaged(id),
            RunError::Module(module)
                if matches!(**module, ModulesError::Stored(StoredError::Damaged { .. })) =>
            {
                Self { retry: RetryRule::Never, ..of_host }
            }
            _ => Self::of_task(error.code(), error.to_string()),
        }
    }
}

/// Returns whether the error is transient, so that another attempt may succeed.
fn is_transient(error: &RunError) -> bool {
    match error {
        RunError::Store(_)
        | RunError::Threads(_)
        | RunError::Random(_)
        | RunError::Busy
        | RunError::TooFewOwners
        | RunError::Lost => true,
        RunError::Payment(error) => error.is_transient(),
        RunError::Slice(error) => {
            matches!(error, SliceError::Open { .. } | SliceError::Read { .. })
        }
        RunError::Sandbox(error) => may_pass_in_sandbox(error),
        RunError::Module(error) => match &**error {
            ModulesError::Sandbox(error) => may_pass_in_sandbox(error),
            ModulesError::Stored(error) => matches!(error, StoredError::Io { .. }),
            ModulesError::Busy(_) => true,
            _ => false,
        },
        _ => false,
    }
}

const fn may_pass_in_sandbox(error: &SandboxError) -> bool {
    match error {
        SandboxError::Worker(_)
        | SandboxError::Engine(_)
        | SandboxError::AddressSpace { .. }
        | SandboxError::Thread(_)
        | SandboxError::Compiler(_)
        | SandboxError::HostMemory
        | SandboxError::CodeMemory(_)
        | SandboxError::Input(InputError::Io(_))
        | SandboxError::Cancelled { .. } => true,
        SandboxError::Meter(_)
        | SandboxError::Compile(_)
        | SandboxError::CompileLimit { .. }
        | SandboxError::MemoryLimitTooHigh(_)
        | SandboxError::Input(InputError::Changed)
        | SandboxError::AssetChanged(_)
        | SandboxError::Deadline { .. }
        | SandboxError::BeyondClaim(_) => false,
    }
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::path::PathBuf;

    use super::*;
    use compute_base::storage::StorageError;

    #[test]
    fn the_delay_doubles_up_to_a_minute() {
        let delays: Vec<u64> =
            (1..ATTEMPTS_MAX).map(|attempts| delay(attempts).as_secs()).collect();
        assert_eq!(delays, [1, 2, 4, 8, 16, 32, 60, 60, 60]);
        assert_eq!(delay(u32::MAX), DELAY_MAX);
    }

    #[test]
    fn host_failures_are_retried_and_reveal_no_paths() {
        let path = || PathBuf::from("/secret/path");
        let id = TaskId::from_bytes([1; 16]);
        let full = || io::Error::from(io::ErrorKind::StorageFull);
        for (error, is_retried, code) in [
            (RunError::Store(StorageError::Io { path: path(), cause: full() }), true, "store"),
            (
                RunError::Slice(SliceError::Read { path: path(), cause: full() }),
                true,
                "slice_unreadable",
            ),
            (RunError::Slice(SliceError::Changed { path: path() }), false, "task_damaged"),
            (RunError::Lost, true, "lost"),
            (RunError::Sandbox(SandboxError::DEADLINE), false, "deadline"),
            (RunError::SliceIdConflict("x".parse().unwrap()), false, "slice_id_conflict"),
        ] {
            let AttemptError { retry, code: found, message, .. } =
                AttemptError::of_run(&id, &error);
            assert_eq!((retry != RetryRule::Never, found), (is_retried, code), "{error}");
            assert!(!message.contains("secret"), "{message}");
        }
    }
}
