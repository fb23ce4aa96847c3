//! `Journal`: the steps of a session, in `.session` of its directory.
//!
//! `N.json` is the head of a step's slice, `N.output` its output, and `N.proof` its proof, which is
//! written last. `files/DIGEST` is each content that a step has read, written or replaced. `last`
//! has the number of applied steps, so that a missing or an interrupted last one is found.

mod output;
mod slice;

use std::fs::{self, File};
use std::io::{self, Read, Seek as _, SeekFrom, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tempfile::NamedTempFile;

use compute_base::digest::Digest;
use compute_base::private_file;
use compute_base::storage::{digest_of, if_exists};
use compute_jobs::job::digest_of_prefix;
use compute_proof::{Blob, SliceProof};
use compute_sandbox::digest::HashThreads;
pub use compute_view::session::RestoredPaths;
use compute_view::session::{FILE_BYTES_MAX, FILES_BYTES_MAX, StepHead, StepOutput};

const FILES: &str = "files";
const GITIGNORE: &str = ".gitignore";
const LAST: &str = "last";
const PENDING: &str = "pending";

/// Extensions of the applied plan of a step, and of the paths that were restored after it.
pub const CHANGES: &str = "changes";
const RESTORED: &str = "restored";

/// Threads that hash the long files of all sessions. They are few, because each `mcp` has its own.
static HASH_THREADS: HashThreads = HashThreads::new(4);

#[derive(Clone)]
pub struct Journal {
    directory: PathBuf,
}

/// A step of a journal. Its output is that of its proof; only `verify` compares its head.
pub struct RecordedStep {
    pub proof: SliceProof,
    pub head: StepHead,
    pub archive: Vec<u8>,
    /// The parts of the output that are in `files/`.
    pub contents: Vec<Blob>,
}

impl RecordedStep {
    /// Returns `None` if the step has changed nothing.
    pub fn output(&self) -> Option<StepOutput<'_>> {
        StepOutput::read(&self.archive).ok().filter(|_| self.proof.outcome().is_done())
    }
}

impl Journal {
    pub const DIRECTORY: &str = ".session";

    /// Returns the journal of a directory, if it has one.
    pub fn of(session: &Path) -> Option<Self> {
        let directory = session.join(Self::DIRECTORY);
        directory.is_dir().then_some(Self { directory })
    }

    pub(crate) fn at(session: &Path) -> Self {
        Self { directory: session.join(Self::DIRECTORY) }
    }

    /// Returns the journal and the number of the step whose proof is this file.
    pub fn of_proof(file: &Path) -> Option<(Self, u64)> {
        let file = file.canonicalize().ok()?;
        let number = file.file_stem()?.to_str()?.parse().ok()?;
        let journal = Self::at(file.parent()?.parent()?);
        (journal.path(number, "proof") == file).then_some((journal, number))
    }

    /// Reads the file with this path below `.session`, if there is one.
    pub fn file(&self, path: &str) -> io::Result<Option<Vec<u8>>> {
        if_exists(private_file::read_shared(&self.directory.join(path), FILE_BYTES_MAX))
    }

    /// Returns whether a step has the claim of this proof.
    pub fn has_claim(&self, number: u64, proof: &SliceProof) -> bool {
        let bytes = self.read_part(number, "proof").unwrap_or_default();
        let input = proof.job().input.blake3.as_bytes();
        // The search is much faster than the check of a signature.
        bytes.windows(input.len()).any(|part| part == input)
            && SliceProof::read(&bytes).is_ok_and(|it| it.claim_digest() == proof.claim_digest())
    }

    pub(crate) fn create(session: &Path) -> anyhow::Result<Self> {
        fs::create_dir_all(session)?;
        let journal = Self::at(session);
        journal.make_directories().map(|()| journal)
    }

    fn make_directories(&self) -> anyhow::Result<()> {
        for directory in [&self.directory, &self.directory.join(FILES)] {
            ensure!(!directory.is_symlink(), "`{}` is a link; remove it", directory.display());
            // The journal has copies of files that only the user may read.
            private_file::make_directory(directory)?;
        }
        if !self.is_ignored_by_git() {
            write_file(&self.directory.join(GITIGNORE), b"*\n")?;
            private_file::sync_directory(&self.directory)?;
        }
        Ok(())
    }

