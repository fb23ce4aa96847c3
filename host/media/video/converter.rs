//! `VideoConverter`: converts videos by jobs, wherever these run.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs::File;
use std::io::Write;
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;

use anyhow::Context as _;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use tokio::sync::Semaphore;

use super::plan::{Plan, PlannedStep};
use super::proof::{self, VideoProof};
use compute_base::binary::Binary;
use compute_base::blocking::blocking;
use compute_base::digest::Digest;
use compute_batch::{BatchClient, of_workload, run_one};
use compute_proof::SliceProof;
use compute_slices::batch::{BatchFile, BatchRequest};
use compute_slices::job::{LimitsChoice, MUX};
use compute_slices::runner::{CacheSource, RunAnswer};
use compute_split::recipe::Recipe;
use compute_split::{GuestFailure, PartFiles};

/// Videos that are converted in parallel: while one is concatenated, the segments of the next keep
/// all cores busy.
pub const VIDEOS_AT_ONCE: usize = 2;

/// Segments that run or wait: enough for the machines of a cluster. Each has its slice on disk,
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

/// Progress of a conversion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VideoEvent {
    /// The video is split into segments with this many frames in total.
    Planned { frames: u64 },
    /// A segment with so many frames is done. It may have been there already.
    Finished { frames: u64, was_there: bool },
    /// The segments now have so many bytes on disk.
    Stored { bytes: u64 },
}

/// The segments of the new video have more bytes than its order allows.
#[derive(Debug, thiserror::Error)]
#[error("the new video has more than the {0} bytes that are allowed")]
pub struct VideoTooLarge(pub u64);

/// Converts videos, whose segments share its limit.
pub struct VideoConverter {
    client: BatchClient,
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
}

/// A converted segment, whose output is on disk.
struct FinishedSegment {
    proof: SliceProof,
    log: Vec<u8>,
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
        Self { client, limits, no_cache, segments: Semaphore::new(segments_ahead) }
    }

    /// Converts a video, and tells `report` how far it is.
    pub async fn convert(
        &self,
        video: VideoOrder<'_>,
        report: &(dyn Fn(VideoEvent) + Sync),
    ) -> anyhow::Result<ConcatenatedVideo> {
        let mut notes = BTreeSet::new();

        // 1. Split: the index of the video decides the segments.
        let split = PlannedStep::split(video.to);
        let split = self.run(video, &split, None, None).await?;
        add_notes(&mut notes, &split.result.log);
        let plan_bytes = split.result.output.clone().context("the node returned no plan")?;
        let plan = Plan::read(&plan_bytes, video.source.metadata()?.len())?;
        report(VideoEvent::Planned { frames: plan.frames() });

        // 2. Transcode the segments in parallel.
        let directory = video.directory.to_owned();
        let conversion = Digest::of(&[&plan_bytes, video.name.as_bytes()].concat());
        let files = blocking(move || PartFiles::open(&directory, &conversion)).await??;
        let jobs = stream::iter(0..plan.jobs.len())
            .map(|index| self.convert_segment(video, &files, &plan, index, report));
        let mut bytes_left = video.bytes_max;
        let jobs = jobs.buffered(SEGMENTS_AHEAD).map(|job| {
            let job = job?;
            let left = bytes_left.checked_sub(job.proof.output().bytes);
            bytes_left = left.ok_or(VideoTooLarge(video.bytes_max))?;
            anyhow::Ok(job)
        });
        let jobs: Vec<FinishedSegment> = jobs.try_collect().await?;
        jobs.iter().for_each(|job| add_notes(&mut notes, &job.log));

        // 3. Concatenate: the last job reads all outputs, and returns the new video or its recipe.
        let outputs = files.clone();
        let count = plan.jobs.len();
        let slice_path = blocking(move || outputs.concatenate(count)).await??;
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
            jobs: jobs.into_iter().map(|job| job.proof).collect(),
            last: last.result.proof.clone(),
            recipe: None,
            rest: Vec::new(),
        };
        Ok(ConcatenatedVideo { frames, notes, proofs, output, recipe, slice, files })
    }

    /// Converts a segment, unless an interrupted conversion has done so.
    async fn convert_segment(
        &self,
        video: VideoOrder<'_>,
        files: &PartFiles,
        plan: &Plan,
        index: usize,
        report: &(dyn Fn(VideoEvent) + Sync),
    ) -> anyhow::Result<FinishedSegment> {
        let _permit = self.segments.acquire().await?;
        let job = &plan.jobs[index];
        let slice = job.slice.clone();
        let source = video.source.to_owned();
        let is_used = !self.no_cache;
        let to = files.clone();
        let written = blocking(move || -> std::io::Result<Option<Digest>> {
            to.write_slice(index, &slice, &source)?;
            Ok(is_used.then(|| to.known_output(index)).flatten())
        });
        let known = written.await?.context("cannot write a segment of the video")?;
        report(VideoEvent::Stored { bytes: files.bytes() });
        let answer = self.run(video, &job.step, Some(&files.slice(index)), known).await;
        files.remove_slice(index);
        let answer = match answer {
            Err(error) if error.is::<GuestFailure>() && job.frames == 0 && plan.frames() > 0 => {
                let hint = "its audio cannot be converted; `audio=no` leaves it out";
                return Err(error.context(hint));
            }
            answer => answer?,
        };
        files.keep(index, &answer).await?;
        report(VideoEvent::Stored { bytes: files.bytes() });
        let was_there = answer.source != CacheSource::Run;
        report(VideoEvent::Finished { frames: job.frames.into(), was_there });
        Ok(FinishedSegment { proof: answer.result.proof.clone(), log: answer.result.log.clone() })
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
        let copy = copy.map(std::path::absolute).transpose()?.map(Binary::of_path);
        let file = BatchFile { path: Binary::of_path(video.source.to_owned()), copy, known_output };
        let request = BatchRequest {
            limits: self.limits,
            no_cache: self.no_cache,
            with_compiling: false,
            ..of_workload(step.module()?, vec![file], &step.args)
        };
        let answer = run_one(&self.client, request).await?;
        match answer.result.outcome.is_done() {
            true => Ok(answer),
            false => Err(GuestFailure(answer.result.reason()).into()),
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
