//! Sidecar of a bundle, `DIR/ab/<64 hex>.receipts`: records in the order in which they were
//! appended. The database's records of the bundle can be rebuilt from them. `storage/record_log.rs`
//! defines their framing.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use crate::base::private_file;
use crate::digest::Digest;
use crate::storage::{LogRecord, RecordIter, RecordLog, SyncGroup};
use crate::store::CourierStoreError;

const DOMAIN: &str = "compute-host courier side file v1";

/// Several times the size of a receipt.
pub const RECORD_BYTES_MAX: usize = 4 << 10;

fn framing(digest: &Digest) -> RecordLog {
    RecordLog::new(DOMAIN, digest.as_bytes(), RECORD_BYTES_MAX)
}

/// Iterator over the records of one bundle, oldest first. Memory use is that of one read, for any
/// number of records.
pub struct SidecarRecords {
    path: PathBuf,
    /// `None` if there is no sidecar.
    records: Option<RecordIter>,
    damaged_bytes: u64,
}

impl SidecarRecords {
    /// Returns the number of bytes so far that are not part of a valid record.
    pub const fn damaged_bytes(&self) -> u64 {
        self.damaged_bytes
    }

    pub(super) fn open(path: PathBuf, digest: &Digest) -> Result<Self, CourierStoreError> {
        let at = CourierStoreError::at(&path);
        let records = match private_file::open(&path, OpenOptions::new().read(true)) {
            Ok(file) => {
                let end = file.metadata().map_err(at)?.len();
                Some(RecordIter::new(framing(digest), file, 0, end))
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(cause) => return Err(at(cause)),
        };
        Ok(Self { path, records, damaged_bytes: 0 })
    }
}

impl Iterator for SidecarRecords {
    type Item = Result<Vec<u8>, CourierStoreError>;

    fn next(&mut self) -> Option<Result<Vec<u8>, CourierStoreError>> {
        loop {
            match self.records.as_mut()?.next()? {
                Ok(LogRecord::Whole { payload, .. }) => return Some(Ok(payload)),
                Ok(LogRecord::Damaged { bytes, .. }) => self.damaged_bytes += bytes,
                Err(cause) => return Some(Err(CourierStoreError::at(&self.path)(cause))),
            }
        }
    }
}

/// Records that are appended to sidecars, and become durable together. Dropping this value takes
/// them back. Nobody else may append to these sidecars meanwhile.
#[derive(Default)]
pub(super) struct SidecarAppends {
    pub unsynced: SyncGroup,
    /// Each sidecar, with its end before the append.
    former_ends: Vec<(PathBuf, u64)>,
}

impl SidecarAppends {
    pub fn append(
        &mut self,
        path: &Path,
        digest: &Digest,
        record: &[u8],
    ) -> Result<(), CourierStoreError> {
        if !(1..=RECORD_BYTES_MAX).contains(&record.len()) {
            return Err(CourierStoreError::RecordLength {
                path: path.to_owned(),
                bytes: record.len(),
                max: RECORD_BYTES_MAX,
            });
        }
        let (at, framing) = (CourierStoreError::at(path), framing(digest));
        let options = &mut OpenOptions::new();
        let file =
            private_file::open(path, options.read(true).write(true).create(true)).map_err(at)?;
        let len = file.metadata().map_err(at)?.len();
        let end = append_at(&framing, &file, len).map_err(at)?;
        self.former_ends.push((path.to_owned(), end));
        if len > end {
            file.set_len(end).map_err(at)?;
        }
        let mut bytes = Vec::with_capacity(RecordLog::bytes(record.len()));
        framing.write(end, record, &mut bytes);
        file.write_all_at(&bytes, end).map_err(at)?;
        if end == 0 {
            self.unsynced.add_name(path);
        }
        Ok(self.unsynced.add_file(path, file)?)
    }

    /// Returns when all records are on disk.
    pub fn commit(mut self) -> Result<(), CourierStoreError> {
        std::mem::take(&mut self.unsynced).sync()?;
        self.former_ends.clear();
        Ok(())
    }
}

impl Drop for SidecarAppends {
    fn drop(&mut self) {
        for (path, end) in self.former_ends.iter().rev() {
            // If this fails too, the next append truncates a torn record.
            let _ = match *end {
                0 => std::fs::remove_file(path),
                end => private_file::open(path, OpenOptions::new().write(true))
                    .and_then(|file| file.set_len(end)),
            };
        }
    }
}

/// Returns the offset of the next record: the end of the last valid one. A process that died during
/// an append leaves less than one record after that. More bytes than that are another kind of
/// damage, and stay in the file for inspection.
fn append_at(framing: &RecordLog, file: &File, len: u64) -> io::Result<u64> {
    let torn_max = framing.bytes_max() as u64;
    let from = len.saturating_sub(2 * torn_max);
    let mut tail = vec![0; (len - from) as usize];
    file.read_exact_at(&mut tail, from)?;
    let last = (0..tail.len()).rev().find_map(|start| {
        let offset = from + start as u64;
        let payload = framing.read(offset, &tail[start..])?;
        Some(offset + RecordLog::bytes(payload.len()) as u64)
    });
    let end = last.unwrap_or(from);
    Ok(if len - end < torn_max { end } else { len })
}

#[cfg(test)]
mod tests {
    use super::*;

