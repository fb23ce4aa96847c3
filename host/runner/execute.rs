//! The steps of a run on a blocking thread: opening the slice, the search for a known result, and
//! the guest.

use std::borrow::Cow;
use std::collections::HashSet;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use compute_base::digest::Digest;
use compute_jobs::job::{
    Conventions, OpenSlice, Reuse, RunRequest, SliceError, SliceId, Workload, is_reference,
};
use compute_jobs::modules::TEXT_BYTES_MAX;
use compute_proof::{Job, Observed};
use compute_sandbox::{
    CodeTier, Input, Invocation, OutputListener, RunControl, SandboxError, WorldStart,
};

use super::active_runs::{FinishedGuest, RunProgress};
use super::answer::{CacheSource, RunAnswer, RunError, RunResult, UnsignedResult};
use super::proof_store::ProofRecord;
use super::{ResultKey, RunnerCore};

/// The proof writer keeps outputs up to this length, many at once. A longer one would delay the
/// proofs of others there.
const GROUPED_OUTPUT_BYTES_MAX: usize = 16 << 10;

/// The slice of a request, and the time it took to open and hash it.
pub struct OpenedSlice {
    pub slice: OpenSlice,
    opening: Duration,
}

/// Link between a run and its caller.
pub struct CallerLink {
    /// Ends the run early, and counts its work.
    pub control: RunControl,
    /// Receives the output while the guest writes it.
    pub listener: Option<OutputListener>,
    /// Present if the guest has run before its job was known.
    pub finished: Option<FinishedGuest>,
}

impl RunnerCore {
    pub fn open(
        &self,
        request: &RunRequest,
        progress: &RunProgress,
    ) -> Result<OpenedSlice, RunError> {
        request.job.settings.check()?;
        let clock = Instant::now();
        let open = || request.slice.open(&self.hash_threads, progress.bytes_counter());
        let slice = progress.take_slice().map_or_else(open, Ok)?;
        Ok(OpenedSlice { slice, opening: clock.elapsed() })
    }

    /// Keeps the texts that the proof of a job will name, and returns their pins.
    pub fn keep_parts(&self, request: &RunRequest, job: &Job) -> Vec<Arc<Digest>> {
        let Some(parts) = self.modules.parts() else { return Vec::new() };
        let tenant = &request.options.tenant;
        let mut spec = Cow::Borrowed(&request.job);
        if request.options.hides_environment {
            Arc::make_mut(&mut spec.to_mut().settings.world).environment.clear();
        }
        parts.keep_pinned(tenant, &spec, job, || match &self.store {
            Some(store) => store.named_texts(tenant).map_err(io::Error::other),
            None => Ok(HashSet::new()),
        })
    }

    /// Looks up a result: in memory, then in the store. Returns an error if it belongs to another
    /// job. After an upgrade, the job can be one of a former world: an id keeps its result.
    pub fn known(
        &self,
        key: &ResultKey,
        job: &Job,
        digest: Digest,
    ) -> Result<Option<RunAnswer>, RunError> {
        let (tenant, id) = key;
        let mut in_memory = self.in_memory(key);
        // An evicted result has no note of its owner, and the search of the ledger can lag or fail.
        if let Some(store) = &self.store
            && in_memory.as_ref().is_some_and(|result| result.member_proof.is_some())
            && store.note(tenant, id)?.author.is_none()
        {
            in_memory = None;
        }
        let known = match (in_memory, &self.store) {
            (Some(result), _) => Some(RunAnswer { result, source: CacheSource::Memory }),
            (None, Some(store)) => match self.stored(tenant, id)? {
                Some(ProofRecord { proof, member_proof, agreement }) => {
                    let log = store.stored_log(tenant, &proof)?;
                    let result = RunResult {
                        log: log.bytes,
                        has_partial_log: log.is_partial,
                        agreement,
                        member_proof,
                        ..RunResult::from_proof(proof)
                    };
                    Some(RunAnswer { result: Arc::new(result), source: CacheSource::Store })
                }
                None => None,
            },
            (None, None) => None,
        };
        // A new run replaces a result that a dispute has refuted, or that is withdrawn.
        let is_refuted = |claim| self.billing.get().is_some_and(|it| it.market.is_refuted(claim));
        if let Some(RunAnswer { result, .. }) = &known
            && (is_refuted(result.claim())
                || result.member_proof.is_some() && self.withdraw_if_suspect(tenant, id)?)
        {
            return Ok(None);
        }
        known
            .map(|answer| {
                let is_upgraded = answer.result.job != digest
                    && answer.result.proof.job().is_same_in_another_world(job);
                if is_upgraded { Ok(answer) } else { answer.of_job(id, digest) }
            })
            .transpose()
    }

