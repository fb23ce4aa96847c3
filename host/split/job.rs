//! `SplitJob`: maps the parts of an input and reduces their outputs, wherever the steps run.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Context as _;

use crate::cut::{CutInputs, SplitInput};
use crate::driver::{FormerOutputs, PartDriver, PartEvent, PartPlan, PlannedPart, ReadyPart};
use crate::part_files::PartFiles;
use crate::proof::SplitProof;
use compute_base::blocking::blocking;
use compute_base::digest::Digest;
use compute_runner::{JobBacklog, RunAnswer};

/// The reason why a step has failed, as its guest says it.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct GuestFailure(pub String);

/// Runs the steps of a job.
pub trait PartSteps: Sync {
    /// Returns an empty backlog at the node that runs the steps.
    fn backlog(&self) -> JobBacklog;

    /// Runs the map step on the file `slice`, a part of `input`. If its output is `known`, the
    /// result may lack it.
    fn map(
        &self,
        input: &SplitInput,
        name: &str,
        slice: &Path,
        known: Option<Digest>,
    ) -> impl Future<Output = anyhow::Result<RunAnswer>> + Send;

    /// Runs the reduce step, if there is one, with `lengths` as its last asset.
    fn reduce(
        &self,
        slice: &Path,
        lengths: Vec<u8>,
    ) -> impl Future<Output = anyhow::Result<Option<RunAnswer>>> + Send;

    fn report(&self, _event: PartEvent) {}

    /// Returns the most bytes of the outputs of all parts.
    fn output_bytes_max(&self) -> u64 {
        u64::MAX
    }
}

pub struct SplitJob {
    pub cut: Arc<CutInputs>,
    /// The outputs so far, from which an interrupted job resumes.
    pub files: PartFiles,
    /// Parts that run or wait at once. Each has its slice on disk.
    pub parts_ahead: usize,
    /// The proof file of an earlier result, whose unchanged parts need no run.
    pub former: Option<PathBuf>,
}

pub struct SplitResult {
    pub proof: SplitProof,
    /// The file with the outputs of all parts, among the files of the job.
    pub joined: PathBuf,
    /// The output of the reduce step.
    pub reduced: Option<Vec<u8>>,
}

/// The map step on each part of a cut.
struct MapPlan<'a, S> {
    cut: &'a Arc<CutInputs>,
    steps: &'a S,
}

impl SplitJob {
    pub async fn run(&self, steps: &impl PartSteps) -> anyhow::Result<SplitResult> {
        let (cut, former) = (&self.cut, self.former.clone());
        let former = blocking(move || former.and_then(|proof| former_outputs(&proof))).await?;
        let driver = PartDriver {
            files: &self.files,
            former: Arc::new(former.unwrap_or_default()),
            parts_ahead: self.parts_ahead,
            permits: None,
            bytes_max: steps.output_bytes_max(),
            report: &|event| steps.report(event),
        };
        let mapped = driver.run(&MapPlan { cut, steps }).await;
        cut.check_unchanged()?;
        let (parts, joined) = mapped?;
        let mut proof = SplitProof {
            part_bytes: cut.part_bytes,
            rules: cut.inputs.iter().map(|input| input.rule).collect(),
            parts,
            reduce: None,
            texts: Vec::new(),
        };
        let reduce = steps.reduce(&joined, proof.lengths()).await?;
        if let Some(failed) = reduce.as_ref().filter(|it| !it.result.outcome.is_done()) {
            anyhow::bail!(GuestFailure(format!("the reduce step: {}", failed.result.reason())));
        }
        proof.reduce = reduce.as_ref().map(|answer| answer.result.proof.clone());
        let reduced =
            reduce.map(|it| it.result.output.clone().context("the node returned no output"));
        Ok(SplitResult { proof, joined, reduced: reduced.transpose()? })
    }
}

impl<S: PartSteps> PartPlan for MapPlan<'_, S> {
    fn backlog(&self) -> JobBacklog {
        self.steps.backlog()
    }

    fn count(&self) -> usize {
        self.cut.parts.len()
    }

    fn part(&self, index: usize) -> PlannedPart<'_> {
        let part = &self.cut.parts[index];
        let source = &self.cut.inputs[part.input].path;
        PlannedPart { source, recipe: &part.recipe, is_whole: part.is_whole, units: 1 }
    }

    async fn run(&self, index: usize, part: &ReadyPart) -> anyhow::Result<RunAnswer> {
        let name = self.cut.name_of(index);
        let input = self.cut.input_of(index);
        let answer = self.steps.map(input, &name, &part.slice, part.known_output).await?;
        if !answer.result.outcome.is_done() {
            let cut = self.cut.clone();
            let lines = blocking(move || cut.lines_of(index)).await?;
            let lines = lines.map(|lines| format!(" ({lines})")).unwrap_or_default();
            anyhow::bail!(GuestFailure(format!("`{name}`: {}{lines}", answer.result.reason())));
        }
        let is_same = answer.result.proof.job().input.blake3 == part.digest;
        anyhow::ensure!(is_same, "`{name}` changed while it was read; repeat the command");
        Ok(answer)
    }
}

fn former_outputs(proof_file: &Path) -> Option<FormerOutputs> {
    let proof = SplitProof::read(proof_file).ok()?;
    Some(FormerOutputs::new(&proof.parts, proof.joined_beside(proof_file)))
}
