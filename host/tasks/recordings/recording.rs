//! `Recording`: the calls of one name, in a folder.
//!
//! | file | content |
//! |---|---|
//! | `recording.json` | the version, the stored name, and the number of calls to keep |
//! | `left-out` | a hole, whose length counts the calls that were too large |
//! | `calls/N` | a [`RecordedCall`] as JSON; a later one has a higher number |
//! | `parts/DIGEST` | an input, arguments, variables or an asset of at least one call |

use std::collections::{BTreeMap, HashMap};
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use compute_base::digest::Digest;
use compute_base::storage::if_exists;
use compute_base::{file_lock, private_file};
use compute_jobs::job::{OpenSlice, RunRequest};
use compute_jobs::modules::ModuleName;
use compute_proof::Blob;
use compute_sandbox::Input as _;
use compute_sandbox::digest::HashThreads;
use serde::{Deserialize, Serialize};

use super::call::{EndedCall, RecordedCall};
use super::operations::{CallSummary, RecordingBody};

const VERSION: u32 = 1;
const SETTINGS: &str = "recording.json";
const LEFT_OUT: &str = "left-out";

/// Each file counts as whole blocks of this size.
const BLOCK_BYTES: u64 = 4 << 10;

/// Longest settings or call: the names and digests of all assets of a job.
const RECORD_BYTES_MAX: u64 = 1 << 20;

/// Bytes of an input that are copied at a time.
const COPIED_BYTES: u64 = 256 << 10;

#[derive(Serialize, Deserialize)]
struct RecordingSettings {
    version: u32,
    name: ModuleName,
    last: usize,
}

pub struct Recording {
    folder: PathBuf,
    settings: RecordingSettings,
    /// The calls that have failed, and those that have succeeded, by their numbers.
    calls: [BTreeMap<u64, Arc<RecordedCall>>; 2],
    /// The number of the call with each identity.
    numbers: HashMap<Digest, u64>,
    parts: HashMap<Digest, StoredPart>,
    next_number: u64,
    bytes: u64,
}

struct StoredPart {
    bytes: u64,
    uses: usize,
}

impl Recording {
    pub fn create(folder: PathBuf, name: &ModuleName, last: usize) -> io::Result<Self> {
        let settings = RecordingSettings { version: VERSION, name: name.clone(), last };
        let mut recording = Self::empty(folder, settings);
        for folder in [recording.calls_folder(), recording.parts_folder()] {
            private_file::make_directory(&folder)?;
        }
        recording.configure(name, last).map(|()| recording)
    }

    /// Removes what a crash has left incomplete. Returns `None` if that is the whole recording.
    pub fn read(folder: PathBuf) -> io::Result<Option<Self>> {
        let Some(text) = if_exists(private_file::read(&folder.join(SETTINGS), RECORD_BYTES_MAX))?
        else {
            return fs::remove_dir_all(folder).map(|()| None);
        };
        let settings = serde_json::from_slice::<RecordingSettings>(&text).ok();
        let settings = settings.filter(|it| it.version == VERSION).ok_or_else(|| {
            let why = "is damaged, or of a newer release; remove it, and record again";
            io::Error::other(format!("the recording `{}` {why}", folder.display()))
        })?;
        let mut recording = Self::empty(folder, settings);
        retain_files(&recording.calls_folder(), |name, path| {
            let call = serde_json::from_slice(&private_file::read(path, RECORD_BYTES_MAX)?);
            let Some((number, call)) = name.parse().ok().zip(call.ok()) else { return Ok(false) };
            recording.insert(number, call)
        })?;
        let is_used = |name: &str| name.parse().is_ok_and(|it| recording.parts.contains_key(&it));
        retain_files(&recording.parts_folder(), |name, _| Ok(is_used(name)))?;
        Ok(Some(recording))
    }

    fn empty(folder: PathBuf, settings: RecordingSettings) -> Self {
        let (calls, numbers, parts) = Default::default();
        Self { folder, settings, calls, numbers, parts, next_number: 0, bytes: 0 }
    }

