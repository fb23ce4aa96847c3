//! Proof of a video: the proofs of all its jobs, and what is needed to check that they fit
//! together.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use anyhow::{Context as _, ensure};
use serde::{Deserialize, Serialize};
use tempfile::NamedTempFile;

use super::plan::{Plan, PlannedStep};
use compute_base::digest::Digest;
use compute_base::private_file::open_regular;
use compute_built_in::MUX;
use compute_proof::{JobWorld, SliceProof};
use compute_split::checks::{check_outputs, digest_of_file};
use compute_split::container::ProofContainer;
use compute_split::recipe::{Piece, Recipe};

/// Bytes that are copied at once.
const BUFFER_BYTES: u64 = 1 << 20;

#[derive(Serialize, Deserialize)]
struct StoredVideoProof {
    to: String,
    split: Vec<u8>,
    plan: Vec<u8>,
    jobs: Vec<Vec<u8>>,
    last: Vec<u8>,
    recipe: Option<Vec<u8>>,
    rest: Vec<u8>,
}

#[derive(Clone)]
pub struct VideoProof {
    /// Output format and options.
    pub to: String,
    /// Proof of the job that read the index of the video, and returned `plan`.
    pub split: SliceProof,
    pub plan: Vec<u8>,
    /// Proofs of the planned jobs, in their order.
    pub jobs: Vec<SliceProof>,
    /// Proof of the last job, whose slice has the outputs of the others.
    pub last: SliceProof,
    /// Recipe of the new file, if the last job returned one, and otherwise the file itself.
    pub recipe: Option<Vec<u8>>,
    /// Bytes of the last job's slice that are not in the new file. With them, the slice can be made
    /// from the file again.
    pub rest: Vec<u8>,
}

impl VideoProof {
    pub const CONTAINER: ProofContainer = ProofContainer { magic: *b"FLMPROF1" };

    pub fn to_bytes(&self) -> io::Result<Vec<u8>> {
        Self::CONTAINER.to_bytes(&StoredVideoProof {
            to: self.to.clone(),
            split: self.split.to_bytes(),
            plan: self.plan.clone(),
            jobs: self.jobs.iter().map(SliceProof::to_bytes).collect(),
            last: self.last.to_bytes(),
            recipe: self.recipe.clone(),
            rest: self.rest.clone(),
        })
    }

    /// Returns whether a regular file begins like the proof of a video.
    pub fn is_at(path: &Path) -> bool {
        Self::CONTAINER.is_at(path)
    }

    pub fn read(path: &Path) -> anyhow::Result<Self> {
        let StoredVideoProof { to, split, plan, jobs, last, recipe, rest } =
            Self::CONTAINER.read(path)?;
        Ok(Self {
            to,
            split: SliceProof::read(&split)?,
            plan,
            jobs: jobs.iter().map(|job| SliceProof::read(job)).collect::<Result<_, _>>()?,
            last: SliceProof::read(&last)?,
            recipe,
            rest,
        })
    }

    /// Returns the proofs of all jobs, in their order.
    pub fn proofs(&self) -> impl Iterator<Item = &SliceProof> {
        [&self.split].into_iter().chain(&self.jobs).chain([&self.last])
    }

    /// Returns the plan if the unsigned parts are those that the signed proofs name, as far as that
    /// needs neither video.
    pub fn checked_plan(&self) -> anyhow::Result<Plan> {
        let is_output =
            |bytes: &[u8], proof: &SliceProof| Digest::of(bytes) == proof.output().blake3;
        ensure!(is_output(&self.plan, &self.split), "its plan is not the output of the split");
        ensure!(
            self.recipe.as_ref().is_none_or(|recipe| is_output(recipe, &self.last)),
            "its recipe is not the output of the concatenation"
        );
        let plan = Plan::read(&self.plan, self.split.job().input.bytes)?;
        ensure!(plan.jobs.len() == self.jobs.len(), "it has another number of jobs than its plan");
        // Otherwise the bytes of the recipe would pass for the video.
        let needs_recipe = plan.last.module()?.name == MUX.name;
        ensure!(self.recipe.is_some() == needs_recipe, "its recipe is missing, or out of place");
        let split = PlannedStep::split(&self.to);
        let steps = [&split].into_iter().chain(plan.jobs.iter().map(|job| &job.step));
        for (step, proof) in steps.chain([&plan.last]).zip(self.proofs()) {
            let job = proof.job();
            let is_plain = job.assets.is_empty() && job.world == JobWorld::default();
            ensure!(
                is_plain && job.args == Digest::of(&step.args()) && proof.outcome().is_done(),
                "one of its jobs has failed, or belongs to another conversion"
            );
        }
        Ok(plan)
    }

