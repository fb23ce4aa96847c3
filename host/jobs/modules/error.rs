//! Errors on the way from a module to its compiled program.

use compute_base::semaphore::QueueFull;
use compute_sandbox::{GateReport, NotAModule, PrepareError, SandboxError};

use super::stored::StoredError;

/// Reason why a program is not available.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ModulesError {
    #[error(transparent)]
    Sandbox(#[from] SandboxError),
    #[error(transparent)]
    Stored(#[from] StoredError),
    #[error(transparent)]
    NotAModule(#[from] NotAModule),
    /// Refused by the gate. The first refusal is the reason.
    #[error("the module is refused: {}", summary(.0))]
    Refused(Box<GateReport>),
    /// The module was admitted earlier, and the limits are tighter now.
    #[error("the stored module is no longer admitted: {}", summary(.0))]
    NoLongerAdmitted(Box<GateReport>),
    /// The queue for the compiler is full, in total or for this token.
    #[error("too many modules wait to be compiled; try again later")]
    Busy(#[from] QueueFull),
}

/// Describes a refused module in one line: the first broken rule, the remedy, and the number of
/// further broken rules.
fn summary(report: &GateReport) -> String {
    let Some(reason) = report.reason() else { return String::new() };
    let more = match report.refusals.len() - 1 {
        0 => String::new(),
        more => format!("; {more} more rules are broken"),
    };
    reason + &more
}

impl From<PrepareError> for ModulesError {
    fn from(error: PrepareError) -> Self {
        match error {
            PrepareError::NotAModule(error) => Self::NotAModule(error),
            PrepareError::Refused(report) => Self::Refused(report),
            PrepareError::Sandbox(error) => Self::Sandbox(error),
        }
    }
}

impl ModulesError {
    /// Returns a stable name for programs.
    pub fn code(&self) -> &'static str {
        match self {
            Self::Sandbox(error) => error.code(),
            Self::Stored(error) => error.code(),
            Self::NotAModule(_) => "not_a_module",
            Self::Refused(report) | Self::NoLongerAdmitted(report) => {
                report.refusals.first().map_or("refused", |refusal| refusal.code())
            }
            Self::Busy(_) => "busy",
        }
    }
}
