//! Recipes and plans, as the workload `mux` returns them (`workloads/lib/container`).
//! This process copies bytes as they say, and reads nothing of a video itself.

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::FileExt as _;

use anyhow::{Context as _, ensure};
use serde::{Deserialize, Serialize};

use compute_base::digest::{Digest, Hasher};
use compute_built_in::{BuiltInModule, MUX, built_in_named};

const RECIPE_MAGIC: [u8; 8] = *b"recipe 1";
const PLAN_MAGIC: [u8; 8] = *b"filmpln1";

/// Longest recipe or plan: that of a day of video has some ten million pieces.
const BYTES_MAX: usize = 128 << 20;

/// Most jobs of a plan: a week in segments of some seconds.
const JOBS_MAX: usize = 200_000;

/// Bytes of all slices of a plan, in multiples of the video, and some for short ones. Only a
/// damaged index names the same bytes again and again.
const COPIES_MAX: u64 = 4;
const COPIES_BYTES_MIN: u64 = 64 << 20;

/// Bytes that are copied at once.
const BUFFER_BYTES: usize = 1 << 20;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Piece {
    Literal(Vec<u8>),
    /// Bytes of the source.
    Range {
        offset: u64,
        bytes: u64,
    },
}

/// A new file, piece by piece.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recipe(Vec<Piece>);

/// Jobs that convert a video: several in parallel, and a last one on their outputs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    pub jobs: Vec<PlannedJob>,
    pub last: PlannedStep,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedJob {
    pub step: PlannedStep,
    /// Frames that it converts; 0 for audio.
    pub frames: u32,
    pub slice: Recipe,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedStep {
    pub workload: String,
    pub args: Vec<String>,
}

impl PlannedStep {
    /// Returns the first step: it reads the index of a video, and returns the plan.
    pub fn split(to: &str) -> Self {
        Self { workload: MUX.name.to_owned(), args: vec!["cut".to_owned(), to.to_owned()] }
    }

    /// Returns the built-in workload that runs the step.
    pub fn module(&self) -> anyhow::Result<&'static BuiltInModule> {
        let name = &self.workload;
        built_in_named(name).with_context(|| format!("the plan names an unknown workload `{name}`"))
    }

    pub fn args(&self) -> Vec<u8> {
        self.args.join("\0").into_bytes()
    }
}

impl Plan {
    /// Reads the plan for a video of `source_bytes`.
    pub fn read(bytes: &[u8], source_bytes: u64) -> anyhow::Result<Self> {
        let plan: Self = read(PLAN_MAGIC, bytes)?;
        ensure!(plan.jobs.len() <= JOBS_MAX, "the plan has more than {JOBS_MAX} jobs");
        let mut all = 0_u64;
        for job in &plan.jobs {
            all = all.saturating_add(job.slice.check(source_bytes)?);
        }
        let bytes_max = source_bytes.saturating_mul(COPIES_MAX).max(COPIES_BYTES_MIN);
        ensure!(
            all <= bytes_max,
            "the video is damaged: its index names the same frames many times"
        );
        Ok(plan)
    }

    pub fn frames(&self) -> u64 {
        self.jobs.iter().map(|job| u64::from(job.frames)).sum()
    }
}

impl Recipe {
    /// Reads a recipe for a source of `source_bytes`.
    pub fn read(bytes: &[u8], source_bytes: u64) -> anyhow::Result<Self> {
        let recipe: Self = read(RECIPE_MAGIC, bytes)?;
        recipe.check(source_bytes)?;
        Ok(recipe)
    }

    pub fn pieces(&self) -> &[Piece] {
        &self.0
    }

    /// Returns the length of the new file. It is an error if a piece is not in the source.
    pub fn check(&self, source_bytes: u64) -> anyhow::Result<u64> {
        let mut all = 0_u64;
        for piece in &self.0 {
            let bytes = match piece {
                Piece::Literal(bytes) => bytes.len() as u64,
                Piece::Range { offset, bytes } => {
                    let end = offset.checked_add(*bytes).filter(|end| *end <= source_bytes);
                    end.context("a recipe names bytes that its source does not have")?;
                    *bytes
                }
            };
            all = all.checked_add(bytes).context("a recipe makes an endless file")?;
        }
        Ok(all)
    }

    /// Writes the new file, and returns its digest and length.
    pub fn write(&self, source: &File, to: &mut impl Write) -> io::Result<(Digest, u64)> {
        let (mut hasher, mut length) = (Hasher::default(), 0);
        let mut buffer = vec![0; BUFFER_BYTES];
        let mut add = |bytes: &[u8]| {
            hasher.update(bytes);
            length += bytes.len() as u64;
            to.write_all(bytes)
        };
        for piece in &self.0 {
            match piece {
                Piece::Literal(bytes) => add(bytes)?,
                Piece::Range { offset, bytes } => {
                    let (mut at, end) = (*offset, offset + bytes);
                    while at < end {
                        let count = (end - at).min(BUFFER_BYTES as u64) as usize;
                        source.read_exact_at(&mut buffer[..count], at)?;
                        add(&buffer[..count])?;
                        at += count as u64;
                    }
                }
            }
        }
        Ok((hasher.finish(), length))
    }
}

fn read<'a, T: Deserialize<'a>>(magic: [u8; 8], bytes: &'a [u8]) -> anyhow::Result<T> {
    let content = bytes.strip_prefix(&magic).filter(|content| content.len() <= BYTES_MAX);
    let content = content.context("the workload `mux` returned no recipe of this version")?;
    postcard::from_bytes(content).context("the workload `mux` returned a damaged recipe")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bytes_of(magic: [u8; 8], value: &impl Serialize) -> Vec<u8> {
        [&magic[..], &postcard::to_allocvec(value).unwrap()].concat()
    }

    #[test]
    fn a_recipe_copies_bytes_and_nothing_else() {
        // The same bytes are in the tests of the guest.
        let recipe = Recipe::read(b"recipe 1\x03\0\x02ab\x01\x05\x04\x01\x01\x01", 9).unwrap();
        let source = tempfile::tempfile().unwrap();
        source.write_all_at(b"012345678", 0).unwrap();
        let mut made = Vec::new();
        let (digest, length) = recipe.write(&source, &mut made).unwrap();
        assert_eq!((&made[..], length), (&b"ab56781"[..], 7));
        assert_eq!(digest, Digest::of(&made));
        let error = Recipe::read(&bytes_of(RECIPE_MAGIC, &recipe), 8).unwrap_err();
        assert!(error.to_string().contains("does not have"), "{error}");
    }

    #[test]
    fn a_video_that_names_its_frames_again_and_again_is_refused() {
        let step = PlannedStep { workload: "video".to_owned(), args: Vec::new() };
        let slice = Recipe(vec![Piece::Range { offset: 0, bytes: COPIES_BYTES_MIN }]);
        let job = PlannedJob { step: step.clone(), frames: 1, slice };
        let plan = |count| Plan { jobs: vec![job.clone(); count], last: step.clone() };
        let read = |count| Plan::read(&bytes_of(PLAN_MAGIC, &plan(count)), COPIES_BYTES_MIN);
        assert_eq!(read(4).unwrap().frames(), 4);
        assert!(read(5).unwrap_err().to_string().contains("the video is damaged"));
        let endless = Piece::Range { offset: u64::MAX, bytes: 2 };
        let recipe = bytes_of(RECIPE_MAGIC, &Recipe(vec![endless]));
        assert!(Recipe::read(&recipe, u64::MAX).is_err());
        assert!(Recipe::read(b"", 0).is_err() && Recipe::read(b"recipe 1\xff", 0).is_err());
    }
}
