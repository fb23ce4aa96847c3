//! `WorkloadRunner`: the path of a slice from a request to its result.
//!
//! Each result is made once (single flight). The first caller looks in memory, then in the store,
//! and otherwise runs the guest. Callers that arrive meanwhile wait for the first caller's result.
//! Runs use blocking threads, whose number is limited. Within its tenant, a slice id
//! stands for everything that decides the result. If the same id returns with other content, the
//! result is `RunError::SliceIdConflict`.

mod capacity;
mod threads;
mod earnings;
mod replay;
mod answer;
mod single_flight;
mod active_runs;
mod billing;
mod observation;
mod proof_store;
mod members;
mod proof_writer;
mod cluster_step;
mod backlog;
mod output_cache;
mod outputs;
mod execute;
mod attempt;
mod streaming_run;
pub mod command_link;
mod on_demand;
/// Limits, policies and other decisions of the node's owner about all runs.
pub mod defaults;
pub mod policy_warning;
/// Batches: the slices of a command, run by the running node or by the command itself.
pub mod batch;

use std::path::Path;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use compute_base::digest::Digest;
use compute_base::key::{Keyring, PublicKey, Signer, random_key};
use compute_base::process::cores;
use compute_base::semaphore::FairSemaphore;
use compute_base::storage::{Reserve, StorageError};
use compute_jobs::job::{RunRequest, SliceId, Tenant};
use compute_jobs::modules::Modules;
use compute_market::Market;
use compute_proof::{Agreement, Certificate, SliceProof};
use compute_sandbox::digest::HashThreads;
use compute_sandbox::isolation::{Isolation, WorkerPool};
use compute_sandbox::{Compiler, GateLimits, Priority, Sandbox};

use self::active_runs::ActiveRuns;
pub use self::active_runs::{ActiveRun, RunProgress};
pub use self::answer::{
    CacheSource, RunAnswer, RunError, RunResult, panic_in, reason_of, remarks_in,
};
use self::backlog::Backlogs;
pub use self::backlog::{JobBacklog, ReportBacklog};
use self::billing::{Billing, DefaultTimeout, OpenBill};
pub use self::capacity::Capacity;
use self::cluster_step::ClusterStep;
pub use self::earnings::{Earnings, Pay};
use self::members::cluster::DispatchThreads;
pub use self::members::cluster::{ClusterAnswer, ClusterRun, ClusterRunner};
pub use self::members::evidence::{EvidenceFile, EvidenceFileKind, RecordedResult, TenantEvidence};
pub use self::members::withdrawal::StoredResults;
use self::observation::{AnswerCounts, UsageGuard};
pub use self::observation::{CallRecorder, Observation, RequestUsage, SourceCounts};
pub use self::output_cache::OutputCache;
pub use self::outputs::WantedParts;
pub use self::proof_store::{NewProof, NumberedProofs, OpenedProofs, ProofStore, RunMark, RunNote};
use self::proof_writer::ProofWriter;
use self::single_flight::{Follower, SingleFlight};
pub use self::streaming_run::{RunPart, StreamingRun};
use self::threads::SliceThreads;
pub use self::threads::ThreadsError;

/// Maximum requests that wait for a thread. In practice each entry point bounds them earlier and by
/// tenant: HTTP by active runs, the queue by active tasks, a batch by slices ahead.
const WAITING_MAX: u64 = 1 << 32;

/// Key of a result. A tenant cannot see the results of another one.
type ResultKey = (Tenant, SliceId);

/// The runner. A clone is cheap and shares the same state.
#[derive(Clone)]
pub struct WorkloadRunner(Arc<RunnerCore>);

struct RunnerCore {
    sandbox: Arc<Sandbox>,
    modules: Arc<Modules>,
    signer: Arc<Signer>,
    /// Source of the node's former keys.
    keyring: OnceLock<Keyring>,
    store: Option<ProofStore>,
    outputs: OnceLock<(OutputCache, Reserve)>,
    results: moka::sync::Cache<ResultKey, Arc<RunResult>>,
    flights: SingleFlight<ResultKey, RunAnswer>,
    writer: Arc<ProofWriter>,
    hash_threads: HashThreads,
    active: ActiveRuns,
    /// Fair queue in front of the threads.
    permits: FairSemaphore<Tenant>,
    /// The places for guests that run in this process.
    places: FairSemaphore<Tenant>,
    threads: SliceThreads,
    capacity: Capacity,
    dispatch: OnceLock<DispatchThreads>,
    backlogs: Backlogs,
    counts: AnswerCounts,
    /// Other machines that run guests for this node.
    cluster: OnceLock<Arc<dyn ClusterRunner>>,
    /// The ledger and the prices, in a node that serves.
    billing: OnceLock<Billing>,
    /// Whether results wait for others, to share a signature and a write with them.
    gathers: AtomicBool,
}

