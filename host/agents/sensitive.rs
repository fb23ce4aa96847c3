//! The sensitive files of a session: those that git ignores, or that other users cannot read.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::path::{Path, PathBuf};

use crate::file_rules::FileRules;
use crate::journal::{Journal, write_file};
use crate::listing::Lister;
use compute_base::digest::Digest;
use compute_base::private_file::{open_regular, read_shared};
use compute_base::storage::digest_of;
use compute_files::sensitive::{SensitiveFiles, name_list};

/// Longest record: the names of many times the files of one step.
const RECORD_BYTES_MAX: u64 = 64 << 20;

/// Examines all that any step has read or written, also under another name.
pub fn sensitive_files_of_session(directory: &Path) -> anyhow::Result<SensitiveFiles> {
    let top = directory.canonicalize()?;
    let Some(journal) = Journal::of(&top) else { return Ok(SensitiveFiles::default()) };
    let files = files_of_steps(&journal)?;
    // A file that code has written outside of the directory has an absolute path in its guest.
    let paths = files.iter().map(|(path, _)| path).filter(|path| !path.starts_with('/'));
    let paths = BTreeSet::from_iter(paths);
    let mut found = SensitiveFiles::among(&top, paths.iter().copied());
    found.add(recorded(&top).filter(|path| paths.contains(path)));

    let digests: HashSet<_> = files.iter().map(|(_, digest)| *digest).collect();
    let has_copy = |path: &String| {
        let file = open_regular(&top.join(path)).ok();
        let digest = file.and_then(|mut file| digest_of(&mut file).ok());
        digest.is_some_and(|it| it != Digest::of(b"") && digests.contains(&it))
    };
    let lister = Lister { top: &top, is_of_node: &|_| false, rules: &FileRules::default() };
    let present = lister.list()?.entries;
    let others = present.keys().filter(|path| !paths.contains(path));
    found.add(SensitiveFiles::among(&top, others).filter(has_copy));
    Ok(found)
}

/// The record is no part of the chain, and a session need not have one.
fn recorded(top: &Path) -> SensitiveFiles {
    let bytes = read_shared(&record_path(top), RECORD_BYTES_MAX).unwrap_or_default();
    serde_json::from_slice(&bytes).unwrap_or_default()
}

/// Records the names in the journal, because a removed file has no mode to examine.
pub(crate) fn record(files: SensitiveFiles, top: &Path) -> anyhow::Result<()> {
    let mut all = recorded(top);
    if all.add(files) {
        write_file(&record_path(top), &serde_json::to_vec(&all)?)?;
    }
    Ok(())
}

fn record_path(top: &Path) -> PathBuf {
    top.join(Journal::DIRECTORY).join("sensitive")
}

/// Returns the path and the digest of each file before and after each step.
pub fn files_of_steps(journal: &Journal) -> anyhow::Result<HashSet<(String, Digest)>> {
    let mut all = HashSet::new();
    for number in 1..=journal.steps()? {
        let step = journal.step(number)?;
        all.extend(step.head.digests());
        let written = step.output().into_iter().flat_map(|it| [it.files, it.strays].concat());
        all.extend(written.map(|(path, content)| (path, Digest::of(content))));
    }
    all.retain(|(path, _)| !path.ends_with('/'));
    Ok(all)
}

/// Names files, and counts those of a full directory.
pub fn describe_files<'a>(paths: impl Iterator<Item = &'a String>) -> String {
    let with_group = |path: &String| {
        (path.clone(), path.rfind('/').map_or(&**path, |end| &path[..=end]).to_owned())
    };
    let groups: BTreeMap<_, _> = paths.map(with_group).collect();
    if groups.is_empty() { "no files".into() } else { name_list(&groups) }
}
