//! `PythonSession`: runs code on the files of a directory, as a chain of proofs.

use std::collections::HashSet;
use std::fs::File;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, ensure};
use tokio::sync::{Mutex, OwnedMutexGuard};

use crate::agent::SessionAgent;
use crate::journal::Journal;
use crate::leaks::LeakWatch;
use crate::listing::FileListing;
use crate::python_data::Version;
use crate::runtimes::{Runtimes, StoredRuntime};
use crate::time_zone;
use crate::upgrade::StepRuntime;
use crate::workspace::Workspace;
use crate::write_back::ProposedStep;
use compute_base::binary::Binary;
use compute_base::blocking::blocking;
use compute_base::digest::Digest;
use compute_base::random::random_bytes;
use compute_base::time::system_clock;
use compute_interface::client::NodeClient;
use compute_jobs::job::{LimitsChoice, PolicyChoice};
use compute_proof::SliceProof;
use compute_remote::{BatchClient, run_one};
use compute_runner::batch::{BatchFile, BatchJob, BatchRequest, Failure, GuestSource};
use compute_runner::{RunAnswer, RunError, RunResult};
use compute_sandbox::limits::Limits;
use compute_sandbox::{Outcome, OutputSource, WorldSettings};
use compute_tasks::runs::{CellMark, MarkRun};
use compute_view::session::{
    CODE_BYTES_MAX, STEP_VERSION, STEP_VERSION_DEFAULT, StateLayer, StepHead, StepOutput,
    StepTimeZone,
};

pub const RUN_PYTHON: &str = "run_python";

const DAMAGED: &str =
    "the session is damaged; its user must move `.session` away to begin a new one";

const UNCHANGED: &str = "no file was changed, and no variable";

/// The exit code of a driver that cannot restore the state.
const STATE_DOES_NOT_FIT: i32 = 75;

/// The exit code of a driver that has ended the code before it gave a wrong result.
const WRONG_RESULT: i32 = 65;

#[derive(Clone, Copy, Default)]
pub struct StepLimits {
    pub choice: LimitsChoice,
    /// `None` if a remote decides it.
    pub output_bytes: Option<u64>,
}

/// The client that runs all calls of tools.
#[derive(Clone)]
pub struct ToolClient {
    pub client: BatchClient,
    /// `None` keeps the runs on the node.
    pub policy: Option<PolicyChoice>,
}

#[derive(Default)]
pub struct StepCall {
    pub code: String,
    /// Whether to begin without variables.
    pub reset: bool,
    pub agent: SessionAgent,
    /// Whether the user has named a version, which then runs even if that ends the variables.
    pub names_version: bool,
    /// The refusal of a runtime with a defect. A session that has such steps already goes on.
    pub outdated: Option<anyhow::Error>,
    /// The time zone of a hosted session's client.
    pub time_zone: Option<String>,
}

/// A clone is the same session.
#[derive(Clone)]
pub struct PythonSession(Arc<Mutex<SessionState>>);

pub struct SessionState {
    pub workspace: Workspace,
    /// Notes that the model has had already.
    reported: HashSet<String>,
    /// The claim of a step, and the state after it. That saves reading its output.
    last: Option<(Digest, Vec<StateLayer>)>,
}

/// The result of a step.
#[derive(Default)]
pub struct StepReport {
    /// The reasons why the call has changed nothing, and is no step.
    pub refusal: Option<String>,
    pub stdout: Vec<u8>,
    pub images: Vec<Vec<u8>>,
    pub notes: Vec<String>,
    pub failed: bool,
    /// A line with the number of the step, and the digest of its claim.
    pub proof: String,
}

/// A step that is ready to run.
struct PreparedStep {
    session: OwnedMutexGuard<SessionState>,
    _lock: File,
    number: u64,
    chosen: StepRuntime,
    head: StepHead,
    listing: FileListing,
    notes: Vec<String>,
}

impl PythonSession {
    /// Opens the session of a directory, and continues its chain.
    pub fn open(directory: &Path) -> anyhow::Result<Self> {
        Workspace::open(directory).map(Self::of)
    }