    pub fn configure(&mut self, name: &ModuleName, last: usize) -> io::Result<()> {
        let settings = RecordingSettings { version: VERSION, name: name.clone(), last };
        private_file::replace(&self.folder.join(SETTINGS), &serde_json::to_vec(&settings)?)?;
        self.settings = settings;
        Ok(())
    }

    /// Without its settings, a folder is removed when it is next read.
    pub fn remove_files(&self) -> io::Result<()> {
        if_exists(fs::remove_file(self.folder.join(SETTINGS)))?;
        if_exists(fs::remove_dir_all(&self.folder))?;
        private_file::sync_directory_of(&self.folder)
    }

    pub const fn name(&self) -> &ModuleName {
        &self.settings.name
    }

    pub const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns the calls, the latest first.
    pub fn calls(&self) -> impl Iterator<Item = &Arc<RecordedCall>> {
        BTreeMap::from_iter(self.calls.iter().flatten()).into_values().rev()
    }

    pub fn summary(&self) -> RecordingBody {
        let calls = self.calls().map(|call| CallSummary::of(call)).collect();
        RecordingBody {
            last: self.settings.last,
            bytes: self.bytes,
            left_out: self.left_out(),
            calls,
        }
    }

    pub fn left_out(&self) -> u64 {
        self.folder.join(LEFT_OUT).metadata().map_or(0, |file| file.len())
    }

    pub fn count_left_out(&self) -> io::Result<()> {
        file_lock::open(&self.folder.join(LEFT_OUT))?.set_len(self.left_out() + 1)
    }

    /// Opens a part only if it is an input that is not empty. The others may have secrets.
    pub fn input(&self, input: &Digest) -> Option<io::Result<(File, u64)>> {
        let mut inputs = self.calls.iter().flat_map(BTreeMap::values).map(|call| call.job.input);
        let bytes = inputs.find(|it| it.blake3 == *input && it.bytes > 0)?.bytes;
        Some(private_file::open_regular(&self.part_path(input)).map(|file| (file, bytes)))
    }

    /// Adds a call, in the place of an equal one, which any build may have answered.
    pub fn add(&mut self, ended: &EndedCall) -> io::Result<()> {
        let RunRequest { job, slice, .. } = &*ended.request;
        let opened = slice.open(&HashThreads::new(1), &AtomicU64::new(0));
        let mut slice = opened.map_err(io::Error::other)?;
        let call = ended.to_record(job.on(Blob { blake3: slice.digest(), bytes: slice.len() }));
        let settings = &job.settings;
        let texts = [
            (call.job.args, &settings.args[..]),
            (call.job.world.environment, &settings.world.environment[..]),
        ];
        let assets = settings.assets.iter().map(|asset| (asset.digest(), &asset.bytes()[..]));
        let held = HashMap::<_, _>::from_iter(texts.into_iter().chain(assets));
        let number = self.next_number;
        let new_parts = Vec::from_iter(call.parts().filter(|it| !self.parts.contains_key(it)));
        let mut write = || {
            for part in &new_parts {
                let mut file = create(&self.part_path(part))?;
                match held.get(part) {
                    Some(bytes) => file.write_all(bytes)?,
                    None if *part == slice.digest() => copy(&mut slice, &mut file)?,
                    None => return Err(io::Error::other("its input has changed since the run")),
                }
            }
            create(&self.call_path(number))?.write_all(&serde_json::to_vec(&call)?)
        };
        let written = write();
        if written.is_err() {
            new_parts.iter().for_each(|part| drop(fs::remove_file(self.part_path(part))));
        }
        written.and_then(|()| self.insert(number, call)).map(drop)
    }

    /// Keeps the latest calls of each kind. Failures are rarer, so they stay longer.
    pub fn trim(&mut self) -> io::Result<()> {
        for kind in 0..self.calls.len() {
            while self.calls[kind].len() > self.settings.last {
                self.evict_oldest(kind)?;
            }
        }
        Ok(())
    }

