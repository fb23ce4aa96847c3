//! The directory of one task:
//!
//! | name               | content                                                     |
//! |--------------------|-------------------------------------------------------------|
//! | `source`           | the input, until the task is done; kept for a retry         |
//! | `job/`             | arguments and assets, as long as the input                  |
//! | `task`             | `PartsTask`. Without this file, the task was not accepted   |
//! | `parts/`           | finished parts, until the task has ended                    |
//! | `film` or `output` | the output                                                  |
//! | `part-outputs`     | the outputs that a split job has reduced                    |
//! | `proof`            | the proof                                                   |
//! | `ending`           | `PartsOutcome`. Without this file, the task is not finished |

use std::fs::{self, File, OpenOptions};
use std::io::{self, BufWriter, Write as _};
use std::path::{Path, PathBuf};

use compute_base::digest::Digest;
use compute_base::private_file;
use compute_base::storage::{StorageError, digest_of, if_exists};
use compute_proof::Blob;

#[derive(Clone)]
pub struct TaskDirectory {
    pub(super) path: PathBuf,
    pub(super) output_name: &'static str,
}

impl TaskDirectory {
    pub fn source(&self) -> PathBuf {
        self.path.join("source")
    }

    pub fn job(&self) -> PathBuf {
        self.path.join("job")
    }

    pub fn scratch(&self) -> PathBuf {
        self.path.join("parts")
    }

    pub fn output(&self) -> PathBuf {
        self.path.join(self.output_name)
    }

    pub fn part_outputs(&self) -> PathBuf {
        self.path.join("part-outputs")
    }

    pub(super) fn proof(&self) -> PathBuf {
        self.path.join("proof")
    }

    pub(super) fn task(&self) -> PathBuf {
        self.path.join("task")
    }

    pub(super) fn ending(&self) -> PathBuf {
        self.path.join("ending")
    }

    /// Returns when the proof is on disk.
    pub fn write_proof(&self, proof: &[u8]) -> io::Result<Blob> {
        private_file::replace(&self.proof(), proof)?;
        Ok(Blob { blake3: Digest::of(proof), bytes: proof.len() as u64 })
    }

    /// Returns the bytes of the arguments and assets.
    pub(super) fn job_bytes(&self) -> u64 {
        let files = fs::read_dir(self.job()).into_iter().flatten().flatten();
        files.filter_map(|file| file.metadata().ok()).map(|file| file.len()).sum()
    }
}

/// Returns when a private file is on disk. `write` returns the digest and the length of its bytes.
pub fn write_durably(
    path: &Path,
    write: impl FnOnce(&mut BufWriter<File>) -> io::Result<(Digest, u64)>,
) -> io::Result<Blob> {
    let file = private_file::open(path, OpenOptions::new().write(true).create(true).truncate(true));
    let mut to = BufWriter::new(file?);
    let (blake3, bytes) = write(&mut to)?;
    to.flush()?;
    to.get_ref().sync_all()?;
    private_file::sync_directory_of(path)?;
    Ok(Blob { blake3, bytes })
}

/// Fails with [`StorageError::Failed`] unless the file has the `expected` digest, if there is one.
pub(super) fn check_file(path: &Path, expected: Option<Digest>) -> Result<(), StorageError> {
    let found = || if_exists(fs::File::open(path).and_then(|mut file| digest_of(&mut file)));
    if expected.is_none() || found().map_err(StorageError::at(path))? == expected {
        return Ok(());
    }
    let message = "it is damaged or missing; submit its task again".to_owned();
    Err(StorageError::Failed { path: path.to_owned(), message })
}
