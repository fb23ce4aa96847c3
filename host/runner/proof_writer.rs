//! End of a run: its proof is signed, then made durable, then sent to the caller, in this order.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::Ordering;
use std::sync::{Arc, mpsc};
use std::thread::Builder;
use std::time::Duration;

use compute_base::digest::Digest;
use compute_base::round_robin::RoundRobin;
use compute_base::storage::StorageError;
use compute_jobs::job::{RunNames, Tenant};
use compute_market::{Bill, Market, UnsoldResults};
use compute_proof::{BATCH_MAX, Blob, Claim, SliceProof, UnsignedProof};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::oneshot;

use super::answer::{CacheSource, RunAnswer, RunError, RunResult, UnsignedResult};
use super::billing::Billing;
use super::earnings;
use super::members::evidence::RecordedResult;
use super::members::signed_proofs::without_signature;
use super::single_flight::Leader;
use super::{NewProof, ResultKey, RunStep, RunnerCore};

/// A runner that gathers results waits for more of them in steps, as long as each step brings some.
/// A signature takes 20 us, its check 50 us, and a sync more.
const GATHER_STEP: Duration = Duration::from_millis(2);
const GATHER_STEPS_MAX: usize = 4;

/// Most results of one write. In longer writes, each result takes less time, but other tenants wait
/// for the end of the write: with 256, one slice in a hundred takes twice as long beside a flood
/// (`cargo bench -p compute-benches --bench cluster -- flood`).
const WRITE_MAX: usize = 64;
const _: () = assert!(WRITE_MAX <= BATCH_MAX);

/// The pending reply to one caller and to its followers.
pub struct PendingReply {
    pub core: Arc<RunnerCore>,
    pub leader: Leader<ResultKey, RunAnswer>,
    pub reply: oneshot::Sender<RunStep>,
    /// Keep the job's texts from eviction until its proof is stored.
    pub pins: Vec<Arc<Digest>>,
    pub names: RunNames,
}

impl PendingReply {
    pub fn send(self, result: Result<RunAnswer, RunError>) {
        let Self { core, leader, reply, .. } = self;
        if let Ok(answer) = &result {
            core.results.insert(leader.key().clone(), answer.result.clone());
            leader.complete(answer.clone());
            core.counts.count(answer.source);
        }
        // Drop the runner before the reply: a caller with the last answer may close the runner and
        // open its store again.
        drop(core);
        // Ignored: the caller may have left.
        let _ = reply.send(RunStep::Done(result));
    }

    /// Ends the single flight without a result, and tells the caller why it needs another attempt.
    pub(super) fn retry(self, step: RunStep) {
        let Self { core, leader, reply, .. } = self;
        drop((core, leader));
        drop(reply.send(step));
    }

    /// Signs a result, also that of another machine, makes its proof durable, then sends it.
    /// If there already is a proof, the new one must make the same claim. A result that `bill`
    /// does not cover is discarded, because a stored one could be read for free.
    pub fn persist_and_send(
        self,
        result: FinishedResult,
        known: Option<RunAnswer>,
        bill: Option<&Bill>,
    ) {
        if known.as_ref().is_some_and(|known| known.result.claim() != result.claim()) {
            let (_, id) = self.leader.key().clone();
            let new = match result {
                FinishedResult::Own(_) => None,
                FinishedResult::Cluster(result) => Some(Box::new(result)),
            };
            return self.retry(RunStep::Contradicted { id, new });
        }
        if let Some(Err(error)) = bill.map(|bill| bill.cover(result.claim())) {
            return self.send(Err(error.into()));
        }
        let writer = self.core.writer.clone();
        writer.add(FinishedRun { reply: self, result, known: known.map(|it| it.result) });
    }
}

/// The result of a run.
#[expect(clippy::large_enum_variant, reason = "both variants are large, and short-lived")]
pub enum FinishedResult {
    /// A result of this node, not signed yet.
    Own(UnsignedResult),
    /// A result that another machine has signed.
    Cluster(RunResult),
}

impl From<UnsignedResult> for FinishedResult {
    fn from(result: UnsignedResult) -> Self {
        Self::Own(result)
    }
}

impl From<Box<RunResult>> for FinishedResult {
    fn from(result: Box<RunResult>) -> Self {
        Self::Cluster(*result)
    }
}

impl FinishedResult {
    const fn claim(&self) -> &Claim {
        match self {
            Self::Own(result) => result.claim(),
            Self::Cluster(result) => result.proof.claim(),
        }
    }

    fn uncached_output(&self) -> Option<(Blob, &[u8])> {
        let Self::Own(result) = self else { return None };
        result.waits_for_cache.then(|| (result.claim().output(), result.output()))
    }

    fn unsigned_proof(&self) -> UnsignedProof {
        match self {
            Self::Own(result) => result.unsigned_proof(),
            Self::Cluster(result) => without_signature(&result.proof),
        }
    }

