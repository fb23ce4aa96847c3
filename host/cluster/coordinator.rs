//! Coordinator: gives the runs of this node to the members of a cluster, and takes their results. A
//! caller can ask that members of several owners agree. Some results are audited: this node runs
//! the job too.
//!
//! No member learns the result of another one, because nothing is revealed before all have reported
//! and each owner reads only its own subjects. So an owner cannot copy a result.

mod quorum;
mod reports;
mod reasons;

use std::collections::HashMap;
use std::io;
use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::{Duration, Instant};

use bytes::Bytes;
use data_encoding::HEXLOWER;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use super::access::ClusterAccess;
use super::active_owners::ActiveOwners;
use super::connection::{ClusterAddress, Connection, ConnectionError, IncomingMessage, NoReply};
use super::expelled::ExpelledOwners;
use super::fleet::{Assignment, FleetState};
use super::message::{
    self, BatchHead, BatchId, BatchSlice, DISCOVER, HEARTBEATS, Heartbeat, MemberId, MemberMessage,
    NatsReply, NodeId,
};
use super::referee::Referee;
use super::sent_run::{MemberEnd, SHORT_BYTES, SentRun};
use super::status::{ClusterCounts, ClusterStatus};
use super::store::ContentStore;
use super::wages::MemberWages;
use crate::base::random::{random_below, random_bytes};
use crate::base::storage::StorageError;
use crate::base::time::millis;
use crate::digest::Digest;
use crate::job::{OwnerName, RunRequest};
use crate::key::Signer;
use crate::limits::Limits;
use crate::modules::Modules;
use crate::proof::{Blob, SliceProof, profile};
use crate::runner::StoredResults;
use crate::sandbox::EncodedWorld;

/// Longest wait until a member accepts a batch.
const ACCEPT_WAIT: Duration = Duration::from_secs(5);

/// Interval of checks for members that have fallen silent, and for runs that nobody wants.
const CHECK_EVERY: Duration = Duration::from_secs(1);

const TENANT_DOMAIN: &str = "compute-host cluster tenant v1";

/// The part of a node that gives runs to others.
pub struct Coordinator {
    id: NodeId,
    connection: Connection,
    servers: ClusterAddress,
    modules: Arc<Modules>,
    store: Option<Arc<ContentStore>>,
    signer: Arc<Signer>,
    referee: Arc<Referee>,
    /// One result in so many is audited; 0 audits none.
    audit_one_in: u64,
    expelled: ExpelledOwners,
    /// Locked during a withdrawal.
    results: Mutex<StoredResults>,
    next_slice: AtomicU64,
    counts: Mutex<ClusterCounts>,
    on_ask: OnAsk,
    wages: MemberWages,
    fleet: Mutex<FleetState<Arc<SentRun>>>,
    /// The shared content that a member asked for last. Its pieces follow each other.
    last_content: Mutex<Option<(Digest, Arc<[u8]>)>>,
    /// Wakes the loop when a run can perhaps be sent.
    changed: Notify,
    /// The jobs of all members that can be reached.
    cores: watch::Sender<usize>,
}

/// Gets the price of a member that is new, or has changed its price.
pub type OnAsk = Box<dyn Fn(&OwnerName, u64) + Send + Sync>;

/// Parts of the node that a coordinator uses.
pub struct CoordinatorParts {
    pub modules: Arc<Modules>,
    /// The store for long modules and assets, if there is one.
    pub store: Option<ContentStore>,
    pub signer: Arc<Signer>,
    pub referee: Referee,
    /// One result in so many is audited; 0 audits none.
    pub audit_one_in: u64,
    /// Directory of the evidence against expelled owners.
    pub expelled: PathBuf,
    pub results: StoredResults,
    /// Highest price for 10^9 gas at which members get work.
    pub price_max: Option<u64>,
    pub on_ask: OnAsk,
    pub wages: MemberWages,
}

