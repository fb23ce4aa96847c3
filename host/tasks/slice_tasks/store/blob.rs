//! Bytes of a task: its slice, its arguments and assets in one part, and the guest's output when it
//! is done. Short parts are in the database, so one write persists them with the record, and with
//! those of other tasks. Longer parts are files.

use std::fs::OpenOptions;
use std::io::{self, Seek as _};
use std::ops::Range;
use std::path::{Path, PathBuf};

use compute_base::digest::Digest;
use compute_base::private_file;
use compute_base::storage::{
    Database, StagedFile, StagingDirectory, StorageError, digest_of, if_exists,
};
use compute_jobs::job::{ASSETS_MAX, Asset, RunSettings, Slice, SliceError};
use compute_proof::Blob;
use compute_sandbox::EncodedWorld;
use compute_sandbox::digest::HashThreads;
use compute_sandbox::limits::Limits;
use compute_sandbox::mapped::{MAPPED_BYTES_MIN, map_private};
use serde::{Deserialize, Serialize};

use super::key;
use crate::queue::{TaskId, TaskStoreError};
use crate::slice_tasks::task::TaskOutput;

/// Longest part in the database. For longer ones, the three more syncs of a file cost less than the
/// writes of the bytes to the log and the index.
const INLINE_BYTES_MAX: usize = 16 << 10;

/// First byte of the keys of parts, and the matching file name extension.
pub const ASSETS: u8 = b'a';
pub const SLICE: u8 = b'i';
pub const OUTPUT: u8 = b'o';
const EXTENSIONS: [(u8, &str); 3] = [(ASSETS, "assets"), (SLICE, "slice"), (OUTPUT, "output")];

/// Inputs of a task, which are deleted when it is done.
pub const INPUTS: [u8; 2] = [ASSETS, SLICE];
pub const ALL: [u8; 3] = [ASSETS, SLICE, OUTPUT];

/// One part of a task's bytes, and its location.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct StoredBlob {
    blob: Blob,
    place: BlobLocation,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
enum BlobLocation {
    Database,
    File,
    /// Evicted or not stored: only the digest and the length are known. Used for outputs only.
    Gone,
}

impl StoredBlob {
    /// Creates the part of an output that is not stored.
    pub const fn gone(blob: Blob) -> Self {
        Self { blob, place: BlobLocation::Gone }
    }

    pub const fn blob(&self) -> Blob {
        self.blob
    }

    pub const fn bytes(&self) -> u64 {
        self.blob.bytes
    }

    /// Returns the disk space that the part uses, in bytes.
    pub const fn stored_bytes(&self) -> u64 {
        match self.place {
            BlobLocation::Database | BlobLocation::File => self.blob.bytes,
            BlobLocation::Gone => 0,
        }
    }

    pub const fn is_gone(&self) -> bool {
        matches!(self.place, BlobLocation::Gone)
    }

    /// Reads and verifies bytes that are in the database.
    fn read(
        &self,
        database: &Database,
        prefix: u8,
        number: u64,
        id: &TaskId,
    ) -> Result<Vec<u8>, TaskStoreError> {
        let bytes = database.get(&key(prefix, number))?.unwrap_or_default().to_vec();
        let is_whole =
            bytes.len() as u64 == self.blob.bytes && Digest::of(&bytes) == self.blob.blake3;
        if is_whole { Ok(bytes) } else { Err(TaskStoreError::TaskDamaged { id: *id }) }
    }

    /// Reads and verifies the bytes as arguments and assets. Long assets are mapped.
    pub fn settings(
        &self,
        database: &Database,
        number: u64,
        files: &Path,
        id: &TaskId,
        limits: Limits,
    ) -> Result<RunSettings, TaskStoreError> {
        let damaged = TaskStoreError::TaskDamaged { id: *id };
        if self.place != BlobLocation::File {
            let bytes = self.read(database, ASSETS, number, id)?;
            return decode_copied(&bytes, limits).ok_or(damaged);
        }
        let path = path(files, id, ASSETS);
        read_arguments(&path, self.blob, limits).map_err(TaskStoreError::at(&path))?.ok_or(damaged)
    }

