//! `BuildTrial`: runs a new build on the recorded calls of a name, and compares it with the present
//! one. Each replay is an ordinary run of the token: it waits for the token's jobs, has its limits,
//! and is billed.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use compute_base::digest::Digest;
use compute_base::private_file;
use compute_compare::{Aspect, ComparisonRules, Excerpt, GuestResult};
use compute_interface::auth::Caller;
use compute_interface::problem::HttpProblem;
use compute_interface::schema::DigestSchema;
use compute_jobs::job::{
    ARGS_BYTES_MAX, Asset, JobSpec, MappedTrees, PolicyChoice, RunNames, RunOptions, RunRequest,
    RunSettings, Slice, TokenLimits, Workload,
};
use compute_runner::RunError;
use compute_sandbox::Outcome;
use futures_util::{StreamExt as _, stream};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::limits::CallerLimits;
use crate::problems::{check_function, of_run};
use crate::recordings::{CallResult, CallSummary, HeldCalls, RecordedCall};
use crate::service::SliceService;

/// Differences that a report shows.
const SHOWN_MAX: usize = 3;

/// The result of a new build on the recorded calls of a name.
#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = Trial)]
pub struct TrialReport {
    /// The new build.
    #[schema(value_type = DigestSchema)]
    pub digest: Digest,
    /// The build with which it is compared.
    #[schema(value_type = DigestSchema)]
    pub present: Digest,
    pub calls: u64,
    pub differing: u64,
    /// Further calls, which were too large to be recorded.
    pub left_out: u64,
    /// The gas of both builds, on the calls for which neither has run out of time.
    pub present_gas: u64,
    pub gas: u64,
    /// The latest calls that differ.
    pub differences: Vec<CallDifference>,
}

#[derive(Serialize, Deserialize, ToSchema)]
pub struct CallDifference {
    pub call: CallSummary,
    /// Some of `outcome`, `exit-code`, `output`, `files` and `hash`.
    #[schema(value_type = Vec<String>)]
    pub aspects: Vec<Aspect>,
    /// The ends of both runs, in words.
    pub present_outcome: String,
    pub outcome: String,
    /// The place at which the outputs first differ, and then some lines of their diff.
    pub excerpt: Vec<String>,
}

pub struct BuildTrial<'a> {
    pub service: &'a SliceService,
    pub caller: &'a Caller,
    pub recorded: Arc<HeldCalls>,
    pub present: Digest,
    pub new: Digest,
}

impl BuildTrial<'_> {
    pub async fn report(&self) -> Result<TrialReport, HttpProblem> {
        let mut report = TrialReport {
            digest: self.new,
            present: self.present,
            calls: self.recorded.calls.len() as u64,
            differing: 0,
            left_out: self.recorded.left_out,
            present_gas: 0,
            gas: 0,
            differences: Vec::new(),
        };
        let assets = Arc::new(MappedTrees::default());
        // One job stays free for the token's real calls.
        let at_once = self.service.runner.jobs().saturating_sub(1).max(1);
        let replay = |index: usize| self.replay(self.recorded.calls[index].clone(), &assets);
        let mut replays = stream::iter(0..self.recorded.calls.len()).map(replay).buffered(at_once);
        let mut shown = Vec::new();
        while let Some(replay) = replays.next().await.transpose()? {
            let [present, new] = &replay.results;
            if present.outcome().and(new.outcome()).is_some() {
                report.present_gas = report.present_gas.saturating_add(present.gas);
                report.gas = report.gas.saturating_add(new.gas);
            }
            if !replay.aspects().is_empty() {
                report.differing += 1;
                shown.extend((shown.len() < SHOWN_MAX).then_some(replay));
            }
        }
        for replay in shown {
            report.differences.push(self.explain(replay).await?);
        }
        Ok(report)
    }

    /// The present build runs too if the call has had another build, or higher limits.
    async fn replay(
        &self,
        call: Arc<RecordedCall>,
        assets: &Arc<MappedTrees>,
    ) -> Result<Replay, HttpProblem> {
        let request = self.request_of(&call, assets).await?;
        let new_job = on_module(&request, self.new).job;
        if let Err(refusal) = check_function(&new_job, self.service.runner.modules()) {
            let detail = format!("the new build refuses a recorded call: {}", refusal.detail());
            return Err(HttpProblem::new(422, "other_function", detail));
        }
        let run = async |module| {
            let ran = self.service.runner.run(on_module(&request, module)).await;
            CallResult::of(ran.as_ref()).ok_or_else(|| of_run(&ran.err().unwrap_or(RunError::Lost)))
        };
        let is_known = request.job.on(call.job.input) == call.job;
        let present = if is_known { call.result.clone() } else { run(self.present).await? };
        let results = [present, run(self.new).await?];
        Ok(Replay { call, request, results })
    }

    /// Returns the request of a call to the present build, within the token's present limits.
    async fn request_of(
        &self,
        call: &Arc<RecordedCall>,
        assets: &Arc<MappedTrees>,
    ) -> Result<RunRequest, HttpProblem> {
        let SliceService { pools, defaults, runner, .. } = self.service;
        let (tenant, workload) = (&self.caller.tenant, Workload::Stored(self.present));
        let read = {
            let (recorded, call, assets) = (self.recorded.clone(), call.clone(), assets.clone());
            move || read_parts(&recorded, &call, &assets)
        };
        let (mut settings, slice) = pools.on_disk(tenant, read).await?.map_err(|error| {
            let detail = format!(
                "a recorded call cannot be read: {}; end the recording, and start it again",
                error.kind()
            );
            HttpProblem::new(409, "no_recorded_calls", detail)
        })?;
        let mut timeout = call.timeout_ms.map(Duration::from_millis);
        let allowed = CallerLimits::of(self.service, self.caller, &workload).max;
        TokenLimits::from(allowed).lower(&mut settings.limits, &mut timeout);
        let policy = defaults.policy(tenant, &PolicyChoice::default(), runner)?;
        let options = RunOptions { tenant: tenant.clone(), timeout, policy, ..Default::default() };
        let slice = slice.with_names(RunNames::new(Some(&CallSummary::of(call).name()), None));
        Ok(RunRequest { job: JobSpec { workload, settings }, slice, options })
    }

    async fn explain(&self, replay: Replay) -> Result<CallDifference, HttpProblem> {
        let aspects = replay.aspects();
        let mut excerpt = Vec::new();
        if aspects.contains(&Aspect::Output) {
            let output_of = async |module| {
                let ran = self.service.runner.run_for_output(on_module(&replay.request, module));
                ran.await.map(|answer| answer.result).map_err(|error| of_run(&error))
            };
            let results = [output_of(self.present).await?, output_of(self.new).await?];
            let Excerpt { place, lines } = compute_base::blocking::blocking(move || {
                let [old, new] = results.each_ref().map(|it| it.output.as_deref().unwrap_or(&[]));
                Excerpt::of(old, new)
            })
            .await?;
            excerpt = [vec![place], lines].concat();
        }
        let in_words = |result: &CallResult| {
            result.outcome().map_or_else(|| "the time ran out".to_owned(), |it| it.to_string())
        };
        let [present_outcome, outcome] = replay.results.each_ref().map(in_words);
        let call = CallSummary::of(&replay.call);
        Ok(CallDifference { call, aspects, present_outcome, outcome, excerpt })
    }
}

