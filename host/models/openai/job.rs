//! A request to a stored model, and its job.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use serde::de::DeserializeOwned;

use super::REQUEST_BYTES_MAX;
use super::fields::{self, unsupported};
use crate::service::ModelService;
use crate::store::{ModelRecord, ModelTask};
use compute_interface::auth::Caller;
use compute_interface::pools::RequestMemory;
use compute_interface::problem::HttpProblem;
use compute_interface::query::KnownParameters;
use compute_interface::spool::BodySpool;
use compute_jobs::job::{
    Allowance, JobSpec, LimitsChoice, Placement, Policy, PolicyChoice, RunOptions, RunRequest,
    RunSettings, Slice, Workload,
};
use compute_runner::defaults::PolicyRefusal;
use compute_runner::policy_warning::PolicyWarning;
use compute_runner::{RunAnswer, RunError};
use compute_tasks::limits::CallerLimits;
use compute_tasks::routes::remedy::Remedies;
use compute_tasks::routes::slices::{guest_failed, of_run};

/// Reads a JSON request body. `memory` counts its bytes.
pub async fn read<T: DeserializeOwned>(
    service: &ModelService,
    caller: &Caller,
    request: Request,
    memory: &mut RequestMemory,
) -> Result<T, HttpProblem> {
    let spool = BodySpool {
        pools: &service.slices.pools,
        owner: &caller.tenant,
        bytes_max: REQUEST_BYTES_MAX,
    };
    let body = spool.collect(request, memory).await?;
    fields::parse(&body)
}

/// Middleware that warns if a policy asks for members, because a [`ModelJob`] stays on the node.
pub async fn warn_of_policy(
    State(service): State<ModelService>,
    caller: Caller,
    KnownParameters(choice): KnownParameters<PolicyChoice>,
    request: Request,
    next: Next,
) -> Result<Response, HttpProblem> {
    choice.check().map_err(PolicyRefusal::from)?;
    let reason = "this route uses no members; `/v1/slices` and `node infer` do";
    let defaults = &service.slices.defaults;
    let warning = PolicyWarning::of_local_job(defaults, &caller.tenant, &choice, reason);
    Ok((warning, next.run(request).await).into_response())
}

/// A stored model that is ready to run.
pub struct ModelJob {
    pub record: ModelRecord,
    job: JobSpec,
    options: RunOptions,
    remedies: Remedies,
}

impl ModelJob {
    /// Finds the model `name`, which must do one of `tasks`. `args` are the arguments for its
    /// workload, and `limits` apply to each of its runs.
    pub async fn find(
        service: &ModelService,
        caller: &Caller,
        name: String,
        tasks: &'static [ModelTask],
        args: &[String],
        limits: LimitsChoice,
    ) -> Result<Self, HttpProblem> {
        let (models, slices) = (service.models.clone(), service.slices.clone());
        let (sender, args) = (caller.clone(), args.join("\0"));
        let find = move || {
            let record = models.find(&name)?;
            if !tasks.contains(&record.task) {
                let detail = format!(
                    "the model `{name}` cannot do this; `GET /v1/models` says what each one does"
                );
                return Err(unsupported("model", detail));
            }
            let assets = models.assets(&record)?;
            let workload = Workload::named(&record.workload).ok_or_else(|| {
                let detail = format!("the model `{name}` needs a newer version of this node");
                HttpProblem::new(404, "model_not_found", detail)
            })?;
            let allowed = CallerLimits::of(&slices, &sender, &workload);
            let remedies = Remedies { limits: allowed, used: allowed.grant(&limits)? };
            let Allowance { limits, timeout_ms } = remedies.used;
            let settings = RunSettings {
                args: args.into_bytes().into(),
                assets,
                limits,
                world: Arc::default(),
            };
            let options = RunOptions {
                tenant: sender.tenant,
                timeout: Some(Duration::from_millis(timeout_ms)),
                // Other machines would need the model, and cannot stream their output.
                policy: Policy { placement: Placement::Here, ..Policy::default() },
                ..RunOptions::default()
            };
            let job = JobSpec { workload, settings }.completed();
            Ok(Self { record, job, options, remedies })
        };
        service.slices.pools.on_disk(&caller.tenant, find).await?
    }

    /// Returns the run of the model on `slice`.
    pub fn on(&self, slice: Slice) -> RunRequest {
        RunRequest { job: self.job.clone(), slice, options: self.options.clone() }
    }

    /// Returns the result of a successful run, or the problem of a failed one.
    pub fn succeeded(&self, ran: Result<RunAnswer, RunError>) -> Result<RunAnswer, HttpProblem> {
        let remedies = &self.remedies;
        let answer = ran.map_err(|error| {
            of_run(&error).with(|body| body.detail = remedies.in_message(&body.detail).into())
        })?;
        match answer.result.outcome.is_done() {
            true => Ok(answer),
            false => Err(guest_failed(&answer.result, remedies)),
        }
    }
}
