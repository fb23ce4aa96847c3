//! `UnpackedFiles`: a stranger's files in a temporary directory, where they are checked like any
//! others.

use std::collections::{BTreeSet, HashSet};
use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use parking_lot::Mutex;
use tempfile::TempDir;

use crate::check::{CheckDepth, check};
use crate::evidence::{Evidence, HeldFiles};
use crate::files::{blob_at, is_system_path, walk};
use crate::job_parts::JobParts;
use crate::report::{CheckedPart, PartRole, PartStatus, VerifyReport};
use crate::signers::Signers;
use compute_base::digest::Digest;
use compute_files::NewFiles;
use compute_interface::terminal::{ExitStatus, on_interrupt};
use compute_layout::check_job_names;
use compute_layout::pack::check_path;
use compute_proof::SliceProof;

pub struct UnpackedFiles {
    pub files: HeldFiles,
    pub(super) top: PathBuf,
    /// `None` if the user has extracted the files.
    temporary: Option<TempDir>,
    /// The entries that no proof has covered so far.
    pub(super) uncovered: BTreeSet<PathBuf>,
    /// The files, and the directories of trees, that are confirmed if all proofs agree.
    covered: BTreeSet<PathBuf>,
}

impl UnpackedFiles {
    pub(super) fn at(top: PathBuf, temporary: Option<TempDir>) -> Self {
        let (files, uncovered, covered) = Default::default();
        Self { files, top, temporary, uncovered, covered }
    }

    pub(super) fn new() -> anyhow::Result<Self> {
        let mut builder = tempfile::Builder::new();
        let directory =
            builder.prefix("pack-").permissions(Permissions::from_mode(0o700)).tempdir();
        let directory = directory.context("cannot make a temporary directory; set TMPDIR")?;
        remove_on_interrupt(directory.path().to_owned())?;
        Ok(Self::at(directory.path().to_owned(), Some(directory)))
    }

    /// Returns the place of an entry. The directory gets no links, so that place is inside it.
    pub(super) fn path_of(&self, name: &str) -> anyhow::Result<PathBuf> {
        check_path(name)?;
        Ok(self.top.join(name))
    }

    /// Writes an entry of at most `bytes_max` bytes.
    pub(super) fn create(
        &self,
        name: &str,
        bytes_max: u64,
        fill: impl FnOnce(&mut File) -> anyhow::Result<()>,
    ) -> anyhow::Result<PathBuf> {
        let path = self.path_of(name)?;
        let space = rustix::fs::statvfs(&self.top)?;
        ensure!(
            bytes_max <= space.f_bavail.saturating_mul(space.f_frsize),
            "the temporary directory has no space for `{name}`; set TMPDIR to another"
        );
        let write = || {
            fs::create_dir_all(path.parent().unwrap_or(&path))?;
            fill(&mut File::create_new(&path)?)
        };
        write().with_context(|| format!("cannot extract `{name}`"))?;
        Ok(path)
    }

    pub(super) fn tick_off(&mut self, file: &Path) {
        self.covered.extend(self.uncovered.take(file));
    }

    /// Ticks off the entries that a proof covers. A pack must have all its outputs.
    pub fn cover(&mut self, evidence: &Evidence, report: &mut VerifyReport) {
        let records = evidence.records.iter().chain(&evidence.files.inputs);
        for file in report.covered().chain(records.map(PathBuf::as_path)) {
            self.tick_off(file);
        }
        for tree in &evidence.files.outputs {
            let entries = walk(tree).into_iter().flatten();
            let directories = entries.filter(|(name, kind)| kind.is_dir() && !is_system_path(name));
            self.covered.extend(directories.map(|(name, _)| tree.join(name)));
        }
        report
            .parts
            .retain(|part| part.file.as_ref().is_none_or(|it| !self.uncovered.contains(it)));
        for part in report.parts.iter_mut().filter(|part| part.status == PartStatus::Absent) {
            part.status = PartStatus::Unverifiable;
        }
    }

    pub fn uncovered(&self) -> Vec<CheckedPart> {
        let part =
            |file: &PathBuf| match is_system_path(file.strip_prefix(&self.top).unwrap_or(file)) {
                true => CheckedPart::uncovered(file, PartStatus::Skipped),
                false => CheckedPart::uncovered(file, PartStatus::NotComparable),
            };
        self.uncovered.iter().map(part).collect()
    }

