//! Batches of slices for the command line. The running node executes a batch, or the command itself
//! does. A batch is one command, and its results come in the order of the files.

mod request;
mod ready;
mod in_order;
mod events;
mod unfinished;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use compute_base::binary::Binary;
use compute_base::digest::Digest;
pub use compute_interface::event_stream::Failure;
use compute_interface::event_stream::{LongOperation, RawBytes};
use compute_jobs::job::{Asset, NotASliceId, RunOptions, Tenant, Workload};
use compute_jobs::modules::ModulesError;
use compute_sandbox::Priority;
use futures_util::future::Either;
use futures_util::{Stream, stream};
use serde::{Deserialize, Serialize};

pub use self::events::{EventReader, send_answer};
use self::in_order::in_order;
pub use self::ready::ReadySlice;
use self::ready::slice_failure;
pub use self::request::{AssetSource, BatchAsset, BatchFile, BatchJob, BatchRequest, GuestSource};
pub use self::unfinished::UnfinishedSlices;
use crate::defaults::{PolicyRefusal, RunDefaults};
use crate::outputs::WantedParts;
use crate::policy_warning::PolicyWarning;
use crate::{CacheSource, RunAnswer, RunError, RunPart, RunProgress, StreamingRun, WorkloadRunner};

impl LongOperation for BatchRequest {
    type Event = BatchEvent;
    const PATH: &str = "/v1/local/run";
    const EVENTS_MAX: usize = 16;

    fn raw_bytes(event: &mut BatchEvent) -> Option<&mut RawBytes> {
        if let BatchEvent::Output(piece) = event { Some(piece) } else { None }
    }
}

/// One event of a batch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BatchEvent {
    /// A piece of the output of the slice that the next `Ran` reports.
    Output(RawBytes),
    /// Result of the next slice, in the order of the files.
    Ran {
        proof: Binary,
        source: CacheSource,
        log: Binary,
        has_output: bool,
        certificate: Option<Binary>,
    },
    /// The node has begun to compile the module of the slices, which takes some time.
    Compiling,
    /// The slices run without a part of their policy.
    Warning(PolicyWarning),
    /// Output of the only slice, whose guest still runs. Its `Ran` repeats it.
    Written { piece: Binary },
    /// The next slice has no result.
    NotRun(Failure),
}

/// A part of a batch that runs.
pub enum BatchPart {
    /// Output of the only slice, whose guest still runs.
    Written(Vec<u8>),
    /// The end of the next slice.
    Ended(SliceReport),
}

pub struct SliceReport {
    pub result: Result<RunAnswer, Failure>,
    /// Present if several owners have run the slice.
    pub certificate: Option<Vec<u8>>,
}

impl From<Failure> for SliceReport {
    fn from(failure: Failure) -> Self {
        Self { result: Err(failure), certificate: None }
    }
}

