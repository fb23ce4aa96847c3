//! `SellerRunner`: runs batches on a seller, and returns results as the local runner does.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::{Context as _, bail};
use compute_base::blocking::blocking;
use compute_base::digest::Digest;
use compute_base::private_file;
use compute_interface::client::NodeClient;
use compute_jobs::job::{LimitsChoice, PolicyChoice, RunRequest, Slice, SliceError};
use compute_layout::Verdict;
use compute_proof::{Blob, SliceProof};
use compute_runner::batch::{BatchPart, BatchRequest, Failure, ReadySlice, SliceReport};
use compute_runner::{RunAnswer, RunError, RunResult};
use compute_sandbox::Input as _;
use compute_sandbox::digest::HashThreads;
use futures_util::stream::BoxStream;
use futures_util::{Stream, StreamExt as _, TryStreamExt as _, stream};
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::task::{JoinSet, block_in_place};

use crate::estimate::WorkSample;
use crate::exchange::{FalseResponse, RunRemarks, SellerSession};
use crate::local::{LocalAuditor, LocalParts};
use crate::payer::Payer;
use crate::request::RemoteJob;
use crate::retries::code_of;
use crate::sample::SampleSize;
use crate::stream::StreamedOutput;
use crate::uploads::is_placeholder;

/// Finished results that may wait for an earlier one, for each request in parallel.
const AHEAD_PER_REQUEST: usize = 4;

/// Gas for each file from which the funds are taken to be enough: some tens of seconds.
const AMPLE_GAS: f64 = 1e11;

/// Codes of refusals that concern one file. Any other error ends the command.
const OF_ONE_FILE: [&str; 4] = ["too_large", "deadline", "slice_id_conflict", "too_few_owners"];

pub struct SellerRunner {
    pub(crate) session: SellerSession,
    local: Arc<LocalParts>,
    audit: Option<SampleSize>,
    auditor: LocalAuditor,
    /// The number of audits that agreed.
    pub(crate) audited: AtomicU64,
    parallel: usize,
    requests: Semaphore,
    /// The error that ends the command. No job is sent after it.
    stopped: Mutex<Option<anyhow::Error>>,
}

/// One slice, with the choices of its batch.
struct WantedSlice {
    slice: ReadySlice,
    /// The batch, without its files and assets.
    batch: Arc<BatchChoices>,
    is_audited: bool,
    stream: Option<StreamedOutput>,
}

impl SellerRunner {
    pub(crate) fn new(
        session: SellerSession,
        local: Arc<LocalParts>,
        audit: Option<SampleSize>,
        parallel: usize,
    ) -> Self {
        let (auditor, audited, stopped) = Default::default();
        // No owner: the requests belong to one command.
        let requests = Semaphore::new(parallel);
        Self { session, local, audit, auditor, audited, parallel, requests, stopped }
    }

    pub const fn api(&self) -> &NodeClient {
        &self.session.seller.api
    }

    /// Returns the gas limit of a sample, if the funds may run out within one of so many files.
    pub fn gas_for_sample(&self, files: usize) -> Option<u64> {
        let affordable = self.session.payer.as_ref()?.affordable_gas()?;
        let is_scarce = affordable > 0.0 && affordable < AMPLE_GAS * files as f64;
        is_scarce.then(|| (2.0 * affordable).clamp(1.0, AMPLE_GAS) as u64)
    }

    /// Expects the jobs to use about the gas of the sample.
    pub fn expect(&self, sample: &WorkSample) {
        if let Some(payer) = &self.session.payer {
            sample.claims.iter().for_each(|claim| payer.expect(claim));
        }
    }

    /// Prepares for a job that is unrelated to the earlier ones. Of their errors, only a false
    /// response still counts.
    pub fn resume(&self) -> anyhow::Result<()> {
        let mut stopped = self.stopped.lock();
        stopped.take_if(|error| !error.is::<FalseResponse>());
        if let Some(error) = &*stopped {
            bail!("the remote gets no job until this command is restarted, after {error:#}");
        }
        self.session.payer.iter().for_each(Payer::reset);
        Ok(())
    }

    /// Runs all slices of a command, and returns the results in the order of the files.
    pub fn run(
        self: Arc<Self>,
        batch: BatchRequest,
    ) -> impl Stream<Item = anyhow::Result<BatchPart>> {
        let audited = self.audit.map(|size| size.choose(batch.files.len())).unwrap_or_default();
        self.results(batch, audited)
    }

