//! The state directory as a whole: what may be in it, and the access of others to it.

use std::fs::{DirEntry, FileType, Permissions};
use std::io;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use super::access::{EVERYBODY, OTHERS, refusal, user};

/// Mark of a directory to which others had access, and whose content has not been checked since:
/// the sticky bit, which means nothing in a directory of one user.
const UNCHECKED: u32 = 0o1000;

/// Deepest directory below the state. A link to a parent directory would never end.
const DEPTH_MAX: usize = 12;

/// Takes the access of others to `directory` away, and to all that is in it. Returns the mode of
/// the directory if others had access. Does nothing with a directory of another user, or one that
/// everybody could change: [`super::check_directory`] refuses these.
///
/// 1. Others can no longer enter the directory.
/// 2. Each entry loses the access of others, which also ends their access by a hard link elsewhere.
///    An entry of another user is an error: its owner could change it at any time.
/// 3. `then` replaces secrets that others may have read.
///
/// If this process ends in between, the next call begins again. Files in `keys` that everybody
/// could read stay as they are, and are refused when they are read. Kubernetes has changed each
/// entry before, so this takes no longer than the mount did.
pub fn close(
    directory: &Path,
    keys: &[&str],
    then: impl FnOnce() -> io::Result<()>,
) -> io::Result<Option<u32>> {
    // If the directory cannot be read, the code that needs it reports that.
    let Ok(found) = std::fs::metadata(directory) else { return Ok(None) };
    let (mode, is_own) = (found.mode() & 0o7777, found.uid() == user());
    if !is_own || mode & (OTHERS | UNCHECKED) == 0 || mode & 0o002 != 0 {
        return Ok(None);
    }
    let set_mode = |mode| std::fs::set_permissions(directory, Permissions::from_mode(mode));
    let is_closed = set_mode(0o700 | UNCHECKED)
        .and_then(|()| Ok(std::fs::metadata(directory)?.mode() & OTHERS == 0));
    if !is_closed.unwrap_or(false) {
        return Ok(None);
    }
    close_below(directory, DEPTH_MAX, keys)?;
    then()?;
    set_mode(0o700)?;
    Ok(Some(mode).filter(|mode| mode & OTHERS != 0))
}

fn close_below(directory: &Path, depth: usize, keys: &[&str]) -> io::Result<()> {
    for entry in std::fs::read_dir(directory)? {
        match close_entry(&entry?, depth, keys) {
            // A temporary file was removed meanwhile.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            closed => closed?,
        }
    }
    Ok(())
}

fn close_entry(entry: &DirEntry, depth: usize, keys: &[&str]) -> io::Result<()> {
    let path = entry.path();
    let mut found = entry.metadata()?;
    if found.is_symlink() {
        // `check_below` refuses links to files.
        found = std::fs::metadata(&path)?;
        if !found.is_dir() {
            return Ok(());
        }
    }
    let (owner, mode) = (found.uid(), found.mode());
    if owner != user() {
        return if owner == 0 { Ok(()) } else { Err(refusal(&path, &found)) };
    }
    let is_public_key = mode & EVERYBODY != 0 && keys.iter().any(|key| entry.file_name() == **key);
    if mode & OTHERS != 0 && !is_public_key {
        std::fs::set_permissions(&path, Permissions::from_mode(mode & 0o700))?;
    }
    if found.is_dir() && depth > 0 { close_below(&path, depth - 1, keys) } else { Ok(()) }
}

/// Refuses everything in `directory` and below that is not a regular file, a directory, or a socket
/// named `socket`. Opening a pipe would block for ever, and a link leads elsewhere. A link to a
/// directory is allowed, because operators use it to move data to another disk. Descends `depth`
/// levels, and not into directories named in `except`.
pub fn check_below(
    directory: &Path,
    depth: usize,
    socket: &str,
    except: &[&str],
) -> io::Result<()> {
    let entries = match std::fs::read_dir(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        entries => entries?,
    };
    for entry in entries {
        let entry = entry?;
        let kind = match entry.file_type() {
            // A temporary file was removed meanwhile.
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            kind => kind?,
        };
        let (path, name) = (entry.path(), entry.file_name());
        if depth > 0 && kind.is_dir() && !except.iter().any(|except| name == *except) {
            check_below(&path, depth - 1, socket, except)?;
        }
        let is_link_to_directory = kind.is_symlink() && path.is_dir();
        let is_own_socket = kind.is_socket() && name == socket;
        if !(kind.is_file() || kind.is_dir() || is_link_to_directory || is_own_socket) {
            return Err(io::Error::other(NotAFile { path, kind: name_of(kind) }));
        }
    }
    Ok(())
}

fn name_of(kind: FileType) -> &'static str {
    if kind.is_symlink() {
        "a link"
    } else if kind.is_fifo() {
        "a pipe"
    } else if kind.is_socket() {
        "a socket"
    } else {
        "a device"
    }
}

/// Returns whether an error of [`check_below`] means that it refused a file.
pub fn is_not_a_file(error: &io::Error) -> bool {
    error.get_ref().is_some_and(|inner| inner.is::<NotAFile>())
}

#[derive(Debug, thiserror::Error)]
#[error("`{}` is {kind}, but this directory may contain only files and directories; remove it, or \
replace it with the file itself. If it leads to a directory on another disk, mount that", path.display())]
struct NotAFile {
    path: PathBuf,
    kind: &'static str,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pipes_links_and_sockets_are_refused_at_any_depth() {
        let directory = tempfile::tempdir().unwrap();
        let (deep, skipped) = (directory.path().join("a/b"), directory.path().join("files/x"));
        [&deep, &skipped].into_iter().for_each(|path| std::fs::create_dir_all(path).unwrap());
        std::fs::write(deep.join("file"), b"").unwrap();
        std::os::unix::fs::symlink(&skipped, directory.path().join("elsewhere")).unwrap();
        let _own =
            std::os::unix::net::UnixListener::bind(directory.path().join("node.sock")).unwrap();
        let check = || check_below(directory.path(), 2, "node.sock", &["files"]);
        let pipe = |path: &Path| {
            rustix::fs::mknodat(rustix::fs::CWD, path, rustix::fs::FileType::Fifo, 0o600.into(), 0)
                .unwrap();
        };
        pipe(&skipped.join("pipe"));
        check().unwrap();
        for parent in [directory.path(), &deep] {
            let path = parent.join("odd");
            let refused = |kind: &str| {
                let error = check().unwrap_err().to_string();
                assert!(
                    error.contains("odd") && error.contains(kind) && error.contains("remove it"),
                    "{error}"
                );
                std::fs::remove_file(&path).unwrap();
            };
            pipe(&path);
            refused("a pipe");
            std::os::unix::fs::symlink(deep.join("file"), &path).unwrap();
            refused("a link");
            std::os::unix::fs::symlink(deep.join("nothing"), &path).unwrap();
            refused("a link");
            drop(std::os::unix::net::UnixListener::bind(&path).unwrap());
            refused("a socket");
        }
        check().unwrap();
    }
}
