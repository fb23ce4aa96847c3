//! Plans, as the workload `mux` returns them (`workloads/lib/container`).

use anyhow::{Context as _, ensure};
use serde::{Deserialize, Serialize};

use compute_built_in::{BuiltInModule, MUX, built_in_named, present_name};
use compute_split::recipe::{Recipe, decode};

const PLAN_MAGIC: [u8; 8] = *b"filmpln1";

/// Most jobs of a plan: a week in segments of some seconds.
const JOBS_MAX: usize = 200_000;

/// Bytes of all slices of a plan, in multiples of the video, and some for short ones. Only a
/// damaged index names the same bytes again and again.
const COPIES_MAX: u64 = 4;
const COPIES_BYTES_MIN: u64 = 64 << 20;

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
        let name = present_name(&self.workload);
        built_in_named(name).with_context(|| format!("the plan names an unknown workload `{name}`"))
    }

    pub fn args(&self) -> Vec<u8> {
        self.args.join("\0").into_bytes()
    }
}

impl Plan {
    /// Reads the plan for a video of `source_bytes`.
    pub fn read(bytes: &[u8], source_bytes: u64) -> anyhow::Result<Self> {
        let plan: Self = decode(PLAN_MAGIC, bytes)?;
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

#[cfg(test)]
mod tests {
    use super::*;
    use compute_split::recipe::Piece;

    fn bytes_of(magic: [u8; 8], value: &impl Serialize) -> Vec<u8> {
        [&magic[..], &postcard::to_vec(value).unwrap()].concat()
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
    }
}