    /// Returns the bytes as a slice. A file is read and verified when the slice is opened.
    pub fn slice(
        &self,
        database: &Database,
        number: u64,
        files: &Path,
        id: &TaskId,
    ) -> Result<Slice, TaskStoreError> {
        if self.place == BlobLocation::Database {
            return Ok(Slice::from_bytes(self.read(database, SLICE, number, id)?));
        }
        match Slice::from_file(path(files, id, SLICE), self.blob.bytes) {
            Ok(slice) => Ok(slice.expecting(self.blob.blake3)),
            Err(SliceError::Open { path, cause } | SliceError::Read { path, cause }) => {
                Err(StorageError::File { path, cause }.into())
            }
            Err(_) => Err(TaskStoreError::TaskDamaged { id: *id }),
        }
    }

    /// Returns the verified bytes. A file is read once for that, and is not loaded into memory.
    pub fn verified(
        &self,
        database: &Database,
        prefix: u8,
        number: u64,
        files: &Path,
        id: &TaskId,
    ) -> Result<TaskOutput, TaskStoreError> {
        let damaged = |path: &Path| TaskStoreError::OutputDamaged { path: path.to_owned() };
        match self.place {
            BlobLocation::Database => match self.read(database, prefix, number, id) {
                Err(TaskStoreError::TaskDamaged { .. }) => Err(damaged(database.path())),
                bytes => Ok(TaskOutput::Held(bytes?)),
            },
            BlobLocation::File => {
                let path = path(files, id, prefix);
                let at = TaskStoreError::at(&path);
                let file = if_exists(private_file::open(&path, OpenOptions::new().read(true)));
                let mut file = file.map_err(at)?.ok_or_else(|| damaged(&path))?;
                let Blob { blake3, bytes } = self.blob;
                if file.metadata().map_err(at)?.len() != bytes
                    || digest_of(&mut file).map_err(at)? != blake3
                {
                    return Err(damaged(&path));
                }
                file.rewind().map_err(at)?;
                Ok(TaskOutput::File { file, bytes })
            }
            BlobLocation::Gone => Ok(TaskOutput::Gone),
        }
    }
}

/// Writer of bytes that arrive in pieces, with an unknown total length.
#[derive(Default)]
pub struct BlobWriter {
    held: Vec<u8>,
    file: Option<StagedFile>,
}

impl BlobWriter {
    pub fn write(&mut self, staging: &StagingDirectory, bytes: &[u8]) -> Result<(), StorageError> {
        if self.file.is_none() && self.held.len() + bytes.len() <= INLINE_BYTES_MAX {
            self.held.extend_from_slice(bytes);
            return Ok(());
        }
        if self.file.is_none() {
            self.file = Some(staging.stage()?);
        }
        let held = std::mem::take(&mut self.held);
        [&held[..], bytes]
            .into_iter()
            .try_for_each(|bytes| self.file.as_mut().map_or(Ok(()), |file| file.write(bytes)))
    }

    /// Returns the part, and the bytes that the caller must write to the database. A file is on
    /// disk under its name when this returns.
    pub fn finish(
        self,
        files: &Path,
        id: &TaskId,
        prefix: u8,
    ) -> Result<(StoredBlob, Vec<u8>), StorageError> {
        let Self { held, file } = self;
        match file {
            Some(file) => {
                let file = file.finish()?;
                let blob = Blob { blake3: file.digest(), bytes: file.bytes() };
                file.rename_durably(&path(files, id, prefix))?;
                Ok((StoredBlob { blob, place: BlobLocation::File }, Vec::new()))
            }
            None => {
                let blob = Blob { blake3: Digest::of(&held), bytes: held.len() as u64 };
                Ok((StoredBlob { blob, place: BlobLocation::Database }, held))
            }
        }
    }
}

/// First number of an encoding with settings of the world. No task has as many assets.
const WITH_WORLD: u64 = u64::MAX;