impl WorkloadRunner {
    /// Creates a runner that signs its proofs with `signer` and stores them in `store`.
    ///
    /// # Errors
    ///
    /// The system cannot start the threads that `capacity` needs.
    pub fn new(
        sandbox: Arc<Sandbox>,
        modules: impl Into<Arc<Modules>>,
        signer: Arc<Signer>,
        store: Option<ProofStore>,
        capacity: Capacity,
    ) -> Result<Self, ThreadsError> {
        let jobs = capacity.jobs.max(1);
        let (guests, runs_max) = (capacity.guests() as usize, capacity.runs_max());
        // One weight bounds both numbers: each result counts at least its share of the entries.
        let share = (capacity.results_bytes_max / capacity.results_max.max(1)).max(1);
        let weight = move |_: &ResultKey, result: &Arc<RunResult>| {
            u32::try_from(result.bytes().max(share)).unwrap_or(u32::MAX)
        };
        // No owner: an evicted result is computed again, or its proof is read from the store.
        let results = moka::sync::Cache::builder()
            .max_capacity(capacity.results_bytes_max)
            .weigher(weight)
            .build();
        // A command waits for all its slices, so they may as well share a write.
        let gathers = AtomicBool::new(store.is_some() && Priority::current() == Priority::Command);
        Ok(Self(Arc::new(RunnerCore {
            sandbox,
            modules: modules.into(),
            signer,
            keyring: OnceLock::new(),
            store,
            outputs: OnceLock::new(),
            results,
            flights: SingleFlight::default(),
            writer: ProofWriter::start(),
            hash_threads: HashThreads::new(jobs.min(cores())),
            active: ActiveRuns::default(),
            permits: FairSemaphore::with_rule(capacity.permits(runs_max), WAITING_MAX),
            places: FairSemaphore::with_rule(capacity.permits(guests), WAITING_MAX),
            threads: SliceThreads::start(guests, runs_max)?,
            capacity,
            dispatch: OnceLock::new(),
            backlogs: Backlogs::default(),
            counts: AnswerCounts::default(),
            cluster: OnceLock::new(),
            billing: OnceLock::new(),
            gathers,
        })))
    }

    /// Creates a runner that keeps results only in memory. The signing key is random and is lost
    /// with the runner. Guests are compiled and run in this process.
    pub fn in_memory(capacity: Capacity) -> Result<Self, RunError> {
        let sandbox = Arc::new(Sandbox::new(capacity.guests())?);
        let modules = Modules::in_process(sandbox.clone())?;
        Self::with_random_key(sandbox, modules, capacity)
    }

    /// Creates such a runner for untrusted modules, which confined processes compile and run.
    /// `program` is the result of `compute_host::serve_if_child`.
    pub fn confined(program: &Path, capacity: Capacity) -> Result<Self, RunError> {
        let sandbox = Arc::new(Sandbox::new(capacity.guests())?);
        let compiler = Compiler::child(program, sandbox.settings_digest());
        let workers = WorkerPool::new(program, sandbox.settings_digest(), Isolation::Tenant);
        let modules = Modules::new(sandbox.clone(), compiler, GateLimits::DEFAULT);
        Self::with_random_key(sandbox, modules.with_workers(Arc::new(workers)), capacity)
    }

    fn with_random_key(
        sandbox: Arc<Sandbox>,
        modules: Modules,
        capacity: Capacity,
    ) -> Result<Self, RunError> {
        let signer = Signer::new(random_key().map_err(RunError::Random)?);
        Ok(Self::new(sandbox, modules, Arc::new(signer), None, capacity)?)
    }

    /// Returns the number of runs that a tenant can have at once.
    pub fn jobs(&self) -> usize {
        self.0.capacity.jobs
    }

