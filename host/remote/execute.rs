//! Execution of a batch for a command: by the running node, by this process, or by a remote. The
//! command follows it until the last result, or until a signal.

use std::path::{Path, PathBuf};
use std::pin::pin;
use std::time::Duration;

use anyhow::Context as _;
use clap::Args;
use compute_base::binary::Binary;
use compute_base::process;
use compute_base::quantity::counts;
use compute_files::assets::read_asset;
use compute_files::tree::{self, PackedTree};
use compute_files::{BatchProgress, Spool, TreeFilter};
use compute_interface::client::NodeClient;
use compute_interface::terminal::{ExitStatus, interrupted};
use compute_jobs::job::PolicyChoice;
use compute_runner::WantedParts;
use compute_runner::batch::{
    AssetSource, BatchAsset, BatchFile, BatchPart, BatchRequest, SliceReport,
};
use compute_runner::defaults::JOBS_MAX;
use compute_sandbox::ROOT_TREE;
use futures_util::StreamExt as _;
use tokio::runtime::Runtime;
use tokio::time::{MissedTickBehavior, interval_at};

use super::results::{ENDED_EARLY, RunningBatch, make_absolute, run_one};
use super::session::{BatchClient, Session};
use crate::WorkSample;

/// Threads that write finished results to disk.
const WRITERS: usize = 64;

/// Delay before a progress bar is shown.
const PROGRESS_AFTER: Duration = Duration::from_millis(500);
const PROGRESS_EVERY: Duration = Duration::from_millis(100);

/// Time for an interrupted command to print how far it came.
const LEAVE_AFTER: Duration = Duration::from_secs(1);

/// Files that run here for an estimate of the cost.
const SAMPLE_FILES: usize = 3;

const NO_ESTIMATE: &str = "cannot estimate the cost, for which a sample must run on this machine";

/// Longest asset within a command to the running node.
const INLINE_BYTES_MAX: usize = 32 << 20;

/// Options of each command that runs a batch.
#[derive(Args)]
pub struct BatchArgs {
    /// Number of files processed in parallel [default: `compute.jobs` in the config, or else the
    /// number of cores]
    #[arg(long, value_name = "N", env = "NODE_JOBS")]
    #[arg(value_parser = counts::<u64>(1..=JOBS_MAX as u64))]
    pub jobs: Option<u64>,
    /// Run the job of each file again, even if its result is known
    #[arg(long)]
    pub no_cache: bool,
    /// Print one JSON object per file instead
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub policy: PolicyChoice,
}

/// Shows a batch to the user of a command.
pub trait BatchReporter {
    /// Reports the result of a file. The files come in their order in the batch.
    fn report(&mut self, file: &Path, result: SliceReport) -> anyhow::Result<()>;
    /// Shows streamed output of the only file; see [`BatchRequest::is_streamed`].
    fn written(&mut self, _output: &[u8]) -> anyhow::Result<()> {
        Ok(())
    }
    fn progress(&mut self, progress: BatchProgress);
    /// Shows the log of a guest that a signal has stopped.
    fn cancelled(&mut self, _file: &Path, _log: &str) {}
    /// Reports how far the batch got before a signal.
    fn interrupted(&mut self);
    /// Reports the end, and returns the command's status.
    fn end(&mut self) -> ExitStatus;
}

/// Returns the sources of assets. `filter` applies to the root tree.
pub fn assets<'a>(
    assets: impl Iterator<Item = (&'a str, &'a Path)>,
    filter: Option<&TreeFilter>,
) -> anyhow::Result<Vec<BatchAsset>> {
    let source = |(name, path): (&str, &Path)| {
        let tree = (name == ROOT_TREE).then(|| tree::read(path, filter)).transpose()?;
        Ok(match tree {
            Some(PackedTree::Made(bytes)) => BatchAsset::inline(name, bytes),
            // The bytes of a pipe are gone.
            Some(PackedTree::AsFound(bytes)) if !path.is_file() => BatchAsset::inline(name, bytes),
            None if !path.is_file() => BatchAsset::inline(name, read_asset(name, path)?),
            _ => BatchAsset::of_file(name, path.to_owned()),
        })
    };
    assets.map(source).collect()
}

/// Returns the files of a batch. Those from pipes have copies, of at most `bytes_max` bytes.
pub fn batch_files(
    files: &[PathBuf],
    bytes_max: u64,
    spool: &mut Spool,
) -> anyhow::Result<Vec<BatchFile>> {
    let file = |file: &PathBuf| Ok(BatchFile::new(file.clone(), spool.copy_of(file, bytes_max)?));
    files.iter().map(file).collect()
}

