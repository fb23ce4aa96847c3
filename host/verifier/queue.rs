//! `RerunQueue`: runs the jobs of any number of proofs again, in batches on all cores.
//!
//! The calling thread finds the inputs of the jobs and judges their results, both in order. So no
//! verdict depends on the number of cores, or on which batch ends first.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use indicatif::ProgressBar;

use crate::batch::{BatchedJob, JobRerun, ProofEngines, RerunBatch};
use crate::evidence::{ClaimedJob, Evidence, StepKind};
use crate::outputs::TreeFiles;
use crate::parallel::OrderedPool;
use crate::report::{CheckedPart, PartRole, PartStatus, VerifyReport, fault};
use crate::rerun::Rerunner;
use compute_base::digest::Digest;
use compute_base::process::cores;
use compute_interface::terminal::progress_bar;
use compute_layout::Verdict;

/// Most batches for each core whose results have not been judged. The other cores have work while
/// one runs a job that is this many times as long as the others.
const BATCHES_A_CORE_MAX: usize = 8;

/// Most memory and temporary files of the waiting proofs, unless there are only two for each core.
const HELD_BYTES_MAX: u64 = 16 << 20;

/// Estimate of the memory for one job of a waiting proof.
const JOB_BYTES: u64 = 8 << 10;

/// A proof, with whatever its caller needs after the reruns.
pub trait QueuedProof {
    /// Returns `None` if the proof cannot be read.
    fn evidence(&self) -> Option<&Evidence>;

    fn needs_rerun(&self) -> bool;
}

/// The reruns of one proof.
#[derive(Default)]
pub struct ProofReruns {
    chosen: usize,
    sample: Vec<usize>,
    engines: Vec<&'static str>,
    objection: Option<Verdict>,
    tree: Option<TreeFiles>,
}

impl ProofReruns {
    /// Adds the result to a report. Returns the files of a resulting tree.
    pub fn add_to(self, evidence: &Evidence, report: &mut VerifyReport) -> Option<TreeFiles> {
        let (ran, total) = (self.chosen, evidence.jobs.len());
        if ran == 0 {
            return None;
        }
        (report.sample, report.engines) = (self.sample, self.engines);
        let jobs = if total == 1 { "the job".into() } else { format!("{ran} of {total} jobs") };
        let detail = format!("{jobs} ran again on {}", report.engines.join(", "));
        let verdict = self.objection.unwrap_or(Verdict::Agree);
        report.parts.push(CheckedPart::of(PartRole::Run, verdict, detail));
        if ran < total {
            let why = format!("the sample leaves out {} of {total} jobs", total - ran);
            report.parts.push(CheckedPart::new(PartRole::Run, PartStatus::Skipped, why));
        }
        self.tree
    }
}

/// Runs the jobs of `proofs` again, and passes each proof to `each`, in order.
pub fn rerun_all<P: QueuedProof, E>(
    rerunner: Rerunner,
    proofs: impl IntoIterator<Item = P>,
    mut each: impl FnMut(P, ProofReruns) -> Result<(), E>,
) -> Result<(), E> {
    std::thread::scope(|scope| {
        let mut queue = RerunQueue {
            rerunner,
            each: &mut each,
            waiting: VecDeque::new(),
            held_bytes: 0,
            batch: RerunBatch::default(),
            pool: OrderedPool::new(scope),
            engines: HashMap::new(),
        };
        proofs.into_iter().try_for_each(|proof| queue.add(proof))?;
        queue.start_batch();
        while !queue.waiting.is_empty() {
            queue.wait()?;
        }
        Ok(())
    })
}

struct RerunQueue<'scope, 'env, P, E> {
    rerunner: Rerunner<'env>,
    each: &'scope mut dyn FnMut(P, ProofReruns) -> Result<(), E>,
    waiting: VecDeque<WaitingProof<P>>,
    held_bytes: u64,
    /// The jobs after those in the pool.
    batch: RerunBatch,
    pool: OrderedPool<'scope, 'env, Vec<JobRerun>>,
    /// The engines of each module so far.
    engines: HashMap<Digest, ProofEngines>,
}

struct WaitingProof<P> {
    proof: P,
    held_bytes: u64,
    /// The indices of the chosen jobs that are in no batch yet.
    unbatched: VecDeque<usize>,
    /// The index and the module of each job whose result has not been judged.
    batched: VecDeque<(usize, Digest)>,
    /// The reason why the job after these cannot run.
    obstacle: Option<Verdict>,
    has_objection: Arc<AtomicBool>,
    reruns: ProofReruns,
    bar: Option<ProgressBar>,
}

impl<P: QueuedProof, E> RerunQueue<'_, '_, P, E> {
    fn add(&mut self, proof: P) -> Result<(), E> {
        let waiting = WaitingProof::new(proof, self.rerunner);
        self.held_bytes += waiting.held_bytes;
        self.waiting.push_back(waiting);
        while let Some(job) = self.next_job() {
            if !self.batch.has_room_for(&job) {
                self.start_batch();
            }
            self.batch.add(job);
            if self.batch.is_full() {
                self.start_batch();
            }
            while self.pool.unread() >= BATCHES_A_CORE_MAX * cores() {
                self.wait()?;
            }
        }
        while let Some(results) = self.pool.take_ready() {
            self.judge(results)?;
        }
        self.pass_on()?;
        while self.held_bytes > HELD_BYTES_MAX && self.waiting.len() >= 2 * cores() {
            self.wait()?;
        }
        Ok(())
    }

