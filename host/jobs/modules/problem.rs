//! Errors of modules, as responses of the HTTP API.

use compute_interface::disk::{of_write, refused};
use compute_interface::problem::HttpProblem;
use compute_sandbox::NotAModule;

use super::{COMPILER_RETRY, ModulesError, StoredError};

/// Returns the response to a request whose module cannot be used.
pub fn of_module(error: &ModulesError) -> HttpProblem {
    let status = match error {
        ModulesError::Stored(error) => return of_stored(error),
        ModulesError::Refused(report) => {
            // The report has all reasons, not only the first.
            return HttpProblem::new(422, error.code(), error.to_string())
                .with(|body| body.report = Some(report.to_json()));
        }
        ModulesError::NotAModule(NotAModule::TextTooLarge(_)) => {
            return HttpProblem::new(413, "too_large", error.to_string());
        }
        ModulesError::NotAModule(_) | ModulesError::NoLongerAdmitted(_) => 422,
        ModulesError::Busy(_) => {
            return HttpProblem::new(429, error.code(), error.to_string())
                .after(Some(COMPILER_RETRY));
        }
        ModulesError::Sandbox(_) if error.code() == "not_compilable" => 422,
        ModulesError::Sandbox(_) => return HttpProblem::of_host(error.code(), error),
    };
    HttpProblem::new(status, error.code(), error.to_string())
}

impl From<StoredError> for HttpProblem {
    fn from(error: StoredError) -> Self {
        of_stored(&error)
    }
}

/// Returns the response to a request for which the store of modules failed.
pub fn of_stored(error: &StoredError) -> HttpProblem {
    let status = match error {
        StoredError::NotFound(_) => 404,
        StoredError::NoSpace(cause) => return refused(cause),
        StoredError::Io { cause, .. } => return of_write(error.code(), error, cause),
        StoredError::NameTaken { .. } | StoredError::NotOwner(_) => 403,
        StoredError::TooMany { .. }
        | StoredError::TooLarge { .. }
        | StoredError::AboveOwnLimit { .. }
        | StoredError::TooManyAdders { .. } => 507,
        StoredError::NoStore | StoredError::Damaged { .. } => {
            return HttpProblem::of_host(error.code(), error);
        }
    };
    HttpProblem::new(status, error.code(), error.to_string())
}