    struct TestSidecar {
        directory: tempfile::TempDir,
        digest: Digest,
    }

    impl TestSidecar {
        fn new() -> Self {
            Self { directory: tempfile::tempdir().unwrap(), digest: Digest::of(b"bundle") }
        }

        fn path(&self) -> PathBuf {
            self.directory.path().join("sidecar")
        }

        fn append_record(&self, record: &[u8]) {
            let mut appends = SidecarAppends::default();
            appends.append(&self.path(), &self.digest, record).unwrap();
            appends.commit().unwrap();
        }

        /// Returns all records, and the number of invalid bytes.
        fn records(&self) -> (Vec<Vec<u8>>, u64) {
            let mut records = SidecarRecords::open(self.path(), &self.digest).unwrap();
            let whole = records.by_ref().map(Result::unwrap).collect();
            (whole, records.damaged_bytes())
        }
    }

    #[test]
    fn a_torn_record_is_truncated_before_the_next_one() {
        let sidecar = TestSidecar::new();
        sidecar.append_record(b"first");
        sidecar.append_record(&[7; RECORD_BYTES_MAX]);
        let whole = std::fs::read(sidecar.path()).unwrap();
        for len in [26, 27, 29, 30, 1_000, whole.len() - 1] {
            std::fs::write(sidecar.path(), &whole[..len]).unwrap();
            assert_eq!(sidecar.records(), (vec![b"first".to_vec()], len as u64 - 25));
            sidecar.append_record(b"third");
            assert_eq!(
                sidecar.records(),
                (vec![b"first".to_vec(), b"third".to_vec()], 0),
                "{len} bytes"
            );
        }
        std::fs::write(sidecar.path(), &whole[..24]).unwrap();
        sidecar.append_record(b"third");
        assert_eq!(
            sidecar.records(),
            (vec![b"third".to_vec()], 0),
            "a file with only a torn record"
        );
    }

    #[test]
    fn the_longest_torn_record_is_truncated() {
        let sidecar = TestSidecar::new();
        sidecar.append_record(b"first");
        for _ in 0..3 {
            sidecar.append_record(&[7; RECORD_BYTES_MAX]);
        }
        let whole = std::fs::read(sidecar.path()).unwrap();
        std::fs::write(sidecar.path(), &whole[..whole.len() - 1]).unwrap();
        sidecar.append_record(b"last");
        let (records, damaged) = sidecar.records();
        assert_eq!((records.len(), damaged), (4, 0));
        assert_eq!(records[3], b"last");
    }

    #[test]
    fn damage_that_no_crash_leaves_stays_in_the_file() {
        let sidecar = TestSidecar::new();
        sidecar.append_record(b"first");
        sidecar.append_record(b"second");
        let mut bytes = std::fs::read(sidecar.path()).unwrap();
        bytes[0] ^= 1;
        bytes.extend([7; 3 * RECORD_BYTES_MAX]);
        std::fs::write(sidecar.path(), &bytes).unwrap();
        sidecar.append_record(b"third");
        let records = vec![b"second".to_vec(), b"third".to_vec()];
        assert_eq!(sidecar.records(), (records, 25 + 3 * RECORD_BYTES_MAX as u64));
        assert_eq!(std::fs::read(sidecar.path()).unwrap()[..bytes.len()], bytes);
    }

    #[test]
    fn a_record_has_1_to_4096_bytes() {
        let sidecar = TestSidecar::new();
        for wrong in [0, RECORD_BYTES_MAX + 1] {
            let mut appends = SidecarAppends::default();
            let error =
                appends.append(&sidecar.path(), &sidecar.digest, &vec![7; wrong]).unwrap_err();
            assert!(
                matches!(error, CourierStoreError::RecordLength { bytes, .. } if bytes == wrong),
                "{error}"
            );
        }
        assert!(!sidecar.path().exists());
        assert_eq!(sidecar.records(), (vec![], 0));
        sidecar.append_record(&[7; RECORD_BYTES_MAX]);
        assert_eq!(sidecar.records().0[0].len(), RECORD_BYTES_MAX);
    }

    #[test]
    fn the_sidecar_of_another_bundle_has_no_valid_records() {
        let sidecar = TestSidecar::new();
        sidecar.append_record(b"first");
        let mut records = SidecarRecords::open(sidecar.path(), &Digest::of(b"another")).unwrap();
        assert!(records.next().is_none());
        assert_eq!(records.damaged_bytes(), 25);
    }
}
