//! Transfer of the files of assets and code to a child process, before it is confined.
//!
//! Each asset comes with a record: the digest, and the start and end of the asset as little-endian
//! `u64`. A record without a file ends the list.

use std::fs::File;
use std::io::{self, Write as _};
use std::os::fd::{AsRawFd as _, BorrowedFd, FromRawFd as _};
use std::os::unix::net::UnixStream;
use std::sync::Arc;

use rustix::io::Errno;
use sendfd::{RecvWithFd as _, SendWithFd as _};

use super::file::{AssetFile, map_part};
use super::map::file_of;
use crate::digest::Digest;
use crate::error::SandboxError;
use compute_world::asset::{Asset, SharedBytes};

const RECORD_BYTES: usize = 32 + 8 + 8;

/// The files that a child process maps for a job, in the order of the assets.
#[derive(Clone, Default)]
pub struct MappedFiles(Vec<Arc<AssetFile>>);

impl MappedFiles {
    /// Returns the files of those assets that [are mapped](super::is_mapped).
    pub fn of(assets: &[Asset]) -> Self {
        Self(assets.iter().filter_map(file_of).cloned().collect())
    }

    /// Checks that no file has changed since it was hashed. Call it after the child's last read.
    ///
    /// # Errors
    ///
    /// [`SandboxError::AssetChanged`]; then all that the child has computed or kept is void.
    pub fn check(&self) -> Result<(), SandboxError> {
        self.0.iter().try_for_each(|file| file.check())
    }

    /// Sends the files to a child that calls [`receive_assets`].
    ///
    /// # Errors
    ///
    /// The child does not read them.
    pub fn send(&self, mut socket: &UnixStream) -> io::Result<()> {
        for file in &self.0 {
            let (start, end) = (file.part.start.to_le_bytes(), file.part.end.to_le_bytes());
            let record = [&file.digest.as_bytes()[..], &start, &end].concat();
            if uninterrupted(|| socket.send_with_fd(&record, &[file.file.as_raw_fd()]))?
                != RECORD_BYTES
            {
                return Err(io::ErrorKind::WriteZero.into());
            }
        }
        socket.write_all(&[0; RECORD_BYTES])
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn digests(&self) -> impl Iterator<Item = Digest> {
        self.0.iter().map(|file| file.digest)
    }

    /// Returns whether a worker that maps these files can run a job with the files `wanted`.
    pub(crate) fn can_replace(&self, wanted: &Self) -> bool {
        self.digests().eq(wanted.digests()) && self.check().is_ok()
    }

    /// Returns the bytes of removed files and of copies that only workers keep.
    pub(crate) fn orphaned_bytes(&self) -> u64 {
        self.0.iter().map(|file| file.orphaned_bytes()).sum()
    }
}

/// Receives and maps what [`MappedFiles::send`] has sent. No file stays open.
///
/// # Errors
///
/// The host has closed the connection, or a file cannot be mapped.
pub fn receive_assets(socket: &UnixStream) -> io::Result<Vec<Asset>> {
    let mut assets = Vec::new();
    loop {
        let (mut record, mut number) = ([0; RECORD_BYTES], [-1]);
        match uninterrupted(|| socket.recv_with_fd(&mut record, &mut number))? {
            (RECORD_BYTES, 1) => {}
            (RECORD_BYTES, _) if record == [0; RECORD_BYTES] => return Ok(assets),
            // The kernel drops a file for which this process has no number.
            (RECORD_BYTES, _) => return Err(Errno::MFILE.into()),
            _ => return Err(io::ErrorKind::UnexpectedEof.into()),
        }
        // SAFETY: the kernel has just created this file number for this process.
        let file = unsafe { File::from_raw_fd(number[0]) };
        let digest: [u8; 32] = std::array::from_fn(|at| record[at]);
        let [start, end] =
            [32, 40].map(|from| u64::from_le_bytes(std::array::from_fn(|at| record[from + at])));
        // SAFETY: this is a child process, and the host checks the file after each run.
        let map = unsafe { map_part(&file, &(start..end)) }?;
        assets.push(Asset::known(SharedBytes::of(map), digest.into()));
    }
}

/// Sends one file, or none, to a child that calls [`receive_file`].
///
/// # Errors
///
/// The child does not read it.
pub fn send_file(socket: &UnixStream, file: Option<BorrowedFd<'_>>) -> io::Result<()> {
    let number = file.map(|file| file.as_raw_fd());
    uninterrupted(|| socket.send_with_fd(&[0], number.as_slice())).map(drop)
}

/// Receives what [`send_file`] has sent.
///
/// # Errors
///
/// The host has closed the connection.
pub fn receive_file(socket: &UnixStream) -> io::Result<Option<File>> {
    let mut number = [-1];
    match uninterrupted(|| socket.recv_with_fd(&mut [0], &mut number))? {
        (0, _) => Err(io::ErrorKind::UnexpectedEof.into()),
        (_, 0) => Ok(None),
        // SAFETY: the kernel has just created this file number for this process.
        _ => Ok(Some(unsafe { File::from_raw_fd(number[0]) })),
    }
}

fn uninterrupted<T>(mut call: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    loop {
        match call() {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            result => return result,
        }
    }
}