    fn is_ignored_by_git(&self) -> bool {
        let rules = self.directory.join(GITIGNORE).symlink_metadata();
        rules.is_ok_and(|it| it.is_file() && it.len() > 0)
    }

    /// Waits until no other process runs a step in this directory.
    pub(crate) fn lock(&self) -> anyhow::Result<File> {
        // The user may have moved the journal away, to begin a new one.
        if !self.directory.join(FILES).is_dir() || !self.is_ignored_by_git() {
            self.make_directories().context("cannot create `.session` again")?;
        }
        let directory = File::open(&self.directory)?;
        directory.lock()?;
        Ok(directory)
    }

    /// Returns the number of steps that the session has had.
    pub fn steps(&self) -> anyhow::Result<u64> {
        let mut count = self.applied_steps()?;
        while self.path(count + 1, "proof").exists() {
            count += 1;
        }
        Ok(count)
    }

    /// Returns the number of steps whose changes are in the directory.
    pub(crate) fn applied_steps(&self) -> anyhow::Result<u64> {
        let last = private_file::read_shared(&self.count_path(), FILE_BYTES_MAX);
        let last = if_exists(last)?.unwrap_or_else(|| b"0".to_vec());
        let last = String::from_utf8_lossy(&last).trim().parse::<u32>();
        last.map(u64::from).context("`.session/last` is damaged; it must be a number")
    }

    pub(crate) fn mark_applied(&self, number: u64) -> io::Result<()> {
        write_file(&self.count_path(), format!("{number}\n").as_bytes())
    }

    /// Returns the file with the plan of a write-back that has not ended.
    pub(crate) fn pending_path(&self) -> PathBuf {
        self.directory.join(PENDING)
    }

    /// Returns the file that lists the paths which were restored after a step.
    pub fn restored_path(&self, number: u64) -> PathBuf {
        self.path(number, RESTORED)
    }

    pub fn restored_after(&self, number: u64) -> anyhow::Result<RestoredPaths> {
        Ok(Self::read_record(&self.restored_path(number))?.unwrap_or_default())
    }

    /// Returns whether the directory may have only a part of a step's or a restore's changes.
    pub fn is_interrupted(&self) -> anyhow::Result<bool> {
        let last = self.steps()?;
        let is_restoring = self.pending_path().exists() && self.restored_path(last).exists();
        Ok(self.applied_steps()? < last || is_restoring)
    }

    pub(crate) fn read_record<T: DeserializeOwned>(path: &Path) -> anyhow::Result<Option<T>> {
        let bytes = if_exists(private_file::read_shared(path, FILE_BYTES_MAX))?;
        let record = bytes.map(|bytes| serde_json::from_slice(&bytes)).transpose();
        record.with_context(|| format!("`{}` is damaged; remove it", path.display()))
    }

    pub(crate) fn write_record(path: &Path, record: &impl Serialize) -> io::Result<()> {
        write_file(path, &serde_json::to_vec(record)?)?;
        private_file::sync_directory_of(path)
    }

    pub fn path(&self, number: u64, extension: &str) -> PathBuf {
        self.directory.join(format!("{number:06}.{extension}"))
    }

    pub fn proof(&self, number: u64) -> anyhow::Result<SliceProof> {
        Ok(SliceProof::read(&self.read_part(number, "proof")?)?)
    }

    pub(crate) fn head(&self, number: u64) -> anyhow::Result<StepHead> {
        StepHead::read(&self.read_part(number, "json")?)
    }

    pub fn step(&self, number: u64) -> anyhow::Result<RecordedStep> {
        let proof = self.proof(number)?;
        let head = self.head(number)?;
        let stored = self.read_part(number, "output")?;
        let (archive, contents) = match head.version {
            1 => (stored, Vec::new()),
            _ => output::join(&stored, self)?,
        };
        ensure!(Digest::of(&archive) == proof.output().blake3, output::OTHER);
        Ok(RecordedStep { proof, head, archive, contents })
    }