/// Writes long assets of a command to files, because the running node reads commands of a limited
/// length.
fn shorten(request: &mut BatchRequest, spool: &mut Spool) -> anyhow::Result<()> {
    for BatchAsset { name, source } in &mut request.job.assets {
        let AssetSource::Inline(Binary(bytes)) = source else { continue };
        if bytes.len() > INLINE_BYTES_MAX {
            let copy = spool.write(bytes).with_context(|| format!("cannot copy asset `{name}`"))?;
            *source = AssetSource::File(Binary::of_path(copy));
        }
    }
    Ok(())
}

/// Executes a batch and reports each result. `spool` has the data from pipes.
pub fn execute(
    session: &Session,
    args: &BatchArgs,
    request: BatchRequest,
    spool: &mut Spool,
    reporter: &mut impl BatchReporter,
) -> anyhow::Result<ExitStatus> {
    let mut request = request.with_policy(&args.policy);
    request.options.no_cache = args.no_cache;
    let files = request.files.iter().map(|file| file.path.clone().into_path()).collect();
    let runtime = runtime()?;
    let jobs = args.jobs.map(|jobs| jobs as usize);
    let client = match &session.remote {
        None => session.node.batch_client(&runtime, jobs)?,
        Some(order) => {
            let sample = order.needs_sample().then(|| sample(session, &runtime, &request));
            let sample = sample.transpose()?;
            if let Some(sample) = sample.as_ref().filter(|_| order.is_quote()) {
                return runtime.block_on(order.quote(sample, args.json)).map(|()| ExitStatus::Done);
            }
            let runner = runtime.block_on(order.open(sample.as_ref(), jobs))?;
            if let Some(gas) =
                runner.gas_for_sample(request.files.len()).filter(|_| sample.is_none())
            {
                let mut request = request.clone();
                request.job.limits.gas =
                    Some(request.job.limits.gas.map_or(gas, |own| own.min(gas)));
                // A module or a model that only the remote has gets no estimate.
                self::sample(session, &runtime, &request).iter().for_each(|it| runner.expect(it));
            }
            NodeClient::Remote(runner)
        }
    };
    if matches!(client, NodeClient::Socket(_)) {
        make_absolute(&mut request)?;
        shorten(&mut request, spool)?;
    }
    runtime.spawn(leave_if_nobody_reads());
    let end = runtime
        .block_on(async { follow(files, RunningBatch::start(client, request), reporter).await });
    // The command ends now, and its threads with it. To end the runtime would only take time. After
    // an interruption, a guest that still runs is not waited for. Finished proofs are on disk.
    std::mem::forget(runtime);
    end
}

/// Runs a small, a medium and a large file of a batch here, for an estimate.
fn sample(
    session: &Session,
    runtime: &Runtime,
    request: &BatchRequest,
) -> anyhow::Result<WorkSample> {
    let sized = |file: &BatchFile| {
        let path = file.copy.as_ref().unwrap_or(&file.path).clone().into_path();
        Some((path.metadata().ok()?.len(), file.clone()))
    };
    let mut files: Vec<(u64, BatchFile)> = request.files.iter().filter_map(sized).collect();
    anyhow::ensure!(!files.is_empty(), "cannot estimate the cost: none of the files exists");
    files.sort_by_key(|(bytes, _)| *bytes);
    let client = session.node.batch_client(runtime, None)?;
    let count = files.len().min(SAMPLE_FILES);
    let mut claims = Vec::new();
    for index in 0..count {
        let files = vec![files[(2 * index + 1) * files.len() / (2 * count)].1.clone()];
        let mut one = BatchRequest::new(request.job.clone(), files);
        (one.wanted, one.options.no_cache) = (WantedParts::PROOF, request.options.no_cache);
        let answer = runtime.block_on(run_one(&client, one)).context(NO_ESTIMATE)?;
        claims.push(answer.result.proof.claim().clone());
    }
    let bytes = files.iter().map(|(bytes, _)| bytes).sum();
    Ok(WorkSample::of_files(claims, files.len() as u64, bytes))
}

/// Executes `work`, which runs jobs on this machine. Returns `None` if a signal comes first.
pub fn with_local_client<T>(
    session: &Session,
    jobs: Option<usize>,
    work: impl AsyncFnOnce(BatchClient) -> anyhow::Result<T>,
) -> anyhow::Result<Option<T>> {
    until_signal(|runtime| session.node.batch_client(runtime, jobs), work)
}

