//! `UnpackedFiles`: a stranger's files in a temporary directory, where they are checked like any
//! others.

use std::collections::{BTreeSet, HashSet};
use std::fs::{self, File, Permissions};
use std::io::{self, Read};
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;

use anyhow::{Context as _, ensure};
use tempfile::TempDir;

use crate::check::{CheckDepth, check};
use crate::evidence::{Evidence, HeldFiles};
use crate::files::is_system_path;
use crate::job_parts::JobParts;
use crate::report::{CheckedPart, PartRole, PartStatus, VerifyReport};
use crate::signers::Signers;
use compute_base::digest::Digest;
use compute_interface::client;
use compute_interface::terminal::{ExitStatus, interrupted};
use compute_proof::SliceProof;
use compute_sandbox::is_file_name;

pub struct UnpackedFiles {
    pub files: HeldFiles,
    pub(super) top: PathBuf,
    /// `None` if the user has extracted the files.
    temporary: Option<TempDir>,
    /// The entries that no proof has covered so far.
    pub(super) uncovered: BTreeSet<PathBuf>,
}

impl UnpackedFiles {
    pub(super) fn at(top: PathBuf, temporary: Option<TempDir>) -> Self {
        Self { files: HeldFiles::default(), top, temporary, uncovered: BTreeSet::new() }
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
        let is_inside = name.split('/').all(is_file_name);
        ensure!(is_inside, "the path `{name}` is not a plain path inside it");
        Ok(self.top.join(name))
    }

    /// Writes an entry of at most `bytes_max` bytes.
    pub(super) fn extract(
        &self,
        name: &str,
        content: impl Read,
        bytes_max: u64,
    ) -> anyhow::Result<PathBuf> {
        let path = self.path_of(name)?;
        let space = rustix::fs::statvfs(&self.top)?;
        ensure!(
            bytes_max <= space.f_bavail.saturating_mul(space.f_frsize),
            "the temporary directory has no space for `{name}`; set TMPDIR to another"
        );
        let write = || {
            fs::create_dir_all(path.parent().unwrap_or(&path))?;
            io::copy(&mut content.take(bytes_max.saturating_add(1)), &mut File::create_new(&path)?)
        };
        let bytes = write().with_context(|| format!("cannot extract `{name}`"))?;
        ensure!(bytes <= bytes_max, "`{name}` has more than {bytes_max} bytes");
        Ok(path)
    }

    /// Ticks off the entries that a proof covers. A pack must have all its outputs.
    pub fn cover(&mut self, evidence: &Evidence, report: &mut VerifyReport) {
        let records = evidence.records.iter().chain(&evidence.files.inputs);
        for file in report.covered().chain(records.map(PathBuf::as_path)) {
            self.uncovered.remove(file);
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

    /// Compares the user's own inputs and outputs with the proof, in the place of the packed ones.
    pub fn compare(
        &self,
        own: HeldFiles,
        signers: &Signers,
        parts: &JobParts,
    ) -> anyhow::Result<Vec<CheckedPart>> {
        let mut files = self.files.clone();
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
    let runtime = client::runtime()?;
    std::thread::Builder::new().spawn(move || {
        runtime.block_on(interrupted());
        // No verdict may be printed on files that are being removed.
        let _streams = (io::stdout().lock(), io::stderr().lock());
        drop(fs::remove_dir_all(directory));
        std::process::exit(ExitStatus::Interrupted as i32);
    })?;
    Ok(())
}

/// Returns the digests of the modules, arguments, environments and assets of some jobs.
pub(super) fn named_parts<'a>(proofs: impl IntoIterator<Item = &'a SliceProof>) -> HashSet<Digest> {
    let mut named = HashSet::new();
    for job in proofs.into_iter().map(SliceProof::job) {
        named.extend([job.module, job.args, job.world.environment].iter().chain(&job.assets));
    }
    named
}