    pub(crate) fn of(workspace: Workspace) -> Self {
        Self(Arc::new(Mutex::new(SessionState { workspace, reported: HashSet::new(), last: None })))
    }

    /// Applies the options of `node mcp` to all later steps. Blocks the thread.
    pub fn watch(&self, watch: &Arc<LeakWatch>) -> anyhow::Result<()> {
        let workspace = &mut self.0.blocking_lock().workspace;
        workspace.watch = Some(watch.clone());
        watch.check(&workspace.list()?).map(drop)
    }

    /// Waits until no step runs.
    pub(crate) async fn lock(&self) -> OwnedMutexGuard<SessionState> {
        self.0.clone().lock_owned().await
    }

    /// Runs one step. A step that is cancelled changes nothing.
    pub(crate) async fn run(
        &self,
        client: &ToolClient,
        runtimes: &Arc<Runtimes>,
        runtime: StoredRuntime,
        limits: StepLimits,
        call: StepCall,
    ) -> anyhow::Result<StepReport> {
        ensure!(call.code.len() <= CODE_BYTES_MAX, "the code has more than {CODE_BYTES_MAX} bytes");
        let session = self.lock().await;
        let stored = runtimes.clone();
        let mut step =
            blocking(move || PreparedStep::new(session, &stored, runtime, limits, call)).await??;
        let runtime = &step.chosen.runtime;
        let job = BatchJob {
            args: Binary(runtime.step_args()),
            assets: vec![runtimes.root_source(runtime)],
            limits: limits.choice,
            output_bytes: limits.output_bytes,
            world: WorldSettings { output: OutputSource::Tree, ..WorldSettings::default() },
            ..BatchJob::new(GuestSource::Stored(runtime.module), "the runtime")
        };
        let mut answer = step.run(client, job.clone()).await?;
        // Only a proof tells the limit of a remote. The state must not cost the step its files.
        let output_bytes = answer.result.proof.job().limits.output_bytes;
        if answer.result.outcome == Outcome::OutputLimit && output_bytes < step.head.output_bytes {
            step.head.output_bytes = output_bytes;
            answer = step.run(client, job).await?;
        }
        let result = answer.result.clone();
        let report = blocking(move || step.finish(&result)).await??;
        if report.failed && answer.result.outcome.is_done() {
            let mark = if report.refusal.is_some() { CellMark::Refused } else { CellMark::Failed };
            let id = answer.result.proof.slice_id().to_string();
            // The step is done, so its report matters more than a failure of this.
            let _ = client.mark(MarkRun { id, mark }).await;
        }
        Ok(report)
    }
}

impl ToolClient {
    async fn mark(&self, run: MarkRun) -> anyhow::Result<()> {
        match self.client.clone() {
            NodeClient::InProcess(node) => {
                blocking(move || run.execute(&node.runner, &node.tenant)).await??
            }
            NodeClient::Socket(state) => drop(NodeClient::Socket(state).call(&run).await?),
            NodeClient::Remote(seller) => drop(seller.api().call(&run).await?),
        }
        Ok(())
    }
}

/// Runs an empty step, so that the node stores the snapshot from which all steps begin.
pub async fn warm_up(
    client: &BatchClient,
    runtimes: &Arc<Runtimes>,
    runtime: StoredRuntime,
    limits: StepLimits,
) -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let session = PythonSession::of(Workspace::hosted(directory.path())?);
    let call = StepCall::default();
    let client = ToolClient { client: client.clone(), policy: None };
    let report = session.run(&client, runtimes, runtime, limits, call).await?;
    ensure!(!report.failed, "{}", report.notes.join("; "));
    Ok(())
}

/// Runs the job of a call of `tool` on a temporary file.
pub async fn run_on(
    client: &ToolClient,
    tool: &str,
    job: BatchJob,
    slice: &Path,
) -> anyhow::Result<RunAnswer> {
    run_file(client, job, BatchFile::new(tool.into(), Some(std::path::absolute(slice)?))).await
}

