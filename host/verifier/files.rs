//! Finds and hashes the user's files.

use std::collections::{HashMap, HashSet};
use std::fs::{self, FileType};
use std::io;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};

use compute_base::digest::Digest;
use compute_base::private_file::open_regular;
use compute_base::storage::digest_of;
use compute_files::RealPaths;
use compute_files::inputs::{InputFile, InputFilter, WantedFiles};
use compute_interface::exclude::{is_system_file, is_unreadable};
use compute_layout::ResultLayout;
use compute_layout::paths::is_of_system;
use compute_proof::Blob;

/// Most entries below a directory, or in a pack.
pub const ENTRIES_MAX: usize = 1_000_000;

pub fn blob_at(path: &Path) -> anyhow::Result<Blob> {
    let blob = open_regular(path).and_then(|mut file| {
        Ok(Blob { bytes: file.metadata()?.len(), blake3: digest_of(&mut file)? })
    });
    blob.with_context(|| format!("cannot read `{}`", path.display()))
}

/// Returns whether `path` is a regular file with this digest.
pub fn has_digest(path: &Path, digest: Digest) -> anyhow::Result<bool> {
    let metadata = path.metadata().with_context(|| format!("cannot read `{}`", path.display()))?;
    Ok(metadata.is_file() && blob_at(path)?.blake3 == digest)
}

/// Resolves the directory of a file. A link keeps its own name.
pub fn absolute(file: impl AsRef<Path>) -> io::Result<PathBuf> {
    RealPaths::default().entry(file.as_ref())
}

pub fn is_same_path(one: &Path, other: &Path) -> bool {
    one.file_name().zip(other.file_name()).is_none_or(|(one, other)| one == other)
        && absolute(one).is_ok_and(|one| absolute(other).is_ok_and(|other| one == other))
}

/// Returns whether an operating system has added the file, or a directory above it.
pub fn is_system_path(path: &Path) -> bool {
    path.iter().any(is_of_system)
}

pub fn has_extension(path: &Path, extension: &str) -> bool {
    path.extension().is_some_and(|own| own.eq_ignore_ascii_case(extension))
}

/// Returns `NAME` for the proof `NAME.proof`, `NAME.certificate` or `NAME.proof.json`.
pub fn stem_of(proof: &Path) -> PathBuf {
    ResultLayout::of_proof(proof).stem().to_owned()
}

/// Returns the entries of the directory that has `file`.
pub fn siblings(file: &Path) -> impl Iterator<Item = PathBuf> {
    let entries = fs::read_dir(file.with_file_name(".")).into_iter().flatten().flatten();
    entries.map(|entry| file.with_file_name(entry.file_name())).take(ENTRIES_MAX)
}

/// Returns the relative paths of all entries below `top`, sorted. Follows no link, and leaves out
/// the unreadable directories of a system.
pub fn walk(top: &Path) -> anyhow::Result<Vec<(PathBuf, FileType)>> {
    let (mut found, mut waiting) = (Vec::new(), vec![PathBuf::new()]);
    while let Some(directory) = waiting.pop() {
        let context = || format!("cannot list `{}`", top.join(&directory).display());
        for entry in fs::read_dir(top.join(&directory)).with_context(context)? {
            let entry = entry.with_context(context)?;
            let (path, kind) = (directory.join(entry.file_name()), entry.file_type()?);
            if kind.is_dir() && is_system_file(&entry.path()) && is_unreadable(&entry.path()) {
                continue;
            }
            ensure!(found.len() < ENTRIES_MAX, "`{}` has over {ENTRIES_MAX} files", top.display());
            waiting.extend(kind.is_dir().then(|| path.clone()));
            found.push((path, kind));
        }
    }
    found.sort_by(|one, other| one.0.cmp(&other.0));
    Ok(found)
}

/// Returns the files below `top` that a proof may name. Hidden ones are among them.
pub fn candidates(top: &Path, filter: &InputFilter) -> anyhow::Result<Vec<InputFile>> {
    Ok(filter.with_hidden().search(&[top.to_owned()], WantedFiles::All)?.files)
}

/// Files by their content. Only those with the length of a wanted one are hashed.
#[derive(Default)]
pub struct FileIndex {
    by_length: HashMap<u64, Vec<PathBuf>>,
    hashed_lengths: HashSet<u64>,
    hashed: HashMap<Digest, Vec<PathBuf>>,
}

impl FileIndex {
    pub fn of(files: impl IntoIterator<Item = PathBuf>) -> Self {
        let mut index = Self::default();
        for file in files {
            if let Ok(metadata) = file.metadata() {
                index.by_length.entry(metadata.len()).or_default().push(file);
            }
        }
        index
    }

    pub fn of_length(&self, bytes: u64) -> Vec<PathBuf> {
        self.by_length.get(&bytes).cloned().unwrap_or_default()
    }

    pub fn find(&mut self, blob: Blob) -> &[PathBuf] {
        let unread = self.hashed_lengths.insert(blob.bytes).then(|| self.of_length(blob.bytes));
        for file in unread.unwrap_or_default() {
            if let Ok(found) = blob_at(&file) {
                self.hashed.entry(found.blake3).or_default().push(file);
            }
        }
        self.hashed.get(&blob.blake3).map_or(&[], Vec::as_slice)
    }
}
