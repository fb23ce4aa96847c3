//! Attempts at a request: each waits for a thread, and then finds, joins, runs or delegates it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use compute_base::blocking::blocking;
use compute_jobs::job::{
    COPIED_BYTES_MAX, JobError, Placement, Reuse, RunOptions, RunRequest, SliceId,
};
use compute_market::Bill;
use compute_proof::Blob;
use compute_sandbox::{Input as _, RunControl, SandboxError};
use tokio::runtime::Handle;
use tokio::sync::oneshot;

use super::active_runs::{ActiveRunGuard, RunProgress};
use super::answer::{CacheSource, RunAnswer, RunError};
use super::execute::CallerLink;
use super::members::cluster::{ClusterRun, DispatchThreads, GasCount, RunPlace};
use super::proof_writer::PendingReply;
use super::single_flight::FlightRole;
use super::{RunStep, RunnerCore, WorkloadRunner};

impl WorkloadRunner {
    /// Makes attempts until one has a result.
    pub(super) async fn answer(
        &self,
        request: &Arc<RunRequest>,
        progress: &RunProgress,
        bill: Option<Arc<Bill>>,
    ) -> Result<RunAnswer, RunError> {
        let caller = CancelOnDrop::default();
        let runtime = Handle::current();
        let (placement, mut was_declined) = (placement_of(request)?, false);
        let mut count = GasCount::NotNeeded;
        loop {
            let cluster = self.0.cluster.get();
            let can_leave = || {
                placement != Placement::Here
                    && !was_declined
                    && cluster.is_some_and(|cluster| cluster.is_ready_for(request))
            };
            let place = match count {
                GasCount::Needed => RunPlace::Count,
                GasCount::NotNeeded | GasCount::Done => RunPlace::of(placement, can_leave()),
            };
            let (reply, step) = oneshot::channel();
            let (core, attempt, runtime) = (self.0.clone(), request.clone(), runtime.clone());
            let control = RunControl {
                is_cancelled: caller.is_gone.clone().into(),
                gas_granted: progress.gas_counter().into(),
                cached_tokens: progress.cached_tokens_counter().into(),
                ..RunControl::default()
            };
            let plan = AttemptPlan { place, control, bill: bill.clone() };
            let watched = progress.clone();
            // The attempt is claimed once: by a thread, or for a member that has joined meanwhile.
            let claim = Arc::new(AtomicBool::new(false));
            let thread_claim = claim.clone();
            let permits = self.0.dispatch_for(place).map_or(&self.0.permits, |it| &it.permits);
            // A free thread starts at once. Otherwise the next thread that becomes free takes this
            // job itself.
            let queued = permits.acquire_then(&request.options.tenant, move |permit| {
                let shared = core.clone();
                let threads = shared.dispatch_for(place).map_or(&shared.threads, |it| &it.threads);
                threads.submit(move || {
                    if thread_claim.swap(true, Ordering::Relaxed) {
                        return;
                    }
                    let _runtime = runtime.enter();
                    let active = core.active.begin(&attempt, &watched);
                    run_step(core, &attempt, plan, active, reply);
                    drop(permit);
                });
            });
            let queued = queued.map_err(|_| RunError::Busy)?;
            let moved = async {
                cluster?.cores().wait_for(|_| can_leave()).await.ok()?;
                (!claim.swap(true, Ordering::Relaxed)).then_some(())
            };
            let step = tokio::select! {
                step = step => step.map_err(|_| RunError::Lost)?,
                Some(()) = moved, if place == RunPlace::Here => continue,
            };
            drop(queued);
            let step = match (step, cluster) {
                (RunStep::Cluster(step), Some(cluster)) => {
                    step.finish(self.0.clone(), &**cluster, progress, bill.as_deref(), count).await
                }
                (step, _) => Some(step),
            };
            match step {
                Some(RunStep::Done(result)) => return result,
                // A run that has only lost its members may go to later ones.
                None | Some(RunStep::Cluster(_)) => {
                    was_declined = cluster.is_some_and(|cluster| cluster.is_ready_for(request));
                }
                Some(RunStep::Count(next)) => count = next,
                Some(RunStep::Contradicted { id, new }) => {
                    let (core, request) = (self.0.clone(), request.clone());
                    let settled = blocking(move || core.settle_contradiction(&request, id, new));
                    settled.await.map_err(|_| RunError::Lost)??;
                }
                Some(RunStep::JoinedAnother { id, job, mut follower }) => {
                    let Some(answer) = follower.wait().await else { continue };
                    let was_run = answer.source == CacheSource::Run;
                    let answer =
                        RunAnswer { source: CacheSource::Memory, ..answer }.of_job(&id, job)?;
                    let is_new = request.options.reuse == Reuse::Allowed || was_run;
                    if is_new && answer.result.is_enough_for(&request.options.policy) {
                        self.0.counts.count(answer.source);
                        return Ok(answer);
                    }
                }
            }
        }
    }
}

impl RunnerCore {
    /// Returns the threads for an attempt that runs no guest here.
    fn dispatch_for(&self, place: RunPlace) -> Option<&DispatchThreads> {
        self.dispatch.get().filter(|_| matches!(place, RunPlace::Elsewhere | RunPlace::Nowhere))
    }
}

