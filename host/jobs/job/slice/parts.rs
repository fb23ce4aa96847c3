//! A slice that is the concatenation of files with known digests, and is read without a copy.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};

use compute_base::binary::Binary;
use compute_base::digest::Digest;
use compute_base::private_file::open_regular;
use compute_sandbox::digest::{GROUP_BYTES, HashThreads, Tree};
use serde::{Deserialize, Serialize};

use super::{FirstRead, SliceError, checked_len};

/// A file, and the content that it must have.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SlicePart {
    pub path: Binary,
    pub bytes: u64,
    pub blake3: Digest,
}

/// Each read opens its files, because a slice can have more parts than a process has descriptors.
pub struct PartList(Vec<PlacedPart>);

struct PlacedPart {
    path: PathBuf,
    start: u64,
    end: u64,
    blake3: Digest,
}

impl PartList {
    pub fn new(parts: Vec<SlicePart>, bytes_max: u64) -> Result<Self, SliceError> {
        let mut list = Self(Vec::new());
        for SlicePart { path, bytes, blake3 } in parts {
            let path = path.into_path();
            let metadata = path.metadata().map_err(|cause| SliceError::reading(&path, cause))?;
            if checked_len(&path, &metadata, bytes_max)? != bytes {
                return Err(SliceError::Changed { path });
            }
            let start = list.bytes();
            let end = start.saturating_add(bytes);
            if end > bytes_max {
                return Err(SliceError::TooLarge { path, bytes: end, max: bytes_max });
            }
            list.0.push(PlacedPart { path, start, end, blake3 });
        }
        Ok(list)
    }

    pub fn bytes(&self) -> u64 {
        self.0.last().map_or(0, |part| part.end)
    }

    /// Fills `buffer` from a range within the slice.
    pub fn read(&self, offset: u64, buffer: &mut [u8]) -> Result<(), SliceError> {
        let end = offset + buffer.len() as u64;
        let first = self.0.partition_point(|part| part.end <= offset);
        for part in self.0[first..].iter().take_while(|part| part.start < end) {
            let from = part.start.max(offset);
            let place = (from - offset) as usize..(part.end.min(end) - offset) as usize;
            part.with_file(|file| file.read_exact_at(&mut buffer[place], from - part.start))?;
        }
        Ok(())
    }

    /// Hashes the slice, and then checks each part. In this order, a change before the check fails
    /// it, and a later one fails the guest's read.
    pub(super) fn hash(
        &self,
        threads: &HashThreads,
        progress: &AtomicU64,
    ) -> Result<FirstRead, SliceError> {
        let content = FirstRead::of(self.bytes(), threads, |offset, buffer| {
            progress.fetch_add(buffer.len() as u64, Ordering::Relaxed);
            self.read(offset, buffer)
        })?;
        for part in &self.0 {
            let bytes = part.end - part.start;
            if part.with_file(|file| digest_of_prefix(file, bytes, threads))? != part.blake3 {
                return Err(SliceError::Changed { path: part.path.clone() });
            }
        }
        Ok(content)
    }
}

impl PlacedPart {
    fn with_file<T>(&self, read: impl FnOnce(&File) -> io::Result<T>) -> Result<T, SliceError> {
        let result = open_regular(&self.path).and_then(|file| read(&file));
        result.map_err(|cause| SliceError::reading(&self.path, cause))
    }
}

/// Hashes the first `bytes` bytes of a file, on several threads if they are many.
pub fn digest_of_prefix(file: &File, bytes: u64, threads: &HashThreads) -> io::Result<Digest> {
    if bytes > GROUP_BYTES as u64 {
        let read = |offset, buffer: &mut [u8]| file.read_exact_at(buffer, offset);
        return Ok(Tree::build(bytes, threads, read)?.root());
    }
    let mut content = vec![0; bytes as usize];
    file.read_exact_at(&mut content, 0)?;
    Ok(Digest::of(&content))
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use super::*;
    use crate::job::{OpenSlice, Slice};
    use compute_sandbox::{Input as _, InputError};

    const LONG: &[usize] = &[7, 0, GROUP_BYTES - 7, 4 * GROUP_BYTES + 1, 1, GROUP_BYTES];

    /// Writes files of these lengths, and returns them and their concatenation.
    fn write(directory: &Path, lengths: &[usize]) -> (Vec<SlicePart>, Vec<u8>) {
        let all: Vec<u8> = (0..lengths.iter().sum()).map(|it: usize| (it % 251) as u8).collect();
        let mut rest = &all[..];
        let part = |(index, &bytes): (usize, &usize)| {
            let content = rest.split_off(..bytes).unwrap();
            let path = directory.join(index.to_string());
            fs::write(&path, content).unwrap();
            let blake3 = Digest::of(content);
            SlicePart { path: Binary::of_path(path), bytes: bytes as u64, blake3 }
        };
        (lengths.iter().enumerate().map(part).collect(), all)
    }

    fn open(parts: &[SlicePart], bytes_max: u64) -> Result<OpenSlice, SliceError> {
        Slice::from_parts(parts.to_vec(), bytes_max)?.open(&HashThreads::new(2), &AtomicU64::new(0))
    }

    #[test]
    fn a_slice_of_parts_is_their_concatenation() {
        let directory = tempfile::tempdir().unwrap();
        for lengths in [&[3, 0, 5], LONG] {
            let (parts, all) = write(directory.path(), lengths);
            let mut slice = open(&parts, all.len() as u64).unwrap();
            assert_eq!(slice.digest(), Digest::of(&all));
            let mut read = vec![0; all.len()];
            slice.read(0, &mut read).unwrap();
            assert_eq!(Digest::of(&read), Digest::of(&all));
            assert!(matches!(open(&parts, slice.len() - 1), Err(SliceError::TooLarge { .. })));
        }
    }

    #[test]
    fn a_changed_part_is_found_despite_its_time() {
        let directory = tempfile::tempdir().unwrap();
        for name in ["0", "3", "5"] {
            let (parts, mut all) = write(directory.path(), LONG);
            let mut opened = open(&parts, u64::MAX).unwrap();
            let file = File::options().write(true).open(directory.path().join(name)).unwrap();
            let before = file.metadata().unwrap();
            file.set_len(before.len() + 1).unwrap();
            assert!(matches!(open(&parts, u64::MAX), Err(SliceError::Changed { .. })));

            file.set_len(before.len()).unwrap();
            file.write_all_at(&[255], before.len() - 1).unwrap();
            file.set_modified(before.modified().unwrap()).unwrap();
            assert!(matches!(open(&parts, u64::MAX), Err(SliceError::Changed { .. })));
            assert!(matches!(opened.read(0, &mut all), Err(InputError::Changed)));
        }
    }
}