    /// Reconstructs the slice of the last job from the new video, or says why that is not the
    /// concatenation of the outputs of the planned jobs.
    pub fn last_slice_from(&self, video: &Path) -> anyhow::Result<Result<NamedTempFile, String>> {
        let name = format!("`{}`", video.display());
        let video = open_regular(video).with_context(|| format!("cannot read {name}"))?;
        let (input, slice) = (self.last.job().input, NamedTempFile::new()?);
        let made = match &self.recipe {
            Some(recipe) => {
                let recipe = Recipe::read(recipe, input.bytes)?;
                if recipe.check(input.bytes)? != video.metadata()?.len() {
                    return Ok(Err(format!("{name} has another length than the proven video")));
                }
                restore(&recipe, &video, &self.rest, input.bytes, slice.as_file())?;
                recipe.write(slice.as_file(), &mut io::sink())?.0
            }
            None => {
                slice.as_file().write_all_at(&self.rest, 0).map(|()| self.last.output().blake3)?
            }
        };
        let is_joined =
            digest_of_file(slice.as_file())? == input.blake3 && digest_of_file(&video)? == made;
        Ok(match check_outputs(&self.jobs, slice.as_file(), "the video")?.why() {
            Some(why) => Err(why.to_owned()),
            None if is_joined => Ok(slice),
            None => Err("the video is not the output of the concatenation".to_owned()),
        })
    }
}

/// Returns the bytes of `slice` that no range of `recipe` has.
pub fn rest_of(recipe: &Recipe, slice: &File) -> io::Result<Vec<u8>> {
    let length = slice.metadata()?.len();
    let mut rest = Vec::new();
    for (start, end) in gaps(recipe, length) {
        let begin = rest.len();
        rest.resize(begin + (end - start) as usize, 0);
        slice.read_exact_at(&mut rest[begin..], start)?;
    }
    Ok(rest)
}

/// Makes the slice of `bytes` again, from the file that `recipe` has made of it and from its
/// `rest`.
fn restore(recipe: &Recipe, made: &File, rest: &[u8], bytes: u64, to: &File) -> anyhow::Result<()> {
    let (mut at, mut buffer) = (0, vec![0; BUFFER_BYTES as usize]);
    for piece in &recipe.0 {
        match piece {
            Piece::Literal(literal) => at += literal.len() as u64,
            Piece::Range { offset, bytes } => {
                let (mut done, bytes) = (0, *bytes);
                while done < bytes {
                    let chunk = &mut buffer[..(bytes - done).min(BUFFER_BYTES) as usize];
                    made.read_exact_at(chunk, at + done).context("the new video ends too early")?;
                    to.write_all_at(chunk, offset + done)?;
                    done += chunk.len() as u64;
                }
                at += bytes;
            }
        }
    }
    let mut rest = rest;
    for (start, end) in gaps(recipe, bytes) {
        let gap = rest.split_at_checked((end - start) as usize);
        let (gap, others) = gap.context("the proof of the video is damaged: bytes are missing")?;
        to.write_all_at(gap, start)?;
        rest = others;
    }
    Ok(())
}

/// Returns the ranges of a source of `bytes` that no range of `recipe` has.
fn gaps(recipe: &Recipe, bytes: u64) -> Vec<(u64, u64)> {
    let range = |piece: &Piece| match piece {
        Piece::Literal(_) => None,
        Piece::Range { offset, bytes } => Some((*offset, offset + bytes)),
    };
    let mut ranges: Vec<(u64, u64)> = recipe.0.iter().filter_map(range).collect();
    ranges.sort_unstable();
    let (mut gaps, mut at) = (Vec::new(), 0);
    for (start, end) in ranges.into_iter().chain([(bytes, bytes)]) {
        if start > at {
            gaps.push((at, start));
        }
        at = at.max(end);
    }
    gaps
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slice_is_made_again_from_its_video_and_the_rest() {
        let [slice, video, again] = [(); 3].map(|()| tempfile::tempfile().unwrap());
        slice.write_all_at(b"HEADframesHEADmoreTAIL", 0).unwrap();
        let bytes = b"recipe 1\x04\x01\x0e\x04\0\x03abc\x01\x04\x06\0\x01z";
        let recipe = Recipe::read(bytes, 22).unwrap();
        recipe.write(&slice, &mut &video).unwrap();
        let rest = rest_of(&recipe, &slice).unwrap();
        assert_eq!(rest, b"HEADHEADTAIL");
        restore(&recipe, &video, &rest, 22, &again).unwrap();
        let mut made = [0; 22];
        again.read_exact_at(&mut made, 0).unwrap();
        assert_eq!(&made, b"HEADframesHEADmoreTAIL");
        assert!(restore(&recipe, &video, &rest[1..], 22, &again).is_err());
    }
}