/// Does the same without the note that the running node executes the command.
pub fn with_silent_client<T>(
    session: &Session,
    work: impl AsyncFnOnce(BatchClient) -> anyhow::Result<T>,
) -> anyhow::Result<Option<T>> {
    let connect = |runtime: &Runtime| {
        let running = runtime.block_on(NodeClient::running(&session.state))?;
        running.map_or_else(|| session.node.batch_client(runtime, None), Ok)
    };
    until_signal(connect, work)
}

/// Does the same where the session runs its jobs. If a remote needs an estimate, `sample` makes it.
pub fn with_client(
    session: &Session,
    args: &BatchArgs,
    sample: impl AsyncFnOnce(BatchClient) -> anyhow::Result<WorkSample>,
    work: impl AsyncFnOnce(BatchClient) -> anyhow::Result<ExitStatus>,
) -> anyhow::Result<Option<ExitStatus>> {
    let jobs = args.jobs.map(|jobs| jobs as usize);
    let Some(order) = &session.remote else { return with_local_client(session, jobs, work) };
    let sample = order.needs_sample().then(|| with_local_client(session, None, sample));
    let sample = match sample.transpose().context(NO_ESTIMATE)? {
        Some(None) => return Ok(None),
        sample => sample.flatten(),
    };
    if let Some(sample) = sample.as_ref().filter(|_| order.is_quote()) {
        runtime()?.block_on(order.quote(sample, args.json))?;
        return Ok(Some(ExitStatus::Done));
    }
    let open = |runtime: &Runtime| runtime.block_on(order.open_for_steps(sample.as_ref(), jobs));
    until_signal(|runtime| open(runtime).map(NodeClient::Remote), work)
}

/// Executes `work`, whose jobs are not known beforehand, on the remote or on a running node.
pub fn with_step_client<T>(
    session: &Session,
    work: impl AsyncFnOnce(BatchClient) -> anyhow::Result<T>,
) -> anyhow::Result<Option<T>> {
    let connect = |runtime: &Runtime| match &session.remote {
        None => Ok(NodeClient::Socket(session.state.clone())),
        Some(order) if order.needs_sample() => {
            anyhow::bail!(
                "the cost of these jobs cannot be estimated; name one remote, without --quote"
            )
        }
        Some(order) => runtime.block_on(order.open_for_steps(None, None)).map(NodeClient::Remote),
    };
    until_signal(connect, work)
}

fn until_signal<T>(
    connect: impl FnOnce(&Runtime) -> anyhow::Result<BatchClient>,
    work: impl AsyncFnOnce(BatchClient) -> anyhow::Result<T>,
) -> anyhow::Result<Option<T>> {
    let runtime = runtime()?;
    let client = connect(&runtime)?;
    runtime.spawn(leave_if_nobody_reads());
    let end = runtime.block_on(async {
        tokio::select! {
            biased;
            () = interrupted() => Ok(None),
            end = work(client) => end.map(Some),
        }
    });
    process::end_runtime(runtime);
    end
}

fn runtime() -> anyhow::Result<Runtime> {
    // One worker and one blocking thread. The runner and the stores check their own.
    process::check_threads(2)?;
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .max_blocking_threads(WRITERS)
        .enable_all()
        .build()
        .context("cannot start the threads that run slices")
}

/// Exits after a signal even if a write is blocked: writing a line waits for its reader, and that
/// code then sees no signal.
async fn leave_if_nobody_reads() {
    interrupted().await;
    tokio::time::sleep(LEAVE_AFTER).await;
    std::process::exit(ExitStatus::Interrupted as i32);
}

async fn follow(
    files: Vec<PathBuf>,
    RunningBatch { mut parts, progress, unfinished }: RunningBatch,
    reporter: &mut impl BatchReporter,
) -> anyhow::Result<ExitStatus> {
    let mut files = files.into_iter().peekable();
    let mut interrupted = pin!(interrupted());
    let mut ticks = interval_at(tokio::time::Instant::now() + PROGRESS_AFTER, PROGRESS_EVERY);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            biased;
            () = &mut interrupted => {
                drop(parts);
                for (file, log) in unfinished.logs().await {
                    reporter.cancelled(&file, &log);
                }
                reporter.interrupted();
                return Ok(ExitStatus::Interrupted);
            }
            part = parts.next() => {
                match (part.transpose()?, files.peek()) {
                    (Some(BatchPart::Written(output)), _) => reporter.written(&output)?,
                    (Some(BatchPart::Ended(result)), Some(file)) => {
                        reporter.report(file, result)?;
                        files.next();
                    }
                    (None, Some(_)) => anyhow::bail!(ENDED_EARLY),
                    (_, None) => break,
                }
            }
            _ = ticks.tick() => reporter.progress(progress()),
        }
    }
    Ok(reporter.end())
}
