//! `VideoKind`: a task that converts a video by many jobs.

use std::ffi::OsStr;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::ensure;

use super::progress::VideoProgress;
use super::store::{StoredVideo, VideoStore};
use super::task::{VideoOutcome, VideoTask};
use crate::video::converter::{
    SEGMENTS_AHEAD, VideoConverter, VideoEvent, VideoOrder, VideoTooLarge,
};
use compute_base::storage::{StagedFile, StorageError};
use compute_base::tenant::Tenant;
use compute_interface::client::NodeClient;
use compute_interface::disk::of_storage;
use compute_interface::negotiate::BYTES;
use compute_interface::problem::HttpProblem;
use compute_interface::response::{ContentLocation, ImmutableContent};
use compute_sandbox::Priority;
use compute_slices::batch::{BatchError, BatchRunner, Failure};
use compute_slices::defaults::RunDefaults;
use compute_slices::job::{LimitsChoice, Slice, VIDEO, Workload};
use compute_slices::queue::{
    ActiveTask, AttemptError, InputLimit, NewTask, RetryError, TaskId, TaskKind, TaskStoreError,
};
use compute_slices::routes::slices::media::media_type;
use compute_slices::runs::{ListedEnd, ListedKind, TaskFile};

/// Segments that run or wait for each job at once, so that no core waits for the next slice.
const SEGMENTS_FOR_JOB: usize = 2;

/// Bytes by which the media type of a video is recognised.
const HEAD_BYTES: usize = 16;

pub struct VideoKind {
    pub(crate) store: VideoStore,
    node: BatchRunner,
    /// Segments of one video that run or wait.
    segments_ahead: usize,
    /// Frames converted since the start.
    pub(crate) frames: AtomicU64,
}

impl VideoKind {
    pub(super) fn new(store: VideoStore, node: BatchRunner, jobs: usize) -> Self {
        // The quota has limited the length of a video.
        let defaults = RunDefaults { slice_bytes_max: u64::MAX, ..(*node.defaults).clone() };
        Self {
            store,
            node: BatchRunner { defaults: defaults.into(), priority: Priority::Background, ..node },
            segments_ahead: jobs.saturating_mul(SEGMENTS_FOR_JOB).min(SEGMENTS_AHEAD),
            frames: AtomicU64::new(0),
        }
    }

    async fn convert(
        &self,
        task: &ActiveTask<Arc<VideoProgress>>,
        to: &str,
    ) -> anyhow::Result<VideoOutcome> {
        let node = BatchRunner { tenant: task.tenant.clone(), ..self.node.clone() };
        let client = NodeClient::InProcess(node);
        let converter =
            VideoConverter::new(client, LimitsChoice::default(), false, self.segments_ahead);
        let bytes_max = self.store.settings.finished_bytes_max;
        let order = VideoOrder {
            source: &self.store.source(&task.id),
            is_upload: true,
            to,
            directory: &self.store.segments(&task.id),
            name: OsStr::new(""),
            bytes_max,
        };
        let report = |event| {
            task.progress.report(event);
            match event {
                VideoEvent::Finished { frames, was_there: false } => {
                    self.frames.fetch_add(frames, Ordering::Relaxed);
                }
                VideoEvent::Stored { bytes } => task.set_scratch_bytes(bytes),
                _ => {}
            }
        };
        let concatenated = converter.convert(order, &report).await?;
        let write = || self.store.write(&task.id, &concatenated);
        let (video, proof) = tokio::task::block_in_place(write)?;
        let notes = concatenated.notes.into_iter();
        let outcome = VideoOutcome::done(concatenated.frames, video, proof, notes);
        ensure!(outcome.bytes() <= bytes_max, VideoTooLarge(bytes_max));
        Ok(outcome)
    }
}

impl TaskKind for VideoKind {
    const NAME: &str = "video";
    const TABLE: &str = "videos";
    const RESUMES: bool = true;

    /// Output format and options.
    type Job = String;
    type Staged = StagedFile;
    type Task = VideoTask;
    type Progress = Arc<VideoProgress>;
    type Outcome = VideoOutcome;
    /// An attempt writes the new video itself.
    type Output = ();

    fn input_limit(&self, share: u64) -> InputLimit {
        InputLimit { bytes: share, key: "videos.bytes_max", code: "too_large" }
    }

    fn stage(&self) -> Result<StagedFile, TaskStoreError> {
        Ok(self.store.staging.stage()?)
    }

    fn write(&self, staged: &mut StagedFile, bytes: &[u8]) -> Result<(), TaskStoreError> {
        Ok(staged.write(bytes)?)
    }