    /// Returns the directories into which [`Self::save_confirmed`] writes. Each may be a link.
    pub fn directories_below(&self, directory: &Path) -> BTreeSet<PathBuf> {
        let inner = self.covered.iter().filter_map(|it| it.strip_prefix(&self.top).ok()?.parent());
        inner.map(|inner| directory.join(inner)).collect()
    }

    /// Copies the covered files to `directory`, and returns their number. Writes none if a file is
    /// in the way. All proofs must have agreed.
    pub fn save_confirmed(&self, directory: &Path, new_files: &NewFiles) -> anyhow::Result<usize> {
        let place = |path: &Path| path.strip_prefix(&self.top).map(|name| directory.join(name));
        let mut files = Vec::new();
        for file in self.covered.iter().filter(|path| !path.is_dir()) {
            let digest = blob_at(file)?.blake3;
            new_files.check_place(&place(file)?, &digest)?;
            files.push((file, digest));
        }
        let context = || format!("cannot write to `{}`", directory.display());
        for inner in self.covered.iter().filter(|path| path.is_dir()) {
            new_files.create_directory(&place(inner)?).with_context(context)?;
        }
        for (file, digest) in &files {
            let path = place(file)?;
            let mut copy = new_files.begin(&path)?;
            io::copy(&mut File::open(file)?, copy.as_file_mut()).with_context(context)?;
            new_files.place(copy, &path, digest)?;
        }
        Ok(files.len())
    }

    /// Compares the user's own inputs and outputs with the proof, in the place of the packed ones.
    pub fn compare(
        &self,
        own: HeldFiles,
        signers: &Signers,
        parts: &JobParts,
    ) -> anyhow::Result<Vec<CheckedPart>> {
        let mut files = HeldFiles { filter: own.filter, ..self.files.clone() };
        let mut roles = Vec::new();
        for (role, own, packed) in [
            (PartRole::Input, own.inputs, &mut files.inputs),
            (PartRole::Output, own.outputs, &mut files.outputs),
        ] {
            if !own.is_empty() {
                *packed = own;
                roles.push(role);
            }
        }
        if roles.is_empty() {
            return Ok(Vec::new());
        }
        let mut report = check(&Evidence::read(files, parts)?, signers, CheckDepth::Files);
        report.parts.retain(|it| roles.contains(&it.role) && it.status != PartStatus::Absent);
        Ok(report.parts)
    }

    /// Replaces the temporary paths in a text by the names of their entries.
    pub fn with_names(&self, text: &str) -> String {
        match self.temporary {
            Some(_) => text.replace(&*self.top.join("").to_string_lossy(), ""),
            None => text.to_owned(),
        }
    }
}

/// Without this, Ctrl-C would leave gigabytes behind.
fn remove_on_interrupt(directory: PathBuf) -> anyhow::Result<()> {
    // One thread serves any number of packs.
    static DIRECTORIES: Mutex<Vec<PathBuf>> = Mutex::new(Vec::new());
    let mut directories = DIRECTORIES.lock();
    let is_watched = !directories.is_empty();
    directories.retain(|earlier| earlier.exists());
    directories.push(directory);
    if is_watched {
        return Ok(());
    }
    on_interrupt(|| {
        // No verdict may be printed on files that are being removed.
        let _streams = (io::stdout().lock(), io::stderr().lock());
        let directories = DIRECTORIES.lock();
        directories.iter().for_each(|directory| drop(fs::remove_dir_all(directory)));
        std::process::exit(ExitStatus::Interrupted as i32);
    })?;
    Ok(())
}

/// Refuses a file with the name of one part of a job, and the content of another.
pub(super) fn check_part_names<'a>(
    proofs: impl IntoIterator<Item = &'a SliceProof>,
    files: &[(String, Digest)],
) -> anyhow::Result<()> {
    check_job_names(proofs.into_iter().map(SliceProof::job), files).map_err(anyhow::Error::msg)
}

/// Returns the digests of the modules, arguments, environments and assets of some jobs.
pub(super) fn named_parts<'a>(proofs: impl IntoIterator<Item = &'a SliceProof>) -> HashSet<Digest> {
    let mut named = HashSet::new();
    for job in proofs.into_iter().map(SliceProof::job) {
        named.extend([job.module, job.args, job.world.environment].iter().chain(&job.assets));
    }
    named
}
