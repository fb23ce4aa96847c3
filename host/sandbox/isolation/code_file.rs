//! Native code in a file, which workers map.

use std::fs::File;
use std::io::{self, Read, Write as _};
use std::os::fd::{AsFd, BorrowedFd};

use rustix::fs::{MemfdFlags, SealFlags, fcntl_add_seals, memfd_create};

use crate::engine::CodeTier;
use crate::error::SandboxError;
use crate::mapped::FileStamp;

/// Native code that is sealed, or whose changes show. All workers share its pages.
pub struct CodeFile {
    file: File,
    bytes: u64,
    tier: CodeTier,
    /// The stamp of a file on disk when its content was checked.
    stamp: Option<FileStamp>,
}

/// Bytes that are copied at once. They stay in the CPU's cache, so whoever hashes them on the
/// way reads the memory once.
const PIECE_BYTES: usize = 128 << 10;

impl CodeFile {
    /// Copies `code` to a new file, and seals it.
    ///
    /// # Errors
    ///
    /// The system has too little memory, or no free file numbers; or `code` cannot be read.
    pub fn new(mut code: impl Read, tier: CodeTier) -> io::Result<Self> {
        let flags = MemfdFlags::CLOEXEC | MemfdFlags::ALLOW_SEALING;
        let mut file = File::from(memfd_create("native-code", flags)?);
        let (mut piece, mut bytes) = (vec![0; PIECE_BYTES], 0);
        loop {
            match code.read(&mut piece) {
                Ok(0) => break,
                Ok(read) => {
                    file.write_all(&piece[..read])?;
                    bytes += read as u64;
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        let seals = SealFlags::WRITE | SealFlags::GROW | SealFlags::SHRINK | SealFlags::SEAL;
        fcntl_add_seals(&file, seals)?;
        Ok(Self { file, bytes, tier, stamp: None })
    }

    /// Takes a file on disk, whose content was right when it had `stamp`.
    pub const fn in_place(file: File, stamp: FileStamp, tier: CodeTier) -> Self {
        Self { file, bytes: stamp.bytes, tier, stamp: Some(stamp) }
    }

    /// Checks that the code has not changed. Nothing that it has computed counts before that.
    ///
    /// # Errors
    ///
    /// [`SandboxError::AssetChanged`].
    pub fn check(&self) -> Result<(), SandboxError> {
        match self.stamp.is_none_or(|stamp| FileStamp::of(&self.file).is_ok_and(|now| now == stamp))
        {
            true => Ok(()),
            false => Err(SandboxError::AssetChanged("the cached code of the module".to_owned())),
        }
    }

    /// Returns the length of the code.
    pub const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns which compiler the code comes from.
    pub const fn tier(&self) -> CodeTier {
        self.tier
    }
}

impl AsFd for CodeFile {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.file.as_fd()
    }
}