    fn with_proof(self, proof: SliceProof) -> RunResult {
        match self {
            Self::Own(result) => result.with_proof(proof),
            Self::Cluster(result) => {
                RunResult { proof, member_proof: Some(result.proof.into()), ..result }
            }
        }
    }
}

/// A run whose proof is not stored yet.
struct FinishedRun {
    reply: PendingReply,
    result: FinishedResult,
    /// An earlier result with this claim.
    known: Option<Arc<RunResult>>,
}

impl FinishedRun {
    /// Returns whether the stored proofs stay. A repeated run replaces them only to add an
    /// agreement, or the first proof of a member.
    fn is_stored(&self) -> bool {
        let FinishedResult::Cluster(result) = &self.result else { return self.known.is_some() };
        let (tenant, id) = self.reply.leader.key();
        let stored = || self.reply.core.stored(tenant, id).ok().flatten();
        self.known.is_some()
            && result.agreement.is_none()
            && stored().is_some_and(|stored| stored.member_proof.is_some())
    }
}

/// Signs and stores new proofs together. While one thread works on a batch, further results
/// collect, and the same thread then takes them, from the tenants in turn. So many proofs share one
/// signature and one write to disk. With a thread for each proof, the cores would be busy waking
/// threads that only wait for the disk. The number of results is bounded by the number of active
/// requests.
pub struct ProofWriter {
    batch: Mutex<ProofBatch>,
    /// Wakes the thread, which ends with this sender.
    thread: mpsc::SyncSender<WriterGuard>,
}

#[derive(Default)]
struct ProofBatch {
    finished: RoundRobin<Tenant, FinishedRun>,
    /// Whether a thread is active, which will take these results too.
    has_writer: bool,
}

impl ProofBatch {
    /// Returns the result whose turn it is.
    fn next(&self) -> Option<&FinishedRun> {
        self.finished.entries(self.finished.owners().next()?)?.values().next()
    }

    fn take_next(&mut self) -> Option<FinishedRun> {
        let tenant = self.finished.owners().next()?.clone();
        self.finished.pop(&tenant).map(|(_, run)| run)
    }
}

impl ProofWriter {
    pub fn start() -> Arc<Self> {
        // No owner: one guard exists at a time.
        let (thread, guards) = mpsc::sync_channel::<WriterGuard>(1);
        let work = move || {
            for guard in guards {
                // The panic hook has reported a panic, and the guard has dropped the answers.
                let _ = catch_unwind(AssertUnwindSafe(|| guard.work()));
            }
        };
        // If the system has no memory for a thread, those of the runs do the work.
        let _ = Builder::new().name("proofs".to_owned()).spawn(work);
        Arc::new(Self { batch: Mutex::default(), thread })
    }

    fn add(self: Arc<Self>, run: FinishedRun) {
        let core = &run.reply.core;
        let takes_long = core.store.is_some() || core.gathers.load(Ordering::Relaxed);
        let tenant = run.reply.leader.key().0.clone();
        let mut batch = self.batch();
        batch.finished.push_last(&tenant, run);
        if !std::mem::replace(&mut batch.has_writer, true) {
            drop(batch);
            let guard = WriterGuard { writer: self.clone(), is_done: false };
            if !takes_long {
                // To sign takes less time than to wake another thread.
                guard.work();
            } else if let Err(mpsc::SendError(guard)) = self.thread.send(guard) {
                guard.work();
            }
        }
    }

    /// Waits while further results are worth it.
    fn gather(&self) {
        let mut before = 0;
        for _ in 0..GATHER_STEPS_MAX {
            let batch = self.batch();
            let Some(core) = batch.next().map(|run| &run.reply.core) else { return };
            let finished = batch.finished.len();
            let in_progress = core.permits.waiting() + core.permits.in_use() as u64;
            let is_growing = (before + 1..WRITE_MAX).contains(&finished);
            if !(core.gathers.load(Ordering::Relaxed)
                && is_growing
                && in_progress > finished as u64)
            {
                return;
            }
            drop(batch);
            before = finished;
            std::thread::sleep(GATHER_STEP);
        }
    }

    fn batch(&self) -> MutexGuard<'_, ProofBatch> {
        self.batch.lock()
    }
}

/// Guard of the active thread, which works until no results are left.
struct WriterGuard {
    writer: Arc<ProofWriter>,
    is_done: bool,
}

impl WriterGuard {
    fn work(mut self) {
        loop {
            self.writer.gather();
            let finished: Vec<FinishedRun> = {
                let mut batch = self.writer.batch();
                batch.has_writer = !batch.finished.is_empty();
                self.is_done = !batch.has_writer;
                std::iter::from_fn(|| batch.take_next()).take(WRITE_MAX).collect()
            };
            if self.is_done {
                return;
            }
            finish(finished);
        }
    }
}

