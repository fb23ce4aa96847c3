//! `TreeFilter`: the entries that a command leaves out of the directories of its guest.

use std::collections::HashSet;
use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use compute_interface::exclude::{ExcludePatterns, UNREADABLE_REMEDY};

use crate::earlier_results::is_result;
use crate::inputs::InputFilter;
use crate::listing::WalkedEntry;
use crate::listing::WalkedKind::Directory;
use crate::output_directory::TEMPORARY;

#[derive(Clone, Default)]
pub struct TreeFilter {
    exclude: Vec<String>,
    pub(crate) excludes_only_unreadable: bool,
    /// Whether the tree goes to a remote, without the consent of `--with-sensitive`.
    pub refuses_sensitive: bool,
    /// The directory of the results.
    pub out: Option<PathBuf>,
}

impl TreeFilter {
    pub const fn new(exclude: Vec<String>, out: Option<PathBuf>) -> Self {
        Self { exclude, excludes_only_unreadable: false, refuses_sensitive: false, out }
    }

    pub fn of_inputs(filter: &InputFilter, out: Option<&Path>) -> Self {
        Self::new(filter.patterns().to_vec(), out.map(Path::to_owned))
    }

    /// Returns the filter for the `root` of a run. An excluded input must not reach the guest
    /// through a root that overlaps the inputs. In another root, such as a library, a match may be
    /// a coincidence, and is refused. If all inputs are pipes, the patterns can only mean the root.
    #[must_use]
    pub fn for_root(self, root: &Path, inputs: &[PathBuf]) -> Self {
        let root = root.canonicalize().unwrap_or_default();
        let real = inputs.iter().filter_map(|input| input.canonicalize().ok());
        let on_disk = Vec::from_iter(real.filter(|input| input.is_file() || input.is_dir()));
        let overlaps = |input: &PathBuf| input.starts_with(&root) || root.starts_with(input);
        let is_apart = !on_disk.is_empty() && !on_disk.iter().any(overlaps);
        Self { excludes_only_unreadable: is_apart, ..self }
    }

    /// Returns the filter for a root without the inputs, if it can give another tree.
    pub(crate) fn apart_from_inputs(&self) -> Option<Self> {
        (!self.exclude.is_empty()).then(|| Self { excludes_only_unreadable: true, ..self.clone() })
    }

    pub(crate) fn patterns(&self) -> anyhow::Result<ExcludePatterns> {
        ExcludePatterns::new(&self.exclude)
    }

    /// Returns the files of an archive that match a pattern, or lie in a directory that does.
    pub(crate) fn matches_among<'a>(
        &self,
        files: impl Iterator<Item = &'a [u8]>,
    ) -> anyhow::Result<Vec<String>> {
        let patterns = self.patterns()?;
        let is_match = |file: &&Path| {
            let mut entries = file.ancestors().filter(|entry| entry.file_name().is_some());
            entries.any(|entry| patterns.excludes(entry, entry != *file))
        };
        let files = files.map(|file| Path::new(OsStr::from_bytes(file)));
        Ok(files.filter(is_match).map(|file| file.display().to_string()).collect())
    }

    /// Returns the filters with which the run of `proof` can have read the directories `tops`. A
    /// proof does not name its `--out`, which is one of the directories above it.
    pub(crate) fn for_proof(&self, proof: &Path, tops: &[&Path]) -> Vec<Self> {
        let proof = proof.canonicalize().unwrap_or_default();
        let with_out = |out: &Path| Self { out: Some(out.to_owned()), ..self.clone() };
        let filters = proof.ancestors().filter(|above| above.is_dir()).map(with_out);
        let is_inside = |filter: &Self| tops.iter().any(|top| filter.out_below(top).is_some());
        filters.filter(is_inside).chain([self.clone()]).collect()
    }

    /// Returns the path of the results' directory below `top`, if it exists there.
    pub(crate) fn out_below(&self, top: &Path) -> Option<PathBuf> {
        let out = self.out.as_ref()?.canonicalize().ok()?;
        Some(out.strip_prefix(top.canonicalize().ok()?).ok()?.to_owned())
    }
}

/// Returns whether a command has written this entry of its `--out`, or is writing it.
pub(crate) fn is_of_command(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().as_encoded_bytes();
    // `tempfile` adds six characters. `.node-version` is a file of many projects.
    let is_temporary = name.strip_prefix(TEMPORARY.as_bytes()).is_some_and(|it| it.len() == 6);
    is_temporary || is_result(path)
}

/// Removes the directories below `out` that have only `results`. A guest may write to `out` itself.
pub(crate) fn drop_emptied(entries: &mut Vec<WalkedEntry>, out: &Path, results: &[PathBuf]) {
    let above = results.iter().flat_map(|it| it.ancestors().take_while(|above| *above != out));
    let mut emptied: HashSet<&Path> = above.collect();
    for entry in entries.iter() {
        if entry.kind != Directory || !emptied.contains(&*entry.path) {
            let mut above = entry.path.ancestors().skip(1);
            while above.next().is_some_and(|directory| emptied.remove(directory)) {}
        }
    }
    entries.retain(|entry| !emptied.contains(&*entry.path));
}

/// Adds the remedy for an unreadable entry of a directory that a filter applies to.
pub(crate) fn with_remedy(error: anyhow::Error, has_filter: bool) -> anyhow::Error {
    let remedy = match has_filter {
        true => UNREADABLE_REMEDY,
        false => "make it readable, or name an archive without it, from `tar --exclude`",
    };
    match error.downcast_ref().map(io::Error::kind) {
        Some(io::ErrorKind::PermissionDenied) => anyhow::anyhow!("{error:#}; {remedy}"),
        _ => error,
    }
}