/// Encodes arguments and assets: the number of assets and the length of each, as u64,
/// little-endian; then the assets; then the arguments. The encoding is empty if there are neither.
/// Unless the settings of the world are the default, `WITH_WORLD` precedes all that, and the
/// length and the JSON format of the settings.
pub fn encode_arguments(input: &RunSettings) -> Vec<std::borrow::Cow<'_, [u8]>> {
    let (RunSettings { args, assets, .. }, world) = (input, input.encoded_world());
    let is_default = world == EncodedWorld::default();
    if args.is_empty() && assets.is_empty() && is_default {
        return Vec::new();
    }
    let settings = if is_default {
        Vec::new()
    } else {
        let settings = serde_json::json!(world).to_string().into_bytes();
        [&WITH_WORLD.to_le_bytes()[..], &(settings.len() as u64).to_le_bytes(), &settings].concat()
    };
    let lengths = assets.iter().map(|asset| asset.bytes().len());
    let head = std::iter::once(assets.len())
        .chain(lengths)
        .flat_map(|length| (length as u64).to_le_bytes())
        .collect();
    let assets = assets.iter().map(|asset| (&asset.bytes()[..]).into());
    [settings, head]
        .map(std::borrow::Cow::Owned)
        .into_iter()
        .chain(assets)
        .chain([args[..].into()])
        .collect()
}

/// Reads a private file that has the bytes of [`encode_arguments`], and that nothing writes to.
/// Long assets are mapped. Returns `None` unless the file is `expected`.
pub fn read_arguments(
    path: &Path,
    expected: Blob,
    limits: Limits,
) -> io::Result<Option<RunSettings>> {
    let file = private_file::open(path, OpenOptions::new().read(true))?;
    if file.metadata()?.len() != expected.bytes {
        return Ok(None);
    }
    if expected.bytes < MAPPED_BYTES_MIN {
        let bytes = private_file::read_up_to(file, expected.bytes)?;
        return Ok(decode_copied(&bytes, limits).filter(|_| Digest::of(&bytes) == expected.blake3));
    }
    let threads = HashThreads::new(1);
    // SAFETY: the file is complete and private. It is only read and removed.
    let map = |part| unsafe { map_private(file.try_clone()?, part, &threads, ()) };
    let whole = map(0..expected.bytes)?;
    let decoded = decode_arguments(whole.bytes());
    let Some(decoded) = decoded.filter(|_| whole.digest() == expected.blake3) else {
        return Ok(None);
    };
    let assets = decoded.assets.iter().map(|part| map(part.start as u64..part.end as u64));
    let assets = assets.collect::<io::Result<_>>()?;
    Ok(Some(decoded.into_settings(assets, limits)))
}

/// Decodes what [`encode_arguments`] encoded, and copies the assets.
fn decode_copied(bytes: &[u8], limits: Limits) -> Option<RunSettings> {
    let decoded = decode_arguments(bytes)?;
    let assets = decoded.assets.iter().map(|part| Asset::new(&bytes[part.clone()])).collect();
    Some(decoded.into_settings(assets, limits))
}

/// The content of what [`encode_arguments`] encoded.
#[derive(Default)]
struct DecodedArguments<'a> {
    world: EncodedWorld,
    /// The place of each asset in the encoding.
    assets: Vec<Range<usize>>,
    args: &'a [u8],
}

impl DecodedArguments<'_> {
    /// The limits are in the task's record.
    fn into_settings(self, mut assets: Vec<Asset>, limits: Limits) -> RunSettings {
        let world = self.world.decode(&mut assets).into();
        RunSettings { args: self.args.into(), assets, limits, world }
    }
}

