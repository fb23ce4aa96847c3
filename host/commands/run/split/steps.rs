//! The steps of a job of many parts, as batches of one slice each.

use std::collections::{BTreeMap, HashSet};
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tempfile::NamedTempFile;

use crate::run::backtraces::BacktracePrinter;
use crate::run::reporter::{print_log, print_timeout_log};
use compute_base::digest::Digest;
use compute_files::{BatchProgress, WorkBar};
use compute_remote::{BatchClient, EstimatedWork, WorkSample, run_one};
use compute_runner::batch::{BatchAsset, BatchFile, BatchRequest, Failure};
use compute_runner::{CacheSource, JobBacklog, RunAnswer, RunError};
use compute_sandbox::{ArchiveContent, ArchiveError, read_archive};
use compute_split::{CutInputs, LENGTHS_ASSET, PartSteps, SplitInput};

const SHOW_EVERY: Duration = Duration::from_millis(500);

/// The file in which a runtime keeps standard output if the output is a tree.
pub const STDOUT_FILE: &str = "stdout.txt";

/// The requests of the steps, without files.
#[derive(Clone)]
pub struct StepRequests {
    pub map: BatchRequest,
    pub reduce: Option<BatchRequest>,
    /// The reduce step as a single run of its script has it. It counts if it writes files.
    pub reduce_as_tree: Option<BatchRequest>,
}

impl StepRequests {
    /// Estimates the work from the middle part. The reduce step counts as one more part.
    pub async fn estimate(
        &self,
        client: &BatchClient,
        cut: &CutInputs,
    ) -> anyhow::Result<Vec<EstimatedWork>> {
        let (index, slice) = (cut.parts.len() / 2, NamedTempFile::new()?);
        cut.write(index, &mut slice.as_file())?;
        let files = vec![part_file(cut.input_of(index), &cut.name_of(index), slice.path())?];
        let answer =
            run_one(client, BatchRequest { files, ..self.map.clone().kept_here() }).await?;
        let parts = cut.parts.iter().chain(self.reduce.as_ref().map(|_| &cut.parts[index]));
        let (runs, bytes) = (parts.clone().count(), parts.map(|part| part.bytes).sum());
        Ok(WorkSample::of_files(vec![answer.result.proof.claim().clone()], runs as u64, bytes)
            .parts)
    }
}

/// Returns the request of a reduce step with its last asset.
pub fn with_lengths(reduce: &BatchRequest, lengths: Vec<u8>) -> BatchRequest {
    let mut request = reduce.clone();
    request.job.assets.push(BatchAsset::inline(LENGTHS_ASSET, lengths));
    request
}

/// Returns the content of each file in the archive of a tree.
pub fn files_in(tree: &[u8]) -> Result<BTreeMap<String, &[u8]>, ArchiveError> {
    let mut files = BTreeMap::new();
    read_archive::<ArchiveError>(tree, |entry| {
        if let ArchiveContent::File(range) = entry.content {
            files.insert(String::from_utf8_lossy(&entry.path).into_owned(), &tree[range]);
        }
        Ok(())
    })?;
    Ok(files)
}

/// Returns the slice of a step. `name` is for messages.
pub fn step_file(name: &str, slice: &Path) -> io::Result<BatchFile> {
    Ok(BatchFile::new(name.into(), Some(std::path::absolute(slice)?)))
}

/// Does the same for a part of `input`.
pub fn part_file(input: &SplitInput, name: &str, slice: &Path) -> io::Result<BatchFile> {
    Ok(BatchFile { input_name: input.guest_name.clone(), ..step_file(name, slice)? })
}

/// Runs the steps, and shows their progress and their logs.
pub struct CommandSteps<'a> {
    pub client: &'a BatchClient,
    requests: &'a StepRequests,
    bar: Mutex<WorkBar>,
    known_parts: AtomicUsize,
    /// Slices that are in the cache only because a sample had them.
    sampled: &'a HashSet<Digest>,
    backtraces: &'a BacktracePrinter,
}

impl<'a> CommandSteps<'a> {
    pub fn new(
        client: &'a BatchClient,
        requests: &'a StepRequests,
        cut: &CutInputs,
        sampled: &'a HashSet<Digest>,
        backtraces: &'a BacktracePrinter,
    ) -> Self {
        let bar = Mutex::new(WorkBar::new(cut.parts.len(), "parts"));
        Self { client, requests, bar, known_parts: AtomicUsize::new(0), sampled, backtraces }
    }

    async fn run(
        &self,
        request: BatchRequest,
        name: &str,
        file: BatchFile,
    ) -> anyhow::Result<RunAnswer> {
        let request = BatchRequest { files: vec![file], ..request };
        run_one(self.client, request).await.inspect_err(|error| {
            let log = match error.downcast_ref::<Failure>() {
                Some(failure) => failure.timeout_log.clone(),
                None => error.downcast_ref().map(RunError::timeout_log).unwrap_or_default(),
            };
            self.bar.lock().suspend(|| print_timeout_log(name, &log));
        })
    }

    fn report(&self, request: &BatchRequest, name: &str, slice: &Path, answer: &RunAnswer) {
        self.bar.lock().suspend(|| {
            print_log(name, answer);
            self.backtraces.print(name, slice, &request.job, &answer.result);
        });
    }

    /// Returns the number of parts that needed no run.
    pub fn known_parts(&self) -> usize {
        self.known_parts.load(Ordering::Relaxed)
    }

    /// Shows the bar while `work` lasts.
    pub async fn showing<T>(&self, work: impl Future<Output = T>) -> T {
        let mut work = std::pin::pin!(work);
        loop {
            if let Ok(done) = tokio::time::timeout(SHOW_EVERY, &mut work).await {
                self.bar.lock().clear();
                return done;
            }
            self.bar.lock().show(BatchProgress::default());
        }
    }
}

impl PartSteps for CommandSteps<'_> {
    fn backlog(&self) -> JobBacklog {
        JobBacklog::at(self.client)
    }

    async fn map(
        &self,
        input: &SplitInput,
        name: &str,
        slice: &Path,
        known: Option<Digest>,
    ) -> anyhow::Result<RunAnswer> {
        let file = BatchFile { known_output: known, ..part_file(input, name, slice)? };
        let answer = self.run(self.requests.map.clone(), name, file).await?;
        let is_sampled = self.sampled.contains(&answer.result.proof.job().input.blake3);
        let is_known = answer.source != CacheSource::Run && (known.is_some() || !is_sampled);
        self.known_parts.fetch_add(is_known.into(), Ordering::Relaxed);
        self.bar.lock().finish_one();
        self.report(&self.requests.map, name, slice, &answer);
        Ok(answer)
    }

    async fn reduce(&self, slice: &Path, lengths: Vec<u8>) -> anyhow::Result<Option<RunAnswer>> {
        let Some(request) = &self.requests.reduce else { return Ok(None) };
        let name = "the reduce step";
        let file = step_file(name, slice)?;
        let run = |step| self.run(with_lengths(step, lengths.clone()), name, file.clone());
        let mut answer = run(self.requests.reduce_as_tree.as_ref().unwrap_or(request)).await?;
        if self.requests.reduce_as_tree.is_some() {
            let tree = answer.result.output.as_deref().filter(|_| answer.result.outcome.is_done());
            if files_in(tree.unwrap_or_default())?.keys().all(|file| file == STDOUT_FILE) {
                answer = run(request).await?;
            }
        }
        self.report(&with_lengths(request, lengths), name, slice, &answer);
        Ok(Some(answer))
    }
}
