//! Conversion of a video, until its end is on disk.

use std::ffi::OsStr;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use anyhow::ensure;

use super::progress::VideoProgress;
use super::steps::{NodeSteps, is_transient};
use super::task::{VideoOutcome, VideoTask};
use super::{VideoQueue, VideoState, tenant_of};
use crate::video::converter::{VideoConverter, VideoEvent, VideoOrder, VideoTooLarge};
use compute_base::blocking::blocking;
use compute_market::within;
use compute_slices::runner::RunError;
use compute_slices::tasks::{TaskId, TaskOutcome, retry};

impl VideoQueue {
    /// Converts a video on a task of its own, unless that has begun.
    pub(super) fn start(self: &Arc<Self>, id: TaskId) {
        let mut state = self.state.lock();
        let Some(video) = state.videos.get_mut(&id) else { return };
        if let VideoState::Live(live) = &mut video.state
            && live.conversion.is_none()
        {
            let (task, progress) = (video.task.clone(), live.progress.clone());
            live.conversion = Some(tokio::spawn(self.clone().run(id, task, progress)));
        }
    }

    async fn run(self: Arc<Self>, id: TaskId, task: Arc<VideoTask>, progress: Arc<VideoProgress>) {
        let outcome = self.outcome(id, &task, &progress).await;
        let mut tries = 0;
        loop {
            let (queue, stored) = (self.clone(), outcome.clone());
            match blocking(move || queue.store.finish(&id, &stored)).await {
                Ok(Ok(())) => break,
                // The node stops, and the next start goes on.
                Err(_) => return,
                // The end must not be reported before it is on disk.
                Ok(Err(error)) => {
                    tracing::error!(video = %id, "cannot record that the video ended; retrying: \
                    {error}");
                }
            }
            tries += 1;
            tokio::time::sleep(retry::delay(tries)).await;
        }
        match &outcome {
            VideoOutcome::Done { frames, video, .. } => {
                tracing::debug!(video = %id, frames, bytes = video.bytes, "video converted");
            }
            VideoOutcome::Failed { code, message } => {
                tracing::debug!(video = %id, code, "video not converted: {message}");
            }
        }
        for evicted in self.end(&id, outcome) {
            if let Err(error) = self.delete(evicted).await {
                tracing::warn!(video = %evicted, "cannot delete a video: {error}");
            }
        }
    }

    /// Converts a video, with some attempts if the host fails.
    async fn outcome(
        &self,
        id: TaskId,
        task: &VideoTask,
        progress: &VideoProgress,
    ) -> VideoOutcome {
        let mut attempts = 0;
        loop {
            let converted = match self.permits.acquire(&tenant_of(task)).await {
                Ok(_permit) => {
                    progress.begin();
                    let (market, tenant) = (self.runner.market(), tenant_of(task));
                    let order = market.and_then(|market| market.resume(&tenant, id.to_string()));
                    within(order, self.convert(id, task, progress)).await
                }
                Err(full) => Err(full.into()),
            };
            let error = match converted {
                Ok(outcome) => return outcome,
                Err(error) => error,
            };
            attempts += 1;
            if matches!(error.downcast_ref(), Some(RunError::Payment(_))) {
                // The video waits for a deposit as long as it takes.
                attempts = attempts.min(retry::STORE_ATTEMPTS);
            }
            if !is_transient(&error) || attempts >= retry::ATTEMPTS_MAX {
                return failed(&id, &error);
            }
            tracing::warn!(video = %id, "the conversion is tried again: {error:#}");
            progress.pause();
            tokio::time::sleep(retry::delay(attempts)).await;
        }
    }

    async fn convert(
        &self,
        id: TaskId,
        task: &VideoTask,
        progress: &VideoProgress,
    ) -> anyhow::Result<VideoOutcome> {
        let (runner, defaults) = (self.runner.clone(), self.defaults.clone());
        let steps = NodeSteps { runner, defaults, tenant: tenant_of(task) };
        let (source, segments) = (self.store.source(&id), self.store.segments(&id));
        let bytes_max = self.settings.finished_bytes_max;
        let order = VideoOrder {
            source: &source,
            to: &task.to,
            directory: &segments,
            name: OsStr::new(""),
            uses_segments: true,
            bytes_max,
        };
        let report = |event| {
            progress.report(event);
            match event {
                VideoEvent::Finished { frames, was_there: false } => {
                    self.frames.fetch_add(frames, Ordering::Relaxed);
                }
                VideoEvent::Stored { bytes } => self.state.lock().count_segments(&id, bytes),
                _ => {}
            }
        };
        let mut concatenated =
            VideoConverter::new(steps, self.segments_ahead).convert(order, &report).await?;
        let (frames, notes) = (concatenated.frames, std::mem::take(&mut concatenated.notes));
        let (video, proof) = tokio::task::block_in_place(|| self.store.write(&id, &concatenated))?;
        let outcome = VideoOutcome::done(frames, video, proof, notes.into_iter());
        ensure!(outcome.bytes() <= bytes_max, VideoTooLarge(bytes_max));
        Ok(outcome)
    }
}

/// Returns the outcome after the last attempt. The message does not reveal the host's files to the
/// client.
fn failed(id: &TaskId, error: &anyhow::Error) -> VideoOutcome {
    if let Some(VideoTooLarge(max)) = error.downcast_ref() {
        let message = format!(
            "the new video has more than the {max} bytes that `videos.finished_bytes_max` in \
            config.toml allows; ask for a smaller one, or for a lower quality"
        );
        return VideoOutcome::failed("film_too_large", &message);
    }
    match error.downcast_ref::<RunError>().map(|error| retry::ending(id, error)) {
        Some(TaskOutcome::Failed { code, message }) => VideoOutcome::failed(&code, &message),
        _ if is_transient(error) => {
            tracing::error!(video = %id, "a video is not converted: {error:#}");
            let message = "the node could not convert this video; send it again later";
            VideoOutcome::failed("store", message)
        }
        _ => VideoOutcome::failed("guest_failed", &format!("{error:#}")),
    }
}