/// The reason why a batch cannot start.
#[derive(Debug, thiserror::Error)]
pub enum BatchError {
    #[error("cannot read asset `{name}`, `{}`: {cause}", path.display())]
    Asset { name: String, path: PathBuf, cause: io::Error },
    #[error("`{name}` is refused [{code}]: {why}")]
    Refused { name: String, code: &'static str, why: String },
    #[error("cannot run `{name}`: {cause}")]
    Module { name: String, cause: Arc<ModulesError> },
    #[error(transparent)]
    Id(#[from] NotASliceId),
    #[error(transparent)]
    Policy(#[from] PolicyRefusal),
}

impl BatchError {
    pub fn of_module(name: &str, cause: Arc<ModulesError>) -> Self {
        match &*cause {
            ModulesError::Refused(report) if let Some(first) = report.refusals.first() => {
                let (name, code) = (name.to_owned(), first.code());
                Self::Refused { name, code, why: report.reason().unwrap_or_default() }
            }
            _ => Self::Module { name: name.to_owned(), cause },
        }
    }

    /// Returns a stable name for programs.
    pub fn code(&self) -> &'static str {
        match self {
            Self::Asset { .. } => "asset_unreadable",
            Self::Refused { code, .. } => code,
            Self::Module { cause, .. } => cause.code(),
            Self::Id(_) => "malformed",
            Self::Policy(error) => error.code(),
        }
    }
}

/// Files in the node's own state that a batch may use as assets. No other file there enters a job.
pub trait StoredAssets: Send + Sync {
    /// Returns the asset at `path`, if it is one of these files.
    fn asset_at(&self, path: &Path) -> Option<Asset>;

    /// Returns the one of these files that has this digest.
    fn asset_of(&self, digest: &Digest) -> Option<Asset>;
}

/// The files of several stores.
pub struct AssetStores(pub Vec<Arc<dyn StoredAssets>>);

impl StoredAssets for AssetStores {
    fn asset_at(&self, path: &Path) -> Option<Asset> {
        self.0.iter().find_map(|store| store.asset_at(path))
    }

    fn asset_of(&self, digest: &Digest) -> Option<Asset> {
        self.0.iter().find_map(|store| store.asset_of(digest))
    }
}

/// Runner of the batches of one tenant, with the stored assets and the defaults of the node.
#[derive(Clone)]
pub struct BatchRunner {
    pub runner: WorkloadRunner,
    pub stored_assets: Arc<dyn StoredAssets>,
    pub defaults: Arc<RunDefaults>,
    pub tenant: Tenant,
    pub priority: Priority,
}

impl BatchRunner {
    /// Creates the runner of commands. Somebody waits for them, so they have their own priority.
    pub fn of_owner(
        runner: WorkloadRunner,
        stored_assets: Arc<dyn StoredAssets>,
        defaults: Arc<RunDefaults>,
    ) -> Self {
        Self { runner, stored_assets, defaults, tenant: Tenant::OWNER, priority: Priority::Command }
    }
}

impl AsRef<WorkloadRunner> for BatchRunner {
    fn as_ref(&self) -> &WorkloadRunner {
        &self.runner
    }
}

/// A batch that is ready to run.
pub struct Batch {
    pub warning: Option<PolicyWarning>,
    pub unfinished: UnfinishedSlices,
    runner: WorkloadRunner,
    slices: Vec<ReadySlice>,
    wanted: WantedParts,
    is_streamed: bool,
    link: Option<PathBuf>,
}

impl Batch {
    /// Reads the assets, compiles the module, and opens the slices. May wait for the disk.
    pub fn open(request: BatchRequest, node: &BatchRunner) -> Result<Self, BatchError> {
        node.priority.during(|| Self::open_now(request, node))
    }

    fn open_now(mut request: BatchRequest, node: &BatchRunner) -> Result<Self, BatchError> {
        let policy = node.defaults.policy(&node.tenant, &request.policy(), &node.runner)?;
        let workload = match std::mem::replace(&mut request.job.guest, GuestSource::FromFileName) {
            GuestSource::FromFileName => None,
            GuestSource::Named(name) => Workload::named(&name),
            GuestSource::Stored(digest) => Some(Workload::Stored(digest)),
            GuestSource::Module(wasm) => {
                let prepared = node.runner.modules().prepare(wasm.0);
                let refused = |cause| BatchError::of_module(&request.job.guest_name, cause);
                Some(Workload::Module(prepared.map_err(refused)?))
            }
        };
        // The replay of a process needs no code.
        let is_replay = request.job.world.is_on_demand() && request.options.link.is_none();
        if let Some(workload) = workload.as_ref().filter(|_| !is_replay) {
            let compiled = node.runner.modules().program(workload.module());
            compiled.map_err(|cause| BatchError::of_module(&request.job.guest_name, cause))?;
        }
        let defaults = &node.defaults;
        // The names of files only choose workloads that have the limits of untrusted modules.
        let allowance = workload
            .as_ref()
            .map_or(defaults.of_strangers, |workload| defaults.allowance(workload));
        let allowance = node.runner.modules().token_limits().of(&node.tenant).allowance(allowance);
        let options = RunOptions {
            tenant: node.tenant.clone(),
            policy,
            priority: node.priority,
            ..RunOptions::default()
        };
        let warning = request.options.policy.as_ref();
        let warning =
            warning.and_then(|it| PolicyWarning::of_job(defaults, &node.tenant, it, &node.runner));
        let (wanted, is_streamed) = (request.wanted.clone(), request.is_streamed());
        let link = request.options.link.clone().map(Binary::into_path);
        let assets = &*node.stored_assets;
        let slices =
            request.slices(workload, allowance, options, assets, defaults.slice_bytes_max)?;
        let (runner, unfinished) = (node.runner.clone(), UnfinishedSlices::default());
        Ok(Self { warning, unfinished, runner, slices, wanted, is_streamed, link })
    }

    /// Returns the total bytes of all slices.
    pub fn bytes(&self) -> u64 {
        self.slices
            .iter()
            .filter_map(|slice| Some(slice.request.as_ref().ok()?.slice.bytes()))
            .sum()
    }

    /// Runs the first slice. The outer error says why it could not be opened.
    pub async fn run_first(self) -> Result<Result<RunAnswer, RunError>, Failure> {
        let first = self.slices.into_iter().next();
        let slice = first.ok_or_else(|| Failure::new("malformed", &"the batch has no slice"))?;
        let progress = RunProgress::default();
        Ok(self.runner.run_for(slice.request?, &self.wanted, slice.known_output, &progress).await)
    }

    /// Runs the slices, several at once, and returns the results in the order of the files.
    pub fn run(self) -> impl Stream<Item = BatchPart> {
        let Self { unfinished, runner, mut slices, wanted, is_streamed, link, .. } = self;
        if is_streamed
            && let Some(ReadySlice { file, request: Ok(request), .. }) =
                slices.pop_if(|slice| slice.request.is_ok())
        {
            return Either::Left(streamed(runner.run_streaming(request), file, runner));
        }
        let backlog = runner.backlog();
        let runs = slices.into_iter().enumerate().map(move |(index, slice)| {
            let ReadySlice { file, request, known_output } = slice;
            let (runner, unfinished) = (runner.clone(), unfinished.clone());
            let wanted = wanted.clone();
            let link = link.clone();
            async move {
                let request = match request {
                    Ok(request) => request,
                    Err(failure) => return BatchPart::Ended(failure.into()),
                };
                let progress = unfinished.begin(index, file.clone());
                let ran = match link {
                    Some(link) => runner.run_on_demand(request, link).await,
                    None => runner.run_for(request, &wanted, known_output, &progress).await,
                };
                unfinished.end(index);
                ended(ran, &file, &runner)
            }
        });
        Either::Right(in_order(runs, backlog))
    }
}

/// Returns the parts of a run on the slice in `file`.
fn streamed(
    run: StreamingRun,
    file: PathBuf,
    runner: WorkloadRunner,
) -> impl Stream<Item = BatchPart> {
    stream::unfold((run, file, runner), async |(mut run, file, runner)| {
        let part = match run.next().await? {
            RunPart::Written(output) => BatchPart::Written(output),
            RunPart::Ended(ran) => ended(ran, &file, &runner),
        };
        Some((part, (run, file, runner)))
    })
}

/// Returns the end of the slice in `file`.
fn ended(ran: Result<RunAnswer, RunError>, file: &Path, runner: &WorkloadRunner) -> BatchPart {
    let agreement = ran.as_ref().ok().and_then(|answer| answer.result.agreement.clone());
    let certificate = agreement.map(|agreement| runner.certify(agreement).to_bytes());
    let result = ran.map_err(|error| slice_failure(file, &error));
    BatchPart::Ended(SliceReport { result, certificate })
}