    /// Evicts the oldest call of the more frequent kind. Returns whether there is any.
    pub fn evict_one(&mut self) -> io::Result<bool> {
        let [failed, succeeded] = self.calls.each_ref().map(BTreeMap::len);
        self.evict_oldest(usize::from(succeeded >= failed))
    }

    fn evict_oldest(&mut self, kind: usize) -> io::Result<bool> {
        let Some(oldest) = self.calls[kind].keys().next().copied() else { return Ok(false) };
        self.remove(oldest).map(|()| true)
    }

    /// Counts a call whose files are written. Returns false if it lacks a part, or is outdated.
    fn insert(&mut self, number: u64, call: RecordedCall) -> io::Result<bool> {
        let identity = call.identity();
        let earlier = self.numbers.get(&identity).copied();
        let mut lengths = Vec::new();
        for part in call.parts() {
            let file = if_exists(self.part_path(&part).metadata())?;
            lengths.push((part, file.map_or(0, |file| file.len())));
        }
        if earlier > Some(number) || lengths.iter().any(|(_, bytes)| *bytes == 0) {
            return Ok(false);
        }
        for (part, bytes) in lengths {
            let bytes = bytes.next_multiple_of(BLOCK_BYTES);
            let stored = self.parts.entry(part).or_insert(StoredPart { bytes, uses: 0 });
            self.bytes += if stored.uses == 0 { bytes } else { 0 };
            stored.uses += 1;
        }
        earlier.map_or(Ok(()), |earlier| self.remove(earlier))?;
        self.bytes += BLOCK_BYTES;
        self.next_number = self.next_number.max(number.saturating_add(1));
        self.numbers.insert(identity, number);
        self.calls[usize::from(call.result.is_done())].insert(number, call.into());
        Ok(true)
    }

    fn remove(&mut self, number: u64) -> io::Result<()> {
        if_exists(fs::remove_file(self.call_path(number)))?;
        let Some(call) = self.calls.iter_mut().find_map(|it| it.remove(&number)) else {
            return Ok(());
        };
        self.numbers.remove(&call.identity());
        self.bytes -= BLOCK_BYTES;
        for part in call.parts() {
            let Some(stored) = self.parts.get_mut(&part) else { continue };
            stored.uses -= 1;
            if stored.uses == 0 {
                self.bytes -= stored.bytes;
                self.parts.remove(&part);
                if_exists(fs::remove_file(self.part_path(&part)))?;
            }
        }
        Ok(())
    }

    pub fn parts_folder(&self) -> PathBuf {
        self.folder.join("parts")
    }

    fn calls_folder(&self) -> PathBuf {
        self.folder.join("calls")
    }

    fn part_path(&self, part: &Digest) -> PathBuf {
        self.parts_folder().join(part.to_string())
    }

    fn call_path(&self, number: u64) -> PathBuf {
        self.calls_folder().join(number.to_string())
    }
}

fn create(path: &Path) -> io::Result<File> {
    private_file::open(path, OpenOptions::new().write(true).create(true).truncate(true))
}

fn copy(slice: &mut OpenSlice, file: &mut File) -> io::Result<()> {
    let mut piece = Vec::new();
    for offset in (0..slice.len()).step_by(COPIED_BYTES as usize) {
        piece.resize(COPIED_BYTES.min(slice.len() - offset) as usize, 0);
        slice.read(offset, &mut piece).map_err(io::Error::other)?;
        file.write_all(&piece)?;
    }
    Ok(())
}

/// Removes the files of a folder for which `keep` returns false. It gets the name and the path.
fn retain_files(
    folder: &Path,
    mut keep: impl FnMut(&str, &Path) -> io::Result<bool>,
) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        if !keep(&entry.file_name().to_string_lossy(), &entry.path())? {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}