    fn accept(&self, new: &NewTask, to: String, source: StagedFile) -> Result<u64, TaskStoreError> {
        Ok(self.store.accept(new, to, source.finish()?)?)
    }

    fn read(&self, tenant: &Tenant, id: &TaskId) -> Result<Option<StoredVideo>, TaskStoreError> {
        Ok(self.store.video(id).filter(|video| video.task.tenant() == *tenant))
    }

    async fn attempt(
        &self,
        task: &ActiveTask<Arc<VideoProgress>>,
    ) -> Result<(VideoOutcome, ()), AttemptError> {
        let video = self.store.video(&task.id).ok_or_else(|| AttemptError::damaged(&task.id))?;
        match self.convert(task, &video.task.to).await {
            Ok(outcome) => Ok((outcome, ())),
            Err(error) => Err(attempt_error(&task.id, &error)),
        }
    }

    fn failure(code: &str, message: &str) -> VideoOutcome {
        VideoOutcome::failed(code, message)
    }

    fn finish(
        &self,
        id: &TaskId,
        outcome: &VideoOutcome,
        _: Option<&()>,
    ) -> Result<VideoOutcome, TaskStoreError> {
        self.store.finish(id, outcome)?;
        match outcome {
            VideoOutcome::Done { frames, video, .. } => {
                tracing::debug!(video = %id, frames, bytes = video.bytes, "video converted");
            }
            VideoOutcome::Failed { code, message } => {
                tracing::debug!(video = %id, code, "video not converted: {message}");
            }
        }
        Ok(outcome.clone())
    }

    /// Nothing of the video stays.
    fn abandon(&self, id: &TaskId) {
        self.store.forget_unfinished(id);
    }

    fn kept_input(&self, id: &TaskId, limits: LimitsChoice) -> Result<(String, Slice), RetryError> {
        if limits != LimitsChoice::default() {
            return Err(RetryError::FixedLimits(Self::NAME));
        }
        let video = self.store.video(id).ok_or(RetryError::NoSuchTask(*id))?;
        Ok((video.task.to, Slice::from_file(self.store.source(id), u64::MAX)?))
    }

    fn held_bytes(&self) -> u64 {
        self.store.held_bytes()
    }
}

impl ListedKind for VideoKind {
    fn ended(&self, tenant: &Tenant, before: u64, max: usize) -> Vec<(u64, TaskId)> {
        self.store.ended(tenant, before, max)
    }

    fn workload(_: &VideoTask) -> Workload {
        Workload::Stored(VIDEO.digest())
    }

    fn end(outcome: &VideoOutcome) -> ListedEnd<'_> {
        match outcome {
            VideoOutcome::Done { video, notes, .. } => {
                ListedEnd::Files { output_bytes: video.bytes, log: notes }
            }
            VideoOutcome::Failed { code, message } => ListedEnd::Failed { code, message },
        }
    }

    fn open(
        &self,
        id: &TaskId,
        outcome: &VideoOutcome,
        which: TaskFile,
    ) -> Option<Result<ImmutableContent, HttpProblem>> {
        let VideoOutcome::Done { video, proof, .. } = outcome else { return None };
        let blob = if which == TaskFile::Output { video } else { proof };
        let file = self.store.open_file(id, which).map_err(|error| of_storage("store", &error));
        Some(file.map(|file| {
            let bytes = ContentLocation::File { file, bytes: blob.bytes };
            let head = bytes.first(HEAD_BYTES).unwrap_or_default();
            let media_type = media_type(&head).unwrap_or(BYTES);
            ImmutableContent { media_type, digest: blob.blake3, bytes }
        }))
    }
}

/// Tells a failure of the host from one of the video.
fn attempt_error(id: &TaskId, error: &anyhow::Error) -> AttemptError {
    if let Some(VideoTooLarge(max)) = error.downcast_ref() {
        let message = format!(
            "the new video has more than the {max} bytes that `videos.finished_bytes_max` in \
            config.toml allows; ask for a smaller one, or for a lower quality"
        );
        return AttemptError::of_task("film_too_large", message);
    }
    if let Some(error) = error.downcast_ref() {
        return AttemptError::of_run(id, error);
    }
    let is_of_host = error.chain().any(|cause| {
        cause.is::<io::Error>()
            || cause.is::<StorageError>()
            || cause.is::<BatchError>()
            || cause.is::<Failure>()
    });
    match is_of_host {
        true => AttemptError::of_host("store", format!("{error:#}")),
        false => AttemptError::of_task("guest_failed", format!("{error:#}")),
    }
}
