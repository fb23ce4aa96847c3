//! `PartDriver`: runs the segments of a video or the parts of a split job, and joins their outputs.

use std::collections::HashMap;
use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Context as _;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use tokio::sync::Semaphore;

use crate::part_files::PartFiles;
use crate::recipe::Recipe;
use compute_base::blocking::blocking;
use compute_base::digest::Digest;
use compute_proof::SliceProof;
use compute_runner::{CacheSource, JobBacklog, RunAnswer};

/// The parts of a job, and the way to run one.
pub trait PartPlan: Sync {
    fn count(&self) -> usize;

    /// Returns an empty backlog at the node that runs the parts.
    fn backlog(&self) -> JobBacklog;

    fn part(&self, index: usize) -> PlannedPart<'_>;

    /// Runs a part. The failure of its guest is an error, which ends the job.
    fn run(
        &self,
        index: usize,
        part: &ReadyPart,
    ) -> impl Future<Output = anyhow::Result<RunAnswer>> + Send;
}

pub struct PlannedPart<'a> {
    pub source: &'a Path,
    pub recipe: &'a Recipe,
    /// Whether the slice is all of the source, which then needs no copy.
    pub is_whole: bool,
    /// Its share of the progress: the frames of a segment, or else 1.
    pub units: u64,
}

/// A part whose slice is on disk.
pub struct ReadyPart {
    pub slice: PathBuf,
    pub digest: Digest,
    /// The output that is on disk already. If the run has the same, its result may lack it.
    pub known_output: Option<Digest>,
}

/// Progress of a job, in [units](PlannedPart::units).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PartEvent {
    /// All parts are known.
    Planned { units: u64 },
    /// A part is done. Its result may have been there already.
    Finished { units: u64, was_there: bool },
    /// The slices and outputs now have so many bytes on disk.
    Stored { bytes: u64 },
}

#[derive(Debug, thiserror::Error)]
#[error("the result has more than the {0} bytes that are allowed")]
pub struct ResultTooLarge(pub u64);

pub struct PartDriver<'a> {
    /// The outputs so far, from which an interrupted job resumes.
    pub files: &'a PartFiles,
    pub former: Arc<FormerOutputs>,
    /// Parts that run or wait at once, besides those for a cluster. Each has its slice on disk.
    pub parts_ahead: usize,
    /// A limit on such parts that several jobs share, while there are no members.
    pub permits: Option<&'a Semaphore>,
    /// Most bytes of all outputs.
    pub bytes_max: u64,
    pub report: &'a (dyn Fn(PartEvent) + Sync),
}

/// The outputs of an earlier result. They are used only if the node has proofs of them.
#[derive(Default)]
pub struct FormerOutputs {
    joined: PathBuf,
    /// Offset and length, by the digest of the slice.
    places: HashMap<Digest, (u64, u64)>,
}

impl PartDriver<'_> {
    /// Returns the proofs of all parts, and the file with their outputs in that order.
    pub async fn run(&self, plan: &impl PartPlan) -> anyhow::Result<(Vec<SliceProof>, PathBuf)> {
        let count = plan.count();
        let units = (0..count).map(|index| plan.part(index).units).sum();
        (self.report)(PartEvent::Planned { units });
        let proofs = self.run_parts(plan).await?;
        let files = self.files.clone();
        Ok((proofs, blocking(move || files.concatenate(count)).await??))
    }

    /// Starts a part whenever any other has ended. Of several failures, returns the first part's.
    async fn run_parts(&self, plan: &impl PartPlan) -> anyhow::Result<Vec<SliceProof>> {
        let mut backlog = plan.backlog();
        let mut waiting = 0..plan.count();
        // No owner: the parts of one job.
        let mut started = FuturesUnordered::new();
        let mut ended = HashMap::new();
        let mut proofs = Vec::new();
        let mut bytes_left = self.bytes_max;
        while proofs.len() < plan.count() {
            backlog.set(waiting.len());
            let cluster_jobs = backlog.cluster_jobs();
            let may_start = !waiting.is_empty() && started.len() < self.parts_ahead + cluster_jobs;
            let permits = self.permits.filter(|_| cluster_jobs == 0);
            tokio::select! {
                biased;
                Some((index, result)) = started.next() => {
                    let result: anyhow::Result<SliceProof> = result;
                    if let Ok(proof) = &result {
                        let left = bytes_left.checked_sub(proof.output().bytes);
                        bytes_left = left.ok_or(ResultTooLarge(self.bytes_max))?;
                    } else {
                        waiting.end = waiting.start;
                    }
                    ended.insert(index, result);
                    while let Some(result) = ended.remove(&proofs.len()) {
                        proofs.push(result?);
                    }
                }
                permit = async { permits?.acquire().await.ok() }, if may_start => {
                    let index = waiting.start;
                    waiting.start += 1;
                    started.push(self.run_part(plan, index).map(move |result| {
                        drop(permit);
                        (index, result)
                    }));
                }
                () = backlog.resized() => {}
            }
        }
        Ok(proofs)
    }

    async fn run_part(&self, plan: &impl PartPlan, index: usize) -> anyhow::Result<SliceProof> {
        let part = plan.part(index);
        let ready = self.prepare(index, &part).await?;
        (self.report)(PartEvent::Stored { bytes: self.files.bytes() });
        let answer = plan.run(index, &ready).await;
        self.files.remove_slice(index);
        let answer = answer?;
        self.files.keep(index, &answer).await?;
        (self.report)(PartEvent::Stored { bytes: self.files.bytes() });
        let was_there = answer.source != CacheSource::Run;
        (self.report)(PartEvent::Finished { units: part.units, was_there });
        Ok(answer.result.proof.clone())
    }

    async fn prepare(&self, index: usize, part: &PlannedPart<'_>) -> anyhow::Result<ReadyPart> {
        let files = self.files.clone();
        let former = self.former.clone();
        let source = part.source.to_owned();
        let recipe = part.recipe.clone();
        let is_whole = part.is_whole;
        let prepare = move || -> io::Result<_> {
            let (digest, slice) = match is_whole {
                true => (recipe.write(&File::open(&source)?, &mut io::sink())?.0, source),
                false => (files.write_slice(index, &recipe, &source)?, files.slice(index)),
            };
            // A failure only costs a run.
            let _ = former.output_of(&digest).map(|output| files.write_output(index, output));
            Ok(ReadyPart { slice, digest, known_output: files.known_output(index) })
        };
        let prepared = blocking(prepare).await?;
        prepared.with_context(|| format!("cannot copy a part of `{}`", part.source.display()))
    }
}

impl FormerOutputs {
    /// `joined` has the outputs of `parts`, one after another.
    pub fn new(parts: &[SliceProof], joined: PathBuf) -> Self {
        let mut end = 0_u64;
        let places = parts.iter().map(|part| {
            let (offset, bytes) = (end, part.output().bytes);
            end = end.saturating_add(bytes);
            (part.job().input.blake3, (offset, bytes))
        });
        Self { places: places.collect(), joined }
    }

    fn output_of(&self, slice: &Digest) -> Option<io::Take<File>> {
        let (offset, bytes) = self.places.get(slice)?;
        let mut file = File::open(&self.joined).ok()?;
        file.seek(SeekFrom::Start(*offset)).ok()?;
        Some(file.take(*bytes))
    }
}