fn decode_arguments(bytes: &[u8]) -> Option<DecodedArguments<'_>> {
    if bytes.is_empty() {
        return Some(DecodedArguments::default());
    }
    let end = bytes.len();
    let (world, bytes) = match bytes.strip_prefix(&WITH_WORLD.to_le_bytes()) {
        Some(rest) => {
            let (length, rest) = number(rest)?;
            let (settings, rest) = rest.split_at_checked(length)?;
            (serde_json::from_slice(settings).ok()?, rest)
        }
        None => (EncodedWorld::default(), bytes),
    };
    let (count, rest) = number(bytes)?;
    if count > ASSETS_MAX {
        return None;
    }
    let (mut lengths, mut rest) = rest.split_at_checked(count * 8)?;
    let mut parts = Vec::with_capacity(count);
    while !lengths.is_empty() {
        let (length, more) = number(lengths)?;
        let after = rest.get(length..)?;
        parts.push(end - rest.len()..end - after.len());
        (lengths, rest) = (more, after);
    }
    Some(DecodedArguments { world, assets: parts, args: rest })
}

fn number(bytes: &[u8]) -> Option<(usize, &[u8])> {
    let (number, rest) = bytes.split_first_chunk()?;
    Some((usize::try_from(u64::from_le_bytes(*number)).ok()?, rest))
}

fn path(files: &Path, id: &TaskId, prefix: u8) -> PathBuf {
    let extension = EXTENSIONS
        .iter()
        .find(|(known, _)| *known == prefix)
        .map_or("", |(_, extension)| extension);
    files.join(format!("{id}.{extension}"))
}

/// Returns the files of tasks: the task of each, and the first byte of the matching database keys.
pub fn files_in(
    files: &Path,
) -> Result<impl Iterator<Item = (TaskId, u8)> + use<>, TaskStoreError> {
    let at = TaskStoreError::at(files);
    let entries = if_exists(std::fs::read_dir(files)).map_err(at)?.into_iter().flatten();
    let entries = entries.collect::<io::Result<Vec<_>>>().map_err(at)?;
    let known = |entry: std::fs::DirEntry| {
        let name = entry.file_name().into_string().ok()?;
        let (id, extension) = name.split_once('.')?;
        let (prefix, _) = EXTENSIONS.iter().find(|(_, known)| *known == extension)?;
        Some((id.parse().ok()?, *prefix))
    };
    Ok(entries.into_iter().filter_map(known))
}

/// Removes the files of tasks that are no longer needed.
pub fn remove_but(
    files: &Path,
    is_needed: impl Fn(&TaskId, u8) -> bool,
) -> Result<(), TaskStoreError> {
    files_in(files)?
        .filter(|(id, what)| !is_needed(id, *what))
        .try_for_each(|(id, what)| remove(files, &id, &[what]))
}

/// Removes files of a task. Missing files are no error.
pub fn remove(files: &Path, id: &TaskId, what: &[u8]) -> Result<(), TaskStoreError> {
    for path in what.iter().map(|prefix| path(files, id, *prefix)) {
        if_exists(std::fs::remove_file(&path)).map_err(TaskStoreError::at(&path))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use compute_sandbox::WorldSettings;

    use std::sync::Arc;

    use super::*;

    /// Tasks that were accepted before jobs had a world are in this format.
    #[test]
    fn arguments_without_a_world_are_decoded() {
        let numbers: Vec<u8> = [2_u64, 1, 3].into_iter().flat_map(u64::to_le_bytes).collect();
        let former = [&numbers, &b"a"[..], b"bcd", b"args"].concat();
        let decode = |bytes| decode_copied(bytes, Limits::DEFAULT);
        let mut input = decode(&former).unwrap();
        assert_eq!((&*input.args, &*input.world), (&b"args"[..], &WorldSettings::default()));
        assert_eq!(encode_arguments(&input).concat(), former);
        let seeded = WorldSettings { seed: Some(7), ..WorldSettings::default() };
        input.world = Arc::new(seeded.clone());
        let bytes = encode_arguments(&input).concat();
        let RunSettings { args, assets, world, .. } = decode(&bytes).unwrap();
        assert_eq!((&*args, assets.len(), &*world), (&b"args"[..], 2, &seeded));
        assert!(decode(&bytes[..20]).is_none());
    }
}