    /// Returns the file with the number of steps.
    pub fn count_path(&self) -> PathBuf {
        self.directory.join(LAST)
    }

    /// Returns the file with a kept content.
    pub fn copy_path(&self, digest: &Digest) -> PathBuf {
        self.directory.join(kept(digest))
    }

    /// Appends a step durably.
    pub(crate) fn append(
        &self,
        number: u64,
        head: &StepHead,
        proof: &SliceProof,
        output: &[u8],
    ) -> io::Result<()> {
        write_file(&self.path(number, "json"), &head.line()?)?;
        write_file(&self.path(number, "output"), &output::split(output, self)?)?;
        private_file::sync_directory(&self.directory.join(FILES))?;
        private_file::sync_directory(&self.directory)?;
        write_file(&self.path(number, "proof"), &proof.to_bytes())?;
        private_file::sync_directory(&self.directory)
    }

    /// Keeps the content of a file durably, and returns its length and its digest.
    pub(crate) fn keep(&self, file: File) -> anyhow::Result<(u64, Digest)> {
        let bytes = file.metadata()?.len();
        ensure!(bytes <= FILES_BYTES_MAX, "it has more than {} MiB", FILES_BYTES_MAX >> 20);
        if bytes == 0 {
            return Ok((0, Digest::of(b"")));
        }
        // A file that shrinks meanwhile is copied. So is an unreadable one, which fails there.
        if let Ok(digest) = digest_of_prefix(&file, bytes, &HASH_THREADS)
            && self.has(&digest, bytes)
        {
            return Ok((bytes, digest));
        }
        // The file may change meanwhile, so the copy is named by its own digest.
        let directory = self.directory.join(FILES);
        let mut copy = temporary_in(&directory)?;
        let (bytes, digest) = append(file, copy.as_file_mut())?;
        private_file::persist_durably(copy, &self.copy_path(&digest))?;
        Ok((bytes, digest))
    }

    fn has(&self, digest: &Digest, bytes: u64) -> bool {
        self.copy_path(digest).symlink_metadata().is_ok_and(|it| it.len() == bytes)
    }

    /// Returns the path of the kept contents, from the session's directory.
    pub(crate) fn copies() -> String {
        format!("{}/{FILES}", Self::DIRECTORY)
    }

    /// Returns the path of a kept content, from the session's directory.
    pub(crate) fn place_of(digest: &Digest) -> String {
        format!("{}/{}", Self::DIRECTORY, kept(digest))
    }

    fn read_part(&self, number: u64, extension: &str) -> anyhow::Result<Vec<u8>> {
        let path = self.path(number, extension);
        let bytes = private_file::read_shared(&path, FILE_BYTES_MAX);
        bytes.with_context(|| format!("cannot read `{}`", path.display()))
    }
}

fn kept(digest: &Digest) -> String {
    format!("{FILES}/{digest}")
}

/// Appends a content to a file, and returns the length and the digest of what has arrived there.
fn append(mut content: impl Read, file: &mut File) -> io::Result<(u64, Digest)> {
    let start = file.stream_position()?;
    let bytes = io::copy(&mut content, file)?;
    file.seek(SeekFrom::Start(start))?;
    Ok((bytes, digest_of(file)?))
}

fn temporary_in(directory: &Path) -> io::Result<NamedTempFile> {
    let mut builder = tempfile::Builder::new();
    builder.prefix(".node-").permissions(fs::Permissions::from_mode(0o666));
    builder.tempfile_in(directory)
}

/// Replaces a file completely or not at all, and follows no link. A former file keeps its mode.
pub(crate) fn write_file(path: &Path, content: &[u8]) -> io::Result<()> {
    let mut file = temporary_in(path.parent().unwrap_or(path))?;
    if let Some(former) = path.symlink_metadata().ok().filter(fs::Metadata::is_file) {
        file.as_file().set_permissions(former.permissions())?;
    }
    file.write_all(content)?;
    file.as_file().sync_all()?;
    file.persist(path)?;
    Ok(())
}
