//! The names of a pack's entries: each is inside the pack, and no two are extracted to one file.

use compute_primitives::settings::is_file_name;

use super::error::{PackResult, require};
use super::zip::{ZipContent, ZipEntry};
use crate::paths::{folded_name, is_system_entry, normal_name, unzipped_name};

#[derive(Clone, Debug)]
pub struct ArchivedEntry {
    /// The [`normal_name`] below the manifest's directory, without a final slash.
    pub name: String,
    /// The same path with the archive's accents, and with the backslashes that are no separators.
    /// The digest of a tree depends on them.
    pub spelling: String,
    pub is_directory: bool,
    pub(super) content: ZipContent,
}

impl ArchivedEntry {
    /// Returns the length of the content. The reader never returns more.
    pub fn bytes(&self) -> u64 {
        self.content.bytes
    }

    pub(super) fn new(entry: ZipEntry) -> Self {
        let ZipEntry { mut name, is_directory, content, .. } = entry;
        if is_directory {
            name.pop();
        }
        // Windows PowerShell 5 separates by backslashes. Elsewhere, one can be part of a name.
        let has_slashes = ["result/", "input/"].iter().any(|top| name.contains(top));
        let spelling = if has_slashes { name } else { name.replace('\\', "/") };
        Self { name: normal_name(&spelling), spelling, is_directory, content }
    }

    /// Removes the first directory from the path.
    pub(super) fn descend(&mut self) {
        for path in [&mut self.name, &mut self.spelling] {
            path.drain(..path.find(['/', '\\']).map_or(path.len(), |at| at + 1));
        }
    }
}

/// Returns whether `path` is `directory` or in it.
pub(super) fn is_within(path: &str, directory: &str) -> bool {
    path.strip_prefix(directory).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Refuses a path that leaves its directory on some system.
pub fn check_path(path: &str) -> PackResult<()> {
    let has_drive = matches!(path.as_bytes(), [letter, b':', ..] if letter.is_ascii_alphabetic());
    let is_plain = |path: &str| path.split('/').all(is_file_name);
    require!(
        !has_drive && is_plain(path) && is_plain(&unzipped_name(path)),
        Invalid,
        "the path `{path}` is not a plain path: it is absolute, or has an empty, overlong, `.` or \
        `..` component"
    );
    Ok(())
}

/// Checks all names. They still begin with `top`, which is empty or ends with a slash.
pub(super) fn check_names(entries: &[ArchivedEntry], top: &str) -> PackResult<()> {
    let is_in = |name: &str, place| name.strip_prefix(top).is_some_and(|it| is_within(it, place));
    for ArchivedEntry { name, .. } in entries {
        check_path(name)?;
        // A decoy could otherwise get the name of the script.
        let is_renamed = is_in(name, "job") && unzipped_name(name) != *name;
        require!(!is_renamed, Ambiguous, "`unzip` changes the name {name:?}");
    }
    check_distinct(entries, str::to_owned, |_| false)?;
    check_distinct(entries, unzipped_name, |_| false)?;
    // A true job can have the inputs, assets or outputs `a` and `A`, and a proof must cover both.
    let needs_proof = |name: &str| {
        ["input", "job", "result"].iter().any(|place| is_in(name, place)) && !is_system_entry(name)
    };
    check_distinct(entries, folded_name, needs_proof)
}

/// Refuses a file with the key of another entry or of its directory, unless both `may_collide`.
fn check_distinct(
    entries: &[ArchivedEntry],
    key_of: fn(&str) -> String,
    may_collide: impl Fn(&str) -> bool,
) -> PackResult<()> {
    let keyed = entries.iter().map(|it| (key_of(&it.name) + "/", it.is_directory, &*it.name));
    let mut keyed: Vec<_> = keyed.collect();
    // All that collides with a file then follows it.
    keyed.sort_unstable();
    let mut last_file: Option<(String, &str)> = None;
    for (key, is_directory, name) in keyed {
        if let Some((file_key, file)) = &last_file
            && key.starts_with(file_key)
        {
            require!(
                may_collide(file) && may_collide(name),
                Ambiguous,
                "two entries, `{file}` and `{name}`, need the same name"
            );
        } else if !is_directory {
            last_file = Some((key, name));
        }
    }
    Ok(())
}
