//! Member: runs guests for other nodes of a cluster, and reports the results to them.

mod probes;

use std::collections::HashMap;
use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use parking_lot::Mutex;
use prometheus::IntCounterVec;
use tokio::sync::{Notify, mpsc};
use tokio::task::AbortHandle;

use super::access::ClusterAccess;
use super::connection::{Connection, ConnectionError, IncomingMessage};
use super::content_cache::{ContentCache, HeldContent, KeptIn};
use super::contents::{ContentSource, Contents, FetchError};
use super::message::{
    self, BatchHead, BatchId, BatchSlice, DISCOVER, Heartbeat, MemberId, MemberMessage, NatsReply,
    NodeId, SliceEnd,
};
use super::reporter::{Ended, Reporter};
use super::store::StoreReader;
use super::window::Window;
use crate::base::blocking::blocking;
use crate::base::random::random_bytes;
use crate::digest::Digest;
use crate::job::{
    JobSpec, NotASliceId, NotATokenName, Reuse, RunOptions, RunRequest, RunSettings, Tenant,
    Workload, built_in,
};
use crate::limits::Limits;
use crate::modules::{ContentFiles, ModulesError};
use crate::proof::{BATCH_MAX, profile};
use crate::runner::{RunError, RunProgress, WantedParts, WorkloadRunner};
use crate::sandbox::mapped::read_whole;
use crate::sandbox::{EncodedWorld, SandboxError};

/// Interval at which a member says that it is there. Without work, it says so in every third one.
const HEARTBEAT_EVERY: Duration = Duration::from_secs(2);
const IDLE_INTERVALS: u32 = 3;

/// Batches that a member accepts for each of its jobs, from all nodes together.
const BATCHES_PER_JOB: u64 = 8;

/// Interval at which the gas of a run is compared with its allowance.
const ALLOWANCE_INTERVAL: Duration = Duration::from_millis(20);

/// Modules that are kept between batches.
const MODULES_MAX: u64 = 256;

/// A node that runs guests for other nodes.
pub struct Member {
    id: MemberId,
    connection: Connection,
    runner: WorkloadRunner,
    jobs: u64,
    price: u64,
    contents: Contents,
    cache: ContentCache,
    /// The runs that have ended, by their result.
    runs: IntCounterVec,
    /// The results in flight.
    results: Window,
    modules: moka::sync::Cache<Digest, Workload>,
    /// The batches in progress.
    batches: Mutex<HashMap<(NodeId, BatchId), AbortHandle>>,
    is_leaving: AtomicBool,
    /// The last reason of a node to give this member no work.
    no_work: Mutex<String>,
    /// Wakes the loop when a batch has ended.
    ended: Notify,
}

/// The work that a member offers.
#[derive(Clone, Copy)]
pub struct MemberOffer {
    /// Number of guests that it runs at once.
    pub jobs: usize,
    /// Price for 10^9 gas, in the units of the price board.
    pub price: u64,
}

