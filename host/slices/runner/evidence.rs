//! The members' own proofs of withdrawn results, in `withdrawn/OWNER/TOKEN/RESULT/CLAIM.proof`.
//! They outlast the stored proof, which the next run of the job replaces.

use std::fs::{self, DirBuilder, DirEntry, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use super::ProofStore;
use crate::base::private_file;
use crate::digest::Digest;
use crate::job::{OwnerName, SliceId, Tenant};
use crate::proof::{Agreement, Blob, JSON_BYTES_MAX, SliceProof};
use crate::sandbox::Outcome;
use crate::storage::{StorageError, if_exists};

pub const DIRECTORY: &str = "withdrawn";

/// An empty file beside the proofs of a result that a later run has too.
const CONFIRMED: &str = "confirmed";

/// Stands for no token, and for an owner that release 0.5.0 has not recorded.
const NO_NAME: &str = "_";

/// A result of members.
pub struct MemberResult {
    pub proof: SliceProof,
    /// Each owner with the proof that its member has signed; empty if none is known.
    pub authors: Vec<(OwnerName, SliceProof)>,
    pub is_audited: bool,
}

impl MemberResult {
    pub fn new(proof: SliceProof, agreement: Option<&Agreement>, owner: Option<OwnerName>) -> Self {
        let authors = match agreement.map(Agreement::proofs) {
            Some(all) => all.iter().map(|it| (it.owner.clone(), it.proof.clone())).collect(),
            None => Vec::from_iter(owner.map(|owner| (owner, proof.clone()))),
        };
        Self { proof, authors, is_audited: false }
    }

    /// Returns whether nobody but expelled owners is known to vouch for it.
    pub fn is_suspect(&self, is_expelled: impl Fn(&OwnerName) -> bool) -> bool {
        !self.is_audited && self.authors.iter().all(|(owner, _)| is_expelled(owner))
    }
}

/// A result, as far as a task records it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct RecordedResult<'a> {
    pub slice_id: &'a SliceId,
    pub outcome: Outcome,
    pub output: Blob,
}

impl<'a> RecordedResult<'a> {
    pub fn of(proof: &'a SliceProof) -> Self {
        Self { slice_id: proof.slice_id(), outcome: proof.outcome(), output: proof.output() }
    }

    pub fn is_of(self, proof: &SliceProof) -> bool {
        self == RecordedResult::of(proof)
    }

    fn directory_name(self) -> String {
        let text = format!("{} {} {}", self.outcome.code().0, self.output.blake3, self.slice_id);
        Digest::of(text.as_bytes()).to_string()
    }
}

/// The withdrawn results of one tenant, as one directory for each owner.
pub struct TenantEvidence(Vec<PathBuf>);

impl TenantEvidence {
    /// Returns `None` if the tenant has no such result.
    pub fn open(store: Option<&ProofStore>, tenant: &Tenant) -> Result<Option<Self>, StorageError> {
        let Some(store) = store else { return Ok(None) };
        let top = store.directory().join(DIRECTORY);
        let owners = subdirectories(&top).map_err(StorageError::at(&top))?;
        let directories = existing_in(&owners, tenant.token().unwrap_or(NO_NAME))?;
        Ok((!directories.is_empty()).then_some(Self(directories)))
    }

    /// Returns whether a result is withdrawn, and no later run has confirmed it.
    pub fn has(&self, result: RecordedResult<'_>) -> Result<bool, StorageError> {
        let directories = existing_in(&self.0, &result.directory_name())?;
        Ok(existing_in(&directories, CONFIRMED)?.len() < directories.len())
    }

    /// Records durably that a new run has this result too.
    pub fn confirm(&self, result: RecordedResult<'_>) -> Result<(), StorageError> {
        for directory in existing_in(&self.0, &result.directory_name())? {
            let written = write(&directory.join(CONFIRMED), b"");
            let synced = written.and_then(|()| private_file::sync_directory(&directory));
            synced.map_err(StorageError::at(&directory))?;
        }
        Ok(())
    }