/// A call with the results of the present build and of the new one.
struct Replay {
    call: Arc<RecordedCall>,
    request: RunRequest,
    results: [CallResult; 2],
}

impl Replay {
    /// Returns the aspects that differ. Equal traps or limits are equal, whatever came before them.
    fn aspects(&self) -> Vec<Aspect> {
        let [present, new] = &self.results;
        let has_ended = |it: &Outcome| matches!(it, Outcome::Done | Outcome::Failed(_));
        let [Some(one), Some(other)] = self.results.each_ref().map(|it| {
            Some(GuestResult::of_claim(it.outcome().filter(has_ended)?, it.output, it.hash))
        }) else {
            return Vec::from_iter((present.outcome != new.outcome).then_some(Aspect::Outcome));
        };
        // The written files are the output of such a job.
        let is_tree = self.call.job.world.has_tree_as_output();
        let named =
            |aspect| if is_tree && aspect == Aspect::Output { Aspect::Files } else { aspect };
        one.differences(&other, &ComparisonRules::default()).into_iter().map(named).collect()
    }
}

fn on_module(request: &RunRequest, module: Digest) -> RunRequest {
    let mut request = request.clone();
    request.job.workload = Workload::Stored(module);
    request
}

/// Reads the parts of a call, and checks each against its digest. The run checks the input.
fn read_parts(
    recorded: &HeldCalls,
    RecordedCall { job, .. }: &RecordedCall,
    assets: &MappedTrees,
) -> io::Result<(RunSettings, Slice)> {
    let is_empty = |part: &Digest| *part == Digest::of(b"");
    let text = |part: &Digest| {
        if is_empty(part) {
            return Ok(Vec::new());
        }
        let bytes = private_file::read(&recorded.path_of(part), ARGS_BYTES_MAX)?;
        (Digest::of(&bytes) == *part)
            .then_some(bytes)
            .ok_or(io::Error::from(io::ErrorKind::InvalidData))
    };
    let asset = |part: &Digest| match is_empty(part) {
        true => Ok(Asset::new(Vec::new())),
        false => assets.open(&recorded.path_of(part), part),
    };
    let assets = job.assets.iter().map(asset).collect::<io::Result<_>>()?;
    let settings =
        RunSettings::of_job(job, text(&job.args)?, text(&job.world.environment)?, assets);
    let slice = match job.input.bytes {
        0 => Slice::from_bytes(Vec::new()),
        bytes => Slice::from_file(recorded.path_of(&job.input.blake3), bytes)
            .map_err(io::Error::other)?,
    };
    Ok((settings, slice.expecting(job.input.blake3)))
}
