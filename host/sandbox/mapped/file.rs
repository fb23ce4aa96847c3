//! The file of an asset: its map, its digest, and its sealed copy.

use std::fs::File;
use std::io::{self, Write as _};
use std::ops::Range;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};

use memmap2::{Advice, Mmap, MmapOptions, UncheckedAdvice};
use rustix::fs::{MemfdFlags, SealFlags, fcntl_add_seals, memfd_create};

use super::changes::FileStamp;
use crate::available::available_memory;
use crate::digest::{Digest, GROUP_BYTES, HashThreads, Tree};
use crate::error::SandboxError;
use crate::huge_pages::HUGE_PAGE_BYTES;

/// Longest copy that is made whatever the system says about its memory.
const CERTAIN_COPY_BYTES: u64 = 1 << 30;

/// An open, read-only file, of which a part is an asset.
pub struct AssetFile {
    pub file: File,
    pub part: Range<u64>,
    pub digest: Digest,
    /// The path, if this is a user's file, which can change.
    pub users_path: Option<PathBuf>,
    /// The stamp from before the file was hashed.
    pub stamp: FileStamp,
    /// Whether the host has dropped the asset, so that only workers keep the file.
    pub is_dropped: AtomicBool,
}

impl AssetFile {
    pub const fn bytes(&self) -> u64 {
        self.part.end - self.part.start
    }

    /// Returns an error unless the file still has the bytes that were hashed.
    pub fn check(&self) -> Result<(), SandboxError> {
        let is_same = FileStamp::of(&self.file).is_ok_and(|now| match self.users_path {
            Some(_) => now == self.stamp,
            None => now.without_ctime() == self.stamp.without_ctime(),
        });
        if is_same { Ok(()) } else { Err(self.changed()) }
    }

    pub fn changed(&self) -> SandboxError {
        // Clients must not learn the paths of the node's own files.
        let path = self.users_path.as_ref().map(|path| path.display().to_string());
        SandboxError::AssetChanged(path.unwrap_or_else(|| self.digest.to_string()))
    }

    /// Returns the bytes of memory or disk that are freed when the last worker has ended.
    pub fn orphaned_bytes(&self) -> u64 {
        let is_orphan = self.is_dropped.load(Ordering::Relaxed)
            && self.file.metadata().is_ok_and(|metadata| metadata.nlink() == 0);
        if is_orphan { self.bytes() } else { 0 }
    }
}

/// Maps a part of a file read-only, with huge pages where the page cache has them.
///
/// # Safety
///
/// The bytes may be read only while the file does not change, or by a child process whose results
/// are discarded if it does.
pub unsafe fn map_part(file: &File, part: &Range<u64>) -> io::Result<Mmap> {
    let len = usize::try_from(part.end - part.start).map_err(io::Error::other)?;
    // SAFETY: the caller's promise is the condition.
    let map = unsafe { MmapOptions::new().offset(part.start).len(len).map(file) }?;
    // An error is ignored: a kernel without huge pages uses small ones.
    let _ = map.advise(Advice::HugePage);
    Ok(map)
}

/// Returns the digest of a part of a file. A truncated file is an error, and never a signal.
///
/// # Errors
///
/// The file cannot be read, or ends within the part.
pub fn digest_of_file(file: &File, part: &Range<u64>, threads: &HashThreads) -> io::Result<Digest> {
    let bytes = part.end - part.start;
    if bytes <= GROUP_BYTES as u64 {
        let mut content = vec![0; bytes as usize];
        file.read_exact_at(&mut content, part.start)?;
        return Ok(Digest::of(&content));
    }
    // SAFETY: no byte of this map is read.
    let map = unsafe { map_part(file, part) }.ok();
    let read = |offset: u64, buffer: &mut [u8]| {
        if let Some(map) = map.as_ref().filter(|_| offset.is_multiple_of(HUGE_PAGE_BYTES as u64)) {
            cache_huge_page(map, offset as usize);
        }
        file.read_exact_at(buffer, part.start + offset)
    };
    Ok(Tree::build(bytes, threads, read)?.root())
}

/// Loads a part of a file into the page cache as a huge page; `read` would load smaller ones.
/// Errors are ignored, because only speed depends on it.
fn cache_huge_page(map: &Mmap, offset: usize) {
    let _ = map.advise_range(Advice::PopulateRead, offset, 1);
    let len = HUGE_PAGE_BYTES.min(map.len() - offset);
    // SAFETY: a shared map of a file keeps its bytes.
    let _ = unsafe { map.unchecked_advise_range(UncheckedAdvice::DontNeed, offset, len) };
}

/// Copies the first `bytes` bytes of a file to a file in memory that no process can change.
pub fn sealed_copy(file: &File, bytes: u64) -> io::Result<File> {
    if bytes > CERTAIN_COPY_BYTES && bytes > available_memory() {
        let message = format!(
            "the node cannot watch it for changes, and has too little memory for a copy of its \
            {bytes} bytes; use a file on a local disk that the node's user owns and no program has \
            open for writing"
        );
        return Err(io::Error::new(io::ErrorKind::OutOfMemory, message));
    }
    let flags = MemfdFlags::CLOEXEC | MemfdFlags::ALLOW_SEALING;
    let (mut copy, mut buffer) = (File::from(memfd_create("asset", flags)?), vec![0; GROUP_BYTES]);
    for offset in (0..bytes).step_by(GROUP_BYTES) {
        let piece = &mut buffer[..(bytes - offset).min(GROUP_BYTES as u64) as usize];
        file.read_exact_at(piece, offset)?;
        copy.write_all(piece)?;
    }
    let seals = SealFlags::WRITE | SealFlags::GROW | SealFlags::SHRINK | SealFlags::SEAL;
    fcntl_add_seals(&copy, seals)?;
    // Linux before 6.7 maps a sealed file as shared only if it is open read-only.
    File::open(format!("/proc/self/fd/{}", copy.as_raw_fd()))
}