    /// Runs a batch of one slice, which is one of many steps.
    pub fn run_step(
        self: Arc<Self>,
        batch: BatchRequest,
    ) -> impl Stream<Item = anyhow::Result<BatchPart>> {
        let is_audited = self.audit.and_then(SampleSize::draw) == Some(true);
        self.results(batch, is_audited.then_some(0).into_iter().collect())
    }

    fn results(
        self: Arc<Self>,
        request: BatchRequest,
        audited: BTreeSet<usize>,
    ) -> impl Stream<Item = anyhow::Result<BatchPart>> {
        let (stream, mut written) = StreamedOutput::new();
        let stream = request.is_streamed().then_some(stream);
        let written = stream::poll_fn(move |context| written.poll_recv(context));
        let results = async move {
            let batch = Arc::new(BatchChoices {
                limits: request.job.limits,
                policy: request.policy(),
                no_cache: request.options.no_cache,
                wants_output: request.wanted.has_any_output(),
            });
            let local = self.local.clone();
            let slices = blocking(move || local.slices(request)).await??;
            let ahead = self.parallel * AHEAD_PER_REQUEST;
            // After a refuted proof, no further result is written.
            let keeps_later = self.audit.is_none();
            let start = move |(index, slice)| {
                let is_audited = audited.contains(&index);
                let stream = stream.clone();
                let wanted = WantedSlice { slice, batch: batch.clone(), is_audited, stream };
                // No owner: the set has one task, and ends it with the stream.
                let mut task = JoinSet::new();
                task.spawn(self.clone().report(wanted));
                async move { task.join_next().await.context("the set has one task")?? }
            };
            let reports = stream::iter(slices.into_iter().enumerate()).map(start).buffered(ahead);
            let reports = reports.boxed();
            let reports = if keeps_later { with_later_results(reports) } else { reports };
            anyhow::Ok(reports.map_ok(BatchPart::Ended))
        };
        let written = written.map(|output| Ok(BatchPart::Written(output)));
        // The output of a slice precedes its end.
        let first = |(): &mut ()| stream::PollNext::Left;
        stream::select_with_strategy(written, stream::once(results).try_flatten(), first)
    }

    /// Returns the result of a slice, or its own failure. An `Err` ends the command.
    async fn report(self: Arc<Self>, wanted: WantedSlice) -> anyhow::Result<SliceReport> {
        let WantedSlice { slice, batch, is_audited, stream } = wanted;
        let ReadySlice { file, request, known_output } = slice;
        let _permit = self.requests.acquire().await?;
        if let Some(why) = &*self.stopped.lock() {
            bail!("{why:#}");
        }
        let job = match request.and_then(|request| block_in_place(|| job_of(request, &batch))) {
            Ok(job) => RemoteJob { stream, ..job },
            Err(failure) => return Ok(failure.into()),
        };
        if self.audit.is_some() && job.spec.settings.assets.iter().any(is_placeholder) {
            bail!("--audit needs the model on this machine; store it with `node model add`");
        }
        let is_wanted = |output: &Digest| batch.wants_output && known_output != Some(*output);
        let error = match self.exchange(&job, is_wanted, is_audited).await {
            Ok(report) => return Ok(report),
            Err(error) => job.explain(error, &self.session.seller.node.name),
        };
        let error = error.context(format!("`{}`", file.display()));
        let blob_now = || blob_of(&Slice::from_file(&job.path, u64::MAX)?);
        if block_in_place(blob_now).ok() != Some(job.expected.input) {
            return Ok(failure_of(SliceError::Changed { path: file }).into());
        }
        match code_of(&error).filter(|code| OF_ONE_FILE.contains(code)) {
            Some(code) => Ok(Failure::new(code, &format_args!("{error:#}")).into()),
            None => {
                let mut stopped = self.stopped.lock();
                stopped
                    .take_if(|first| error.is::<FalseResponse>() && !first.is::<FalseResponse>());
                bail!("{:#}", stopped.get_or_insert(error))
            }
        }
    }

