//! Staged files: written under a temporary name, and renamed when all their bytes are on disk. So
//! a final name never refers to a partial file.

use std::fs::File;
use std::io::{self, BufRead as _, Read, Write as _};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use parking_lot::Mutex;
use tempfile::{NamedTempFile, TempPath};

use super::StorageError;
use super::reserve::Reserve;
use super::sync_group::SyncGroup;
use crate::digest::{Digest, Hasher};
use crate::private_file;

/// Bytes per read when a file is hashed again.
const READ_BYTES: usize = 128 << 10;

/// The directory `staged/` in another one, for files that are being written. No other process, and
/// no other `StagingDirectory`, may use it.
pub struct StagingDirectory {
    parent: PathBuf,
    reserve: OnceLock<Reserve>,
    /// True if the directory's name is known to be on disk.
    exists: Mutex<bool>,
}

/// A file that is being written. Dropping this value removes the file.
pub struct StagedFile {
    file: NamedTempFile,
    hasher: Hasher,
    bytes: u64,
    reserve: Option<Reserve>,
}

/// Complete files that are not on disk yet. Dropping this value removes them.
#[derive(Default)]
pub struct StagedGroup {
    files: Vec<WrittenFile>,
    unsynced: SyncGroup,
}

/// A file that is on disk and has no final name yet. Dropping this value removes the file.
pub struct WrittenFile {
    path: TempPath,
    digest: Digest,
    bytes: u64,
}

impl StagingDirectory {
    /// Creates a handle for `staged/` in `parent`. Both are created on first use.
    pub const fn new(parent: PathBuf) -> Self {
        Self { parent, reserve: OnceLock::new(), exists: Mutex::new(false) }
    }

    /// Sets the disk reserve that later files must leave free. Only the first call has an effect.
    pub fn set_reserve(&self, reserve: Reserve) {
        self.reserve.get_or_init(|| reserve);
    }

    /// Creates the directory and its parent durably, unless this process has done so.
    pub fn create(&self) -> Result<(), StorageError> {
        let mut exists = self.exists.lock();
        if !*exists {
            let directory = self.directory();
            let created = private_file::make_directory(&self.parent);
            created
                .and_then(|()| private_file::make_directory(&directory))
                .map_err(StorageError::at(&directory))?;
            *exists = true;
        }
        Ok(())
    }

    /// Starts to write a file.
    pub fn stage(&self) -> Result<StagedFile, StorageError> {
        self.create()?;
        let directory = self.directory();
        // A temporary file has mode 0600 from its creation.
        let file = NamedTempFile::new_in(&directory).map_err(StorageError::at(&directory))?;
        let reserve = self.reserve.get().cloned();
        reserve.as_ref().map_or(Ok(()), |reserve| reserve.check(0))?;
        Ok(StagedFile { file, hasher: Hasher::default(), bytes: 0, reserve })
    }

    /// Removes the staged files of a process that died. Returns their number. Must be called before
    /// anything is staged.
    pub fn remove_leftovers(&self) -> Result<u64, StorageError> {
        let directory = self.directory();
        let mut removed = 0;
        for entry in entries(&directory)? {
            let path = entry.map_err(StorageError::at(&directory))?.path();
            std::fs::remove_file(&path).map_err(StorageError::at(&path))?;
            removed += 1;
        }
        Ok(removed)
    }

    fn directory(&self) -> PathBuf {
        self.parent.join("staged")
    }
}

impl StagedFile {
    /// Appends to the file. After an error, the file cannot be finished.
    pub fn write(&mut self, bytes: &[u8]) -> Result<(), StorageError> {
        self.reserve.as_ref().map_or(Ok(()), |reserve| reserve.check(bytes.len() as u64))?;
        self.file.as_file_mut().write_all(bytes).map_err(StorageError::at(self.file.path()))?;
        self.hasher.update(bytes);
        self.bytes += bytes.len() as u64;
        Ok(())
    }

    /// Returns the number of bytes written so far.
    pub const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns when the bytes are on disk.
    pub fn finish(self) -> Result<WrittenFile, StorageError> {
        let mut group = StagedGroup::default();
        group.push(self)?;
        Ok(group.finish()?.remove(0))
    }
}

impl StagedGroup {
    /// Adds a file that was staged after the earlier ones.
    pub fn push(&mut self, staged: StagedFile) -> Result<(), StorageError> {
        let (file, path) = staged.file.into_parts();
        let at = StorageError::at(&path);
        if file.metadata().map_err(at)?.len() != staged.bytes {
            return Err(at(io::Error::other("some of its bytes were not written")));
        }
        self.unsynced.add_file(&path, file)?;
        self.files.push(WrittenFile { path, digest: staged.hasher.finish(), bytes: staged.bytes });
        Ok(())
    }

    /// Returns the files in their order, when all their bytes are on disk.
    pub fn finish(self) -> Result<Vec<WrittenFile>, StorageError> {
        self.unsynced.sync().map(|()| self.files)
    }
}