/// Signs, stores and sends the results of one runner.
fn finish(finished: Vec<FinishedRun>) {
    let Some(core) = finished.first().map(|run| run.reply.core.clone()) else { return };
    if let Some((cache, reserve)) = core.outputs.get() {
        cache.keep(
            finished.iter().filter_map(|run| run.result.uncached_output()).collect(),
            reserve,
        );
    }
    let unsigned = finished.iter().map(|run| run.result.unsigned_proof()).collect();
    let proofs = SliceProof::sign_all(unsigned, &core.signer.key());
    let mut replies = Vec::new();
    let mut signed = Vec::new();
    for (run, proof) in finished.into_iter().zip(proofs) {
        let is_stored = run.is_stored();
        replies.push((run.reply, is_stored));
        let mut result = run.result.with_proof(proof);
        if let Some(known) = run.known {
            result.agreement = result.agreement.or_else(|| known.agreement.clone());
            // One of the two equal runs is the node's own.
            result.is_audited |= known.member_proof.is_some() != result.member_proof.is_some();
        }
        signed.push(Arc::new(result));
    }
    let new: Vec<NewProof<'_>> = replies
        .iter()
        .zip(&signed)
        .filter(|((_, is_stored), _)| !is_stored)
        .map(|((reply, _), result)| NewProof {
            tenant: &reply.leader.key().0,
            proof: &result.proof,
            agreement: result.agreement.as_ref(),
            log: &result.log,
            member_proof: result.member_proof.as_deref(),
            file_name: reply.names.file.as_deref(),
            module_name: reply.names.module.as_deref(),
            author: result.pay.first().map(|pay| &pay.owner),
            is_audited: result.is_audited,
            replay_key: result.replay_key,
        })
        .collect();
    let results = || {
        let tenants = replies.iter().map(|(reply, _)| &reply.leader.key().0);
        tenants.zip(signed.iter().map(Arc::as_ref))
    };
    // The earnings come first: after a crash between both writes, a slice runs and earns again.
    let earned = core
        .billing
        .get()
        .map_or(Ok(()), |Billing { market, .. }| record_authors(market, results()));
    let stored = earned.and_then(|()| match &core.store {
        Some(store) if !new.is_empty() => store.insert_results(&new),
        _ => Ok(Vec::new()),
    });
    let stored = stored.and_then(|are_stored| {
        results().try_for_each(|(tenant, it)| core.confirm(tenant, it))?;
        Ok(are_stored.into_iter())
    });
    let mut stored = stored.map_err(Arc::new);
    drop(core);
    for ((reply, is_stored), result) in replies.into_iter().zip(signed) {
        let answer = RunAnswer { result, source: CacheSource::Run };
        reply.send(match &mut stored {
            _ if is_stored => Ok(answer),
            Err(error) => Err(RunError::Store(StorageError::Shared(error.clone()))),
            Ok(are_stored) => match are_stored.next() {
                Some(false) => {
                    Err(RunError::SliceIdConflict(answer.result.proof.slice_id().clone()))
                }
                _ => Ok(answer),
            },
        });
    }
}

/// Records in the ledger whose members have computed the new results, and their pay.
fn record_authors<'a>(
    market: &Market,
    results: impl Iterator<Item = (&'a Tenant, &'a RunResult)>,
) -> Result<(), StorageError> {
    let mut pay = Vec::new();
    let mut unsold = BTreeMap::<_, Vec<u64>>::new();
    for (tenant, result) in results.filter(|(_, result)| !result.pay.is_empty()) {
        let claim = market.account_of(tenant).map(|_| result.proof.claim_digest());
        pay.extend(result.pay.iter().map(|it| (it, claim)));
        if claim.is_none() && !result.is_audited {
            let owners = Vec::from_iter(result.pay.iter().map(|it| it.owner.to_string()));
            let key = RecordedResult::of(&result.proof).key();
            unsold.entry((tenant.token(), owners)).or_default().push(key);
        }
    }
    for ((token, owners), keys) in unsold {
        market.add_unsold(UnsoldResults { token: token.map(str::to_owned), owners, keys })?;
    }
    earnings::record(market, pay.into_iter())
}

impl Drop for WriterGuard {
    /// Reports the pending answers as lost, if the writer has panicked.
    fn drop(&mut self) {
        if !self.is_done {
            let lost = std::mem::take(&mut *self.writer.batch());
            drop(lost);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_writer_starts_after_one_has_died() {
        let writer = ProofWriter::start();
        writer.batch().has_writer = true;
        drop(WriterGuard { writer: writer.clone(), is_done: false });
        assert!(!writer.batch().has_writer, "the next answer wakes the thread again");
        writer.batch().has_writer = true;
        WriterGuard { writer: writer.clone(), is_done: false }.work();
        assert!(!writer.batch().has_writer);
        writer.batch().has_writer = true;
        drop(WriterGuard { writer: writer.clone(), is_done: true });
        assert!(writer.batch().has_writer, "a guard that is done leaves the next writer alone");
    }
}
