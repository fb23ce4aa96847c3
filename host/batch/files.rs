//! Reads assets, and probes output directories.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use anyhow::Context as _;

use compute_base::node_files::NodeFiles;
pub use compute_base::node_files::{read_input, read_up_to};
pub use compute_interface::exclude::is_system_file;
use compute_slices::job::{Asset, COPIED_BYTES_MAX};

/// Extensions of the audio files in a directory, for `convert` and for speech recognition.
pub const AUDIO_EXTENSIONS: &[&str] = &[
    "wav", "wave", "flac", "mp3", "ogg", "oga", "opus", "m4a", "m4b", "aac", "aif", "aiff", "aifc",
    "caf", "au", "mp2", "mka", "weba", "wma", "ac3", "eac3", "dts", "amr", "ape", "wv", "w64",
    "spx",
];

/// The extended attribute with the ACL of a file.
pub const POSIX_ACL: &str = "system.posix_acl_access";

/// Returns whether the mode of a file or a directory, or its ACL, may exclude some user.
pub fn is_private(path: &Path) -> bool {
    let for_all = if path.is_dir() { 0o011 } else { 0o044 };
    path.metadata().is_ok_and(|it| it.mode() & for_all != for_all)
        || rustix::fs::getxattr(path, POSIX_ACL, &mut [0_u8; 0]).is_ok()
}

/// Returns a private file among `sources`, or a private directory above one, which would not
/// protect a copy in `directory`.
pub fn private_outside<'a>(
    sources: impl IntoIterator<Item = &'a Path>,
    directory: &Path,
) -> Option<PathBuf> {
    let directory = existing_part_of(directory).unwrap_or_default();
    sources.into_iter().find_map(|source| {
        let real = source.canonicalize().ok()?;
        let mut outside = real.ancestors().take_while(|above| !directory.starts_with(above));
        outside.find(|it| is_private(it)).map(Path::to_owned)
    })
}

/// Resolves the part of a path that exists. Returns `None` if a `..` in the rest could leave that.
fn existing_part_of(path: &Path) -> Option<PathBuf> {
    let path = Path::new(".").join(path);
    let mut above = path.ancestors();
    above.find(|it| it.exists() || it.file_name().is_none())?.canonicalize().ok()
}

/// Returns true if `directory` distinguishes names that differ only in case.
pub fn is_case_sensitive(directory: &Path) -> anyhow::Result<bool> {
    let context = || format!("cannot write to the directory `{}`", directory.display());
    let probe = tempfile::Builder::new().prefix("node-case-").rand_bytes(8).tempfile_in(directory);
    let probe = probe.with_context(context)?;
    let name = probe
        .path()
        .file_name()
        .unwrap_or_default()
        .to_string_lossy()
        .replace("node-case-", "NODE-CASE-");
    Ok(!directory.join(name).exists())
}

/// Folds the case of a name. Some file systems treat letters as equal when they agree in upper case
/// or in lower case.
pub fn fold_case(name: &str) -> String {
    name.to_uppercase().to_lowercase()
}

/// Creates the directory for the outputs of a command, so that no job runs or is paid in vain.
/// Returns whether it distinguishes names that differ only in case.
pub fn make_output_directory(out: &Path) -> anyhow::Result<bool> {
    std::fs::create_dir_all(out)
        .with_context(|| format!("cannot make the directory `{}`", out.display()))?;
    is_case_sensitive(out)
}

/// Opens an asset that is not a tree: a regular file, or a pipe.
pub fn open_asset(name: &str, path: &Path) -> anyhow::Result<Asset> {
    if !path.is_file() {
        return read_asset(name, path).map(Asset::new);
    }
    let asset = compute_slices::job::open_asset(path, &NodeFiles::default());
    asset.with_context(|| unreadable_asset(name, path))
}

/// Reads an asset into memory.
pub fn read_asset(name: &str, path: &Path) -> anyhow::Result<Vec<u8>> {
    read_up_to(path, COPIED_BYTES_MAX).with_context(|| unreadable_asset(name, path))
}

fn unreadable_asset(name: &str, path: &Path) -> String {
    let name = if name.is_empty() { String::new() } else { format!("`{name}`, ") };
    format!("cannot read asset {name}`{}`", path.display())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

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
        let entries = [(1, 6, !0), (2, 0, 54_321), (4, 4, !0), (16, 4, !0), (32, 4, !0)];
        let entry = |(tag, bits, id)| [[tag, 0, bits, 0], u32::to_le_bytes(id)].concat();
        let acl = [vec![2, 0, 0, 0], entries.map(entry).concat()].concat();
        rustix::fs::setxattr(&file, POSIX_ACL, &acl, rustix::fs::XattrFlags::empty()).unwrap();
        assert!(is_found());
    }

    #[test]
    fn the_probe_for_case_leaves_nothing() {
        let directory = tempfile::tempdir().unwrap();
        assert!(is_case_sensitive(directory.path()).unwrap());
        assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 0, "nothing is left");
    }
}
