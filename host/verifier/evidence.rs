//! `Evidence`: what any kind of proof is read into.

use std::collections::HashMap;
use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::Arc;

use tempfile::{NamedTempFile, TempPath};

use crate::report::{CheckedPart, PartRole};
use compute_agents::OutsideChange;
use compute_base::digest::Digest;
use compute_base::key::PublicKey;
use compute_files::inputs::InputFilter;
use compute_jobs::job::{Asset, BuiltInModule};
use compute_layout::Verdict;
use compute_proof::SliceProof;
use compute_split::RecordRule;

/// The files in the user's hands.
#[derive(Clone, Default)]
pub struct HeldFiles {
    /// A proof, a handler's response, or the directory of a session.
    pub proof: PathBuf,
    pub inputs: Vec<PathBuf>,
    /// Selects the files of a directory among the inputs.
    pub filter: InputFilter,
    pub outputs: Vec<PathBuf>,
}

/// Signed jobs, the links between them, and their files.
pub struct Evidence {
    pub kind: EvidenceKind,
    /// The named files, and those that were found beside the proof.
    pub files: HeldFiles,
    pub jobs: Vec<ClaimedJob>,
    /// The first has signed the result.
    pub signers: Vec<PublicKey>,
    /// The links that only this kind has, compared while it was read.
    pub(crate) links: Vec<CheckedPart>,
    /// The files that have the proofs and their links.
    pub(crate) records: Vec<PathBuf>,
    /// Arguments and assets that the proof carries.
    pub(crate) texts: HashMap<Digest, Asset>,
    /// Slices that were reconstructed from the files.
    pub(crate) temporary: Vec<TempPath>,
}

pub enum EvidenceKind {
    /// With `looks_beside`, the files of a conversion are found by their names in its output.
    Job {
        looks_beside: bool,
    },
    Response,
    Video {
        to: String,
        has_audio: bool,
    },
    Split {
        rules: Vec<Option<RecordRule>>,
        is_reduced: bool,
    },
    Session {
        steps: u64,
        from_outside: Vec<OutsideChange>,
    },
}

pub struct ClaimedJob {
    pub proof: SliceProof,
    /// Name in messages; empty for the only job.
    pub(crate) name: String,
    pub(crate) step: StepKind,
    /// `None` if the user lacks a file for it.
    pub(crate) slice: Option<HeldSlice>,
    /// The only workload that may have run. Another module could return anything.
    pub(crate) workload: Option<&'static BuiltInModule>,
}

/// The place of a job in its proof.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum StepKind {
    Only,
    Part,
    Reduce,
    Segment,
    /// The split, the audio or the concatenation of a video.
    OfVideo,
    OfSession,
}

impl StepKind {
    /// Returns whether `--sample` may leave such a job out.
    pub const fn is_sampled(self) -> bool {
        matches!(self, Self::Part | Self::Segment | Self::OfSession)
    }
}

type SliceWriter = dyn Fn(&mut dyn Write) -> io::Result<()> + Send + Sync;

#[derive(Clone)]
pub enum HeldSlice {
    File(PathBuf),
    /// A slice that is made from other files, and the verdict if its proof names another.
    Made(Arc<SliceWriter>, Verdict),
}

impl ClaimedJob {
    pub(crate) fn new(proof: &SliceProof, step: StepKind, name: impl Into<String>) -> Self {
        Self { proof: proof.clone(), name: name.into(), step, slice: None, workload: None }
    }

    /// Puts the job's name before the reason of a verdict.
    pub(crate) fn name_in(&self, mut verdict: Verdict) -> Verdict {
        if let Verdict::Disagree(why) | Verdict::Unverifiable(why) = &mut verdict
            && !self.name.is_empty()
        {
            *why = format!("{}: {why}", self.name);
        }
        verdict
    }
}

impl Evidence {
    pub(crate) fn new(kind: EvidenceKind, files: HeldFiles) -> Self {
        let (jobs, signers, links, texts, temporary) = Default::default();
        let records = vec![files.proof.clone()];
        Self { kind, files, jobs, signers, links, records, texts, temporary }
    }

    pub(crate) fn add_text(&mut self, text: Vec<u8>) {
        let text = Asset::new(text);
        self.texts.insert(text.digest(), text);
    }

    /// Keeps a reconstructed slice for as long as the evidence.
    pub(crate) fn keep(&mut self, slice: NamedTempFile) -> HeldSlice {
        let path = slice.path().to_owned();
        self.temporary.push(slice.into_temp_path());
        HeldSlice::File(path)
    }

    pub(crate) fn keep_bytes(&mut self, slice: &[u8]) -> io::Result<HeldSlice> {
        let mut file = NamedTempFile::new()?;
        file.write_all(slice).map(|()| self.keep(file))
    }

    /// Records whether the proofs fit together.
    pub(crate) fn add_link(&mut self, holds: anyhow::Result<()>) {
        let refute = |error| Verdict::Disagree(format!("the proof contradicts itself: {error:#}"));
        let verdict = holds.map_or_else(refute, |()| Verdict::Agree);
        self.links.push(CheckedPart::of(PartRole::Link, verdict, "the proofs belong together"));
    }

    /// Returns the number of segments, parts or steps.
    pub fn parts(&self) -> usize {
        self.jobs.iter().filter(|job| job.step.is_sampled()).count()
    }
}
