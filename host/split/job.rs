//! `SplitJob`: maps the parts of an input and reduces their outputs, wherever the steps run.

use std::collections::HashMap;
use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Context as _;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};

use crate::cut::CutInputs;
use crate::part_files::PartFiles;
use crate::proof::SplitProof;
use compute_base::blocking::blocking;
use compute_base::digest::Digest;
use compute_proof::SliceProof;
use compute_slices::runner::RunAnswer;

/// The reason why a step has failed, as its guest says it.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct GuestFailure(pub String);

/// Runs the steps of a job.
pub trait PartSteps: Sync {
    /// Runs the map step on the file `slice`. If its output is `known`, the result may lack it.
    fn map(
        &self,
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

/// The outputs of an earlier result. They are used only if the node has proofs of them.
#[derive(Default)]
struct FormerOutputs {
    joined: PathBuf,
    /// Offset and length, by the digest of the slice.
    places: HashMap<Digest, (u64, u64)>,
}

impl SplitJob {
    pub async fn run(&self, steps: &impl PartSteps) -> anyhow::Result<SplitResult> {
        let (cut, former) = (&self.cut, self.former.clone());
        let former = blocking(move || former.and_then(|proof| FormerOutputs::of(&proof))).await?;
        let former = Arc::new(former.unwrap_or_default());
        let parts = stream::iter(0..cut.parts.len()).map(|index| self.map(steps, index, &former));
        let parts = parts.buffered(self.parts_ahead).try_collect().await;
        cut.check_unchanged()?;
        let mut proof = SplitProof {
            part_bytes: cut.part_bytes,
            rules: cut.inputs.iter().map(|input| input.rule).collect(),
            parts: parts?,
            reduce: None,
            texts: Vec::new(),
        };
        let (files, count) = (self.files.clone(), cut.parts.len());
        let joined = blocking(move || files.concatenate(count)).await??;
        let reduce = steps.reduce(&joined, proof.lengths()).await?;
        let reduce = reduce.map(|answer| done("the reduce step", answer)).transpose()?;
        proof.reduce = reduce.as_ref().map(|answer| answer.result.proof.clone());
        let reduced =
            reduce.map(|it| it.result.output.clone().context("the node returned no output"));
        Ok(SplitResult { proof, joined, reduced: reduced.transpose()? })
    }

    async fn map(
        &self,
        steps: &impl PartSteps,
        index: usize,
        former: &Arc<FormerOutputs>,
    ) -> anyhow::Result<SliceProof> {
        let (cut, files, former) = (self.cut.clone(), self.files.clone(), former.clone());
        let prepare = move || -> io::Result<_> {
            let part = &cut.parts[index];
            let source = &cut.inputs[part.input].path;
            let (slice, digest) = match part.is_whole {
                true => (source.clone(), cut.write(index, &mut io::sink())?),
                false => (files.slice(index), files.write_slice(index, &part.recipe, source)?),
            };
            // A failure only costs a run.
            let _ = former.output_of(&digest).map(|output| files.write_output(index, output));
            Ok((slice, digest, files.known_output(index)))
        };
        let name = self.cut.name_of(index);
        let prepared = blocking(prepare).await?;
        let (slice, digest, known) = prepared.with_context(|| format!("cannot copy `{name}`"))?;
        let answer = steps.map(&name, &slice, known).await;
        self.files.remove_slice(index);
        let answer = done(&format!("`{name}`"), answer?)?;
        let is_same = answer.result.proof.job().input.blake3 == digest;
        anyhow::ensure!(is_same, "`{name}` changed while it was read; repeat the command");
        self.files.keep(index, &answer).await?;
        Ok(answer.result.proof.clone())
    }
}

fn done(step: &str, answer: RunAnswer) -> Result<RunAnswer, GuestFailure> {
    match answer.result.outcome.is_done() {
        true => Ok(answer),
        false => Err(GuestFailure(format!("{step}: {}", answer.result.reason()))),
    }
}

impl FormerOutputs {
    fn of(proof_file: &Path) -> Option<Self> {
        let (proof, mut end) = (SplitProof::read(proof_file).ok()?, 0_u64);
        let places = proof.parts.iter().map(|part| {
            let (offset, bytes) = (end, part.output().bytes);
            end = end.saturating_add(bytes);
            (part.job().input.blake3, (offset, bytes))
        });
        Some(Self { places: places.collect(), joined: proof.joined_beside(proof_file) })
    }

    fn output_of(&self, slice: &Digest) -> Option<io::Take<File>> {
        let (offset, bytes) = self.places.get(slice)?;
        let mut file = File::open(&self.joined).ok()?;
        file.seek(SeekFrom::Start(*offset)).ok()?;
        Some(file.take(*bytes))
    }
}
