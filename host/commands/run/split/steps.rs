//! The steps of a job of many parts, as batches of one slice each.

use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tempfile::NamedTempFile;

use crate::run::print_log;
use compute_base::binary::Binary;
use compute_base::digest::Digest;
use compute_batch::{BatchClient, BatchProgress, EstimatedWork, WorkBar, WorkSample, run_one};
use compute_slices::batch::{AssetSource, BatchFile, BatchRequest};
use compute_slices::job::PolicyChoice;
use compute_slices::runner::{CacheSource, RunAnswer};
use compute_split::{CutInputs, LENGTHS_ASSET, PartSteps};

const SHOW_EVERY: Duration = Duration::from_millis(500);

/// The requests of the steps, without files.
pub struct StepRequests {
    pub map: BatchRequest,
    pub reduce: Option<BatchRequest>,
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
        let request = BatchRequest { policy: PolicyChoice::default(), ..self.map.clone() };
        let answer = run_on(client, request, &cut.name_of(index), slice.path(), None).await?;
        let parts = cut.parts.iter().chain(self.reduce.as_ref().map(|_| &cut.parts[index]));
        let (runs, bytes) = (parts.clone().count(), parts.map(|part| part.bytes).sum());
        Ok(WorkSample::of_files(vec![answer.result.proof.claim().clone()], runs as u64, bytes)
            .parts)
    }
}

async fn run_on(
    client: &BatchClient,
    request: BatchRequest,
    name: &str,
    slice: &Path,
    known_output: Option<Digest>,
) -> anyhow::Result<RunAnswer> {
    let copy = Some(Binary::of_path(std::path::absolute(slice)?));
    let files = vec![BatchFile { path: Binary::of_path(name.into()), copy, known_output }];
    run_one(client, BatchRequest { files, ..request }).await
}

/// Runs the steps, and shows their progress and their logs.
pub struct CommandSteps<'a> {
    pub client: &'a BatchClient,
    requests: &'a StepRequests,
    bar: Mutex<WorkBar>,
    known_parts: AtomicUsize,
}

impl<'a> CommandSteps<'a> {
    pub fn new(client: &'a BatchClient, requests: &'a StepRequests, cut: &CutInputs) -> Self {
        let bar = Mutex::new(WorkBar::new(cut.parts.len(), "parts"));
        Self { client, requests, bar, known_parts: AtomicUsize::new(0) }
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
    async fn map(
        &self,
        name: &str,
        slice: &Path,
        known: Option<Digest>,
    ) -> anyhow::Result<RunAnswer> {
        let answer = run_on(self.client, self.requests.map.clone(), name, slice, known).await?;
        self.known_parts.fetch_add((answer.source != CacheSource::Run).into(), Ordering::Relaxed);
        let mut bar = self.bar.lock();
        bar.finish_one();
        bar.suspend(|| print_log(name, &answer));
        Ok(answer)
    }

    async fn reduce(&self, slice: &Path, lengths: Vec<u8>) -> anyhow::Result<Option<RunAnswer>> {
        let Some(mut request) = self.requests.reduce.clone() else { return Ok(None) };
        request.assets.push((LENGTHS_ASSET.to_owned(), AssetSource::Inline(Binary(lengths))));
        let name = "the reduce step";
        let answer = run_on(self.client, request, name, slice, None).await?;
        self.bar.lock().suspend(|| print_log(name, &answer));
        Ok(Some(answer))
    }
}
