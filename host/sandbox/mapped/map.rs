//! The host's side: creates assets from files, and reads them.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use memmap2::Mmap;
use parking_lot::Mutex;

use super::changes::FileStamp;
use super::file::{AssetFile, digest_of_file, map_part, sealed_copy};
use crate::digest::HashThreads;
use crate::error::SandboxError;
use compute_world::asset::{Asset, SharedBytes};

/// Bytes from which child processes map the file of an asset. They get a copy of a shorter one,
/// which needs no open file in the host, and no new worker.
pub const MAPPED_BYTES_MIN: u64 = 16 << 20;

/// The owner of an asset's bytes.
struct FileMap {
    map: Mmap,
    /// `None` for a short asset.
    file: Option<Arc<AssetFile>>,
    /// The copy of a user's file, once a guest in this process has needed it.
    copy: Mutex<Option<Asset>>,
    _guard: Box<dyn Send + Sync>,
}

impl FileMap {
    /// Maps a file.
    ///
    /// # Safety
    ///
    /// The same as for [`map_part`].
    unsafe fn asset(file: AssetFile, guard: impl Send + Sync + 'static) -> io::Result<Asset> {
        // SAFETY: the caller's promise is the condition.
        let (map, digest) = (unsafe { map_part(&file.file, &file.part) }?, file.digest);
        let is_kept = file.bytes() >= MAPPED_BYTES_MIN || file.users_path.is_some();
        let file = is_kept.then(|| Arc::new(file));
        let owner = Self { map, file, copy: Mutex::default(), _guard: Box::new(guard) };
        Ok(Asset::known(SharedBytes::of(owner), digest))
    }
}

impl AsRef<[u8]> for FileMap {
    fn as_ref(&self) -> &[u8] {
        &self.map
    }
}

impl Drop for FileMap {
    fn drop(&mut self) {
        if let Some(file) = &self.file {
            file.is_dropped.store(true, Ordering::Relaxed);
        }
    }
}

/// Hashes and maps a part of one of the node's own files. `guard` lives as long as the asset.
///
/// # Errors
///
/// The file cannot be read or mapped, or ends within the part.
///
/// # Safety
///
/// `file` must be open read-only. Nobody may write to it or shorten it any more. It may be removed.
pub unsafe fn map_private(
    file: File,
    part: Range<u64>,
    threads: &HashThreads,
    guard: impl Send + Sync + 'static,
) -> io::Result<Asset> {
    let (stamp, digest) = (FileStamp::of(&file)?, digest_of_file(&file, &part, threads)?);
    let is_dropped = AtomicBool::new(false);
    let file = AssetFile { file, part, digest, users_path: None, stamp, is_dropped };
    // SAFETY: the caller's promise is the condition.
    unsafe { FileMap::asset(file, guard) }
}

/// Hashes and maps a user's regular file, which is open read-only. If its metadata might not show a
/// later change, maps a copy in memory instead.
///
/// # Errors
///
/// The file cannot be read or mapped, changes meanwhile, or needs a copy that does not fit.
pub fn map_users(file: File, path: &Path, threads: &HashThreads) -> io::Result<Asset> {
    let stamp = FileStamp::of(&file)?;
    let part = 0..stamp.bytes;
    let asset = if stamp.will_show_writes(&file) {
        digest_of_file(&file, &part, threads).and_then(|digest| {
            let (users_path, is_dropped) = (Some(path.to_owned()), AtomicBool::new(false));
            let file = file.try_clone()?;
            let file = AssetFile { file, part, digest, users_path, stamp, is_dropped };
            // SAFETY: only child processes read a user's map, and `MappedFiles::check` follows.
            unsafe { FileMap::asset(file, ()) }
        })
    } else {
        map_copy(&file, stamp.bytes, threads)
    };
    if FileStamp::of(&file)? != stamp {
        return Err(io::Error::other("it changed while it was read; wait until it is complete"));
    }
    asset
}

fn map_copy(file: &File, bytes: u64, threads: &HashThreads) -> io::Result<Asset> {
    // SAFETY: the copy is sealed, and open read-only.
    unsafe { map_private(sealed_copy(file, bytes)?, 0..bytes, threads, ()) }
}

/// Returns the file that child processes map for this asset.
pub fn file_of(asset: &Asset) -> Option<&Arc<AssetFile>> {
    asset.bytes().owner::<FileMap>()?.file.as_ref()
}

/// Returns whether child processes map the asset, and get no copy.
pub fn is_mapped(asset: &Asset) -> bool {
    file_of(asset).is_some()
}

/// Checks that the file of an asset still has the bytes of its digest.
///
/// # Errors
///
/// [`SandboxError::AssetChanged`] if it may not.
pub fn check_unchanged(asset: &Asset) -> Result<(), SandboxError> {
    file_of(asset).map_or(Ok(()), |file| file.check())
}

/// Fills `buffer` from `offset` on. Unlike [`Asset::bytes`], this is safe for a user's file.
///
/// # Errors
///
/// The asset ends before the buffer is full, or its file cannot be read or has changed.
pub fn read_at(asset: &Asset, offset: usize, buffer: &mut [u8]) -> io::Result<()> {
    let bytes = asset.bytes().get(offset..).and_then(|rest| rest.get(..buffer.len()));
    let bytes = bytes.ok_or(io::ErrorKind::UnexpectedEof)?;
    let Some(file) = file_of(asset) else {
        buffer.copy_from_slice(bytes);
        return Ok(());
    };
    let read = file.file.read_exact_at(buffer, file.part.start + offset as u64);
    file.check().map_err(io::Error::other).and(read)
}

/// Returns a copy of all bytes. The caller has checked that they fit in memory.
///
/// # Errors
///
/// The same as for [`read_at`].
pub fn read_whole(asset: &Asset) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; asset.bytes().len()];
    read_at(asset, 0, &mut bytes).map(|()| bytes)
}

/// Returns an equal asset that a guest in this process can read: a user's file is copied, once.
///
/// # Errors
///
/// The file has changed, or the copy does not fit in memory.
pub fn without_changes(asset: &Asset) -> Result<Asset, SandboxError> {
    let owner = asset.bytes().owner::<FileMap>();
    let file = file_of(asset).filter(|file| file.users_path.is_some());
    let Some((owner, file)) = owner.zip(file) else { return Ok(asset.clone()) };
    let mut kept = owner.copy.lock();
    let with_name = |copy: &Asset| {
        let mut copy = copy.clone();
        copy.set_name(asset.name());
        copy
    };
    if let Some(copy) = &*kept {
        return Ok(with_name(copy));
    }
    let copy = map_copy(&file.file, file.bytes(), &HashThreads::for_each_core());
    file.check()?;
    let copy = copy.map_err(|error| match error.kind() {
        io::ErrorKind::OutOfMemory => SandboxError::HostMemory,
        _ => SandboxError::Engine(format!("cannot copy an asset: {error}")),
    })?;
    Ok(with_name(kept.insert(copy)))
}
