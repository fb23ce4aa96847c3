//! The members' own proofs of withdrawn results, in `withdrawn/OWNER/TOKEN/RESULT/CLAIM.proof`.
//! They outlast the stored proof, which the next run of the job replaces. The directory of a token
//! also has its [`EvictedSale`]s, and its [`unsold`] results that are evicted.

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, DirEntry, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use compute_base::digest::Digest;
use compute_base::private_file;
use compute_base::storage::{StorageError, if_exists};
use compute_jobs::job::{OwnerName, SliceId, Tenant};
use compute_proof::{Agreement, JSON_BYTES_MAX, SliceProof};
use compute_sandbox::Outcome;

use super::evicted::{self, EvictedSale};
use super::unsold;
use crate::ProofStore;

pub const DIRECTORY: &str = "withdrawn";

const PROOF: &str = "proof";

/// Extension of an empty file beside the proofs of a result that a later run has too. Its name is
/// that of the run's owner.
const CONFIRMED: &str = "confirmed";

/// Stands for no token, for this node, and for an owner that release 0.5.0 has not recorded.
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
    pub output: Digest,
}

impl<'a> RecordedResult<'a> {
    pub fn of(proof: &'a SliceProof) -> Self {
        Self { slice_id: proof.slice_id(), outcome: proof.outcome(), output: proof.output().blake3 }
    }

    pub fn is_of(self, proof: &SliceProof) -> bool {
        self == RecordedResult::of(proof)
    }

    /// Returns what the ledger has of an unsold result.
    pub(crate) fn key(self) -> u64 {
        key_of(&self.digest())
    }

    fn digest(self) -> Digest {
        let text = format!("{} {} {}", self.outcome.code().0, self.output, self.slice_id);
        Digest::of(text.as_bytes())
    }

    fn directory_name(self) -> String {
        self.digest().to_string()
    }
}

