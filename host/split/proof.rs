//! `SplitProof`: the proofs of all steps of a job, and what is needed to check that they fit
//! together. Nothing else in it needs a signature, because the signed digests depend on it.

use std::collections::HashSet;
use std::io;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use serde::{Deserialize, Serialize};

use crate::checks::{check_outputs, digest_of_file};
use crate::container::ProofContainer;
use crate::cut::PARTS_MAX;
use crate::records::RecordRule;
use compute_base::digest::Digest;
use compute_base::private_file::open_regular;
use compute_layout::{ResultLayout, Verdict};
use compute_proof::{Job, SliceProof};
use compute_sandbox::OutputSource;

/// Name of the last asset of a reduce step: the length of each output in its slice, one per line.
pub const LENGTHS_ASSET: &str = "part-lengths";

#[derive(Serialize, Deserialize)]
struct StoredSplitProof {
    part_bytes: u64,
    rules: Vec<Option<RecordRule>>,
    parts: Vec<Vec<u8>>,
    reduce: Option<Vec<u8>>,
    texts: Vec<Vec<u8>>,
}

pub struct SplitProof {
    /// Most bytes of a part with several records.
    pub part_bytes: u64,
    /// How each input file is cut; `None` if it is one part.
    pub rules: Vec<Option<RecordRule>>,
    /// Proofs of the map step, at least one.
    pub parts: Vec<SliceProof>,
    pub reduce: Option<SliceProof>,
    /// Arguments and scripts that the proofs name by digest.
    pub texts: Vec<Vec<u8>>,
}

impl SplitProof {
    pub const CONTAINER: ProofContainer = ProofContainer { magic: *b"SPLPROF1" };

    pub fn to_bytes(&self) -> io::Result<Vec<u8>> {
        Self::CONTAINER.to_bytes(&StoredSplitProof {
            part_bytes: self.part_bytes,
            rules: self.rules.clone(),
            parts: self.parts.iter().map(SliceProof::to_bytes).collect(),
            reduce: self.reduce.as_ref().map(SliceProof::to_bytes),
            texts: self.texts.clone(),
        })
    }

    /// Reads a proof, and checks its signatures.
    pub fn read(path: &Path) -> anyhow::Result<Self> {
        let StoredSplitProof { part_bytes, rules, parts, reduce, texts } =
            Self::CONTAINER.read(path)?;
        ensure!((1..=PARTS_MAX).contains(&parts.len()), "it has no parts, or too many");
        let parts = parts.iter().map(|part| SliceProof::read(part)).collect::<Result<_, _>>()?;
        let reduce = reduce.map(|reduce| SliceProof::read(&reduce)).transpose()?;
        Ok(Self { part_bytes, rules, parts, reduce, texts })
    }

    /// Returns the proofs of all steps, in their order.
    pub fn proofs(&self) -> impl Iterator<Item = &SliceProof> {
        self.parts.iter().chain(&self.reduce)
    }

    /// Returns the gas of all steps.
    pub fn gas(&self) -> u64 {
        self.proofs().map(|proof| proof.claim().gas()).fold(0, u64::saturating_add)
    }

    /// Returns whether the result is a tree of files, which only a reduce step can write.
    pub fn has_tree(&self) -> bool {
        let tree = OutputSource::Tree.to_string();
        self.reduce
            .as_ref()
            .is_some_and(|it| it.job().world.output == tree && it.output().bytes > 0)
    }

    /// Returns the asset [`LENGTHS_ASSET`].
    pub fn lengths(&self) -> Vec<u8> {
        self.parts
            .iter()
            .flat_map(|part| format!("{}\n", part.output().bytes).into_bytes())
            .collect()
    }

    /// Returns the names under which the guest has seen the parts: one, or that of each file.
    pub fn input_names(&self) -> HashSet<&str> {
        self.parts.iter().map(|part| &*part.job().world.input_name).collect()
    }

    /// Checks that the steps belong together, as far as that needs no file.
    pub fn check_steps(&self) -> anyhow::Result<()> {
        ensure!(self.proofs().all(|it| it.outcome().is_done()), "one of its steps has failed");
        let first = self.parts[0].job();
        let is_same = |part: &SliceProof| {
            let mut job = Job { input: first.input, ..part.job().clone() };
            job.world.input_name.clone_from(&first.world.input_name);
            job == *first
        };
        ensure!(
            self.parts.iter().all(is_same) && self.input_names().len() <= self.rules.len().max(1),
            "its parts are not all of the same job"
        );
        let lengths = Digest::of(&self.lengths());
        ensure!(
            self.reduce.as_ref().is_none_or(|it| it.job().assets.last() == Some(&lengths)),
            "its reduce step has not read the outputs of its parts"
        );
        Ok(())
    }

    /// Checks that a file has the outputs of the parts, and that the reduce step has read it.
    pub fn check_joined(&self, path: &Path) -> anyhow::Result<Verdict> {
        let name = format!("`{}`", path.display());
        let file = open_regular(path).with_context(|| format!("cannot read {name}"))?;
        Ok(match (check_outputs(&self.parts, &file, &name)?, &self.reduce) {
            (Verdict::Agree, Some(reduce))
                if digest_of_file(&file)? != reduce.job().input.blake3 =>
            {
                Verdict::Disagree("the reduce step has not read the outputs of the parts".into())
            }
            (verdict, _) => verdict,
        })
    }

    /// Returns the file beside a proof that has the outputs of the parts.
    pub fn joined_beside(&self, proof: &Path) -> PathBuf {
        let layout = ResultLayout::of_proof(proof);
        if self.reduce.is_some() { layout.part_outputs() } else { layout.output() }
    }
}
