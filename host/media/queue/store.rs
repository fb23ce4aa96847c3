//! Videos that clients have sent, and the new ones until their clients remove them. Each has a
//! directory with the name of its id:
//!
//! | name     | content                                                      |
//! |----------|--------------------------------------------------------------|
//! | `source` | the uploaded video, until it is converted; kept for a retry  |
//! | `task`   | `VideoTask`. Without this file, the video was not accepted   |
//! | `parts/` | finished segments, until the video is converted              |
//! | `film`   | the output                                                   |
//! | `proof`  | its proof                                                    |
//! | `ending` | `VideoOutcome`. Without this file, the video is not finished |
//!
//! `staged/` beside them has videos that are being sent.

use std::collections::HashMap;
use std::fs::{self, File, OpenOptions};
use std::io::{self, BufWriter, Write as _};
use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use serde::de::DeserializeOwned;

use super::settings::Settings;
use super::task::{VideoOutcome, VideoTask};
use crate::video::converter::ConcatenatedVideo;
use compute_base::digest::Digest;
use compute_base::private_file;
use compute_base::storage::{
    Evicted, Retention, StagingDirectory, StorageError, WrittenFile, decode, encode, entries,
    if_exists,
};
use compute_base::tenant::Tenant;
use compute_proof::Blob;
use compute_slices::queue::{KEPT_INPUT_SHARE, NewTask, TaskId, TaskInfo, WaitingTask};
use compute_slices::runs::TaskFile;

/// Beginning of the name of a directory that is being deleted.
const REMOVED: &str = "removed-";

/// Longest record, with some margin for later versions.
const RECORD_BYTES_MAX: u64 = 64 << 10;

pub struct VideoStore {
    directory: PathBuf,
    pub staging: StagingDirectory,
    pub settings: Settings,
    index: Mutex<VideoIndex>,
}

pub type StoredVideo = TaskInfo<VideoTask, VideoOutcome>;

/// The records of all videos.
#[derive(Default)]
struct VideoIndex {
    videos: HashMap<TaskId, StoredVideo>,
    ended: Retention<Tenant, TaskId>,
    last_number: u64,
}

impl VideoStore {
    /// Opens the store, and returns its unfinished videos in the order of their acceptance. No
    /// other process may have it open.
    pub fn open(
        directory: PathBuf,
        settings: Settings,
    ) -> Result<(Self, Vec<WaitingTask>), StorageError> {
        let staging = StagingDirectory::new(directory.clone());
        staging.remove_leftovers()?;
        let store = Self { directory, staging, settings, index: Mutex::default() };
        let mut waiting = Vec::new();
        for entry in entries(&store.directory)? {
            let path = entry.map_err(StorageError::at(&store.directory))?.path();
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            if let Ok(id) = name.parse::<TaskId>() {
                waiting.extend(store.read(id)?);
            } else if name.starts_with(REMOVED) {
                fs::remove_dir_all(&path).map_err(StorageError::at(&path))?;
            }
        }
        store.evict_over_quota();
        waiting.sort_by_key(|video| video.number);
        Ok((store, waiting))
    }

    /// Adds a video to the index, and returns it if it is unfinished. Removes what a killed process
    /// has left of one that was not accepted, or has ended.
    fn read(&self, id: TaskId) -> Result<Option<WaitingTask>, StorageError> {
        let directory = self.directory_of(&id);
        let Some(task) = record::<VideoTask>(&directory.join("task"))? else {
            self.delete(&id)?;
            return Ok(None);
        };
        let waiting =
            WaitingTask { number: task.number, tenant: task.tenant(), id, bytes: task.bytes };
        self.index.lock().add(id, task);
        let Some(outcome) = record(&directory.join("ending"))? else { return Ok(Some(waiting)) };
        self.end(&id, outcome);
        Ok(None)
    }

    /// Returns the number of a new video when it is on disk, together with its options `to`.
    pub fn accept(
        &self,
        NewTask { id, tenant, accepted_ms }: &NewTask,
        to: String,
        source: WrittenFile,
    ) -> Result<u64, StorageError> {
        let number = self.index.lock().next_number();
        let token = tenant.token().map(str::to_owned);
        let task =
            VideoTask { number, token, to, bytes: source.bytes(), accepted_ms: *accepted_ms };
        let directory = self.directory_of(id);
        let write = || {
            private_file::make_directory(&directory).map_err(StorageError::at(&directory))?;
            source.rename_durably(&self.source(id))?;
            let path = directory.join("task");
            private_file::create(&path, &encode(&task)).map_err(StorageError::at(&path))
        };
        write().inspect_err(|_| drop(self.delete(id)))?;
        self.index.lock().add(*id, task);
        Ok(number)
    }