impl Coordinator {
    /// Connects to the cluster's server, now or as soon as it can be reached.
    pub async fn connect(
        access: &ClusterAccess,
        parts: CoordinatorParts,
    ) -> Result<Arc<Self>, ConnectionError> {
        let CoordinatorParts {
            modules,
            store,
            signer,
            referee,
            audit_one_in,
            expelled,
            results,
            price_max,
            on_ask,
            wages,
        } = parts;
        let expelled = ExpelledOwners::new(expelled);
        let failed = |error: io::Error| ConnectionError(error.to_string());
        let owners = expelled.read().map_err(|error| ConnectionError(error.to_string()))?;
        let coordinator = Self {
            id: NodeId::new(random_bytes().map_err(failed)?),
            connection: access.connect("node serve").await?,
            servers: access.servers.clone(),
            modules,
            store: store.map(Arc::new),
            signer,
            referee: Arc::new(referee),
            audit_one_in,
            next_slice: AtomicU64::new(0),
            counts: Mutex::default(),
            on_ask,
            wages,
            fleet: Mutex::new(FleetState::new(owners, price_max)),
            expelled,
            results: Mutex::new(results),
            last_content: Mutex::default(),
            changed: Notify::new(),
            cores: watch::Sender::new(0),
        };
        // A crash may have interrupted an expulsion. The log has an error.
        let _ = coordinator.withdraw_results();
        Ok(Arc::new(coordinator))
    }

    pub fn counts(&self) -> ClusterCounts {
        *self.counts.lock()
    }

    /// May wait for the ledger.
    pub fn status(&self) -> ClusterStatus {
        let is_open = self.connection.is_open();
        let (earnings, exact_earnings) = (self.wages.earnings(), self.wages.exact_earnings());
        let members = self.fleet.lock().members();
        let hired =
            members.iter().filter(|it| self.fleet.lock().refusal(&it.id.owner, it.price).is_none());
        let warnings = hired.filter_map(|it| self.wages.loss(&it.id.owner, it.price)).collect();
        let fleet = self.fleet.lock();
        ClusterStatus {
            servers: self.servers.clone(),
            server_version: self.connection.server_version().filter(|_| is_open),
            refusal: self.connection.refusal().map(|ConnectionError(why)| why),
            members,
            waiting: fleet.queues(),
            expelled: fleet.expelled().clone(),
            earnings,
            exact_earnings,
            warnings,
        }
    }

    /// Gives no more work to the members of an owner, until the owner is readmitted.
    pub(crate) fn expel(&self, owner: &OwnerName, reason: &str, evidence: Option<&SliceProof>) {
        tracing::error!(%owner, "expelled an owner from the cluster: {reason}");
        if let Err(error) = self.expelled.add(owner, reason, evidence) {
            tracing::error!(%owner, "the owner is expelled until the next start only: {error}");
        }
        self.fleet.lock().expel(owner.clone(), reason.to_owned());
    }

    /// Withdraws the unchecked results of all expelled owners. Blocks the thread.
    pub(crate) fn withdraw_results(&self) -> Result<(), StorageError> {
        let results = self.results.lock();
        let expelled = Vec::from_iter(self.fleet.lock().expelled().keys().cloned());
        let withdrawn = results.withdraw(&expelled).and_then(|stored| {
            expelled.iter().try_fold(stored, |count, owner| {
                let search = || results.withdraw_evicted(owner, &expelled);
                Ok(count + self.expelled.search_once(owner, search)?)
            })
        });
        match &withdrawn {
            Ok(0) => {}
            Ok(count) => tracing::warn!(
                count,
                "withdrew the unchecked results of an expelled owner; `node cluster withdrawn` \
                lists them with their buyers"
            ),
            Err(error) => tracing::error!(
                "cannot withdraw the results of an expelled owner: {error}; repeat `node cluster \
                expel`"
            ),
        }
        withdrawn.map(drop)
    }

