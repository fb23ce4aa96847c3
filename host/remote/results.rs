//! Results of a batch, wherever its client runs it.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use anyhow::Context as _;
use compute_base::binary::Binary;
use compute_base::blocking::blocking;
use compute_base::process;
use compute_files::BatchProgress;
use compute_interface::client::NodeClient;
use compute_interface::terminal::print_error;
use compute_jobs::job::built_in_named;
use compute_runner::RunAnswer;
use compute_runner::batch::{
    AssetSource, Batch, BatchEvent, BatchPart, BatchRequest, BatchRunner, EventReader, GuestSource,
    UnfinishedSlices,
};
use compute_runner::policy_warning::PolicyWarning;
use compute_sandbox::{Confinement, Priority};
use futures_util::stream::BoxStream;
use futures_util::{Stream, StreamExt as _, TryStreamExt as _, stream};
use tokio::sync::mpsc;

use crate::session::BatchClient;

pub const ENDED_EARLY: &str = "the running node has ended before all slices were done";

/// A batch that runs.
pub struct RunningBatch {
    /// The results, in the order of the files.
    pub parts: BoxStream<'static, anyhow::Result<BatchPart>>,
    pub progress: Box<dyn Fn() -> BatchProgress>,
    /// The slices that run in this process.
    pub unfinished: UnfinishedSlices,
}

impl RunningBatch {
    /// Starts a batch. The running node needs absolute paths.
    pub fn start(client: BatchClient, request: BatchRequest) -> Self {
        let unfinished = UnfinishedSlices::default();
        match client {
            NodeClient::InProcess(node) => {
                let bytes = Arc::new(AtomicU64::new(0));
                let parts =
                    results_here(request, node.clone(), bytes.clone(), unfinished.clone()).boxed();
                let progress = move || BatchProgress {
                    bytes_read: node.runner.bytes_read(),
                    bytes: bytes.load(Ordering::Relaxed),
                    gas: node.runner.gas_granted(),
                    is_compiling: node.runner.modules().is_compiling(),
                };
                Self { parts, progress: Box::new(progress), unfinished }
            }
            NodeClient::Socket(state) => {
                let is_compiling = Arc::new(AtomicBool::new(false));
                let node = NodeClient::Socket(state);
                let parts = results_of_node(node, request, is_compiling.clone()).boxed();
                let progress = move || BatchProgress {
                    is_compiling: is_compiling.load(Ordering::Relaxed),
                    ..BatchProgress::default()
                };
                Self { parts, progress: Box::new(progress), unfinished }
            }
            NodeClient::Remote(seller) => Self {
                parts: seller.run(request).boxed(),
                progress: Box::new(BatchProgress::default),
                unfinished,
            },
        }
    }
}

/// Runs a batch of one slice, which is one of many steps. A guest's failure is not an `Err`.
pub async fn run_one(client: &BatchClient, mut request: BatchRequest) -> anyhow::Result<RunAnswer> {
    let parts = match client.clone() {
        // The queue needs the type of an error, to decide on another attempt.
        NodeClient::InProcess(node) => {
            // A server warns in its response.
            let is_command = node.priority == Priority::Command;
            let batch = blocking(move || Batch::open(request, &node)).await??;
            batch.warning.iter().filter(|_| is_command).for_each(PolicyWarning::print);
            return Ok(batch.run_first().await??);
        }
        NodeClient::Socket(state) => {
            make_absolute(&mut request)?;
            results_of_node(NodeClient::Socket(state), request, Arc::default()).left_stream()
        }
        NodeClient::Remote(seller) => seller.run_step(request).right_stream(),
    };
    let mut parts = pin!(parts);
    while let Some(part) = parts.next().await {
        if let BatchPart::Ended(report) = part? {
            return Ok(report.result?);
        }
    }
    anyhow::bail!(ENDED_EARLY)
}

/// Runs a batch that is the whole work of its command, and has one slice.
pub async fn run_process(
    client: &BatchClient,
    mut request: BatchRequest,
) -> anyhow::Result<RunAnswer> {
    make_absolute(&mut request)?;
    let mut parts = RunningBatch::start(client.clone(), request).parts;
    loop {
        if let BatchPart::Ended(report) = parts.next().await.context(ENDED_EARLY)?? {
            return Ok(report.result?);
        }
    }
}

/// Makes the paths of a batch absolute, because the running node has another working directory.
pub fn make_absolute(request: &mut BatchRequest) -> anyhow::Result<()> {
    let files = request.files.iter_mut().filter(|file| file.copy.is_none());
    let assets = request.job.assets.iter_mut().filter_map(|asset| match &mut asset.source {
        AssetSource::File(path) => Some(path),
        AssetSource::Inline(_) | AssetSource::OnRemote(_) => None,
    });
    for path in files.map(|file| &mut file.path).chain(assets) {
        let given = path.clone().into_path();
        let absolute = given.canonicalize().or_else(|_| std::path::absolute(given));
        *path = Binary::of_path(absolute.context("cannot find the absolute path of a file")?);
    }
    Ok(())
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

/// Opens the batch, which may compile its module, and returns the results of this process. Writes
/// the length of all slices to `bytes`.
fn results_here(
    request: BatchRequest,
    node: BatchRunner,
    bytes: Arc<AtomicU64>,
    unfinished: UnfinishedSlices,
) -> impl Stream<Item = anyhow::Result<BatchPart>> {
    let open = move || {
        let guest = &request.job.guest;
        let is_of_others = matches!(guest, GuestSource::Stored(_) | GuestSource::Module(_));
        // Only the reference guests run without workers, whose processes and threads count too.
        let is_built_in =
            matches!(guest, GuestSource::Named(name) if built_in_named(name).is_some());
        if is_of_others || is_built_in {
            process::check_threads(process::THREADS_RESERVED)?;
        }
        let mut batch = Batch::open(request, &node)?;
        batch.unfinished = unfinished;
        batch.warning.iter().for_each(PolicyWarning::print);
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
    node: NodeClient,
    request: BatchRequest,
    is_compiling: Arc<AtomicBool>,
) -> impl Stream<Item = anyhow::Result<BatchPart>> {
    // No owner: the results belong to one command.
    let (results, received) = mpsc::unbounded_channel();
    tokio::spawn(async move {
        let mut reader = EventReader::default();
        let sent = node.follow(&request, tokio::io::empty(), |event| {
            is_compiling.store(event == BatchEvent::Compiling, Ordering::Relaxed);
            if let BatchEvent::Warning(warning) = &event {
                warning.print();
            }
            if let Some(part) = reader.read(event).transpose() {
                drop(results.send(part.map_err(|message| anyhow::anyhow!(message))));
            }
        });
        tokio::select! {
            sent = sent => drop(sent.map_err(|error| results.send(Err(error.into())))),
            // The end of the connection cancels the batch.
            () = results.closed() => {}
        }
    });
    stream::unfold(received, |mut received| async { Some((received.recv().await?, received)) })
}
