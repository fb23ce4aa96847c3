//! Previews: a run without `--write` leaves a record, and `--write` then makes exactly the changes
//! that the user has seen, or none.
//!
//! A record is a file in `state/previews`, named by the digest of the command's directories,
//! program, arguments and pins. Any other option either leaves the result as it is, or is refused.

use std::collections::HashMap;
use std::fs;
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use serde::{Deserialize, Serialize};

use super::changes::{ChangesArchive, GuestChange, TreeEntries, TreeEntry};
use super::job::ProcessJob;
use super::options::ExecArgs;
use compute_base::digest::{Digest, Hasher};
use compute_base::private_file;
use compute_base::storage::if_exists;
use compute_files::left_out::first_of;
use compute_files::project::{Project, short_hash};
use compute_layout::assets_of;
use compute_proof::SliceProof;
use compute_runner::batch::BatchJob;
use compute_sandbox::process::OBSERVED_MAX;
use compute_sandbox::{ROOT_TREE, SeedAndTime};

/// Time for which a preview binds `--write`.
const LIFETIME: Duration = Duration::from_secs(60 * 60);

/// Longest record: two numbers for each file of a guest, and a few more.
const RECORD_BYTES_MAX: u64 = 32 * OBSERVED_MAX as u64;

const REMEDY: &str = "preview it again, by the same command without --write";

/// The place of the record of one command.
pub struct PreviewSlot {
    path: PathBuf,
}

/// A finished run, with the changes of its guest.
pub struct FinishedExec<'a> {
    pub project: &'a Project,
    /// The entries that the guest has read or changed, as they were.
    pub first: &'a TreeEntries<'a>,
    /// The fresh seed, if the guest has read one.
    pub seed: Option<Digest>,
    pub proof: &'a SliceProof,
    pub log: &'a [u8],
    pub archive: &'a ChangesArchive<'a>,
    pub changes: &'a [GuestChange<'a>],
}

#[derive(Serialize, Deserialize)]
pub struct Preview {
    pub seed: Option<Digest>,
    time_unix_ms: u64,
    /// Digest of the program, its variables and its standard input.
    program: Digest,
    /// Digest of the outcome, the streams and the changes.
    result: Digest,
    /// Hash of the content of each file by that of its path. An empty file has none, because the
    /// shell creates one for `--diff > changes.patch`.
    files: HashMap<u64, u64>,
}

impl PreviewSlot {
    /// Returns `None` for a command without directories, which can write nothing.
    pub fn of(
        args: &ExecArgs,
        job: &ProcessJob,
        project: &Project,
        state: &Path,
    ) -> anyhow::Result<Option<Self>> {
        if project.mounts.is_empty() {
            return Ok(None);
        }
        let mounts = project.mounts.iter().map(|it| [&it.real, &it.directory.guest]);
        let mounts = Vec::from_iter(mounts.flatten().map(|path| path.as_os_str().as_bytes()));
        let command = (mounts, &job.request.job.args.0, args.pins.pins());
        let name = Digest::of(&postcard::to_vec(&command)?);
        Ok(Some(Self { path: state.join("previews").join(name.to_string()) }))
    }

    /// Makes `run` the last preview of the command.
    pub fn record(&self, run: &FinishedExec<'_>) -> anyhow::Result<()> {
        let record = postcard::to_vec(&Preview::of(run)?)?;
        let store = || {
            let directory = self.path.parent().unwrap_or(&self.path);
            private_file::make_directory(directory)?;
            expire(directory)?;
            private_file::replace(&self.path, &record)
        };
        store().with_context(|| self.failure())
    }

    /// Returns the last preview of the command, unless it has expired or has been written.
    pub fn last(&self) -> anyhow::Result<Option<Preview>> {
        let read = || match is_expired(&self.path)? {
            true => Ok(None),
            false => private_file::read(&self.path, RECORD_BYTES_MAX).map(Some),
        };
        let Some(record) = if_exists(read()).with_context(|| self.failure())?.flatten() else {
            return Ok(None);
        };
        let damaged = || format!("the record of the last preview is damaged; {REMEDY}");
        postcard::from_bytes(&record).ok().with_context(damaged).map(Some)
    }

    /// Removes the record durably. Returns whether there was one.
    pub fn clear(&self) -> anyhow::Result<bool> {
        let removed = fs::remove_file(&self.path);
        let removed = removed.and_then(|()| private_file::sync_directory_of(&self.path));
        Ok(if_exists(removed).with_context(|| self.failure())?.is_some())
    }

