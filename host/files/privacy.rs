//! Private files, whose results must stay private too.

use std::cell::Cell;
use std::collections::HashSet;
use std::fs::Metadata;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use compute_base::private_file::directory_of;

use crate::acl::has_denying_acl;
use crate::real_paths::RealFile;

/// The bits of a mode that let the group and all others read.
pub(crate) const READ_BY_ALL: u32 = 0o044;

/// The bit of a directory whose new entries get its group.
const SET_GROUP_ID: u32 = 0o2000;

/// While this exists, the widest mode of new files is narrower.
#[must_use]
pub struct NarrowedMode<'a> {
    mode_max: &'a Cell<u32>,
    former: u32,
}

impl<'a> NarrowedMode<'a> {
    /// Removes the rights of the group and of others unless they can read each of the `sources`.
    /// `group` returns that of the new files.
    pub(crate) fn to_readers_of(
        sources: impl IntoIterator<Item = Arc<RealFile>>,
        group: impl Fn() -> u32,
        mode_max: &'a Cell<u32>,
    ) -> Self {
        let readers = |source: Arc<RealFile>| match read_bits(&source.metadata) {
            0 => 0,
            _ if source.has_denying_acl() => 0,
            // With another group, the same bits would stand for other users.
            read if read == READ_BY_ALL || source.metadata.gid() == group() => read,
            _ => 0,
        };
        let read = sources.into_iter().map(readers).fold(READ_BY_ALL, |all, read| all & read);
        let allowed = 0o700 | read | read >> 1 | read >> 2;
        Self { mode_max, former: mode_max.replace(mode_max.get() & allowed) }
    }
}

impl Drop for NarrowedMode<'_> {
    fn drop(&mut self) {
        self.mode_max.set(self.former);
    }
}

/// Returns the bits of [`READ_BY_ALL`] that a source has. The mode of a pipe says nothing.
fn read_bits(source: &Metadata) -> u32 {
    let read = source.mode() & READ_BY_ALL;
    if source.is_dir() {
        read & source.mode() << 2
    } else if source.is_file() {
        read
    } else {
        READ_BY_ALL
    }
}

/// Returns whether the mode of a file or a directory, or its ACL, may exclude some user.
pub fn is_private(path: &Path) -> bool {
    path.metadata().is_ok_and(|found| {
        let for_all = if found.is_dir() { 0o011 } else { READ_BY_ALL };
        found.mode() & for_all != for_all || has_denying_acl(path, &found)
    })
}

/// Returns the group that a new file at `path` gets, also if its directory is new too.
pub(crate) fn group_at(path: &Path) -> u32 {
    let directory = existing_part_of(directory_of(path)).and_then(|it| it.metadata().ok());
    let inherited = directory.filter(|it| it.mode() & SET_GROUP_ID != 0);
    inherited.map_or_else(|| rustix::process::getegid().as_raw(), |it| it.gid())
}

/// Returns a private file among `sources`, or a private directory above one, which would not
/// protect a copy in `directory`.
pub fn private_outside<'a>(
    sources: impl IntoIterator<Item = &'a Path>,
    directory: &Path,
) -> Option<PathBuf> {
    let directory = existing_part_of(directory).unwrap_or_default();
    let mut seen = HashSet::new();
    sources.into_iter().find_map(|source| {
        let real = source.canonicalize().ok()?;
        let is_new =
            |above: &&Path| !directory.starts_with(above) && seen.insert(above.to_path_buf());
        let mut outside = real.ancestors().take_while(is_new);
        outside.find(|it| is_private(it)).map(Path::to_owned)
    })
}

/// Resolves the part of a path that exists. Returns `None` if a `..` in the rest could leave that.
fn existing_part_of(path: &Path) -> Option<PathBuf> {
    let path = Path::new(".").join(path);
    let mut above = path.ancestors();
    above.find(|it| it.exists() || it.file_name().is_none())?.canonicalize().ok()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;
    use crate::acl::POSIX_ACL;

    #[test]
    fn a_file_that_excludes_one_user_or_group_is_private() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("file");
        let is_found = || private_outside([file.as_path()], directory.path()).is_some();
        std::fs::write(&file, "").unwrap();
        for mode in [0o600, 0o640, 0o604, 0o644] {
            std::fs::set_permissions(&file, std::fs::Permissions::from_mode(mode)).unwrap();
            assert_eq!(is_found(), mode != 0o644, "{mode:o}");
        }
        for rights in [0, 6] {
            let entries = [(1, 6, !0), (2, rights, 54_321), (4, 4, !0), (16, 6, !0), (32, 4, !0)];
            let entry = |(tag, bits, id)| [[tag, 0, bits, 0], u32::to_le_bytes(id)].concat();
            let acl = [vec![2, 0, 0, 0], entries.map(entry).concat()].concat();
            rustix::fs::setxattr(&file, POSIX_ACL, &acl, rustix::fs::XattrFlags::empty()).unwrap();
            assert_eq!(is_found(), rights == 0);
        }
    }
}
