//! Proofs of the last short commands, in a file beside the table.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;

use crate::base::private_file;
use crate::proof::SliceProof;
use crate::storage::{LogRecord, RecordIter, RecordLog, StorageError};

/// Most proofs in the file. The command that finds it full moves them to the table.
const PROOFS_MAX: u64 = 256;

/// The table has space for this many times the proofs in the file.
const SHARE_OF_TABLE: u64 = 16;

/// Longest record: a proof with some assets, and the end of a log. Longer ones go to the table.
const RECORD_BYTES_MAX: usize = 64 << 10;

/// A stored proof, whose claim nobody has checked.
#[derive(Clone)]
pub struct RecentProof {
    pub name: Vec<u8>,
    pub proof: SliceProof,
    pub log: Vec<u8>,
    pub file_name: Option<String>,
}

impl RecentProof {
    /// Lengths of name and proof, and then name, proof and log.
    fn to_bytes(&self) -> Vec<u8> {
        let proof = self.proof.to_bytes();
        let lengths = [self.name.len() as u32, proof.len() as u32].map(u32::to_le_bytes);
        [lengths.concat(), self.name.clone(), proof, self.log.clone()].concat()
    }

    fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (name_bytes, rest) = bytes.split_first_chunk()?;
        let (proof_bytes, rest) = rest.split_first_chunk()?;
        let (name, rest) = rest.split_at_checked(u32::from_le_bytes(*name_bytes) as usize)?;
        let (proof, log) = rest.split_at_checked(u32::from_le_bytes(*proof_bytes) as usize)?;
        let proof = SliceProof::from_stored_bytes(proof).ok()?;
        Some(Self { name: name.to_owned(), proof, log: log.to_owned(), file_name: None })
    }

    /// Returns the record of the proof, and then that of the file name.
    fn to_records(&self) -> impl Iterator<Item = Vec<u8>> {
        let record = |name: &String| [&self.file_name_head(), name.as_bytes()].concat();
        std::iter::once(self.to_bytes()).chain(self.file_name.as_ref().map(record))
    }

    /// The record of a file name has an empty proof, so releases up to 0.4.0 skip it.
    fn file_name_head(&self) -> Vec<u8> {
        [&(self.name.len() as u32).to_le_bytes()[..], &[0; 4], &self.name].concat()
    }
}

/// The file, and what it contains.
pub struct RecentProofs {
    path: PathBuf,
    file: Option<File>,
    bytes: u64,
    proofs_max: u64,
    proofs: Vec<RecentProof>,
    is_damaged: bool,
}

impl RecentProofs {
    /// Reads the file, beside a table for `table_max` proofs.
    pub fn read(path: PathBuf, table_max: u64) -> io::Result<Self> {
        let proofs_max = PROOFS_MAX.min(table_max / SHARE_OF_TABLE);
        let file = match private_file::open_existing(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            file => Some(file?),
        };
        let (mut bytes, mut proofs) = (0, Vec::<RecentProof>::new());
        let mut is_damaged = false;
        if let Some(file) = &file {
            bytes = file.metadata()?.len();
            for record in RecordIter::new(framing(), file.try_clone()?, 0, bytes) {
                let LogRecord::Whole { payload, .. } = record? else {
                    is_damaged = true;
                    continue;
                };
                if let Some(last) = proofs.last_mut()
                    && let Some(name) = payload.strip_prefix(&*last.file_name_head())
                {
                    last.file_name = Some(String::from_utf8_lossy(name).into_owned());
                } else {
                    proofs.extend(RecentProof::from_bytes(&payload));
                }
            }
        }
        Ok(Self { path, file, bytes, proofs_max, proofs, is_damaged })
    }

    /// Fails if a record is damaged.
    pub fn check(&self) -> Result<(), StorageError> {
        if !self.is_damaged {
            return Ok(());
        }
        let message =
            "a proof in it is damaged or incomplete; its slice runs again when it is sent";
        Err(StorageError::Failed { path: self.path.clone(), message: message.to_owned() })
    }

    /// Returns the last proof with this name.
    pub fn get(&self, name: &[u8]) -> Option<&RecentProof> {
        self.proofs.iter().rev().find(|proof| proof.name == name)
    }

    /// Returns all proofs, the oldest first.
    pub fn proofs(&self) -> &[RecentProof] {
        &self.proofs
    }

    /// Adds proofs, and returns when they are on disk. Returns `false` if they do not fit.
    pub fn add(&mut self, new: Vec<RecentProof>) -> io::Result<bool> {
        let records: Vec<Vec<u8>> = new.iter().flat_map(RecentProof::to_records).collect();
        let is_long = records.iter().any(|record| record.len() > RECORD_BYTES_MAX);
        if is_long || (self.proofs.len() + new.len()) as u64 > self.proofs_max {
            return Ok(false);
        }
        let is_new = self.file.is_none();
        let file = match self.file.take() {
            Some(file) => file,
            None => {
                let options = &mut OpenOptions::new();
                private_file::open(&self.path, options.read(true).write(true).create(true))?
            }
        };
        let mut bytes = vec![];
        for record in &records {
            framing().write(self.bytes + bytes.len() as u64, record, &mut bytes);
        }
        let written = file.write_all_at(&bytes, self.bytes).and_then(|()| file.sync_data());
        // A part of a record would look like damage.
        written.inspect_err(|_| drop(file.set_len(self.bytes)))?;
        if is_new {
            private_file::sync_directory_of(&self.path)?;
        }
        self.file = Some(file);
        self.bytes += bytes.len() as u64;
        self.proofs.extend(new);
        Ok(true)
    }

    /// Removes all proofs, which are in the table now.
    pub fn remove(&mut self) -> io::Result<()> {
        std::fs::remove_file(&self.path)?;
        private_file::sync_directory_of(&self.path)?;
        (self.file, self.bytes, self.is_damaged) = (None, 0, false);
        self.proofs.clear();
        Ok(())
    }
}

fn framing() -> RecordLog {
    RecordLog::new("compute-host recent proofs v1", b"", RECORD_BYTES_MAX)
}
