//! Videos that clients have sent, and the new ones until their clients remove them. Each has a
//! directory with the name of its id:
//!
//! | name     | content                                                      |
//! |----------|--------------------------------------------------------------|
//! | `source` | the uploaded video, until it is converted                    |
//! | `task`   | `VideoTask`. Without this file, the video was not accepted   |
//! | `parts/` | finished segments, until the video is converted              |
//! | `film`   | the output                                                   |
//! | `proof`  | its proof                                                    |
//! | `ending` | `VideoOutcome`. Without this file, the video is not finished |
//!
//! `staged/` beside them has videos that are being sent.

use std::fs::{self, File, OpenOptions};
use std::io::{self, BufWriter, Write as _};
use std::path::{Path, PathBuf};

use serde::de::DeserializeOwned;

use super::task::{VideoOutcome, VideoTask};
use crate::video::converter::ConcatenatedVideo;
use compute_base::digest::Digest;
use compute_base::private_file;
use compute_base::storage::{
    Reserve, StagedFile, StagingDirectory, StorageError, WrittenFile, decode, encode, entries,
    if_exists,
};
use compute_proof::Blob;
use compute_slices::tasks::TaskId;

/// Beginning of the name of a directory that is being deleted.
const REMOVED: &str = "removed-";

/// Longest record, with some margin for later versions.
const RECORD_BYTES_MAX: u64 = 64 << 10;

pub struct VideoStore {
    directory: PathBuf,
    staging: StagingDirectory,
}

/// A video that was accepted, and how it has ended.
pub struct StoredVideo {
    pub id: TaskId,
    pub task: VideoTask,
    pub outcome: Option<VideoOutcome>,
}

/// A file that a client can fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VideoFile {
    Video,
    Proof,
}

impl VideoStore {
    /// Opens the store, and returns its videos in the order of their acceptance. No other process
    /// may have it open. New videos leave `reserve` free.
    pub fn open(
        directory: PathBuf,
        reserve: Reserve,
    ) -> Result<(Self, Vec<StoredVideo>), StorageError> {
        let staging = StagingDirectory::new(directory.clone());
        staging.set_reserve(reserve);
        staging.remove_leftovers()?;
        let store = Self { directory, staging };
        let mut videos = Vec::new();
        for entry in entries(&store.directory)? {
            let path = entry.map_err(StorageError::at(&store.directory))?.path();
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            if let Ok(id) = name.parse::<TaskId>() {
                videos.extend(store.read(id)?);
            } else if name.starts_with(REMOVED) {
                fs::remove_dir_all(&path).map_err(StorageError::at(&path))?;
            }
        }
        videos.sort_by_key(|video| video.task.number);
        Ok((store, videos))
    }

    /// Reads a video. Removes what a killed process has left of one that was not accepted, or is
    /// converted.
    fn read(&self, id: TaskId) -> Result<Option<StoredVideo>, StorageError> {
        let directory = self.directory_of(&id);
        let Some(task) = record(&directory.join("task"))? else {
            self.remove(&id)?;
            return Ok(None);
        };
        let outcome = record(&directory.join("ending"))?;
        if let Some(outcome) = &outcome {
            remove_rest(&directory, outcome);
        }
        Ok(Some(StoredVideo { id, task, outcome }))
    }

    /// Begins to write a video that a client sends.
    pub fn stage(&self) -> Result<StagedFile, StorageError> {
        self.staging.stage()
    }

    /// Returns when the video is on disk, together with what its client wants.
    pub fn accept(
        &self,
        id: &TaskId,
        source: WrittenFile,
        task: &VideoTask,
    ) -> Result<(), StorageError> {
        let directory = self.directory_of(id);
        let write = || {
            private_file::make_directory(&directory).map_err(StorageError::at(&directory))?;
            source.rename_durably(&self.source(id))?;
            let path = directory.join("task");
            private_file::create(&path, &encode(task)).map_err(StorageError::at(&path))
        };
        write().inspect_err(|_| drop(self.remove(id)))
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
        let path = self.path(id, VideoFile::Video);
        let options = &mut OpenOptions::new();
        let file = private_file::open(&path, options.write(true).create(true).truncate(true))?;
        let mut to = BufWriter::new(file);
        let (blake3, bytes) = concatenated.write(&mut to)?;
        to.flush()?;
        to.get_ref().sync_all()?;
        let proof = concatenated.proof()?.to_bytes()?;
        private_file::replace(&self.path(id, VideoFile::Proof), &proof)?;
        let proof = Blob { blake3: Digest::of(&proof), bytes: proof.len() as u64 };
        Ok((Blob { blake3, bytes }, proof))
    }