impl WrittenFile {
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Takes over a private file that was written elsewhere on the same disk. Reads all of it for
    /// its digest. Also after an error, the file is removed.
    pub fn adopt(path: PathBuf) -> Result<Self, StorageError> {
        let path = TempPath::try_from_path(&path).map_err(StorageError::at(&path))?;
        let at = StorageError::at(&path);
        let mut file = File::open(&path).map_err(at)?;
        file.sync_all().map_err(at)?;
        let bytes = file.metadata().map_err(at)?.len();
        let digest = digest_of(&mut file).map_err(at)?;
        Ok(Self { path, digest, bytes })
    }

    pub const fn digest(&self) -> Digest {
        self.digest
    }

    pub const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Gives the file its final name. The name is not durable yet. The directory of `path` must
    /// exist.
    pub fn rename(self, path: &Path) -> Result<(), StorageError> {
        self.path.persist(path).map_err(|error| StorageError::at(path)(error.error))
    }

    /// Gives the file its final name, durably. The directory of `path` must exist.
    pub fn rename_durably(self, path: &Path) -> Result<(), StorageError> {
        self.rename(path)?;
        private_file::sync_directory_of(path).map_err(StorageError::at(path))
    }
}

/// Returns the digest of the rest of a file, from its current position.
pub fn digest_of(file: &mut impl Read) -> io::Result<Digest> {
    let mut hasher = Hasher::default();
    // This reader does not clear its buffer, which takes longer than the hash of a small file.
    let mut file = io::BufReader::with_capacity(READ_BYTES, file);
    loop {
        match file.fill_buf() {
            Ok([]) => return Ok(hasher.finish()),
            Ok(piece) => {
                hasher.update(piece);
                file.consume(file.buffer().len());
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(cause) => return Err(cause),
        }
    }
}

/// Returns the entries of a directory, or none if it does not exist.
pub fn entries(
    directory: &Path,
) -> Result<impl Iterator<Item = io::Result<std::fs::DirEntry>> + use<>, StorageError> {
    let entries = if_exists(std::fs::read_dir(directory)).map_err(StorageError::at(directory))?;
    Ok(entries.into_iter().flatten())
}

/// Returns `None` if the file does not exist.
pub fn if_exists<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

#[cfg(test)]
mod tests {
    use std::fs::OpenOptions;

    use super::*;

    fn staging() -> (tempfile::TempDir, StagingDirectory) {
        let directory = tempfile::tempdir().unwrap();
        let staging = StagingDirectory::new(directory.path().join("files"));
        (directory, staging)
    }

    fn staged(staging: &StagingDirectory, bytes: &[u8]) -> StagedFile {
        let mut staged = staging.stage().unwrap();
        bytes.chunks(3).for_each(|part| staged.write(part).unwrap());
        staged
    }

    /// Returns the number of files in the staging directory.
    fn count(staging: &StagingDirectory) -> usize {
        entries(&staging.directory()).unwrap().count()
    }

    #[test]
    fn staged_files_are_removed_on_drop_and_after_a_crash() {
        let (_directory, staging) = staging();
        assert_eq!(staging.remove_leftovers().unwrap(), 0, "the directory does not exist yet");
        let (first, second) =
            (staged(&staging, b"first"), staged(&staging, b"second").finish().unwrap());
        assert_eq!(count(&staging), 2);
        drop((first, second));
        assert_eq!(count(&staging), 0);

        let crashed = staged(&staging, b"third").file.keep().unwrap().1;
        assert_eq!(StagingDirectory::new(staging.parent).remove_leftovers().unwrap(), 1);
        assert!(!crashed.exists());
    }

    #[test]
    fn a_named_file_has_all_bytes_and_their_digest() {
        let (directory, staging) = staging();
        let written = staged(&staging, b"some bytes").finish().unwrap();
        assert_eq!((written.digest(), written.bytes()), (Digest::of(b"some bytes"), 10));
        let path = directory.path().join("name");
        written.rename_durably(&path).unwrap();
        assert_eq!(std::fs::read(&path).unwrap(), b"some bytes");
        let digest = digest_of(&mut File::open(&path).unwrap()).unwrap();
        assert_eq!((digest, count(&staging)), (Digest::of(b"some bytes"), 0));
    }

    #[test]
    fn an_error_names_the_file_and_leaves_nothing_staged() {
        let (_directory, staging) = staging();
        let mut full = staging.stage().unwrap();
        let path = full.file.path().to_owned();
        let device = OpenOptions::new().write(true).open("/dev/full").unwrap();
        full.file = NamedTempFile::from_parts(device, full.file.into_temp_path());
        let error = full.write(b"bytes").unwrap_err();
        assert!(error.to_string().contains(path.to_str().unwrap()), "{error}");
        let StorageError::File { cause, .. } = &error else { panic!("{error}") };
        assert_eq!(cause.kind(), io::ErrorKind::StorageFull, "{error}");
        drop(full);
        assert_eq!(count(&staging), 0);

        let mut partly = staged(&staging, b"bytes");
        partly.file.write_all(b"more").unwrap();
        assert!(partly.finish().is_err(), "the file has more bytes than were written");
        assert_eq!(count(&staging), 0);
    }
}