    /// Returns the next job of the newest proof, unless that has an objection.
    fn next_job(&mut self) -> Option<BatchedJob> {
        let Rerunner { parts, verifier, engines, .. } = self.rerunner;
        let newest = self.waiting.back_mut()?;
        let index = newest.unbatched.pop_front()?;
        let evidence = newest.proof.evidence()?;
        let job = &evidence.jobs[index];
        let guest = parts.guest(job.proof.job());
        match guest.and_then(|guest| Ok((guest, self.rerunner.inputs(evidence, job)?))) {
            Ok((guest, inputs)) => {
                let default = || ProofEngines { own: vec![verifier.engine_for(&guest)], v8: false };
                let choose = || engines.cloned().unwrap_or_else(default);
                let engines = self.engines.entry(guest.digest).or_insert_with(choose).clone();
                newest.batched.push_back((index, guest.digest));
                let (proof, is_needless) = (job.proof.clone(), newest.has_objection.clone());
                Some(BatchedJob { proof, guest, engines, inputs, is_needless })
            }
            Err(verdict) => {
                newest.obstacle = Some(job.name_in(verdict));
                newest.unbatched.clear();
                None
            }
        }
    }

    fn start_batch(&mut self) {
        if !self.batch.is_empty() {
            let (batch, verifier) = (std::mem::take(&mut self.batch), self.rerunner.verifier);
            self.pool.add(move || batch.run(verifier));
        }
    }

    /// Waits for the oldest batch, and judges its results.
    fn wait(&mut self) -> Result<(), E> {
        // While all cores have work, the next batch can still grow.
        if self.pool.unread() < cores() {
            self.start_batch();
        }
        let results = self.pool.take();
        self.judge(results.unwrap_or_default())
    }

    fn judge(&mut self, results: Vec<JobRerun>) -> Result<(), E> {
        for result in results {
            self.pass_on()?;
            if let Some(oldest) = self.waiting.front_mut()
                && let Some((index, module)) = oldest.batched.pop_front()
            {
                oldest.judge(self.rerunner, index, &self.engines[&module], result);
            }
        }
        self.pass_on()
    }

    /// Passes on the oldest proofs, as far as they have all their results.
    fn pass_on(&mut self) -> Result<(), E> {
        let has_ended = |it: &mut WaitingProof<P>| it.unbatched.is_empty() && it.batched.is_empty();
        while let Some(mut ended) = self.waiting.pop_front_if(has_ended) {
            self.held_bytes -= ended.held_bytes;
            if let Some(bar) = ended.bar {
                bar.finish_and_clear();
            }
            ended.reruns.objection = ended.reruns.objection.or(ended.obstacle);
            (self.each)(ended.proof, ended.reruns)?;
        }
        Ok(())
    }
}

impl<P: QueuedProof> WaitingProof<P> {
    fn new(proof: P, rerunner: Rerunner) -> Self {
        let to_run = proof.evidence().filter(|_| proof.needs_rerun());
        let (chosen, sample) = to_run.map(|it| rerunner.choose(it)).unwrap_or_default();
        let bar = || progress_bar(chosen.len() as u64, "{bar:30} {pos}/{len} {elapsed}");
        Self {
            held_bytes: proof.evidence().map_or(JOB_BYTES, held_bytes),
            proof,
            bar: (chosen.len() > 1).then(bar),
            reruns: ProofReruns { chosen: chosen.len(), sample, ..ProofReruns::default() },
            unbatched: chosen.into(),
            batched: VecDeque::new(),
            obstacle: None,
            has_objection: Arc::default(),
        }
    }

    /// Only the first objection counts.
    fn judge(&mut self, rerunner: Rerunner, index: usize, on: &ProofEngines, result: JobRerun) {
        let (Some(evidence), None) = (self.proof.evidence(), &self.reruns.objection) else {
            return;
        };
        let job = &evidence.jobs[index];
        for name in on.names() {
            if !self.reruns.engines.contains(&name) {
                self.reruns.engines.push(name);
            }
        }
        match unless_handled(rerunner, evidence, job, result) {
            Ok(_) if job.step == StepKind::Part => {}
            Ok(tree) => self.reruns.tree = tree,
            Err(verdict) => {
                self.reruns.objection = Some(job.name_in(verdict));
                self.has_objection.store(true, Ordering::Relaxed);
                self.unbatched.clear();
            }
        }
        if let Some(bar) = &self.bar {
            bar.inc(1);
        }
    }
}

/// Passes a refuted job to [`Rerunner::on_refuted`], if there is such a handler.
fn unless_handled(
    rerunner: Rerunner,
    evidence: &Evidence,
    job: &ClaimedJob,
    result: JobRerun,
) -> JobRerun {
    let (Err(Verdict::Disagree(_)), Some(handle)) = (&result, rerunner.on_refuted) else {
        return result;
    };
    let (inputs, _slice) = rerunner.inputs(evidence, job)?.open()?;
    handle(&job.proof, &inputs).map(|()| None).map_err(fault)
}

fn held_bytes(evidence: &Evidence) -> u64 {
    let texts = evidence.texts.values().map(|text| text.bytes().len() as u64);
    let files = evidence.temporary.iter().map(|file| file.metadata().map_or(0, |it| it.len()));
    JOB_BYTES * evidence.jobs.len().max(1) as u64 + texts.chain(files).sum::<u64>()
}