/// The reason why a member cannot run a batch.
#[derive(Debug, thiserror::Error)]
enum WorkError {
    #[error("this version has another guest for `{0}`")]
    OtherGuest(String),
    #[error(transparent)]
    Fetch(#[from] FetchError),
    #[error(transparent)]
    Module(#[from] Arc<ModulesError>),
    #[error(transparent)]
    Tenant(#[from] NotATokenName),
    #[error(transparent)]
    SliceId(#[from] NotASliceId),
    #[error("cannot read the module: {0}")]
    Unreadable(#[from] std::io::Error),
    #[error("the member is stopping")]
    Stopping,
}

/// All that the runs of a batch share.
struct SharedJob {
    spec: JobSpec,
    options: RunOptions,
    _assets: Vec<HeldContent>,
}

impl Member {
    /// Joins the cluster, now or as soon as its server can be reached. Long slices are kept in
    /// `directory` while they are in use, and modules and assets in `files`.
    pub async fn join(
        access: &ClusterAccess,
        runner: WorkloadRunner,
        MemberOffer { jobs, price }: MemberOffer,
        directory: PathBuf,
        files: ContentFiles,
    ) -> Result<Arc<Self>, ConnectionError> {
        let failed = |error: std::io::Error| ConnectionError(error.to_string());
        let id = NodeId::new(random_bytes().map_err(failed)?);
        let id = MemberId { owner: access.owner.clone(), id };
        let connection = access.connect("node work").await?;
        runner.gather_results();
        let store = StoreReader::new(&access.servers).map_err(failed)?;
        let contents = Contents::new(connection.clone(), id.clone(), directory, store);
        let contents = contents.map_err(failed)?;
        Ok(Arc::new(Self {
            id,
            connection,
            runner,
            jobs: jobs as u64,
            price,
            contents,
            // No owner: only its files, which outlast its memory, are evicted by tenant.
            cache: ContentCache::new(files),
            runs: probes::run_counter(),
            results: Window::default(),
            // No owner: a module that is missing is on disk, with its code.
            modules: moka::sync::Cache::new(MODULES_MAX),
            batches: Mutex::default(),
            is_leaving: AtomicBool::new(false),
            no_work: Mutex::default(),
            ended: Notify::new(),
        }))
    }

    /// Runs batches until `stop` completes, and then ends those that it has.
    pub async fn work(
        self: Arc<Self>,
        stop: impl Future<Output = ()>,
    ) -> Result<(), ConnectionError> {
        let mut work = self.connection.listen(self.id.work_subject()).await?;
        let mut discoveries = self.connection.listen(DISCOVER.to_owned()).await?;
        let (mut heartbeat, mut idle, mut is_open) =
            (tokio::time::interval(HEARTBEAT_EVERY), 0, false);
        let mut stop = pin!(stop);
        while !self.is_done() {
            tokio::select! {
                () = &mut stop, if !self.is_leaving.load(Ordering::Relaxed) => {
                    self.is_leaving.store(true, Ordering::Relaxed);
                    tracing::info!("stopping when the accepted slices have ended");
                    self.heartbeat().await;
                }
                Some(message) = work.next() => self.clone().take(message).await,
                Some(_) = discoveries.next() => self.heartbeat().await,
                () = self.connection.opened(), if !is_open => {
                    is_open = true;
                    self.heartbeat().await;
                }
                _ = heartbeat.tick() => {
                    self.cache.close_removed();
                    is_open &= self.connection.is_open();
                    if let Some(refusal) = self.connection.refusal() {
                        return Err(refusal);
                    }
                    idle = if self.batches.lock().is_empty() { idle + 1 } else { 0 };
                    // The nodes learn at once that a busy member has capacity again.
                    if idle <= 1 || idle % IDLE_INTERVALS == 0 {
                        self.heartbeat().await;
                    }
                }
                () = self.ended.notified() => {}
            }
        }
        if self.connection.is_open() {
            // The nodes must get the heartbeat which says that this member leaves.
            self.connection.flush().await;
        }
        Ok(())
    }

    fn is_done(&self) -> bool {
        self.is_leaving.load(Ordering::Relaxed) && self.batches.lock().is_empty()
    }

    async fn heartbeat(&self) {
        let heartbeat = Heartbeat {
            key: self.runner.public_key(),
            price: self.price,
            jobs: self.jobs,
            profile: profile().digest(),
            abi_revision: message::ABI_REVISION,
            takes_allowances: true,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            batches: self.batches.lock().keys().cloned().collect(),
            is_leaving: self.is_leaving.load(Ordering::Relaxed),
        };
        self.connection
            .publish(self.id.heartbeat_subject(), message::encode(&heartbeat, &[]))
            .await;
    }

    async fn take(self: Arc<Self>, received: IncomingMessage) {
        let reply = match message::decode::<MemberMessage>(received.bytes.clone()) {
            Ok((MemberMessage::Run(head), body)) => self.clone().accept(*head, body),
            Ok((MemberMessage::Stop(from, batch), _)) => {
                if let Some(running) = self.batches.lock().remove(&(from, batch)) {
                    running.abort();
                }
                NatsReply::Done
            }
            Ok((MemberMessage::NoWork(why), _)) => {
                if std::mem::replace(&mut *self.no_work.lock(), why.clone()) != why {
                    tracing::warn!("no work: {why}");
                }
                NatsReply::Done
            }
            Err(error) => NatsReply::Refused(error.to_string()),
        };
        self.connection.reply(received, message::encode(&reply, &[])).await;
    }

    /// Starts a batch, if there is capacity for it.
    fn accept(self: Arc<Self>, head: BatchHead, body: Bytes) -> NatsReply {
        let mut batches = self.batches.lock();
        let is_full = batches.len() as u64 >= self.jobs * BATCHES_PER_JOB;
        if is_full || self.is_leaving.load(Ordering::Relaxed) {
            return NatsReply::Busy;
        }
        let key = (head.from.clone(), head.batch);
        let (member, ended) = (self.clone(), key.clone());
        let running = tokio::spawn(async move {
            member.run(head, body).await;
            member.batches.lock().remove(&ended);
            member.ended.notify_one();
        });
        batches.insert(key, running.abort_handle());
        NatsReply::Done
    }

    async fn run(&self, head: BatchHead, mut body: Bytes) {
        let contents = head.contents.iter().map(|content| {
            let bytes = message::take(&mut body, content.bytes as usize).unwrap_or_default();
            (content.blake3, bytes)
        });
        let inline: HashMap<Digest, Bytes> = contents.collect();
        let from = ContentSource { node: &head.from, batch: head.batch, inline: &inline };
        // No owner: the results of one batch.
        let (results, ended) = mpsc::channel(BATCH_MAX);
        let reporter = Reporter {
            connection: &self.connection,
            window: &self.results,
            subject: head.from.report_subject(&self.id),
            batch: head.batch,
            takes_long_logs: head.log_bytes.is_some(),
        };
        let work = async {
            let shared = self.shared_job(&head, from).await;
            let run = async |(number, slice): (usize, &BatchSlice)| {
                let end = match &shared {
                    Ok(shared) => self.run_slice(shared, slice, from).await,
                    Err(error) => Ended::failed("batch", error),
                };
                self.count_run(&end);
                // The reporter is gone if nobody wants the results.
                let _ = results.send((number, end)).await;
            };
            stream::iter(head.slices.iter().enumerate()).for_each_concurrent(None, run).await;
            drop(results);
        };
        tokio::join!(work, reporter.report(ended));
    }

    /// Gets the guest and everything else that the slices share.
    async fn shared_job(
        &self,
        head: &BatchHead,
        from: ContentSource<'_>,
    ) -> Result<SharedJob, WorkError> {
        let tenant: Tenant = head.tenant.parse()?;
        let workload = match Workload::named(&head.workload) {
            Some(workload) if workload.digest() == head.module => workload,
            Some(_) => return Err(WorkError::OtherGuest(head.workload.clone())),
            None if built_in(&head.module).is_some() => Workload::Stored(head.module),
            None => self.module(head.module, &tenant, from).await?,
        };
        let environment = self.setting(from, head.environment).await?;
        let mut assets = Vec::new();
        for asset in &head.assets {
            assets.push(self.content(from, *asset, KeptIn::Disk(&tenant)).await?);
        }
        let mut named = Vec::from_iter(assets.iter().map(|held| held.asset.clone()));
        let world = EncodedWorld { environment, ..head.world.clone() }.decode(&mut named);
        let settings = RunSettings {
            args: self.setting(from, head.args).await?.into(),
            assets: named,
            limits: Limits {
                log_bytes: head.log_bytes.unwrap_or(head.limits.log_bytes),
                ..head.limits
            },
            world: world.into(),
        };
        let spec = JobSpec { workload, settings };
        let timeout = head.timeout_ms.map(Duration::from_millis);
        let options =
            RunOptions { tenant, timeout, unpinned: head.unpinned, ..RunOptions::default() };
        Ok(SharedJob { spec, options, _assets: assets })
    }

    async fn content(
        &self,
        from: ContentSource<'_>,
        digest: Digest,
        place: KeptIn<'_>,
    ) -> Result<HeldContent, FetchError> {
        self.cache.get(digest, place, Box::pin(self.contents.get(from, digest))).await
    }

    /// Gets the arguments or the environment.
    async fn setting(&self, from: ContentSource<'_>, digest: Digest) -> Result<Vec<u8>, WorkError> {
        Ok(match from.inline.get(&digest) {
            Some(bytes) => bytes.to_vec(),
            None => self.content(from, digest, KeptIn::Memory).await?.asset.bytes().to_vec(),
        })
    }

    /// Gets and compiles a module, unless it is known.
    async fn module(
        &self,
        digest: Digest,
        tenant: &Tenant,
        from: ContentSource<'_>,
    ) -> Result<Workload, WorkError> {
        if let Some(known) = self.modules.get(&digest) {
            return Ok(known);
        }
        let held = self.content(from, digest, KeptIn::Disk(tenant)).await?;
        let permit = self.runner.modules().compiler_permit(tenant).await.map_err(Arc::new)?;
        let modules = self.runner.modules().clone();
        let prepare = move || Ok(modules.prepare_with(&permit, read_whole(&held.asset)?)?);
        let admitted: Result<Result<_, WorkError>, _> = blocking(prepare).await;
        let workload = Workload::Module(admitted.map_err(|_| WorkError::Stopping)??);
        self.modules.insert(digest, workload.clone());
        Ok(workload)
    }

    async fn run_slice(
        &self,
        shared: &SharedJob,
        slice: &BatchSlice,
        from: ContentSource<'_>,
    ) -> Ended {
        let request = async {
            let fetched = self.contents.slice(from, slice.input).await?;
            let mut job = shared.spec.clone();
            let world = Arc::make_mut(&mut job.settings.world);
            world.input = world.input.renamed(&slice.input_name);
            let reuse = if slice.is_run_again { Reuse::Never } else { Reuse::Allowed };
            let id = Some(slice.id.parse()?);
            let options = RunOptions { id, reuse, ..shared.options.clone() };
            let request = RunRequest { job, slice: fetched.slice, options };
            Ok::<_, WorkError>((request, fetched.file))
        };
        let (request, file) = match request.await {
            Ok(request) => request,
            Err(error) => return Ended::failed("slice", &error),
        };
        let progress = RunProgress::default();
        let reply = tokio::select! {
            reply = self.runner.run_for(request, &WantedParts::OUTPUT, None, &progress) => reply,
            Some(()) = exceeded(&progress, slice.gas_allowed) => {
                return Ended::Not(SliceEnd::Unpaid);
            }
        };
        drop(file);
        match reply {
            Ok(reply) => Ended::Ran(reply.result),
            Err(RunError::Sandbox(SandboxError::Deadline { .. })) => Ended::Not(SliceEnd::Deadline),
            Err(error) => Ended::failed(error.code(), &error),
        }
    }
}

/// Waits until a run has used more gas than is allowed; returns `None` if all is.
async fn exceeded(progress: &RunProgress, gas_allowed: Option<u64>) -> Option<()> {
    while progress.gas_used() <= gas_allowed? {
        tokio::time::sleep(ALLOWANCE_INTERVAL).await;
    }
    Some(())
}