    /// Gives work to the members of an expelled owner again.
    pub(crate) fn readmit(&self, owner: &OwnerName) -> io::Result<()> {
        self.withdraw_results().map_err(io::Error::other)?;
        let _no_withdrawal = self.results.lock();
        self.expelled.remove(owner)?;
        self.fleet.lock().readmit(owner);
        Ok(())
    }

    /// Gives runs to members until `stop` completes.
    pub async fn work(
        self: Arc<Self>,
        stop: impl Future<Output = ()>,
    ) -> Result<(), ConnectionError> {
        let mut heartbeats = self.connection.listen(HEARTBEATS.to_owned()).await?;
        let (mut owners, mut refused, mut is_open) = (ActiveOwners::default(), None, false);
        let mut check = tokio::time::interval(CHECK_EVERY);
        let mut stop = pin!(stop);
        loop {
            tokio::select! {
                () = &mut stop => return Ok(()),
                () = self.changed.notified() => {}
                () = self.connection.opened(), if !is_open => {
                    is_open = true;
                    self.connection.publish(DISCOVER.to_owned(), Bytes::new()).await;
                }
                Some(message) = heartbeats.next() => {
                    self.note_heartbeat(&message, &mut owners).await;
                }
                _ = check.tick() => {
                    is_open &= self.connection.is_open();
                    let refusal = self.connection.refusal();
                    if let (Some(why), None) = (&refusal, &refused) {
                        tracing::error!("this node runs its slices itself: {why}");
                    }
                    refused = refusal;
                    self.check(&mut owners).await;
                }
            }
            self.send_runs();
        }
    }

    /// Notes what a member says, or tells it why it gets no work.
    async fn note_heartbeat(
        self: &Arc<Self>,
        received: &IncomingMessage,
        owners: &mut ActiveOwners,
    ) {
        let Some(member) = MemberId::at_end_of(&received.subject) else { return };
        if !owners.count_beat(&member.owner) {
            return;
        }
        let (owner, price, refusal) = match message::decode::<Heartbeat>(received.bytes.clone()) {
            Ok((heartbeat, _))
                if heartbeat.profile == profile().digest()
                    && heartbeat.abi_revision >= message::ABI_REVISION =>
            {
                let (owner, price) = (member.owner.clone(), heartbeat.price);
                // Its first batch comes later, and so do its reports.
                if self.receive_reports(&owner, owners).await.is_err() {
                    // The connection hangs. The member's next heartbeat retries.
                    return;
                }
                let mut fleet = self.fleet.lock();
                let refusal = fleet.refusal(&owner, price);
                let is_new =
                    fleet.note_heartbeat(member.clone(), heartbeat, &self.id, Instant::now());
                (owner, is_new.then_some(price), refusal)
            }
            _ => {
                let version = env!("CARGO_PKG_VERSION");
                let why = format!("a node runs slices by other rules; use its version, {version}");
                (member.owner.clone(), None, Some(why))
            }
        };
        if let Some(price) = price {
            (self.on_ask)(&owner, price);
            if let Some(loss) = self.wages.loss(&owner, price).filter(|_| refusal.is_none()) {
                tracing::warn!("{loss}");
            }
            self.cores.send_replace(self.reachable_cores());
        }
        if let Some(why) = refusal {
            let notice = message::encode(&MemberMessage::NoWork(why), &[]);
            self.connection.publish(member.work_subject(), notice).await;
        }
    }

    fn reachable_cores(&self) -> usize {
        if self.connection.is_open() { self.fleet.lock().cores() } else { 0 }
    }

    async fn check(&self, owners: &mut ActiveOwners) {
        let unwanted = {
            let mut fleet = self.fleet.lock();
            fleet.expire(Instant::now());
            owners.check(|owner| fleet.members_of(owner).next().is_some());
            [fleet.take_unwanted(), fleet.recall(Instant::now())].concat()
        };
        let cores = self.reachable_cores();
        self.cores.send_if_modified(|known| std::mem::replace(known, cores) != cores);
        for (batch, member) in unwanted {
            let stop = message::encode(&MemberMessage::Stop(self.id.clone(), batch), &[]);
            self.connection.publish(member.work_subject(), stop).await;
        }
    }