    /// Uses up the preview, so that its random bytes serve only one write.
    pub fn take(&self) -> anyhow::Result<()> {
        ensure!(
            self.clear()?,
            "nothing is written, because another command has written the preview"
        );
        Ok(())
    }

    fn failure(&self) -> String {
        format!("cannot use the record of the preview, `{}`", self.path.display())
    }
}

impl Preview {
    fn of(run: &FinishedExec<'_>) -> anyhow::Result<Self> {
        let job = run.proof.job();
        let scripts = assets_of(job).filter(|(name, _)| *name != ROOT_TREE).map(|(_, it)| it);
        let program = (job.module, Vec::from_iter(scripts), job.world.environment, job.input);
        Ok(Self {
            seed: run.seed,
            time_unix_ms: job.world.time_unix_ms,
            program: Digest::of(&postcard::to_vec(&program)?),
            result: run.digest(),
            files: run.first.iter().filter_map(|(path, entry)| hashes_of(path, entry)).collect(),
        })
    }

    /// Gives a job the time of the preview.
    pub fn pin(&self, job: &mut BatchJob) {
        job.world.time_unix_ms = self.time_unix_ms;
        job.unpinned = SeedAndTime::default();
    }

    /// Refuses a run for which a file has changed since the preview.
    fn check_files(&self, run: &FinishedExec<'_>) -> anyhow::Result<()> {
        let mut changed = Vec::new();
        for (path, entry) in run.first {
            let content = hashes_of(path, entry).map(|(_, content)| content);
            let former = self.files.get(&short_hash(path.as_os_str().as_bytes()));
            if former.is_some_and(|former| Some(*former) != content) {
                changed.push(run.project.shown(path).display().to_string());
            }
        }
        ensure!(changed.is_empty(), refusal(&format!("{} changed", first_of(&changed))));
        Ok(())
    }

    /// Refuses a run that differs from the preview.
    pub fn check_run(&self, run: &FinishedExec<'_>) -> anyhow::Result<()> {
        self.check_files(run)?;
        let Self { program, result, .. } = Self::of(run)?;
        if program != self.program {
            bail!(refusal("the program, a variable or standard input changed"));
        }
        ensure!(result == self.result, refusal("a file or an option changed its result"));
        Ok(())
    }
}

impl FinishedExec<'_> {
    /// The digest of the output would not do: it lacks the former files, and has times.
    fn digest(&self) -> Digest {
        let mut hasher = Hasher::default();
        let mut add = |bytes: &[u8]| hasher.update(Digest::of(bytes).as_bytes());
        let streams = self.archive.streams();
        add(self.proof.outcome().to_string().as_bytes());
        add(&streams.output);
        add(&streams.error);
        for GuestChange { mount, below, before, after, .. } in self.changes {
            add(mount.real.join(below).as_os_str().as_bytes());
            for side in [before, after] {
                let (kind, content): (&[u8], &[u8]) = match side {
                    None => (b"none", b""),
                    Some(TreeEntry::Directory) => (b"directory", b""),
                    Some(TreeEntry::File(bytes)) => (b"file", bytes),
                    Some(TreeEntry::Link(target)) => (b"link", target),
                };
                add(kind);
                add(content);
            }
        }
        hasher.finish()
    }
}

fn refusal(what_changed: &str) -> String {
    format!("nothing is written, because {what_changed} after the last preview; {REMEDY}")
}

/// Returns the hashes of the path and of the content of an entry that has a content.
fn hashes_of(path: &Path, entry: &TreeEntry<'_>) -> Option<(u64, u64)> {
    let content = match entry {
        TreeEntry::Directory | TreeEntry::File([]) => return None,
        TreeEntry::File(bytes) => bytes,
        TreeEntry::Link(target) => &target[..],
    };
    Some((short_hash(path.as_os_str().as_bytes()), short_hash(content)))
}

fn is_expired(record: &Path) -> io::Result<bool> {
    Ok(record.metadata()?.modified()?.elapsed().is_ok_and(|age| age > LIFETIME))
}

/// Removes the expired records. Other commands may do so at the same time.
fn expire(directory: &Path) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let record = entry?.path();
        if if_exists(is_expired(&record))? == Some(true) {
            if_exists(fs::remove_file(record))?;
        }
    }
    Ok(())
}