    pub fn modules(&self) -> &Arc<Modules> {
        &self.0.modules
    }

    /// Lets `cluster` run guests as long as it is ready. Only the first one counts.
    pub fn set_cluster(&self, cluster: Arc<dyn ClusterRunner>) {
        match DispatchThreads::start(self.0.capacity) {
            Ok(threads) => drop(self.0.dispatch.set(threads)),
            Err(error) => tracing::warn!("jobs for members will wait for local guests: {error}"),
        }
        // An earlier one stays.
        let _ = self.0.cluster.set(cluster);
    }

    /// Bills the requests of paying tokens, and records the earnings of other machines. Only the
    /// first market counts.
    pub fn set_market(&self, market: Arc<Market>, timeout_of: DefaultTimeout) {
        let _ = self.0.billing.set(Billing { market, timeout_of });
    }

    pub fn market(&self) -> Option<&Arc<Market>> {
        Some(&self.0.billing.get()?.market)
    }

    /// Returns whether there can ever be other machines.
    pub fn has_cluster(&self) -> bool {
        self.0.cluster.get().is_some()
    }

    pub fn store(&self) -> Option<&ProofStore> {
        self.0.store.as_ref()
    }

    pub fn counts(&self) -> SourceCounts {
        self.0.counts.counts()
    }

