//! `Journal`: the steps of a session, in `.session` of its directory.
//!
//! `N.json` is the head of a step's slice, `N.output` its output, and `N.proof` its proof, which is
//! written last. `files/DIGEST` is each content that a step has read or replaced. `last` has the
//! number of steps, so that a missing last one is found.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use tempfile::NamedTempFile;

use crate::step::{FileDigests, StepHead};
use compute_base::digest::Digest;
use compute_base::private_file;
use compute_base::storage::if_exists;
use compute_proof::SliceProof;

const DIRECTORY: &str = ".session";
const LAST: &str = "last";

/// Longest file of a journal: the highest output limit that a step can use.
const FILE_BYTES_MAX: u64 = 1 << 30;

#[derive(Clone)]
pub struct Journal {
    directory: PathBuf,
}

/// A step, as the journal has it. Nothing of it is checked but the signature of its proof.
pub struct RecordedStep {
    pub proof: SliceProof,
    pub previous: Option<Digest>,
    pub files: FileDigests,
    pub output: Vec<u8>,
    pub slice: NamedTempFile,
}

impl Journal {
    /// Returns the journal of a directory, if it has one.
    pub fn of(session: &Path) -> Option<Self> {
        let directory = session.join(DIRECTORY);
        directory.is_dir().then_some(Self { directory })
    }

    pub(crate) fn create(session: &Path) -> anyhow::Result<Self> {
        let directory = session.join(DIRECTORY);
        fs::create_dir_all(session)?;
        for directory in [&directory, &directory.join("files")] {
            ensure!(!directory.is_symlink(), "`{}` is a link; remove it", directory.display());
            // The journal has copies of files that only the user may read.
            private_file::make_directory(directory)?;
        }
        Ok(Self { directory })
    }

    /// Waits until no other process runs a step in this directory.
    pub(crate) fn lock(&self) -> io::Result<File> {
        let directory = File::open(&self.directory)?;
        directory.lock().map(|()| directory)
    }

    /// Returns the number of steps that the session has had.
    pub fn steps(&self) -> anyhow::Result<u64> {
        let last = if_exists(self.read(LAST))?.unwrap_or_else(|| b"0".to_vec());
        let last = String::from_utf8_lossy(&last).trim().parse::<u32>();
        let mut count = u64::from(last.context("`.session/last` is damaged; it must be a number")?);
        // A crash can come between a proof and `last`.
        while self.path(count + 1, "proof").exists() {
            count += 1;
        }
        Ok(count)
    }

    pub fn path(&self, number: u64, extension: &str) -> PathBuf {
        self.directory.join(format!("{number:06}.{extension}"))
    }

    pub fn proof(&self, number: u64) -> anyhow::Result<SliceProof> {
        Ok(SliceProof::read(&self.read_part(number, "proof")?)?)
    }

    pub fn step(&self, number: u64) -> anyhow::Result<RecordedStep> {
        let proof = self.proof(number)?;
        let line = self.read_part(number, "json")?;
        let head = StepHead::read(&line)?;
        let mut slice = NamedTempFile::new()?;
        slice.write_all(&line)?;
        for file in &head.files {
            let content =
                if file.bytes == 0 { Ok(Vec::new()) } else { self.read(kept(&file.blake3)) };
            let is_same =
                |it: &Vec<u8>| it.len() as u64 == file.bytes && Digest::of(it) == file.blake3;
            let content = content.ok().filter(is_same);
            let path = &file.path;
            slice.write_all(
                &content.with_context(|| format!("its `{path}` is missing or changed"))?,
            )?;
        }
        let output = self.read_part(number, "output")?;
        Ok(RecordedStep { proof, previous: head.previous, files: head.digests(), output, slice })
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
        write_file(&self.path(number, "output"), output)?;
        private_file::sync_directory(&self.directory)?;
        write_file(&self.path(number, "proof"), &proof.to_bytes())?;
        private_file::sync_directory(&self.directory)?;
        write_file(&self.directory.join(LAST), format!("{number}\n").as_bytes())
    }

    /// Keeps a content durably, and returns its digest.
    pub(crate) fn keep(&self, content: &[u8]) -> io::Result<Digest> {
        let digest = Digest::of(content);
        let path = self.directory.join(kept(&digest));
        let is_kept = path.symlink_metadata().is_ok_and(|it| it.len() == content.len() as u64);
        if !content.is_empty() && !is_kept {
            write_file(&path, content)?;
            private_file::sync_directory_of(&path)?;
        }
        Ok(digest)
    }

    /// Returns the path of a kept content, from the session's directory.
    pub(crate) fn place_of(digest: &Digest) -> String {
        format!("{DIRECTORY}/{}", kept(digest))
    }

    fn read_part(&self, number: u64, extension: &str) -> anyhow::Result<Vec<u8>> {
        let path = self.path(number, extension);
        let bytes = private_file::read_shared(&path, FILE_BYTES_MAX);
        bytes.with_context(|| format!("cannot read `{}`", path.display()))
    }

    fn read(&self, name: impl AsRef<Path>) -> io::Result<Vec<u8>> {
        private_file::read_shared(&self.directory.join(name), FILE_BYTES_MAX)
    }
}

fn kept(digest: &Digest) -> String {
    format!("files/{digest}")
}

/// Replaces a file completely or not at all, and follows no link. A former file keeps its mode.
pub(crate) fn write_file(path: &Path, content: &[u8]) -> io::Result<()> {
    let mut builder = tempfile::Builder::new();
    builder.prefix(".node-").permissions(fs::Permissions::from_mode(0o666));
    let mut file = builder.tempfile_in(path.parent().unwrap_or(path))?;
    if let Some(former) = path.symlink_metadata().ok().filter(fs::Metadata::is_file) {
        file.as_file().set_permissions(former.permissions())?;
    }
    file.write_all(content)?;
    file.as_file().sync_all()?;
    file.persist(path)?;
    Ok(())
}
