//! `PythonSession`: runs code on the files of a directory, as a chain of proofs.

use std::collections::HashSet;
use std::fs::File;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, ensure};
use tempfile::NamedTempFile;
use tokio::sync::{Mutex, OwnedMutexGuard};

use crate::step::{CODE_BYTES_MAX, STEP_VERSION, StepHead, StepOutput};
use crate::workspace::Workspace;
use compute_base::binary::Binary;
use compute_base::blocking::blocking;
use compute_base::digest::Digest;
use compute_base::time::system_clock;
use compute_batch::{BatchClient, run_one};
use compute_sandbox::{Outcome, OutputSource};
use compute_slices::batch::{BatchFile, BatchRequest};
use compute_slices::runner::{RunAnswer, RunResult};

pub const RUN_PYTHON: &str = "run_python";

const DAMAGED: &str =
    "the session is damaged; its user must move `.session` away to begin a new one";

const IMAGE_EXTENSIONS: [&str; 3] = [".png", ".jpg", ".jpeg"];

/// A clone is the same session.
#[derive(Clone)]
pub struct PythonSession(Arc<Mutex<SessionState>>);

pub struct SessionState {
    pub workspace: Workspace,
    /// Notes on files that the model has had already.
    reported: HashSet<String>,
}

/// The result of a step.
#[derive(Default)]
pub struct StepReport {
    pub stdout: Vec<u8>,
    pub images: Vec<Vec<u8>>,
    pub notes: Vec<String>,
    pub failed: bool,
    /// A line with the number of the step, and the digest of its claim.
    pub proof: String,
}

/// A step that is ready to run.
struct PreparedStep {
    state: OwnedMutexGuard<SessionState>,
    _lock: File,
    number: u64,
    head: StepHead,
    slice: NamedTempFile,
    left_out: Vec<String>,
}

impl PythonSession {
    /// Opens the session of a directory, and continues its chain.
    pub fn open(directory: &Path) -> anyhow::Result<Self> {
        Workspace::open(directory).map(Self::of)
    }

    pub(crate) fn of(workspace: Workspace) -> Self {
        Self(Arc::new(Mutex::new(SessionState { workspace, reported: HashSet::new() })))
    }

    /// Waits until no step runs.
    pub(crate) async fn lock(&self) -> OwnedMutexGuard<SessionState> {
        self.0.clone().lock_owned().await
    }

    /// Runs one step with the job of `request`. A step that is cancelled changes nothing.
    pub(crate) async fn run(
        &self,
        client: &BatchClient,
        mut request: BatchRequest,
        code: String,
    ) -> anyhow::Result<StepReport> {
        ensure!(code.len() <= CODE_BYTES_MAX, "the code has more than {CODE_BYTES_MAX} bytes");
        let state = self.lock().await;
        let step = blocking(move || PreparedStep::new(state, code)).await??;
        request.world.output = OutputSource::Tree;
        let answer = run_on(client, RUN_PYTHON, request, step.slice.path()).await?;
        blocking(move || step.finish(&answer.result)).await?
    }
}

/// Runs the job of a call of `tool` on a temporary file.
pub async fn run_on(
    client: &BatchClient,
    tool: &str,
    request: BatchRequest,
    slice: &Path,
) -> anyhow::Result<RunAnswer> {
    if let BatchClient::Remote(seller) = client {
        seller.resume()?;
    }
    let copy = Some(Binary::of_path(std::path::absolute(slice)?));
    let file = BatchFile { path: Binary::of_path(tool.into()), copy, known_output: None };
    run_one(client, BatchRequest { files: vec![file], ..request }).await
}

impl PreparedStep {
    fn new(state: OwnedMutexGuard<SessionState>, code: String) -> anyhow::Result<Self> {
        let workspace = &state.workspace;
        let lock = workspace.journal.lock()?;
        let last = workspace.journal.steps().context(DAMAGED)?;
        let previous = (last > 0).then(|| workspace.journal.proof(last)).transpose();
        let previous = previous.context(DAMAGED)?;
        let listing = workspace.list()?;
        let head = StepHead {
            version: STEP_VERSION,
            previous: previous.map(|proof| proof.claim_digest()),
            time_unix_ms: system_clock(),
            code,
            files: workspace.keep(&listing)?,
        };
        let slice = workspace.journal.slice_of(&head.line()?, &head.files);
        let slice = slice.context(
            "cannot prepare the step; if `.session` is damaged, its user must move it away",
        )?;
        Ok(Self { state, _lock: lock, number: last + 1, head, slice, left_out: listing.left_out })
    }

    /// Records the step, and then applies its changes.
    fn finish(mut self, result: &RunResult) -> anyhow::Result<StepReport> {
        let SessionState { workspace, reported } = &mut *self.state;
        let archive = result.output.as_deref().unwrap_or_default();
        ensure!(Digest::of(archive) == result.proof.output().blake3, "the node sent no output");
        workspace.journal.append(self.number, &self.head, &result.proof, archive)?;
        let output = match result.outcome {
            Outcome::Done => StepOutput::read(archive).map_err(|error| format!("{error:#}")),
            outcome => Err(advice_on(outcome)),
        };
        let mut report = match output {
            Ok(output) => StepReport {
                stdout: output.stdout.to_vec(),
                images: images_of(&output),
                notes: [
                    workspace.conflicts(&self.head.digests(), &output),
                    workspace.apply(&output),
                ]
                .concat(),
                failed: output.failed,
                ..StepReport::default()
            },
            Err(why) => StepReport {
                stdout: result.log.clone(),
                notes: vec![format!("No file was changed, because {why}.")],
                failed: true,
                ..StepReport::default()
            },
        };
        report.notes.extend(self.left_out.into_iter().filter(|it| reported.insert(it.clone())));
        report.proof = format!("step {}, proof {}", self.number, result.proof.claim_digest());
        Ok(report)
    }
}

fn images_of(output: &StepOutput<'_>) -> Vec<Vec<u8>> {
    let is_image = |path: &str| IMAGE_EXTENSIONS.iter().any(|it| path.to_lowercase().ends_with(it));
    let saved = output.files.iter().filter(|(path, _)| is_image(path)).map(|(_, content)| content);
    output.figures.iter().chain(saved).map(|image| image.to_vec()).collect()
}

/// Says why a run has ended, and what a model can do about it.
fn advice_on(outcome: Outcome) -> String {
    let advice = match outcome {
        Outcome::OutOfGas => {
            "look for an endless loop, use numpy instead of loops, or use several calls"
        }
        Outcome::OutputLimit => "print less, and write fewer or smaller files in one call",
        _ => "avoid deep recursion and very large allocations",
    };
    format!("{outcome}; {advice}")
}