    /// Runs the guest of a request on the calling thread.
    pub fn execute(
        &self,
        request: &RunRequest,
        link: CallerLink,
        id: SliceId,
        opened: OpenedSlice,
        job: Job,
    ) -> Result<UnsignedResult, RunError> {
        let RunRequest { job: spec, slice: source, options } = request;
        let OpenedSlice { mut slice, opening } = opened;
        let CallerLink { control, listener, finished } = link;
        let prompt = if source.is_confidential() { None } else { self.prompt(&job, &mut slice) };
        let run = || {
            let is_here = self.modules.workers().is_none() || is_reference(&spec.workload.digest());
            let place = is_here.then(|| self.places.acquire_blocking(&options.tenant));
            let _place = place.transpose().map_err(|_| RunError::Busy)?;
            let mut invocation = invocation_of(request, Box::new(slice));
            invocation.world.random_key = Some(job.digest());
            self.run_guest(request, Invocation { control, listener, ..invocation })
        };
        let FinishedGuest { execution, started, duration, tier } = finished.map_or_else(run, Ok)?;
        if let (Some(prompt), Some(parts)) = (prompt, self.modules.parts()) {
            parts.keep_completion(&options.tenant, &prompt, &execution.output);
        }
        let hashing = hashing_of(&spec.workload, opening);
        let observed =
            Observed::new(started - hashing, duration + hashing, execution.usage, tier.engine());
        if let Some(parts) = self.modules.parts() {
            parts.renew(&options.tenant, spec, &job);
        }
        let mut result = UnsignedResult::of(id, job, options.unpinned, execution, observed)?;
        if let Some((cache, reserve)) = self.outputs_for(request) {
            result.waits_for_cache = result.output().len() <= GROUPED_OUTPUT_BYTES_MAX;
            if !result.waits_for_cache {
                cache.keep(vec![(result.claim().output(), result.output())], reserve);
            }
        }
        Ok(result)
    }

    /// Runs a guest on the best code that there is. Its timeout counts from here.
    pub fn run_guest(
        &self,
        request: &RunRequest,
        mut invocation: Invocation,
    ) -> Result<FinishedGuest, RunError> {
        let RunRequest { job: spec, slice: source, options } = request;
        let program = self.modules.program_for(spec.workload.module(), &options.tenant)?;
        let baseline = match program.tier() {
            CodeTier::Baseline => {
                let gas = invocation.control.gas_granted.clone();
                self.modules.begin_baseline_run(&spec.workload, &options.tenant, gas)
            }
            CodeTier::Optimised => None,
        };
        let (started, clock) = (SystemTime::now(), Instant::now());
        invocation.control.deadline = options.timeout.map(|timeout| clock + timeout);
        let execution = self.sandbox.run(&program, invocation).map_err(|error| {
            match (error, source.path()) {
                (SandboxError::Input(error), Some(path)) => {
                    SliceError::from_input(path, error).into()
                }
                (error, _) => RunError::from(error),
            }
        })?;
        if let Some(run) = baseline {
            run.count(execution.usage.gas);
        }
        Ok(FinishedGuest { execution, started, duration: clock.elapsed(), tier: program.tier() })
    }

    /// Returns the prompt in a slice for a model of text, if the node keeps it.
    fn prompt(&self, job: &Job, slice: &mut OpenSlice) -> Option<Vec<u8>> {
        let is_kept = self.modules.parts().is_some()
            && Conventions::of(&job.module).completes_prompts
            && slice.len() <= TEXT_BYTES_MAX;
        let mut prompt = vec![0; if is_kept { slice.len() as usize } else { return None }];
        slice.read(0, &mut prompt).ok()?;
        str::from_utf8(&prompt).is_ok().then_some(prompt)
    }
}

pub fn invocation_of(request: &RunRequest, input: Box<dyn Input>) -> Invocation {
    let RunRequest { job, options, .. } = request;
    let settings = job.settings.world.clone();
    Invocation {
        world: WorldStart { settings, unpinned: options.unpinned, ..WorldStart::default() },
        args: job.settings.args.clone(),
        assets: job.settings.assets.as_slice().into(),
        tenant: options.tenant.token().unwrap_or_default().into(),
        may_use_snapshot: options.reuse == Reuse::Allowed,
        ..Invocation::new(input, job.settings.limits)
    }
}

/// Returns how much of the time for opening the slice belongs to the run. The reference guests only
/// ask for the hash, so that is their work.
fn hashing_of(workload: &Workload, opening: Duration) -> Duration {
    if is_reference(&workload.digest()) { opening } else { Duration::ZERO }
}

#[cfg(test)]
mod tests {
    use super::*;
    use compute_jobs::job::transcode_streaming;

    #[test]
    fn hashing_is_the_work_of_a_reference_guest() {
        let opening = Duration::from_secs(1);
        assert_eq!(hashing_of(&Workload::Transcode, opening), opening);
        assert_eq!(hashing_of(&Workload::Inference, opening), opening);
        assert_eq!(hashing_of(&transcode_streaming(), opening), Duration::ZERO);
    }
}
