//! Execution of a batch for a command: by the running node, by this process, or by a remote. The
//! command follows it until the last result, or until a signal.

use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use anyhow::Context as _;
use clap::Args;
use futures_util::{Stream, StreamExt as _, TryStreamExt as _, stream};
use tokio::runtime::Runtime;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;
use tokio::time::{MissedTickBehavior, interval_at};

use super::files::read_asset;
use super::progress::BatchProgress;
use super::spool::Spool;
use super::tree::{self, PackedTree};
use crate::node_dir::{BatchExecutor, NodeDir};
use compute_base::binary::Binary;
use compute_base::blocking::blocking;
use compute_base::process;
use compute_base::quantity::counts;
use compute_interface::local_api::ApiServer;
use compute_interface::terminal::{ExitStatus, is_broken_pipe, print_error};
use compute_remote::{RemoteOrder, SellerRunner, WorkSample};
use compute_sandbox::{Confinement, ROOT_TREE, WorldSettings};
use compute_slices::batch::{
    AssetSource, Batch, BatchEvent, BatchFile, BatchPart, BatchRequest, BatchRunner, EventReader,
    GuestSource, SliceReport,
};
use compute_slices::defaults::JOBS_MAX;
use compute_slices::job::{BuiltInModule, LimitsChoice, PolicyChoice, built_in_named};
use compute_slices::runner::RunAnswer;

/// Threads that write finished results to disk.
const WRITERS: usize = 64;

/// Delay before a progress bar is shown.
const PROGRESS_AFTER: Duration = Duration::from_millis(500);
const PROGRESS_EVERY: Duration = Duration::from_millis(100);

/// Time for an interrupted command to print how far it came.
const LEAVE_AFTER: Duration = Duration::from_secs(1);

/// Files that run here for an estimate of the cost.
const SAMPLE_FILES: usize = 3;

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
    /// Reports how far the batch got before a signal.
    fn interrupted(&mut self);
    /// Reports the end, and returns the command's status.
    fn end(&mut self) -> ExitStatus;
}

/// Returns the request to run a workload of this program on its user's own files.
pub fn of_workload(
    workload: &BuiltInModule,
    files: Vec<BatchFile>,
    args: &[String],
) -> BatchRequest {
    BatchRequest {
        files,
        // The running node may be of an earlier release.
        guest: GuestSource::Named(workload.released_name.to_owned()),
        guest_name: workload.name.to_owned(),
        args: Binary(args.join("\0").into_bytes()),
        assets: Vec::new(),
        limits: LimitsChoice::default(),
        world: WorldSettings::default(),
        id: None,
        no_cache: false,
        policy: PolicyChoice::default(),
        with_output: true,
        with_compiling: true,
        is_streamed: false,
    }
}

pub fn assets<'a>(
    assets: impl Iterator<Item = (&'a str, &'a Path)>,
) -> anyhow::Result<Vec<(String, AssetSource)>> {
    let source = |(name, path): (&str, &Path)| {
        let tree = (name == ROOT_TREE).then(|| tree::read(path, None)).transpose()?;
        let source = match tree {
            Some(PackedTree::Made(bytes)) => AssetSource::Inline(Binary(bytes)),
            // The bytes of a pipe are gone.
            Some(PackedTree::AsFound(bytes)) if !path.is_file() => {
                AssetSource::Inline(Binary(bytes))
            }
            None if !path.is_file() => AssetSource::Inline(Binary(read_asset(name, path)?)),
            _ => AssetSource::File(Binary::of_path(path.to_owned())),
        };
        Ok((name.to_owned(), source))
    };
    assets.map(source).collect()
}

/// Executes a batch and reports each result. `spool` has the data from pipes.
pub fn execute(
    data_dir: &dyn NodeDir,
    args: &BatchArgs,
    mut request: BatchRequest,
    spool: &mut Spool,
    reporter: &mut impl BatchReporter,
) -> anyhow::Result<ExitStatus> {
    let files = request.files.iter().map(|file| file.path.clone().into_path()).collect();
    let (runtime, jobs) = (runtime()?, args.jobs.map(|jobs| jobs as usize));
    let runner = match data_dir.remote() {
        None => JobRunner::here(data_dir, &runtime, jobs)?,
        Some(order) => {
            let sample = sample(data_dir, order, &runtime, &request)?;
            if let Some(sample) = sample.as_ref().filter(|_| order.is_quote()) {
                return runtime.block_on(order.quote(sample, args.json)).map(|()| ExitStatus::Done);
            }
            JobRunner::Remote(runtime.block_on(order.open(sample.as_ref(), jobs))?)
        }
    };
    runtime.spawn(leave_if_nobody_reads());
    let end = match runner {
        JobRunner::Remote(node) => {
            runtime.block_on(follow(files, node.run(request), &BatchProgress::default, reporter))
        }
        JobRunner::InProcess(node) => {
            let bytes = Arc::new(AtomicU64::new(0));
            let progress = || BatchProgress {
                bytes_read: node.runner.bytes_read(),
                bytes: bytes.load(Ordering::Relaxed),
                gas: node.runner.gas_granted(),
                is_compiling: node.runner.modules().is_compiling(),
            };
            let results = results_here(request, node.clone(), bytes.clone());
            runtime.block_on(follow(files, results, &progress, reporter))
        }
        JobRunner::Node(node) => {
            make_absolute(&mut request)?;
            spool.shorten(&mut request)?;
            let is_compiling = Arc::new(AtomicBool::new(false));
            let progress = || BatchProgress {
                is_compiling: is_compiling.load(Ordering::Relaxed),
                ..BatchProgress::default()
            };
            runtime.block_on(async {
                let results = results_of_node(node, request, is_compiling.clone());
                follow(files, results, &progress, reporter).await
            })
        }
    };
    // The command ends now, and its threads with it. To end the runtime would only take time. After
    // an interruption, a guest that still runs is not waited for. Finished proofs are on disk.
    std::mem::forget(runtime);
    end
}

