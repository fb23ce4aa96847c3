//! `VideoConverter`: converts videos by jobs, wherever these run.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs::File;
use std::io::Write;
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;
use std::sync::Arc;

use anyhow::Context as _;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::plan::{Plan, PlannedStep};
use super::proof::{self, VideoProof};
use compute_base::blocking::blocking;
use compute_base::digest::Digest;
use compute_jobs::job::{LimitsChoice, MUX, PolicyChoice};
use compute_remote::{BatchClient, run_one};
use compute_runner::batch::{BatchFile, BatchJob, BatchRequest};
use compute_runner::{JobBacklog, RunAnswer};
use compute_split::driver::{PartDriver, PartEvent, PartPlan, PlannedPart, ReadyPart};
use compute_split::recipe::Recipe;
use compute_split::{GuestFailure, PartFiles};

/// Videos that are converted in parallel: while one is concatenated, the segments of the next keep
/// all cores busy.
pub const VIDEOS_AT_ONCE: usize = 2;

/// Segments that run or wait, besides those for a cluster's cores. Each has its slice on disk,
/// some megabytes.
pub const SEGMENTS_AHEAD: usize = 64;

/// A video to convert.
#[derive(Clone, Copy)]
pub struct VideoOrder<'a> {
    pub source: &'a Path,
    /// Whether the source is in the node's own state, whose other files never enter a job.
    pub is_upload: bool,
    /// Format and options, such as `webm 720`.
    pub to: &'a str,
    /// Directory for the finished segments, from which an interrupted conversion resumes.
    pub directory: &'a Path,
    /// Name of the new video there. Copies of one video have segments of their own, because each
    /// conversion deletes its segments.
    pub name: &'a OsStr,
    /// Most bytes of all finished segments.
    pub bytes_max: u64,
}

/// Converts videos, whose segments share its limit.
pub struct VideoConverter {
    client: BatchClient,
    /// Policy of each step; `None` keeps them on the node.
    policy: Option<PolicyChoice>,
    /// Limits of each step.
    limits: LimitsChoice,
    /// Whether known results and finished segments are computed again.
    no_cache: bool,
    segments: Semaphore,
}

/// The result of the last job: a video that only has to be written.
pub struct ConcatenatedVideo {
    pub frames: u64,
    /// Remarks of the guests.
    pub notes: BTreeSet<String>,
    /// The proof, without the parts that [`ConcatenatedVideo::proof`] adds.
    proofs: VideoProof,
    /// Output of the last job: the video, or its recipe.
    output: Vec<u8>,
    recipe: Option<Recipe>,
    /// The outputs of all segments, one after another.
    slice: File,
    files: PartFiles,
    _lock: File,
}

/// The segments of one video.
struct SegmentPlan<'a> {
    converter: &'a VideoConverter,
    video: VideoOrder<'a>,
    plan: &'a Plan,
    notes: Mutex<BTreeSet<String>>,
}

impl VideoConverter {
    /// At most `segments_ahead` segments run or wait at once.
    pub fn new(
        client: BatchClient,
        limits: LimitsChoice,
        no_cache: bool,
        segments_ahead: usize,
    ) -> Self {
        // No owner: the videos of a converter belong to one.
        Self { client, policy: None, limits, no_cache, segments: Semaphore::new(segments_ahead) }
    }

    #[must_use]
    pub fn with_policy(self, policy: PolicyChoice) -> Self {
        Self { policy: Some(policy), ..self }
    }