    /// Returns a member's proof of a withdrawn result.
    pub fn proof(&self, result: RecordedResult<'_>) -> Result<Option<SliceProof>, StorageError> {
        let Some(directory) = existing_in(&self.0, &result.directory_name())?.pop() else {
            return Ok(None);
        };
        let read = || proofs_in(&directory)?.first().map(|file| read_proof(file)).transpose();
        read().map_err(StorageError::at(&directory))
    }
}

pub fn keep_evidence(top: &Path, tenant: &Tenant, results: &[MemberResult]) -> io::Result<()> {
    let keep = |owner: &str, proof: &SliceProof| {
        let of_token = top.join(owner).join(tenant.token().unwrap_or(NO_NAME));
        let directory = of_token.join(RecordedResult::of(proof).directory_name());
        DirBuilder::new().recursive(true).mode(0o700).create(&directory)?;
        if_exists(fs::remove_file(directory.join(CONFIRMED)))?;
        write(&directory.join(format!("{}.proof", proof.claim_digest())), &proof.to_bytes())
    };
    for MemberResult { proof, authors, .. } in results {
        authors.iter().try_for_each(|(owner, proof)| keep(&owner.to_string(), proof))?;
        if authors.is_empty() {
            keep(NO_NAME, proof)?;
        }
    }
    private_file::sync_file_system(top)
}

/// The evidence of one withdrawn result.
pub struct WithdrawnResult {
    pub owner: Option<String>,
    pub token: Option<String>,
    pub file: PathBuf,
}

impl WithdrawnResult {
    /// Lists those in a state directory, by owner and token.
    pub fn all_in(state: &Path) -> io::Result<Vec<Self>> {
        let name =
            |path: &Path| Some(path.file_name()?.to_str().filter(|it| *it != NO_NAME)?.into());
        let mut all = Vec::new();
        for of_owner in subdirectories(&state.join(DIRECTORY))? {
            for of_token in subdirectories(&of_owner)? {
                let result = |file| Self { owner: name(&of_owner), token: name(&of_token), file };
                for of_result in subdirectories(&of_token)? {
                    all.extend(proofs_in(&of_result)?.into_iter().map(result));
                }
            }
        }
        Ok(all)
    }

    pub fn proof(&self) -> io::Result<SliceProof> {
        read_proof(&self.file)
    }
}

/// Returns the entry `name` of each directory that has one.
fn existing_in(directories: &[PathBuf], name: &str) -> Result<Vec<PathBuf>, StorageError> {
    let mut paths = Vec::new();
    for path in directories.iter().map(|directory| directory.join(name)) {
        if path.try_exists().map_err(StorageError::at(&path))? {
            paths.push(path);
        }
    }
    Ok(paths)
}

fn subdirectories(directory: &Path) -> io::Result<Vec<PathBuf>> {
    sorted_entries(directory, |entry| !entry.file_type().is_ok_and(|kind| kind.is_file()))
}

fn proofs_in(directory: &Path) -> io::Result<Vec<PathBuf>> {
    sorted_entries(directory, |entry| entry.path().extension().is_some_and(|it| it == "proof"))
}

fn sorted_entries(directory: &Path, is_wanted: fn(&DirEntry) -> bool) -> io::Result<Vec<PathBuf>> {
    let entries = if_exists(fs::read_dir(directory))?.into_iter().flatten();
    let entries = entries.filter(|entry| entry.as_ref().map_or(true, is_wanted));
    let mut paths = entries.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()?;
    paths.sort();
    Ok(paths)
}

fn write(path: &Path, bytes: &[u8]) -> io::Result<()> {
    private_file::open(path, OpenOptions::new().write(true).create(true).truncate(true))?
        .write_all(bytes)
}

fn read_proof(file: &Path) -> io::Result<SliceProof> {
    SliceProof::read(&private_file::read(file, JSON_BYTES_MAX as u64)?).map_err(io::Error::other)
}