/// Runs a small, a medium and a large file of a batch here, if `order` needs an estimate.
fn sample(
    data_dir: &dyn NodeDir,
    order: &RemoteOrder,
    runtime: &Runtime,
    request: &BatchRequest,
) -> anyhow::Result<Option<WorkSample>> {
    if !order.needs_sample() {
        return Ok(None);
    }
    let sized = |file: &BatchFile| {
        let path = file.copy.as_ref().unwrap_or(&file.path).clone().into_path();
        Some((path.metadata().ok()?.len(), file.clone()))
    };
    let mut files: Vec<(u64, BatchFile)> = request.files.iter().filter_map(sized).collect();
    anyhow::ensure!(!files.is_empty(), "cannot estimate the cost: none of the files exists");
    files.sort_by_key(|(bytes, _)| *bytes);
    let (runner, count) =
        (JobRunner::here(data_dir, runtime, None)?, files.len().min(SAMPLE_FILES));
    let mut claims = Vec::new();
    for index in 0..count {
        let files = vec![files[(2 * index + 1) * files.len() / (2 * count)].1.clone()];
        let (policy, id) = (PolicyChoice::default(), None);
        let mut one = BatchRequest { files, policy, id, with_output: false, ..request.clone() };
        make_absolute(&mut one)?;
        let answer = runtime.block_on(runner.run(one)).context("cannot estimate the cost")?;
        claims.push(answer.result.proof.claim().clone());
    }
    let bytes = files.iter().map(|(bytes, _)| bytes).sum();
    Ok(Some(WorkSample { claims, files: files.len() as u64, bytes }))
}

/// Makes the paths of a batch absolute, because the running node has another working directory.
fn make_absolute(request: &mut BatchRequest) -> anyhow::Result<()> {
    let files = request.files.iter_mut().filter(|file| file.copy.is_none());
    let assets = request.assets.iter_mut().filter_map(|(_, source)| match source {
        AssetSource::File(path) => Some(path),
        AssetSource::Inline(_) => None,
    });
    for path in files.map(|file| &mut file.path).chain(assets) {
        let given = path.clone().into_path();
        let absolute = given.canonicalize().or_else(|_| std::path::absolute(given));
        *path = Binary::of_path(absolute.context("cannot find the absolute path of a file")?);
    }
    Ok(())
}

/// Runs jobs one by one.
#[derive(Clone)]
pub enum JobRunner {
    InProcess(BatchRunner),
    Node(ApiServer),
    Remote(Arc<SellerRunner>),
}

impl JobRunner {
    /// Returns the running node, or else the runner of this process.
    fn here(
        data_dir: &dyn NodeDir,
        runtime: &Runtime,
        jobs: Option<usize>,
    ) -> anyhow::Result<Self> {
        Ok(match data_dir.executor(runtime, jobs)? {
            BatchExecutor::InProcess(node) => Self::InProcess(node),
            BatchExecutor::Node(node) => Self::Node(node),
        })
    }

    /// Runs a batch of one slice. A guest's failure is not an `Err`.
    pub async fn run(&self, request: BatchRequest) -> anyhow::Result<RunAnswer> {
        let results = match self {
            Self::InProcess(node) => {
                results_here(request, node.clone(), Arc::default()).left_stream().left_stream()
            }
            Self::Node(node) => {
                results_of_node(node.clone(), request, Arc::default()).right_stream().left_stream()
            }
            Self::Remote(node) => node.clone().run_step(request).right_stream(),
        };
        let mut results = pin!(results);
        while let Some(part) = results.next().await {
            if let BatchPart::Ended((result, _)) = part? {
                return result.map_err(|failure| anyhow::anyhow!(failure.message));
            }
        }
        anyhow::bail!("the running node has ended before all slices were done")
    }
}