    pub fn video(&self, id: &TaskId) -> Option<StoredVideo> {
        self.index.lock().videos.get(id).cloned()
    }

    /// Returns the ids of the videos of `tenant` with numbers below `before`, the newest first.
    pub fn ids(&self, tenant: &Tenant, before: u64) -> Vec<TaskId> {
        let index = self.index.lock();
        let is_wanted = |task: &VideoTask| task.number < before && task.tenant() == *tenant;
        let mut own: Vec<_> = index.videos.iter().filter(|(_, it)| is_wanted(&it.task)).collect();
        own.sort_unstable_by_key(|(_, video)| std::cmp::Reverse(video.task.number));
        own.into_iter().map(|(id, _)| *id).collect()
    }

    /// Returns the numbers and ids of up to `max` such videos that have ended.
    pub fn ended(&self, tenant: &Tenant, before: u64, max: usize) -> Vec<(u64, TaskId)> {
        let index = self.index.lock();
        let ended = index.ended.newest_first(tenant, before);
        ended.map(|(number, id)| (number, *id)).take(max).collect()
    }

    /// Returns the bytes of the videos that have ended.
    pub fn held_bytes(&self) -> u64 {
        self.index.lock().ended.all().bytes
    }

    pub fn source(&self, id: &TaskId) -> PathBuf {
        self.directory_of(id).join("source")
    }

    /// Returns the directory for finished segments.
    pub fn segments(&self, id: &TaskId) -> PathBuf {
        self.directory_of(id).join("parts")
    }

    /// Returns when the new video and its proof are on disk.
    pub fn write(&self, id: &TaskId, concatenated: &ConcatenatedVideo) -> io::Result<(Blob, Blob)> {
        let path = self.path(id, TaskFile::Output);
        let options = &mut OpenOptions::new();
        let file = private_file::open(&path, options.write(true).create(true).truncate(true))?;
        let mut to = BufWriter::new(file);
        let (blake3, bytes) = concatenated.write(&mut to)?;
        to.flush()?;
        to.get_ref().sync_all()?;
        let proof = concatenated.proof()?.to_bytes()?;
        private_file::replace(&self.path(id, TaskFile::Proof), &proof)?;
        let proof = Blob { blake3: Digest::of(&proof), bytes: proof.len() as u64 };
        Ok((Blob { blake3, bytes }, proof))
    }

    /// Returns when the end is on disk. Deletes a video that was forgotten instead.
    pub fn finish(&self, id: &TaskId, outcome: &VideoOutcome) -> Result<(), StorageError> {
        if self.video(id).is_some() {
            let path = self.directory_of(id).join("ending");
            private_file::replace(&path, &encode(outcome)).map_err(StorageError::at(&path))?;
        }
        if !self.end(id, outcome.clone()) {
            return self.delete(id);
        }
        self.evict_over_quota();
        Ok(())
    }

    /// Publishes an outcome that is on disk, and returns whether the video is known. Deletes what
    /// only a conversion needs. A failed video keeps its source, unless that is too long.
    fn end(&self, id: &TaskId, outcome: VideoOutcome) -> bool {
        let Some(VideoTask { bytes, .. }) = self.video(id).map(|video| video.task) else {
            return false;
        };
        let has_failed = matches!(outcome, VideoOutcome::Failed { .. });
        let keeps_input = has_failed
            && bytes <= self.settings.finished_bytes_max / KEPT_INPUT_SHARE
            && self.source(id).exists();
        // The next start tries again what fails here.
        let _ = fs::remove_dir_all(self.segments(id));
        if !keeps_input {
            let _ = fs::remove_file(self.source(id));
        }
        if has_failed {
            let _ = fs::remove_file(self.path(id, TaskFile::Output));
            let _ = fs::remove_file(self.path(id, TaskFile::Proof));
        }
        let VideoIndex { videos, ended, .. } = &mut *self.index.lock();
        let Some(video) = videos.get_mut(id) else { return false };
        let held_bytes = if keeps_input { bytes } else { outcome.bytes() };
        ended.add(&video.task.tenant(), video.task.number, *id, held_bytes);
        video.ending = Some(outcome);
        video.keeps_input = keeps_input;
        true
    }

    fn evict_over_quota(&self) {
        let Settings { finished_max, finished_bytes_max, .. } = self.settings;
        loop {
            let mut index = self.index.lock();
            let Some(victim) = index.ended.next_victim(finished_max, finished_bytes_max) else {
                return;
            };
            index.remove(&victim.entry);
            drop(index);
            if let Err(error) = self.delete(&victim.entry) {
                tracing::warn!(video = %victim.entry, "cannot delete a video: {error}");
            }
        }
    }