    async fn exchange(
        &self,
        job: &RemoteJob,
        is_wanted: impl Fn(&Digest) -> bool,
        is_audited: bool,
    ) -> anyhow::Result<SliceReport> {
        let stored = self.local.reader.stored();
        let (proof, RunRemarks { source, log, purchase }) = self.session.run(job, stored).await?;
        block_in_place(|| self.local.proof_parts.keep_bought(&job.spec, proof.job()));
        let output = match proof.output() {
            Blob { bytes: 0, .. } => Some(Vec::new()),
            Blob { blake3, .. } if is_wanted(&blake3) => {
                Some(self.session.output(job, &proof, purchase.as_ref(), stored).await?)
            }
            _ => None,
        };
        if let Some((stream, output)) = job.stream.as_ref().zip(output.as_ref())
            && proof.outcome().is_done()
        {
            stream.check(output)?;
        }
        let certificate = match job.policy.quorum {
            Some(quorum) => Some(self.session.certificate(&proof, quorum.get()).await?),
            None => None,
        };
        if is_audited {
            self.audit(job, &proof).await?;
        }
        let result = Arc::new(RunResult::of(proof, output, log.into_bytes()));
        let result = Ok(RunAnswer { result, source });
        Ok(SliceReport { result, certificate })
    }

    /// Runs a job again here, and keeps a refuted proof as evidence.
    async fn audit(&self, job: &RemoteJob, proof: &SliceProof) -> anyhow::Result<()> {
        let (api, node) = (&self.session.seller.api, &self.session.seller.node);
        match self.auditor.audit(&self.local, api, job, proof).await? {
            Verdict::Agree => drop(self.audited.fetch_add(1, Ordering::Relaxed)),
            Verdict::Disagree(why) => {
                let refuted = format!("the audit refutes the remote `{}`: {why}", node.name);
                let evidence = self.local.remotes().evidence_against(&node.key);
                private_file::replace(&evidence, &proof.to_bytes())
                    .context(FalseResponse(refuted.clone()))?;
                let place = evidence.display();
                bail!(FalseResponse(format!("{refuted}; its signed proof is `{place}`")));
            }
            Verdict::NotComparable(why) | Verdict::Unverifiable(why) => {
                bail!("the audit is not possible: {why}");
            }
        }
        Ok(())
    }
}

type SliceReports = BoxStream<'static, anyhow::Result<SliceReport>>;

/// Delays the error that ends a command until the jobs that have begun are reported, because they
/// are paid.
fn with_later_results(reports: SliceReports) -> SliceReports {
    let parts = stream::unfold(reports.fuse(), async |mut reports| {
        let error = match reports.next().await? {
            Ok(report) => return Some((vec![Ok(report)], reports)),
            Err(error) => error,
        };
        let mut later = vec![None];
        while let Some(report) = reports.next().await {
            later.push(report.ok());
        }
        // Files that could not be opened are no reason to go on.
        let has_result = |it: &Option<SliceReport>| it.as_ref().is_some_and(|it| it.result.is_ok());
        later.truncate(later.iter().rposition(has_result).map_or(0, |last| last + 1));
        let skipped = || Failure::new("not_run", &"a job has not run, as the command ends").into();
        let later = later.into_iter().map(|report| Ok(report.unwrap_or_else(skipped)));
        Some((later.chain([Err(error)]).collect(), reports))
    });
    parts.flat_map(stream::iter).boxed()
}

/// The choices that all slices of a batch share.
struct BatchChoices {
    limits: LimitsChoice,
    policy: PolicyChoice,
    no_cache: bool,
    wants_output: bool,
}

/// Hashes the slice, and adds the choices of its batch.
fn job_of(request: RunRequest, batch: &BatchChoices) -> Result<RemoteJob, Failure> {
    let RunRequest { job: spec, slice, options } = request;
    spec.settings.check().map_err(failure_of)?;
    let path = slice.path().map(Path::to_owned).unwrap_or_default();
    let expected = spec.on(blob_of(&slice).map_err(failure_of)?);
    let (limits, policy, no_cache) = (batch.limits, batch.policy.clone(), batch.no_cache);
    Ok(RemoteJob { spec, expected, path, id: options.id, limits, policy, no_cache, stream: None })
}

fn blob_of(slice: &Slice) -> Result<Blob, SliceError> {
    let opened = slice.open(&HashThreads::new(1), &AtomicU64::new(0))?;
    Ok(Blob { blake3: opened.digest(), bytes: opened.len() })
}

fn failure_of(error: impl Into<RunError>) -> Failure {
    let error = error.into();
    Failure::new(error.code(), &error)
}