/// Executes `work`, which runs jobs. Returns `None` if a signal comes first.
pub fn with_runner<T>(
    data_dir: &dyn NodeDir,
    jobs: Option<u64>,
    work: impl AsyncFnOnce(JobRunner) -> anyhow::Result<T>,
) -> anyhow::Result<Option<T>> {
    let (runtime, jobs) = (runtime()?, jobs.map(|jobs| jobs as usize));
    let runner = match data_dir.remote() {
        Some(order) => JobRunner::Remote(runtime.block_on(order.open_for_steps(jobs))?),
        None => JobRunner::here(data_dir, &runtime, jobs)?,
    };
    runtime.spawn(leave_if_nobody_reads());
    let end = runtime.block_on(async {
        let mut interrupt = signal(SignalKind::interrupt())?;
        let mut terminate = signal(SignalKind::terminate())?;
        tokio::select! {
            biased;
            _ = interrupt.recv() => Ok(None),
            _ = terminate.recv() => Ok(None),
            end = work(runner) => end.map(Some),
        }
    });
    process::end_runtime(runtime);
    end
}

/// Warns that the compiler ran an untrusted module with less confinement than SECURITY.md promises.
pub fn warn_of_weak_confinement<T: AsRef<str>>(lacks: &[T]) {
    if !lacks.is_empty() {
        let lacks: Vec<&str> = lacks.iter().map(AsRef::as_ref).collect();
        print_error(
            "warning",
            &format_args!("this kernel confines child processes without {}", lacks.join(" and ")),
        );
    }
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
    let (Ok(mut interrupt), Ok(mut terminate)) =
        (signal(SignalKind::interrupt()), signal(SignalKind::terminate()))
    else {
        return;
    };
    tokio::select! {
        _ = interrupt.recv() => {}
        _ = terminate.recv() => {}
    }
    tokio::time::sleep(LEAVE_AFTER).await;
    std::process::exit(ExitStatus::Interrupted as i32);
}

/// Opens the batch, which may compile its module, and returns the results of this process. Writes
/// the length of all slices to `bytes`.
fn results_here(
    request: BatchRequest,
    node: BatchRunner,
    bytes: Arc<AtomicU64>,
) -> impl Stream<Item = anyhow::Result<BatchPart>> {
    let open = move || {
        let is_of_others = matches!(request.guest, GuestSource::Stored(_) | GuestSource::Module(_));
        // Only the reference guests run without workers, whose processes and threads count too.
        let is_built_in =
            matches!(&request.guest, GuestSource::Named(name) if built_in_named(name).is_some());
        if is_of_others || is_built_in {
            process::check_threads(process::THREADS_RESERVED)?;
        }
        let batch = Batch::open(request, &node)?;
        if is_of_others {
            let confinement = node.runner.modules().confinement();
            let missing = confinement.map(Confinement::missing).unwrap_or_default();
            warn_of_weak_confinement(&missing);
        }
        bytes.store(batch.bytes(), Ordering::Relaxed);
        anyhow::Ok(batch)
    };
    let opened = async { anyhow::Ok(blocking(open).await??.run().map(Ok)) };
    stream::once(opened).try_flatten()
}

/// Returns the running node's results, slice by slice. Writes to `is_compiling` whether the node
/// compiles the module.
fn results_of_node(
    node: ApiServer,
    request: BatchRequest,
    is_compiling: Arc<AtomicBool>,
) -> impl Stream<Item = anyhow::Result<BatchPart>> {
    // No owner: the results belong to one command.
    let (results, received) = mpsc::unbounded_channel();
    tokio::spawn(async move {
        let mut reader = EventReader::default();
        let sent = node.follow(&request, tokio::io::empty(), |event| {
            is_compiling.store(event == BatchEvent::Compiling, Ordering::Relaxed);
            if let Some(part) = reader.read(event).transpose() {
                drop(results.send(part.map_err(|message| anyhow::anyhow!(message))));
            }
        });
        if let Err(error) = sent.await {
            let _ = results.send(Err(error.into()));
        }
    });
    stream::unfold(received, |mut received| async { Some((received.recv().await?, received)) })
}

async fn follow(
    files: Vec<PathBuf>,
    results: impl Stream<Item = anyhow::Result<BatchPart>>,
    progress: &dyn Fn() -> BatchProgress,
    reporter: &mut impl BatchReporter,
) -> anyhow::Result<ExitStatus> {
    let (mut results, mut files) = (pin!(results), files.into_iter().peekable());
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut ticks = interval_at(tokio::time::Instant::now() + PROGRESS_AFTER, PROGRESS_EVERY);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        let is_interrupted = tokio::select! {
            biased;
            _ = interrupt.recv() => true,
            _ = terminate.recv() => true,
            part = results.next() => {
                let reported = match (part.transpose()?, files.peek()) {
                    (Some(BatchPart::Written(output)), _) => reporter.written(&output),
                    (Some(BatchPart::Ended(result)), Some(file)) => {
                        let reported = reporter.report(file, result);
                        files.next();
                        reported
                    }
                    (None, Some(_)) => anyhow::bail!("the running node has ended before all \
                    slices were done"),
                    (_, None) => break,
                };
                match reported {
                    Err(error) if is_broken_pipe(&error) => break,
                    reported => reported?,
                }
                false
            },
            _ = ticks.tick() => {
                reporter.progress(progress());
                false
            }
        };
        if is_interrupted {
            reporter.interrupted();
            return Ok(ExitStatus::Interrupted);
        }
    }
    Ok(reporter.end())
}