    /// Converts a video, and tells `report` how many frames are done.
    pub async fn convert(
        &self,
        video: VideoOrder<'_>,
        report: &(dyn Fn(PartEvent) + Sync),
    ) -> anyhow::Result<ConcatenatedVideo> {
        let mut notes = BTreeSet::new();

        // 1. Split: the index of the video decides the segments.
        let split = PlannedStep::split(video.to);
        let split = self.run(video, &split, None, None).await?;
        add_notes(&mut notes, &split.result.log);
        let plan_bytes = split.result.output.clone().context("the node returned no plan")?;
        let plan = Plan::read(&plan_bytes, video.source.metadata()?.len())?;

        // 2. Transcode the segments in parallel.
        let directory = video.directory.to_owned();
        let conversion = Digest::of(&[&plan_bytes, video.name.as_bytes()].concat());
        let _lock = PartFiles::lock(&directory, &conversion).await?;
        let files = blocking(move || PartFiles::open(&directory, &conversion)).await??;
        let driver = PartDriver {
            files: &files,
            former: Arc::default(),
            parts_ahead: SEGMENTS_AHEAD,
            permits: Some(&self.segments),
            bytes_max: video.bytes_max,
            report,
        };
        let segments = SegmentPlan { converter: self, video, plan: &plan, notes: notes.into() };
        let (jobs, slice_path) = driver.run(&segments).await?;
        let mut notes = segments.notes.into_inner();

        // 3. Concatenate: the last job reads all outputs, and returns the new video or its recipe.
        let last = self.run(video, &plan.last, Some(&slice_path), None).await?;
        add_notes(&mut notes, &last.result.log);
        let output = last.result.output.clone().context("the node returned no video")?;
        let slice = File::open(&slice_path)?;
        let recipe = match plan.last.module()?.name == MUX.name {
            true => Some(Recipe::read(&output, slice.metadata()?.len())?),
            false => None,
        };
        let frames = plan.frames();
        let proofs = VideoProof {
            to: video.to.to_owned(),
            split: split.result.proof.clone(),
            plan: plan_bytes,
            jobs,
            last: last.result.proof.clone(),
            recipe: None,
            rest: Vec::new(),
        };
        Ok(ConcatenatedVideo { frames, notes, proofs, output, recipe, slice, files, _lock })
    }

    /// Runs a step on a slice, or else on the video itself. If its output is `known_output`, the
    /// result may lack it.
    pub(super) async fn run(
        &self,
        video: VideoOrder<'_>,
        step: &PlannedStep,
        slice: Option<&Path>,
        known_output: Option<Digest>,
    ) -> anyhow::Result<RunAnswer> {
        let copy = slice.or(video.is_upload.then_some(video.source));
        let copy = copy.map(std::path::absolute).transpose()?;
        let file = BatchFile { known_output, ..BatchFile::new(video.source.to_owned(), copy) };
        let job = BatchJob::of_workload(step.module()?, &step.args);
        let mut request = BatchRequest::new(BatchJob { limits: self.limits, ..job }, vec![file]);
        request.options.no_cache = self.no_cache;
        let request = self.policy.iter().fold(request, BatchRequest::with_policy);
        let answer = run_one(&self.client, request).await?;
        match answer.result.outcome.is_done() {
            true => Ok(answer),
            false => Err(GuestFailure(answer.result.reason()).into()),
        }
    }
}

impl PartPlan for SegmentPlan<'_> {
    fn backlog(&self) -> JobBacklog {
        JobBacklog::at(&self.converter.client)
    }

    fn count(&self) -> usize {
        self.plan.jobs.len()
    }

    fn part(&self, index: usize) -> PlannedPart<'_> {
        let job = &self.plan.jobs[index];
        let source = self.video.source;
        PlannedPart { source, recipe: &job.slice, is_whole: false, units: job.frames.into() }
    }

    async fn run(&self, index: usize, part: &ReadyPart) -> anyhow::Result<RunAnswer> {
        let Self { converter, video, plan, notes } = self;
        let job = &plan.jobs[index];
        let known = part.known_output.filter(|_| !converter.no_cache);
        match converter.run(*video, &job.step, Some(&part.slice), known).await {
            Err(error) if error.is::<GuestFailure>() && job.frames == 0 && plan.frames() > 0 => {
                Err(error.context("its audio cannot be converted; `audio=no` leaves it out"))
            }
            answer => answer.inspect(|answer| add_notes(&mut notes.lock(), &answer.result.log)),
        }
    }
}

impl ConcatenatedVideo {
    /// Writes the new video, and returns its digest and length.
    pub fn write(&self, to: &mut impl Write) -> std::io::Result<(Digest, u64)> {
        match &self.recipe {
            Some(recipe) => recipe.write(&self.slice, to),
            None => {
                to.write_all(&self.output)?;
                Ok((Digest::of(&self.output), self.output.len() as u64))
            }
        }
    }

    /// Returns the proof of the whole video.
    pub fn proof(&self) -> std::io::Result<VideoProof> {
        let nothing = Recipe::default();
        Ok(VideoProof {
            rest: proof::rest_of(self.recipe.as_ref().unwrap_or(&nothing), &self.slice)?,
            recipe: self.recipe.is_some().then(|| self.output.clone()),
            ..self.proofs.clone()
        })
    }

    /// Deletes the segments, when the video is written.
    pub fn remove_segments(&self) {
        self.files.remove();
    }
}

fn add_notes(notes: &mut BTreeSet<String>, log: &[u8]) {
    notes.extend(String::from_utf8_lossy(log).lines().map(str::to_owned));
}