/// Returns whether a job has failed because the node could not open its slice.
fn is_of_slice(error: &anyhow::Error) -> bool {
    let code = error.downcast_ref::<Failure>().map(|failure| failure.code.as_str());
    let code = code.or_else(|| error.downcast_ref().map(RunError::code));
    matches!(code, Some("slice_unreadable" | "slice_changed"))
}

async fn run_file(
    ToolClient { client, policy }: &ToolClient,
    job: BatchJob,
    file: BatchFile,
) -> anyhow::Result<RunAnswer> {
    if let BatchClient::Remote(seller) = client {
        seller.resume()?;
    }
    let request = BatchRequest::new(job, vec![file]);
    run_one(client, policy.iter().fold(request, BatchRequest::with_policy)).await
}

impl SessionState {
    /// Returns the state after a step.
    fn state_after(&self, number: u64, proof: &SliceProof) -> anyhow::Result<Vec<StateLayer>> {
        if let Some((_, state)) = self.last.as_ref().filter(|it| it.0 == proof.claim_digest()) {
            return Ok(state.clone());
        }
        let step = self.workspace.journal.step(number).with_context(|| {
            format!("cannot read the variables of step {number}; `reset` begins without them")
        })?;
        let before = &step.head.state;
        Ok(step.output().map_or_else(|| before.clone(), |output| output.state_after(before)))
    }
}

impl PreparedStep {
    fn new(
        session: OwnedMutexGuard<SessionState>,
        runtimes: &Runtimes,
        requested: StoredRuntime,
        limits: StepLimits,
        StepCall { code, mut reset, agent, names_version, outdated, time_zone }: StepCall,
    ) -> anyhow::Result<Self> {
        let workspace = &session.workspace;
        let lock = workspace.journal.lock()?;
        let last = workspace.journal.steps().context(DAMAGED)?;
        let previous = (last > 0).then(|| workspace.journal.proof(last)).transpose();
        let previous = previous.context(DAMAGED)?;
        let former = previous.as_ref().map(SliceProof::job);
        if let Some(refusal) = outdated
            && former.and_then(|job| Version::of_module(&job.module)?.defect).is_none()
        {
            return Err(refusal);
        }

        let mut notes = Vec::new();
        notes.extend(workspace.recover().context(DAMAGED)?);
        notes.extend(workspace.restore_note(last)?);
        let mut state = Vec::new();
        if let Some(proof) = previous.as_ref().filter(|_| !reset) {
            state = session.state_after(last, proof)?;
        }
        let chosen = match former.filter(|_| !state.is_empty() && !names_version) {
            Some(former) => StepRuntime::keeping_variables(requested, former, runtimes)?,
            None => StepRuntime::requested(requested, former),
        };
        if !state.is_empty() && former.is_some_and(|job| !chosen.runtime.is_of_step(job)) {
            notes.push("the earlier variables are gone, because the runtime has changed".into());
            state.clear();
            reset = true;
        }
        let version = chosen.runtime.step_version.unwrap_or(STEP_VERSION_DEFAULT).min(STEP_VERSION);
        let time_zone = match workspace.is_users {
            true => time_zone::of_process(),
            false => time_zone.map(StepTimeZone::named),
        };

        let mut listing = workspace.list()?;
        let former_limit = previous.as_ref().map(|proof| proof.job().limits.output_bytes);
        let head = StepHead {
            version,
            previous: previous.map(|proof| proof.claim_digest()),
            time_unix_ms: system_clock(),
            code,
            files: workspace.keep(&mut listing)?,
            state,
            reset,
            output_bytes: limits
                .output_bytes
                .or(former_limit)
                .unwrap_or(Limits::DEFAULT.output_bytes),
            directory: workspace.users_path(),
            time_zone: time_zone.filter(|_| version > STEP_VERSION_DEFAULT),
            nonce: Some(Digest::from(random_bytes::<32>()?)),
        };
        agent.begin(&workspace.journal, last + 1, &head);
        Ok(Self { session, _lock: lock, number: last + 1, chosen, head, listing, notes })
    }

