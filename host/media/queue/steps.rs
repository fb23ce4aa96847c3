//! `NodeSteps`: runs the steps of a video for a client of the node, as its slices run.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use crate::video::converter::{StepRun, StepRunner};
use compute_base::storage::StorageError;
use compute_base::tenant::Tenant;
use compute_slices::defaults::RunDefaults;
use compute_slices::job::{
    Allowance, JobSpec, PolicyChoice, RunOptions, RunRequest, RunSettings, Slice, Workload,
};
use compute_slices::runner::{RunAnswer, RunError, WorkloadRunner};
use compute_slices::tasks::retry;

pub struct NodeSteps {
    pub runner: WorkloadRunner,
    pub defaults: Arc<RunDefaults>,
    pub tenant: Tenant,
}

impl StepRunner for NodeSteps {
    async fn run(&self, run: StepRun<'_>) -> anyhow::Result<RunAnswer> {
        let Self { runner, defaults, tenant } = self;
        let StepRun { step, video, slice, known_output } = run;
        let workload = Workload::Stored(step.module()?.digest());
        let Allowance { limits, timeout_ms } = defaults.allowance(&workload);
        let settings = RunSettings { args: step.args().into(), limits, ..RunSettings::default() };
        let options = RunOptions {
            tenant: tenant.clone(),
            timeout: Some(Duration::from_millis(timeout_ms)),
            policy: defaults.policy(tenant, &PolicyChoice::default(), runner)?,
            ..RunOptions::default()
        };
        let slice = Slice::from_file(slice.unwrap_or(video), u64::MAX).map_err(RunError::from)?;
        let job = JobSpec { workload, settings }.completed();
        let request = RunRequest { job, slice, options };
        Ok(runner.run_for_other_output(request, known_output).await?)
    }
}

/// Returns whether another attempt may succeed: the host has failed, and not the video.
pub fn is_transient(error: &anyhow::Error) -> bool {
    match error.downcast_ref::<RunError>() {
        Some(error) => retry::is_transient(error),
        None => error.chain().any(|cause| cause.is::<io::Error>() || cause.is::<StorageError>()),
    }
}
