//! Conversion of a film, until its end is on disk.

use std::ffi::OsStr;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use anyhow::ensure;

use super::{FilmQueue, FilmState, tenant_of};
use crate::progress::FilmProgress;
use crate::steps::{NodeSteps, is_transient};
use crate::task::{FilmEnding, FilmTask};
use crate::workshop::{FilmEvent, FilmOrder, FilmTooLarge, Workshop};
use compute_base::blocking::blocking;
use compute_slices::runner::RunError;
use compute_slices::tasks::{TaskId, TaskOutcome, retry};

impl FilmQueue {
    /// Converts a film on a task of its own, unless that has begun.
    pub(super) fn start(self: &Arc<Self>, id: TaskId) {
        let mut state = self.state.lock();
        let Some(film) = state.films.get_mut(&id) else { return };
        if let FilmState::Live(live) = &mut film.state
            && live.conversion.is_none()
        {
            let (task, progress) = (film.task.clone(), live.progress.clone());
            live.conversion = Some(tokio::spawn(self.clone().run(id, task, progress)));
        }
    }

    async fn run(self: Arc<Self>, id: TaskId, task: Arc<FilmTask>, progress: Arc<FilmProgress>) {
        let ending = self.ending(id, &task, &progress).await;
        let mut tries = 0;
        loop {
            let (queue, stored) = (self.clone(), ending.clone());
            match blocking(move || queue.store.finish(&id, &stored)).await {
                Ok(Ok(())) => break,
                // The node stops, and the next start goes on.
                Err(_) => return,
                // The end must not be reported before it is on disk.
                Ok(Err(error)) => {
                    tracing::error!(film = %id, "cannot record that the film ended; retrying: \
                    {error}");
                }
            }
            tries += 1;
            tokio::time::sleep(retry::delay(tries)).await;
        }
        match &ending {
            FilmEnding::Done { frames, film, .. } => {
                tracing::debug!(film = %id, frames, bytes = film.bytes, "film converted");
            }
            FilmEnding::Failed { code, message } => {
                tracing::debug!(film = %id, code, "film not converted: {message}");
            }
        }
        for evicted in self.end(&id, ending) {
            if let Err(error) = self.delete(evicted).await {
                tracing::warn!(film = %evicted, "cannot delete a film: {error}");
            }
        }
    }

    /// Converts a film, with some attempts if the host fails.
    async fn ending(&self, id: TaskId, task: &FilmTask, progress: &FilmProgress) -> FilmEnding {
        let mut attempts = 0;
        loop {
            let converted = match self.permits.acquire(&tenant_of(task)).await {
                Ok(_permit) => {
                    progress.begin();
                    self.convert(id, task, progress).await
                }
                Err(full) => Err(full.into()),
            };
            let error = match converted {
                Ok(ending) => return ending,
                Err(error) => error,
            };
            attempts += 1;
            if !is_transient(&error) || attempts >= retry::ATTEMPTS_MAX {
                return failed(&id, &error);
            }
            tracing::warn!(film = %id, "the conversion is tried again: {error:#}");
            progress.pause();
            tokio::time::sleep(retry::delay(attempts)).await;
        }
    }

    async fn convert(
        &self,
        id: TaskId,
        task: &FilmTask,
        progress: &FilmProgress,
    ) -> anyhow::Result<FilmEnding> {
        let (runner, defaults) = (self.runner.clone(), self.defaults.clone());
        let steps = NodeSteps { runner, defaults, tenant: tenant_of(task) };
        let (source, parts) = (self.store.source(&id), self.store.parts(&id));
        let bytes_max = self.settings.finished_bytes_max;
        let order = FilmOrder {
            source: &source,
            to: &task.to,
            directory: &parts,
            name: OsStr::new(""),
            uses_parts: true,
            bytes_max,
        };
        let report = |event| {
            progress.report(event);
            match event {
                FilmEvent::Finished { frames, was_there: false } => {
                    self.frames.fetch_add(frames, Ordering::Relaxed);
                }
                FilmEvent::Stored { bytes } => self.state.lock().count_parts(&id, bytes),
                _ => {}
            }
        };
        let mut joined = Workshop::new(steps, self.parts_ahead).convert(order, &report).await?;
        let (frames, notes) = (joined.frames, std::mem::take(&mut joined.notes));
        let (film, proof) = tokio::task::block_in_place(|| self.store.write(&id, &joined))?;
        let ending = FilmEnding::done(frames, film, proof, notes.into_iter());
        ensure!(ending.bytes() <= bytes_max, FilmTooLarge(bytes_max));
        Ok(ending)
    }
}

/// Returns the ending after the last attempt. The message does not reveal the host's files to the
/// client.
fn failed(id: &TaskId, error: &anyhow::Error) -> FilmEnding {
    if let Some(FilmTooLarge(max)) = error.downcast_ref() {
        let message = format!(
            "the new film has more than the {max} bytes that `films.finished_bytes_max` in \
            config.toml allows; ask for a smaller one, or for a lower quality"
        );
        return FilmEnding::failed("film_too_large", &message);
    }
    match error.downcast_ref::<RunError>().map(|error| retry::ending(id, error)) {
        Some(TaskOutcome::Failed { code, message }) => FilmEnding::failed(&code, &message),
        _ if is_transient(error) => {
            tracing::error!(film = %id, "a film is not converted: {error:#}");
            let message = "the node could not convert this film; send it again later";
            FilmEnding::failed("store", message)
        }
        _ => FilmEnding::failed("guest_failed", &format!("{error:#}")),
    }
}
