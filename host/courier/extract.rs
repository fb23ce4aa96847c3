//! Extracts the file or folder of a received bundle, for `courier save` and for the inbox.

use std::fs::{File, OpenOptions};
use std::io::{self, BufReader, Cursor, Read};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::Context as _;
use compute_folders::attributes::{PrivateAccess, create_file};
use compute_folders::{ExtractError, ExtractResult};
use tempfile::TempDir;

use crate::base::private_file;
use crate::digest::{Digest, Hasher};
use crate::file_tree::{PinnedDirectory, TEMPORARY};
use crate::key::{NodeKey, PublicKey};
use crate::proof::Blob;
use crate::sealed::SealedHeader;
use crate::unpack::{truncated, unpack};
use crate::wire::{BundleName, FileAttributes, ReceiptId};

/// Bytes per read of a bundle.
const CHUNK_BYTES_MIN: u64 = 8 << 10;
const CHUNK_BYTES_MAX: u64 = 256 << 10;

/// The file or folder in a received bundle.
pub struct BundledFile {
    name: Option<BundleName>,
    pub content: Box<dyn Read>,
    bundle: PathBuf,
    bundle_bytes: u64,
}

/// A complete copy on disk, in a private directory. Dropping it removes that directory.
pub struct ExtractedFile<'a> {
    pub path: PathBuf,
    _guard: TempDir,
    /// The path and the guard lead through these.
    pub directory: PinnedDirectory,
    _above: &'a PinnedDirectory,
}

impl<'a> ExtractedFile<'a> {
    /// Creates the directory, in which the caller then writes `name`.
    pub fn begin(above: &'a PinnedDirectory, name: &str) -> anyhow::Result<Self> {
        let created = above.create_unique(TEMPORARY);
        let (guard, directory) = created.context("cannot write to the directory")?;
        Ok(Self { path: directory.join(name), _guard: guard, directory, _above: above })
    }
}

impl BundledFile {
    pub fn open(
        path: PathBuf,
        bundle: Blob,
        name: Option<BundleName>,
        is_interrupted: Arc<AtomicBool>,
    ) -> anyhow::Result<Self> {
        let file = private_file::open(&path, OpenOptions::new().read(true));
        let stored = StoredBundle {
            file: file.with_context(|| format!("cannot read `{}`", path.display()))?,
            path: path.clone(),
            hasher: Hasher::default(),
            digest: bundle.blake3,
            is_interrupted,
        };
        Ok(Self { name, content: Box::new(stored), bundle: path, bundle_bytes: bundle.bytes })
    }

    /// Decrypts the bundle if it is sealed. `key_of` returns the secret key of its recipient.
    pub fn unseal(
        mut self,
        key_of: impl FnOnce(&PublicKey) -> anyhow::Result<NodeKey>,
    ) -> ExtractResult<Self> {
        let mut start = Vec::new();
        let read = self.content.by_ref().take(SealedHeader::BYTES as u64).read_to_end(&mut start);
        read.map_err(ExtractError::of_content)?;
        let header = SealedHeader::read(&start).map_err(|it| ExtractError::Archive(it.into()))?;
        let Some(header) = header else {
            return Ok(Self { content: Box::new(Cursor::new(start).chain(self.content)), ..self });
        };
        let key = key_of(header.recipient()).map_err(ExtractError::Archive)?;
        let opened = header.open(&key, self.content).map_err(ExtractError::of_content)?;
        Ok(Self { name: opened.name().cloned(), content: Box::new(opened), ..self })
    }

    /// Returns the name of a copy: the bundle's, or else its id.
    pub fn file_name(&self, id: &ReceiptId) -> String {
        self.name.as_ref().map_or_else(|| id.to_string(), |name| name.file_name().to_owned())
    }

    pub fn is_folder(&self) -> bool {
        self.name.as_ref().is_some_and(BundleName::is_folder)
    }

    /// Writes a copy below `above`, durably.
    pub fn extract(
        self,
        above: &PinnedDirectory,
        attributes: FileAttributes,
        access: PrivateAccess,
    ) -> ExtractResult<ExtractedFile<'_>> {
        let name = self.name.as_ref().map_or("file", BundleName::file_name).to_owned();
        let new = ExtractedFile::begin(above, &name)?;
        if let Some(file) = self.write(&new.directory, &name, attributes, access, |_| Ok(()))? {
            file.sync_all()?;
        }
        Ok(new)
    }

    /// Writes a copy as `name`, which for a folder is its own. Calls `reserve` before each file,
    /// folder and link, with its bytes. Returns a file, which the caller must sync. A folder is on
    /// disk, has its attributes in its archive, and must be alone in the private `directory`.
    pub fn write(
        self,
        directory: &PinnedDirectory,
        name: &str,
        attributes: FileAttributes,
        access: PrivateAccess,
        mut reserve: impl FnMut(u64) -> anyhow::Result<()>,
    ) -> ExtractResult<Option<File>> {
        let is_folder = self.is_folder();
        // The reader clears its whole buffer first.
        let buffer_bytes = self.bundle_bytes.clamp(CHUNK_BYTES_MIN, CHUNK_BYTES_MAX);
        let mut content = BufReader::with_capacity(buffer_bytes as usize, self.content);
        if is_folder {
            let reserve = |bytes| match bytes <= self.bundle_bytes {
                true => reserve(bytes).map_err(ExtractError::Quota),
                false => Err(truncated()),
            };
            let bundle = self.bundle.display();
            unpack(&mut content, name, directory, access, reserve).map_err(|error| {
                error.at(format!("its folder cannot be unpacked; the bundle is `{bundle}`"))
            })?;
            // The end of the bundle is behind that of the archive.
            io::copy(&mut content, &mut io::sink()).map_err(ExtractError::of_content)?;
            rustix::fs::syncfs(&directory.0).map_err(io::Error::from)?;
            return Ok(None);
        }
        reserve(self.bundle_bytes).map_err(ExtractError::Quota)?;
        let copy = |file: &mut File| io::copy(&mut content, file);
        let file = create_file(&directory.join(name), attributes, access, copy);
        file.map(Some).map_err(ExtractError::of_content)
    }
}

/// The bytes of a received bundle. The last read checks their digest.
struct StoredBundle {
    path: PathBuf,
    file: File,
    hasher: Hasher,
    digest: Digest,
    is_interrupted: Arc<AtomicBool>,
}

impl Read for StoredBundle {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.is_interrupted.load(Ordering::Relaxed) {
            return Err(io::Error::other("interrupted"));
        }
        let count = self.file.read(buffer)?;
        self.hasher.update(&buffer[..count]);
        if count == 0 && !buffer.is_empty() && self.hasher.finish() != self.digest {
            let file = self.path.display();
            return Err(io::Error::other(format!(
                "its file `{file}` is damaged; `node courier fsck` checks all"
            )));
        }
        Ok(count)
    }
}