    /// Removes a video from the index if it has not ended. Its end then deletes its files.
    pub fn forget_unfinished(&self, id: &TaskId) {
        let mut index = self.index.lock();
        if index.videos.get(id).is_some_and(|video| video.ending.is_none()) {
            index.remove(id);
        }
    }

    /// Deletes all of a video that nothing converts.
    pub fn remove(&self, id: &TaskId) -> Result<(), StorageError> {
        self.index.lock().remove(id);
        self.delete(id)
    }

    pub fn open_file(&self, id: &TaskId, file: TaskFile) -> Result<File, StorageError> {
        let path = self.path(id, file);
        File::open(&path).map_err(StorageError::at(&path))
    }

    fn delete(&self, id: &TaskId) -> Result<(), StorageError> {
        let removed = self.directory.join(format!("{REMOVED}{id}"));
        let renamed = if_exists(fs::rename(self.directory_of(id), &removed))
            .and_then(|found| found.map_or(Ok(()), |()| fs::remove_dir_all(&removed)));
        renamed.map_err(StorageError::at(&removed))
    }

    fn directory_of(&self, id: &TaskId) -> PathBuf {
        self.directory.join(id.to_string())
    }

    fn path(&self, id: &TaskId, file: TaskFile) -> PathBuf {
        self.directory_of(id).join(match file {
            TaskFile::Output => "film",
            TaskFile::Proof => "proof",
        })
    }
}

impl VideoIndex {
    const fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    fn add(&mut self, id: TaskId, task: VideoTask) {
        self.last_number = self.last_number.max(task.number);
        let VideoTask { bytes: input_bytes, accepted_ms, .. } = task;
        let video = TaskInfo { task, input_bytes, accepted_ms, ending: None, keeps_input: false };
        self.videos.insert(id, video);
    }

    fn remove(&mut self, id: &TaskId) {
        if let Some(TaskInfo { task, .. }) = self.videos.remove(id) {
            self.ended.remove(&task.tenant(), task.number, Evicted::Entry);
        }
    }
}

/// Reads a record; `None` if there is none.
fn record<T: DeserializeOwned>(path: &Path) -> Result<Option<T>, StorageError> {
    let bytes = if_exists(private_file::read(path, RECORD_BYTES_MAX));
    let bytes = bytes.map_err(StorageError::at(path))?;
    let decoded = bytes.map(|bytes| decode(&bytes)).transpose();
    decoded.map_err(|error| {
        let cause = format!("{error}; delete its directory to do without this video");
        StorageError::at(path)(io::Error::other(cause))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The source of a failed video is kept up to 7 bytes.
    fn open(directory: &Path) -> (VideoStore, Vec<WaitingTask>) {
        let settings = Settings { finished_bytes_max: 7 * KEPT_INPUT_SHARE, ..Settings::default() };
        VideoStore::open(directory.join("videos"), settings).unwrap()
    }

    fn accept(store: &VideoStore, number: u8, source: &[u8]) -> TaskId {
        let id = TaskId::from_bytes([number; 16]);
        let mut staged = store.staging.stage().unwrap();
        staged.write(source).unwrap();
        let new = NewTask { id, tenant: Tenant::OWNER, accepted_ms: 0 };
        store.accept(&new, "webm".to_owned(), staged.finish().unwrap()).unwrap();
        id
    }

    #[test]
    fn a_killed_process_leaves_whole_videos_or_nothing() {
        let top = tempfile::tempdir().unwrap();
        let (store, _) = open(top.path());
        let [first, second, unaccepted, kept] =
            [2, 1, 3, 4].map(|it| accept(&store, it, b"a video"));
        let long = accept(&store, 5, b"a long video");
        fs::remove_file(store.directory_of(&unaccepted).join("task")).unwrap();
        for id in [kept, long] {
            store.finish(&id, &VideoOutcome::failed("guest_failed", "no video")).unwrap();
        }
        let video = store.path(&long, TaskFile::Output);
        for left in [&store.source(&long), &video] {
            fs::write(left, "left").unwrap();
        }
        fs::create_dir(top.path().join("videos").join(format!("{REMOVED}x"))).unwrap();
        std::mem::forget(store.staging.stage().unwrap());

        let (store, waiting) = open(top.path());
        assert_eq!(waiting.iter().map(|video| video.id).collect::<Vec<_>>(), [first, second]);
        assert_eq!(fs::read(store.source(&kept)).unwrap(), b"a video");
        assert_eq!([kept, long].map(|id| store.video(&id).unwrap().keeps_input), [true, false]);
        assert!(!store.source(&long).exists() && !video.exists());
        assert_eq!(store.held_bytes(), 7);
        assert_eq!(entries(&store.directory).unwrap().count(), 5, "four videos and `staged`");
        store.remove(&first).unwrap();
        store.remove(&first).unwrap();
        assert_eq!(open(top.path()).1.len(), 1);
    }
}