    /// Registers `observer`, which is called at the end of each request, in the caller's task. The
    /// caller waits for it. A caller that left earlier is not observed. Only the first registered
    /// observer counts.
    pub fn observe(&self, observer: impl Fn(&Observation<'_>) + Send + Sync + 'static) {
        let _ = self.0.counts.observer.set(Box::new(observer));
    }

    /// Does the same for an observer that may return work, for which the caller waits.
    pub fn set_recorder(&self, recorder: CallRecorder) {
        let _ = self.0.counts.recorder.set(recorder);
    }

    /// Registers `observer` for the usage of each request, including requests whose caller has
    /// left. Only the first registered observer counts.
    pub fn observe_usage(&self, observer: impl Fn(&RequestUsage<'_>) + Send + Sync + 'static) {
        let _ = self.0.counts.usage_observer.set(Box::new(observer));
    }

    /// Returns the bytes of slices hashed since the start, for progress bars.
    pub fn bytes_read(&self) -> u64 {
        self.0.active.bytes_read()
    }

    /// Returns the gas granted to guests since the start, for progress bars.
    pub fn gas_granted(&self) -> u64 {
        self.0.active.gas_granted()
    }

    /// Returns the active runs: at most [`Capacity::runs_max`].
    pub fn running(&self) -> Vec<ActiveRun> {
        self.0.active.running()
    }

    /// Returns the number of requests that wait for a thread.
    pub fn waiting(&self) -> u64 {
        self.0.permits.waiting() + self.0.dispatch.get().map_or(0, |it| it.permits.waiting())
    }

    /// Returns the public key that verifies the proofs made here.
    pub fn public_key(&self) -> PublicKey {
        self.0.signer.public()
    }

    /// Returns the proof under `id`, from memory or from the store. May wait for the disk.
    pub fn proof(&self, tenant: &Tenant, id: &SliceId) -> Result<Option<SliceProof>, StorageError> {
        match self.cached(tenant, id) {
            Some(result) => Ok(Some(result.proof.clone())),
            None => Ok(self.0.stored(tenant, id)?.map(|record| record.proof)),
        }
    }

    /// Returns the proof under `id`, and the log of its run; after a restart, the stored end of the
    /// log. May wait for the disk.
    pub fn logged(
        &self,
        tenant: &Tenant,
        id: &SliceId,
    ) -> Result<Option<(SliceProof, Vec<u8>)>, StorageError> {
        if let Some(result) = self.cached(tenant, id) {
            return Ok(Some((result.proof.clone(), result.log.clone())));
        }
        let Some(store) = &self.0.store else { return Ok(None) };
        let Some(proof) = self.proof(tenant, id)? else { return Ok(None) };
        let log = store.log(tenant, &proof)?;
        Ok(Some((proof, log)))
    }

    /// Returns the certificate of the result under `id`, if several owners have proved it. May wait
    /// for the disk.
    pub fn certificate(
        &self,
        tenant: &Tenant,
        id: &SliceId,
    ) -> Result<Option<Certificate>, StorageError> {
        let in_memory = self.cached(tenant, id).and_then(|result| result.agreement.clone());
        let agreement = match (in_memory, &self.0.store) {
            (None, Some(store)) => store.result(tenant, id)?.and_then(|(_, agreement)| agreement),
            (in_memory, _) => in_memory,
        };
        Ok(agreement.map(|agreement| self.certify(agreement)))
    }

    /// Signs an agreement of owners.
    pub fn certify(&self, agreement: Agreement) -> Certificate {
        Certificate::sign(agreement, &self.0.signer.key())
    }

    /// Returns the stored proofs of a tenant, like [`ProofStore::newest`].
    pub fn newest<'a>(&'a self, tenant: &'a Tenant, before: u64) -> impl NumberedProofs + 'a {
        self.0.store.iter().flat_map(move |store| store.newest(tenant, before))
    }

    /// Removes all results of a tenant, from the store, from memory and from its workers.
    pub fn forget(&self, tenant: &Tenant) -> Result<(), StorageError> {
        let own = self.0.results.iter().filter(|(key, _)| key.0 == *tenant);
        own.for_each(|(key, _)| self.0.results.invalidate(&*key));
        if let Some(workers) = self.0.modules.workers() {
            workers.end_idle_of(tenant.token().unwrap_or_default());
        }
        self.0.store.iter().try_for_each(|store| store.forget(tenant))
    }

    /// Returns the result under `id` if it is in memory.
    pub fn cached(&self, tenant: &Tenant, id: &SliceId) -> Option<Arc<RunResult>> {
        self.0.in_memory(&(tenant.clone(), id.clone()))
    }

    /// Runs `request`. A waiting slice is only a handle. If the future is dropped, the run is
    /// cancelled at its next poll point, or never starts. Another caller that waited for the same
    /// result then runs it again.
    pub async fn run(&self, request: RunRequest) -> Result<RunAnswer, RunError> {
        self.run_watched(request, &RunProgress::default()).await
    }

    /// Runs like [`WorkloadRunner::run`], and reports to `progress`. Use one `RunProgress` for
    /// one run at a time.
    pub async fn run_watched(
        &self,
        request: RunRequest,
        progress: &RunProgress,
    ) -> Result<RunAnswer, RunError> {
        self.run_observed(request, progress, self.0.billing.get()).await
    }

    async fn run_observed(
        &self,
        mut request: RunRequest,
        progress: &RunProgress,
        billing: Option<&Billing>,
    ) -> Result<RunAnswer, RunError> {
        let (began, tenant) = (Instant::now(), request.options.tenant.clone());
        // A task may have been accepted before a reload.
        let own = self.0.modules.token_limits().of(&tenant);
        own.lower(&mut request.job.settings.limits, &mut request.options.timeout);
        let usage = UsageGuard { counts: &self.0.counts, tenant, progress };
        let bill = match billing {
            Some(billing) => OpenBill::of(billing, &own, &mut request, progress).await,
            None => Ok(None),
        };
        let request = Arc::new(request);
        let result = match bill {
            Ok(None) => self.answer(&request, progress, None).await,
            Ok(Some(open)) => {
                let run = self.answer(&request, progress, Some(open.bill.clone()));
                open.charge(run).await
            }
            Err(error) => Err(error.into()),
        };
        let observation = Observation {
            workload: request.job.workload.name(),
            tenant: &usage.tenant,
            request: &request,
            duration: began.elapsed(),
            result: result.as_ref(),
        };
        self.0.counts.report(&observation).await;
        result
    }
}

/// The result of one attempt on a blocking thread.
enum RunStep {
    Done(Result<RunAnswer, RunError>),
    /// Another machine is to run the guest.
    Cluster(Box<ClusterStep>),
    /// This node must count the gas of a paid quorum, or has done so.
    Count(members::cluster::GasCount),
    /// The run has another result than the stored one. `new` is present if members have run it.
    Contradicted {
        id: SliceId,
        new: Option<Box<RunResult>>,
    },
    /// Another caller already makes this result. While the caller waits for it, the slice and the
    /// thread are released.
    JoinedAnother {
        id: SliceId,
        job: Digest,
        follower: Follower<RunAnswer>,
    },
}
