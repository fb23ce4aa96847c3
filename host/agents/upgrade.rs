//! `StepRuntime`: the runtime of a session's next step. An update must keep the variables.

use std::io;

use crate::python_data::Version;
use crate::runtimes::{Runtimes, StoredRuntime};
use compute_proof::Job;

pub struct StepRuntime {
    pub runtime: StoredRuntime,
    /// The warning about an older version.
    pub warning: Option<String>,
}

impl StepRuntime {
    /// Uses the `requested` runtime, after a step with the job `former`.
    pub fn requested(requested: StoredRuntime, former: Option<&Job>) -> Self {
        let of_earlier_steps = || {
            let version = Version::of_module(&former?.module)?;
            Some(format!("the earlier steps ran on {}, where {}", version.name, version.defect?))
        };
        let hint = requested.update_hint();
        let hint = hint.map(|it| format!("{it}; a call with `reset` then moves the session to it"));
        Self { warning: hint.or_else(of_earlier_steps), runtime: requested }
    }

    /// Stays on the runtime of the job that has left variables, if `requested` is a later version.
    pub fn keeping_variables(
        requested: StoredRuntime,
        former: &Job,
        runtimes: &Runtimes,
    ) -> io::Result<Self> {
        if let Some(version) = Version::of_module(&former.module)
            && let Some(newer) = requested.version().filter(|it| version.precedes(it))
            && let Some((_, runtime)) =
                runtimes.list()?.into_iter().find(|(_, it)| it.is_of_step(former))
        {
            let warning = version.defect.map(|defect| {
                format!(
                    "to keep its variables, this session stays on {}, where {defect}; a call with \
                    `reset` moves it to {}, and keeps the files",
                    version.name, newer.name
                )
            });
            return Ok(Self { runtime, warning });
        }
        Ok(Self::requested(requested, Some(former)))
    }
}