    /// Runs the job on the journal's files, or else on a copy of them.
    async fn run(&self, client: &ToolClient, job: BatchJob) -> anyhow::Result<RunAnswer> {
        let is_remote = matches!(client.client, BatchClient::Remote(_));
        if !is_remote && let Some(slice) = self.slice(Journal::list_slice).await? {
            // The parts replace the copy, which is not read.
            let file = BatchFile {
                parts: slice.parts.clone(),
                ..BatchFile::new(RUN_PYTHON.into(), Some("/".into()))
            };
            match run_file(client, job.clone(), file).await {
                // If a part is damaged, the copy fails too, and names the file and the remedy.
                Err(error) if is_of_slice(&error) => {}
                answer => return answer.context(UNCHANGED),
            }
        }
        let slice = self.slice(Journal::copy_slice).await?;
        run_on(client, RUN_PYTHON, job, slice.path()).await.context(UNCHANGED)
    }

    async fn slice<T: Send + 'static>(
        &self,
        make: fn(&Journal, &StepHead) -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        let journal = self.session.workspace.journal.clone();
        let head = self.head.clone();
        blocking(move || make(&journal, &head)).await?
    }

    /// Records the step and applies its changes, or does neither.
    fn finish(mut self, result: &RunResult) -> anyhow::Result<StepReport> {
        let (head, listing) = (&self.head, &self.listing);
        let SessionState { workspace, reported, last } = &mut *self.session;
        let archive = result.output.as_deref().unwrap_or_default();
        ensure!(Digest::of(archive) == result.proof.output().blake3, "the node sent no output");
        let number = self.number;
        let commit = || workspace.journal.append(number, head, &result.proof, archive);
        let output = match result.outcome {
            Outcome::Done => StepOutput::read(archive).map_err(|error| format!("{error:#}")),
            outcome => Err(advice_on(outcome)),
        };
        let claim = result.proof.claim_digest();
        let nothing = StepOutput::default();
        let step =
            ProposedStep { number, head, output: output.as_ref().unwrap_or(&nothing), listing };
        let written = workspace.write_back(&step, commit)?;
        if written.is_ok() {
            *last = Some((claim, step.output.state_after(&head.state)));
        }
        let mut report = match output {
            Ok(output) => StepReport {
                stdout: output.stdout.to_vec(),
                images: output.images().map(<[u8]>::to_vec).collect(),
                failed: output.failed,
                ..StepReport::default()
            },
            Err(why) => StepReport {
                stdout: result.log.clone(),
                notes: vec![format!("No file was changed, and no variable, because {why}.")],
                failed: true,
                ..StepReport::default()
            },
        };
        match written {
            Ok(notes) => {
                report.notes.extend(notes);
                report.proof = format!("step {number}, proof {claim}");
            }
            Err(refusal) => {
                report.refusal = Some(format!(
                    "No file was changed, and no variable, because the call is refused:{refusal}\n\
                    If an object of an earlier call keeps making these changes, use `reset`."
                ));
                report.failed = true;
                report.proof = "no step, and no proof".into();
            }
        }
        // These come first, because a long list of notes is cut.
        report.notes.splice(..0, self.notes.into_iter().chain(listing.surplus_note()));
        let warning = self.chosen.warning.filter(|it| reported.insert(it.clone()));
        report.notes.splice(..0, warning.map(|it| format!("Tell the user: {it}.")));
        let unusable = listing.unusable.iter();
        let unusable = unusable.map(|(path, why)| format!("`{path}` is not in the sandbox: {why}"));
        report.notes.extend(unusable.filter(|note| reported.insert(note.clone())));
        Ok(report)
    }
}

/// Says why a run has ended, and what a model can do about it.
fn advice_on(outcome: Outcome) -> String {
    let advice = match outcome {
        Outcome::OutOfGas => {
            "look for an endless loop, use numpy instead of loops, or use several calls"
        }
        Outcome::OutputLimit => "print less, and write fewer or smaller files in one call",
        Outcome::Failed(STATE_DOES_NOT_FIT) => {
            "the variables need a higher memory limit; `reset` begins without them"
        }
        Outcome::Failed(WRONG_RESULT) => "a result would be wrong, as the end of the output says",
        _ => "avoid deep recursion and very large allocations; if each call fails, use `reset`",
    };
    format!("{outcome}; {advice}")
}
