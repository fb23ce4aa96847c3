//! Errors of slices, tasks and modules, as responses of the HTTP API.

use std::time::Duration;

use compute_interface::disk::of_storage;
use compute_interface::problem::HttpProblem;
use compute_jobs::job::{JobError, JobSpec, RunSettings, SliceError};
use compute_jobs::modules::Modules;
pub use compute_jobs::modules::{of_module, of_stored};
use compute_runner::RunError;
use compute_sandbox::library::OtherFunction;

use crate::queue::{QueueError, RetryError, TaskStoreError};
use crate::runs::RunsError;

/// Delay until a retry while the queue is full. A task may have ended by then.
const FULL_RETRY: Duration = Duration::from_secs(10);

/// Refuses a job that names another function than its library was stored with. The first argument
/// of a process is its own name.
pub fn check_function(job: &JobSpec, modules: &Modules) -> Result<(), HttpProblem> {
    let RunSettings { args, world, .. } = &job.settings;
    let Ok(stored) = modules.store() else { return Ok(()) };
    if args.is_empty() || world.is_process() {
        return Ok(());
    }
    let own = stored.linked_function(&job.workload.digest())?.unwrap_or_default();
    let checked = OtherFunction::check(&own, args);
    checked.map_err(|error| HttpProblem::new(422, "other_function", error.to_string()))
}

/// Returns the response to a request whose job has too many arguments or assets.
pub fn of_job(error: &JobError) -> HttpProblem {
    let status = match error {
        JobError::TooLong { .. } => 413,
        _ => 422,
    };
    HttpProblem::new(status, error.code(), error.to_string())
}

impl From<TaskStoreError> for HttpProblem {
    fn from(error: TaskStoreError) -> Self {
        Self::of_host("store", &error)
    }
}

impl From<QueueError> for HttpProblem {
    fn from(error: QueueError) -> Self {
        match &error {
            QueueError::Full { .. } => {
                Self::new(429, error.code(), error.to_string()).after(Some(FULL_RETRY))
            }
            QueueError::TooLarge { .. } => Self::new(413, error.code(), error.to_string()),
            QueueError::Job(error) => of_job(error),
            QueueError::Payment(error) => error.into(),
            QueueError::Store(TaskStoreError::Storage(cause)) => of_storage(error.code(), cause),
            QueueError::Store(_) | QueueError::Random(_) => Self::of_host(error.code(), &error),
        }
    }
}

impl From<RetryError> for HttpProblem {
    fn from(error: RetryError) -> Self {
        let message = error.to_string();
        match error {
            RetryError::NoSuchTask(_) => Self::new(404, "no_such_task", message),
            RetryError::NotEnded => Self::new(409, "not_ended", message),
            RetryError::NoInput(_) => Self::new(410, "input_gone", message),
            RetryError::FixedLimits(_) => Self::malformed(message),
            RetryError::Queue(error) => error.into(),
            RetryError::Store(_) | RetryError::Slice(_) => Self::of_host("store", &error),
        }
    }
}

impl From<RunsError> for HttpProblem {
    fn from(error: RunsError) -> Self {
        match error {
            RunsError::Module(_) => Self::new(404, "no_such_module", error.to_string()),
            RunsError::NoSuchRun(_) => Self::new(404, "no_such_run", error.to_string()),
            RunsError::Storage(_) | RunsError::Tasks(_) => Self::of_host("store", &error),
            RunsError::ModuleName(_)
            | RunsError::NoSuchKind(..)
            | RunsError::Position(_)
            | RunsError::SeveralRuns(_)
            | RunsError::HasEnded(_)
            | RunsError::NoTask(_) => Self::malformed(error.to_string()),
        }
    }
}

/// Returns the response to a request whose run failed.
pub fn of_run(error: &RunError) -> HttpProblem {
    let (status, code) = match error {
        RunError::SliceIdConflict(_) => (409, error.code()),
        RunError::Module(error) => return of_module(error),
        RunError::Slice(SliceError::TooLarge { .. }) => (413, error.code()),
        RunError::Job(error) => return of_job(error),
        RunError::Store(cause) => return of_storage(error.code(), cause),
        RunError::Payment(error) => return error.into(),
        RunError::Busy => {
            return HttpProblem::new(429, "busy", error.to_string())
                .after(Some(HttpProblem::BUSY_RETRY));
        }
        RunError::TooFewOwners => {
            return HttpProblem::new(503, error.code(), error.to_string())
                .after(Some(HttpProblem::BUSY_RETRY));
        }
        RunError::Sandbox(_) if error.code() == "deadline" => (504, error.code()),
        RunError::Sandbox(_) if error.code() == "memory_limit_too_high" => (422, error.code()),
        _ => return HttpProblem::of_host(error.code(), error),
    };
    HttpProblem::new(status, code, error.to_string())
}