/// Returns where a request may run. Other machines hold all assets of a job in memory.
fn placement_of(request: &RunRequest) -> Result<Placement, JobError> {
    let (bytes, max) = (request.job.settings.assets_bytes(), COPIED_BYTES_MAX);
    match request.options.policy.placement {
        placement if bytes <= max => Ok(placement),
        Placement::Anywhere | Placement::Here => Ok(Placement::Here),
        Placement::Quorum(_) => {
            Err(JobError::TooLong { what: "assets of a job with a quorum", bytes, max })
        }
    }
}

/// Guard of a waiting caller. Dropping the guard cancels the run.
#[derive(Default)]
pub struct CancelOnDrop {
    pub is_gone: Arc<AtomicBool>,
}

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.is_gone.store(true, Ordering::Relaxed);
    }
}

/// The place of one attempt, and what can end it early.
struct AttemptPlan {
    place: RunPlace,
    control: RunControl,
    bill: Option<Arc<Bill>>,
}

/// Makes one attempt on a blocking thread. The thread is free again when this returns.
///
/// 1. Opens the slice: reads it and hashes it.
/// 2. Joins the single flight of its id.
/// 3. Looks for the result in memory, then on disk.
/// 4. Runs the guest, or leaves that to another machine.
/// 5. Hands the result to the proof writer, which signs it and replies when the proof is durable.
fn run_step(
    core: Arc<RunnerCore>,
    request: &Arc<RunRequest>,
    AttemptPlan { place, control, bill }: AttemptPlan,
    active: ActiveRunGuard,
    reply: oneshot::Sender<RunStep>,
) {
    if reply.is_closed() {
        return;
    }
    let finished = active.progress().take_finished();
    let opened = core.open(request, active.progress()).and_then(|opened| {
        let input = Blob { blake3: opened.slice.digest(), bytes: opened.slice.len() };
        // A guest that has ended keeps the time that it had.
        let request =
            if finished.is_some() { request.clone() } else { core.for_replay(request, input)? };
        Ok((request, opened, input))
    });
    let (request, opened, input) = match opened {
        Ok(opened) => opened,
        Err(error) => {
            drop((core, active));
            return drop(reply.send(RunStep::Done(Err(error))));
        }
    };
    let RunOptions { tenant, id, reuse, policy, .. } = &request.options;
    let job = request.job.on(input);
    let job_digest = job.digest();
    let id = id.clone().unwrap_or_else(|| SliceId::derived(job_digest));
    let key = (tenant.clone(), id.clone());
    active.identify(&id);
    let pins = core.keep_parts(&request, &job);
    let names = request.slice.names().clone();
    let reply = match core.flights.join(&key) {
        FlightRole::Lead(leader) => PendingReply { core, leader, reply, pins, names },
        FlightRole::Follow(follower) => {
            let step = RunStep::JoinedAnother { id, job: job_digest, follower };
            return drop(reply.send(step));
        }
    };
    // An order pays for a result once, so it gets one run of members.
    let is_reusable = |answer: &RunAnswer| {
        let has_paid = |bill: &Bill| bill.has_paid(&answer.result.proof.claim_digest());
        *reuse == Reuse::Allowed
            || place == RunPlace::Elsewhere && bill.as_deref().is_some_and(has_paid)
    };
    // Before a result is sent, the run is removed from the list of active runs.
    let known = match reply.core.known(&key, &job, job_digest) {
        Ok(Some(answer)) if is_reusable(&answer) && answer.result.is_enough_for(policy) => {
            drop(active);
            let answer = reply.core.for_clients(answer);
            return reply.send(Ok(answer));
        }
        Ok(known) => known.filter(|known| known.result.job == job_digest),
        Err(error) => {
            drop(active);
            return reply.send(Err(error));
        }
    };
    let result = match place {
        RunPlace::Here | RunPlace::Count => {
            let listener = active.progress().listener().filter(|_| place == RunPlace::Here);
            let link = CallerLink { control, listener, finished };
            let execute = || reply.core.execute(&request, link, id, opened, job);
            let result = request.options.priority.during(execute);
            if let Err(RunError::Sandbox(
                SandboxError::Deadline { log } | SandboxError::Cancelled { log },
            )) = &result
            {
                active.progress().keep_timeout_log(log.clone());
            }
            result
        }
        RunPlace::Nowhere => Err(RunError::TooFewOwners),
        RunPlace::Elsewhere => {
            drop(active);
            let is_withdrawn =
                bill.map_or(Ok(false), |_| reply.core.withdraw_if_suspect(tenant, &id));
            let slice = opened.slice;
            let run = ClusterRun { request: request.clone(), id, job, slice, gas_allowed: None };
            return match is_withdrawn {
                Ok(is_withdrawn) => reply.hand_over(run, known, is_withdrawn),
                Err(error) => reply.send(Err(error.into())),
            };
        }
    };
    drop(active);
    match result {
        Ok(result) if place == RunPlace::Count => {
            match bill.map_or(Ok(()), |bill| bill.extend(result.claim().gas())) {
                Ok(()) => reply.retry(RunStep::Count(GasCount::Done)),
                Err(error) => reply.send(Err(error.into())),
            }
        }
        Ok(result) => reply.persist_and_send(result.into(), known, bill.as_deref()),
        Err(error) => reply.send(Err(error)),
    }
}