    /// Sends as many runs as there is capacity for.
    fn send_runs(self: &Arc<Self>) {
        loop {
            let (assigned, given_up) = {
                let mut fleet = self.fleet.lock();
                let assigned = fleet.assign(Instant::now(), random_below);
                (assigned, fleet.take_given_up())
            };
            given_up.iter().for_each(|run| run.end(MemberEnd::Declined));
            match assigned {
                Some(assignment) => drop(tokio::spawn(self.clone().send(assignment))),
                None => return,
            }
        }
    }

    async fn send(self: Arc<Self>, assignment: Assignment<Arc<SentRun>>) {
        let Assignment { batch, member, runs } = assignment;
        let message = self.batch_message(batch, &runs);
        let reply = self.connection.request(member.work_subject(), message, ACCEPT_WAIT).await;
        let reply = reply.map(message::decode::<NatsReply>);
        let mut fleet = self.fleet.lock();
        match reply {
            Ok(Ok((NatsReply::Done, _))) => return,
            Ok(Ok((NatsReply::Busy, _))) => fleet.refuse(&batch),
            Err(NoReply::NoListener) => fleet.remove_member(&member),
            other => {
                tracing::warn!(%member, "a member did not accept a batch: {other:?}");
                fleet.note_no_reply(&batch, &member);
            }
        }
        drop(fleet);
        self.changed.notify_one();
    }

    fn batch_message(&self, batch: BatchId, runs: &[Arc<SentRun>]) -> Bytes {
        let Some(first) = runs.first() else { return Bytes::new() };
        let RunRequest { job, options, .. } = &*first.contents.request;
        let settings = &job.settings;
        let tenant = options.tenant.token().unwrap_or_default();
        let mut contents = HashMap::new();
        for shared in [&*settings.args, &settings.world.environment] {
            if shared.len() as u64 <= SHORT_BYTES {
                contents.insert(Digest::of(shared), shared.to_vec());
            }
        }
        for run in runs {
            if let Some(slice) = run.contents.slice_up_to(SHORT_BYTES) {
                contents.insert(run.contents.job.input.blake3, slice);
            }
        }
        let contents: Vec<(Digest, Vec<u8>)> = contents.into_iter().collect();
        let slice = |run: &Arc<SentRun>| BatchSlice {
            id: run.contents.id.to_string(),
            input: run.contents.job.input.blake3,
            input_name: run.contents.job.world.input_name.clone(),
            is_run_again: run.contents.request.options.reuse == crate::job::Reuse::Never,
            gas_allowed: run.contents.gas_allowed,
        };
        let head = BatchHead {
            batch,
            from: self.id.clone(),
            tenant: HEXLOWER.encode(&self.signer.key().salt(TENANT_DOMAIN, tenant.as_bytes())),
            workload: job.workload.name().to_owned(),
            module: first.contents.job.module,
            args: first.contents.job.args,
            environment: first.contents.job.world.environment,
            assets: first.contents.job.assets.clone(),
            world: EncodedWorld {
                environment: Vec::new(),
                input_name: String::new(),
                ..settings.encoded_world()
            },
            unpinned: options.unpinned,
            limits: Limits {
                log_bytes: settings.limits.log_bytes.min(message::SENT_LOG_BYTES_MAX),
                ..settings.limits
            },
            timeout_ms: options.timeout.map(millis),
            slices: runs.iter().map(slice).collect(),
            contents: contents
                .iter()
                .map(|(blake3, bytes)| Blob { blake3: *blake3, bytes: bytes.len() as u64 })
                .collect(),
            log_bytes: Some(settings.limits.log_bytes),
        };
        let body: Vec<&[u8]> = contents.iter().map(|(_, bytes)| &**bytes).collect();
        message::encode(&MemberMessage::Run(Box::new(head)), &body)
    }
}