    /// Returns when the end is on disk. The video that was sent is deleted then, and so are its
    /// segments.
    pub fn finish(&self, id: &TaskId, outcome: &VideoOutcome) -> Result<(), StorageError> {
        let directory = self.directory_of(id);
        let path = directory.join("ending");
        private_file::replace(&path, &encode(outcome)).map_err(StorageError::at(&path))?;
        remove_rest(&directory, outcome);
        Ok(())
    }

    pub fn open_file(&self, id: &TaskId, file: VideoFile) -> Result<File, StorageError> {
        let path = self.path(id, file);
        File::open(&path).map_err(StorageError::at(&path))
    }

    /// Deletes all of a video.
    pub fn remove(&self, id: &TaskId) -> Result<(), StorageError> {
        let removed = self.directory.join(format!("{REMOVED}{id}"));
        let renamed = if_exists(fs::rename(self.directory_of(id), &removed))
            .and_then(|found| found.map_or(Ok(()), |()| fs::remove_dir_all(&removed)));
        renamed.map_err(StorageError::at(&removed))
    }

    fn directory_of(&self, id: &TaskId) -> PathBuf {
        self.directory.join(id.to_string())
    }

    fn path(&self, id: &TaskId, file: VideoFile) -> PathBuf {
        self.directory_of(id).join(match file {
            VideoFile::Video => "film",
            VideoFile::Proof => "proof",
        })
    }
}

/// Deletes what only a conversion needs, and a new video that is too large. The next start tries
/// again what fails here.
fn remove_rest(directory: &Path, outcome: &VideoOutcome) {
    let _ = fs::remove_dir_all(directory.join("parts"));
    let made: &[&str] = match outcome {
        VideoOutcome::Done { .. } => &[],
        VideoOutcome::Failed { .. } => &["film", "proof"],
    };
    for name in ["source"].iter().chain(made) {
        let _ = fs::remove_file(directory.join(name));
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

    fn open(directory: &Path) -> (VideoStore, Vec<StoredVideo>) {
        VideoStore::open(directory.join("videos"), Reserve::new(Vec::new(), 0)).unwrap()
    }

    fn accept(store: &VideoStore, number: u64) -> TaskId {
        let id = TaskId::from_bytes([number as u8; 16]);
        let mut staged = store.stage().unwrap();
        staged.write(b"a video").unwrap();
        let task =
            VideoTask { number, token: None, to: "webm".to_owned(), bytes: 6, accepted_ms: number };
        store.accept(&id, staged.finish().unwrap(), &task).unwrap();
        id
    }

    /// Each `return` stands for a kill.
    #[test]
    fn a_killed_process_leaves_whole_videos_or_nothing() {
        let top = tempfile::tempdir().unwrap();
        let (store, _) = open(top.path());
        let [second, first, unaccepted, ended] = [2, 1, 3, 4].map(|number| accept(&store, number));
        fs::remove_file(store.directory_of(&unaccepted).join("task")).unwrap();
        let failed = VideoOutcome::failed("guest_failed", "no video");
        store.finish(&ended, &failed).unwrap();
        let video = store.path(&ended, VideoFile::Video);
        for left in [&store.source(&ended), &video] {
            fs::write(left, "left").unwrap();
        }
        fs::create_dir(top.path().join("videos").join(format!("{REMOVED}x"))).unwrap();
        let unfinished = store.stage().unwrap();
        std::mem::forget(unfinished);

        let (store, videos) = open(top.path());
        let found: Vec<(TaskId, bool)> =
            videos.iter().map(|video| (video.id, video.outcome.is_some())).collect();
        assert_eq!(found, [(first, false), (second, false), (ended, true)]);
        assert_eq!(fs::read(store.source(&first)).unwrap(), b"a video");
        assert!(!store.source(&ended).exists() && !video.exists());
        assert_eq!(entries(&store.directory).unwrap().count(), 4, "three videos and `staged`");
        store.remove(&first).unwrap();
        store.remove(&first).unwrap();
        assert_eq!(open(top.path()).1.len(), 2);
    }
}