fn key_of(result: &Digest) -> u64 {
    u64::from_be_bytes(result.as_bytes().as_chunks().0[0])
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

    /// Returns whether any other tenant has withdrawn results.
    pub fn exists_for_others(store: &ProofStore, tenant: &Tenant) -> Result<bool, StorageError> {
        let (top, own) = (store.directory().join(DIRECTORY), tenant.token().unwrap_or(NO_NAME));
        for of_owner in subdirectories(&top).map_err(StorageError::at(&top))? {
            let of_tokens = subdirectories(&of_owner).map_err(StorageError::at(&of_owner))?;
            if of_tokens.iter().any(|of_token| !of_token.ends_with(own)) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns whether a result is withdrawn, and no later run has confirmed it.
    pub fn has(&self, result: RecordedResult<'_>) -> Result<bool, StorageError> {
        for directory in self.directories_of(result)? {
            if files_in(&directory, CONFIRMED).map_err(StorageError::at(&directory))?.is_empty() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Records durably that a run by `owner`, or else by this node, has this result too.
    pub fn confirm(
        &self,
        result: RecordedResult<'_>,
        owner: Option<&OwnerName>,
    ) -> Result<(), StorageError> {
        for directory in self.directories_of(result)? {
            let confirm = || {
                private_file::make_directory(&directory)?;
                write(&confirmation(&directory, owner), b"")?;
                private_file::sync_directory(&directory)
            };
            confirm().map_err(StorageError::at(&directory))?;
        }
        Ok(())
    }

    /// Returns a member's proof of a withdrawn result.
    pub fn proof(&self, result: RecordedResult<'_>) -> Result<Option<SliceProof>, StorageError> {
        for directory in existing_in(&self.0, &result.directory_name())? {
            let at = StorageError::at(&directory);
            if let Some(file) = files_in(&directory, PROOF).map_err(at)?.first() {
                return read_proof(file).map(Some).map_err(at);
            }
        }
        Ok(None)
    }

    /// Returns a result's directory for each owner whose expulsion withdraws it; that of an evicted
    /// result may not exist yet. The ledger has no digest of a sold output, so a sale matches by
    /// its slice id.
    fn directories_of(&self, result: RecordedResult<'_>) -> Result<Vec<PathBuf>, StorageError> {
        let (name, mut directories) = (result.directory_name(), Vec::new());
        for of_token in &self.0 {
            let (directory, at) = (of_token.join(&name), StorageError::at(of_token));
            if directory.try_exists().map_err(at)?
                || EvictedSale::is_in(of_token, result.slice_id.as_str()).map_err(at)?
                || unsold::is_in(of_token, result.key()).map_err(at)?
            {
                directories.push(directory);
            }
        }
        Ok(directories)
    }
}

/// Takes back what the runs of an expelled owner have confirmed.
pub fn revoke_confirmations(top: &Path, owner: &OwnerName) -> io::Result<()> {
    for of_owner in subdirectories(top)? {
        for of_token in subdirectories(&of_owner)? {
            for of_result in subdirectories(&of_token)? {
                if if_exists(fs::remove_file(confirmation(&of_result, Some(owner))))?.is_some() {
                    private_file::sync_directory(&of_result)?;
                }
            }
        }
    }
    Ok(())
}

fn confirmation(of_result: &Path, owner: Option<&OwnerName>) -> PathBuf {
    let name = owner.map_or(NO_NAME.to_owned(), ToString::to_string);
    of_result.join(name).with_extension(CONFIRMED)
}

pub fn keep_sales(
    top: &Path,
    owner: &OwnerName,
    tenant: &Tenant,
    sales: Vec<EvictedSale>,
) -> io::Result<()> {
    let of_token = directory_of(top, &owner.to_string(), tenant);
    private_file::make_directory(&of_token)?;
    EvictedSale::keep_all(&of_token, sales)
}

/// Keeps those of the keys whose results are not withdrawn yet, and returns their number.
pub fn keep_unsold(
    top: &Path,
    owner: &OwnerName,
    tenant: &Tenant,
    mut keys: BTreeSet<u64>,
) -> io::Result<usize> {
    let of_token = directory_of(top, &owner.to_string(), tenant);
    for result in subdirectories(&of_token)?.iter().filter_map(|it| digest_in_name(it)) {
        keys.remove(&key_of(&result));
    }
    let count = keys.len();
    if count > 0 {
        private_file::make_directory(&of_token)?;
        unsold::keep(&of_token, keys)?;
    }
    Ok(count)
}

pub fn keep_evidence(top: &Path, tenant: &Tenant, results: &[MemberResult]) -> io::Result<()> {
    let keep = |owner: &str, proof: &SliceProof| {
        let of_token = directory_of(top, owner, tenant);
        let directory = of_token.join(RecordedResult::of(proof).directory_name());
        DirBuilder::new().recursive(true).mode(0o700).create(&directory)?;
        files_in(&directory, CONFIRMED)?.iter().try_for_each(fs::remove_file)?;
        write(&directory.join(format!("{}.{PROOF}", proof.claim_digest())), &proof.to_bytes())
    };
    for MemberResult { proof, authors, .. } in results {
        authors.iter().try_for_each(|(owner, proof)| keep(&owner.to_string(), proof))?;
        if authors.is_empty() {
            keep(NO_NAME, proof)?;
        }
    }
    private_file::sync_file_system(top)
}

fn directory_of(top: &Path, owner: &str, tenant: &Tenant) -> PathBuf {
    top.join(owner).join(tenant.token().unwrap_or(NO_NAME))
}

fn digest_in_name(path: &Path) -> Option<Digest> {
    path.file_stem()?.to_str()?.parse().ok()
}

/// A file with withdrawn results.
pub struct EvidenceFile {
    pub owner: Option<String>,
    pub token: Option<String>,
    pub path: PathBuf,
    pub kind: EvidenceFileKind,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum EvidenceFileKind {
    MemberProof,
    EvictedSales,
    /// So many evicted results that nobody has paid for. Their slice ids are unknown.
    Unsold(u64),
}

impl EvidenceFile {
    /// Lists those in a state directory, by owner and token. The proofs of a token come first.
    pub fn all_in(state: &Path) -> io::Result<Vec<Self>> {
        let name =
            |path: &Path| Some(path.file_name()?.to_str().filter(|it| *it != NO_NAME)?.into());
        let mut all = Vec::new();
        for of_owner in subdirectories(&state.join(DIRECTORY))? {
            for of_token in subdirectories(&of_owner)? {
                let mut add = |kind, path| {
                    all.push(Self { owner: name(&of_owner), token: name(&of_token), path, kind });
                };
                for of_result in subdirectories(&of_token)? {
                    for path in files_in(&of_result, PROOF)? {
                        add(EvidenceFileKind::MemberProof, path);
                    }
                }
                for path in files_in(&of_token, evicted::EXTENSION)? {
                    add(EvidenceFileKind::EvictedSales, path);
                }
                for path in files_in(&of_token, unsold::EXTENSION)? {
                    add(EvidenceFileKind::Unsold(unsold::count_in(&path)?), path);
                }
            }
        }
        Ok(all)
    }

    /// Returns the token and the claim of a member's proof, by its path.
    pub(super) fn into_claim(self) -> Option<(String, Digest)> {
        self.token.zip(digest_in_name(&self.path))
    }

    /// Returns the slice id and the claim of each result.
    pub fn results(&self) -> io::Result<Vec<(String, Digest)>> {
        Ok(match self.kind {
            EvidenceFileKind::MemberProof => {
                let proof = read_proof(&self.path)?;
                vec![(proof.slice_id().to_string(), proof.claim_digest())]
            }
            EvidenceFileKind::EvictedSales => {
                let sales = EvictedSale::all_in(&self.path)?;
                sales.into_iter().map(|it| (it.slice_id, it.claim)).collect()
            }
            EvidenceFileKind::Unsold(_) => Vec::new(),
        })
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

fn files_in(directory: &Path, extension: &str) -> io::Result<Vec<PathBuf>> {
    sorted_entries(directory, |entry| entry.path().extension().is_some_and(|it| it == extension))
}

fn sorted_entries(
    directory: &Path,
    is_wanted: impl Fn(&DirEntry) -> bool,
) -> io::Result<Vec<PathBuf>> {
    let entries = if_exists(fs::read_dir(directory))?.into_iter().flatten();
    let entries = entries.filter(|entry| entry.as_ref().map_or(true, &is_wanted));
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
