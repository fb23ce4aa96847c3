//! Access to private files. One rule holds for the state directory and all that the node has made:
//!
//! | owner           | access of others       | the node                                       |
//! |-----------------|------------------------|------------------------------------------------|
//! | the node's user | none                   | uses the file                                  |
//! | the node's user | of its group           | takes it away when it starts, and says so      |
//! | root            | the group may read     | uses the file, which root has handed over      |
//! | any             | any other              | refuses the file, and names a possible remedy  |
//!
//! Kubernetes gives the group of a volume access to all its files at each mount (`fsGroup`). It
//! mounts secrets as files of root that a group may read. systemd does the same with credentials,
//! whose access list appears as permissions of the group.
//!
//! Another rule holds for secrets that an operator has made, such as the key of a certificate.
//! Other services may read them by their group, as those of Debian's `ssl-cert` do, so the node
//! never changes them:
//!
//! | owner           | access of others       | the node                                       |
//! |-----------------|------------------------|------------------------------------------------|
//! | any             | the group may read     | uses the file                                  |
//! | the node's user | any of its group       | uses the file                                  |
//! | any             | any other              | refuses the file, and names a possible remedy  |

use std::cell::Cell;
use std::fs::{Metadata, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use rustix::fs::StatVfsMountFlags;

use super::directory_of;
use crate::text::shell_word;

const ROOT: u32 = 0;

/// Access of the group and of everybody else.
pub(super) const OTHERS: u32 = 0o077;

/// Access by which everybody can change or read a file.
pub(super) const EVERYBODY: u32 = 0o006;

/// Access of the group by which it reads a file.
const GROUP_READS: u32 = 0o040;

/// Access of the group of any kind.
const GROUP: u32 = 0o070;

thread_local! {
    /// The node's user during [`judged_as_owner_of`].
    static NODE_USER: Cell<Option<u32>> = const { Cell::new(None) };
}

/// Calls `read`, which changes no file. Meanwhile, this thread takes the owner of `state` for the
/// node's user, so that root can check the files of a service.
pub fn judged_as_owner_of<T>(state: &Path, read: impl FnOnce() -> T) -> T {
    let owner = std::fs::metadata(state).ok().map(|found| found.uid());
    // Root may also own a volume that it hands over.
    let former = NODE_USER.replace(owner.filter(|owner| *owner != ROOT));
    let result = read();
    NODE_USER.set(former);
    result
}

/// Checks that a file is private. An existing file may have been created by somebody else.
pub fn check(path: &Path) -> io::Result<()> {
    check_metadata(path, &std::fs::metadata(path)?)
}

/// Checks that a directory belongs to this user, and that nobody else has access.
pub fn check_directory(path: &Path) -> io::Result<()> {
    let metadata = std::fs::metadata(path)?;
    if metadata.uid() == user() && metadata.mode() & OTHERS == 0 {
        return Ok(());
    }
    Err(refusal(path, &metadata))
}

/// Checks that an existing file belongs to this user or to root.
pub fn check_owner(path: &Path) -> io::Result<()> {
    match std::fs::metadata(path) {
        Ok(found) if ![user(), ROOT].contains(&found.uid()) => Err(refusal(path, &found)),
        _ => Ok(()),
    }
}

pub(super) fn check_metadata(path: &Path, metadata: &Metadata) -> io::Result<()> {
    let (owner, others) = (metadata.uid(), metadata.mode() & OTHERS);
    let is_own = owner == user() && others == 0;
    // A node of root has not made the files of a read-only mount.
    let is_handed_over = || owner == ROOT && (user() != ROOT || is_read_only(path));
    if is_own || others & !GROUP_READS == 0 && is_handed_over() {
        return Ok(());
    }
    Err(refusal(path, metadata))
}

/// Checks a secret that an operator has made, and may share with a group.
pub(super) fn check_shared_secret(path: &Path, metadata: &Metadata) -> io::Result<()> {
    let allowed = if metadata.uid() == user() { GROUP } else { GROUP_READS };
    if metadata.mode() & OTHERS & !allowed == 0 {
        return Ok(());
    }
    let change = format!("remove other access with `chmod g-wx,o= {}`", shell_word(path));
    Err(refusal_with(path, metadata, "its owner and a group", change))
}

/// Takes the group's access to a directory away that the node has made. A directory to which
/// everybody has access stays as it is.
pub fn narrow(path: &Path) -> io::Result<()> {
    let metadata = std::fs::metadata(path)?;
    let mode = metadata.mode();
    if metadata.uid() == user() && mode & OTHERS != 0 && mode & EVERYBODY == 0 {
        std::fs::set_permissions(path, Permissions::from_mode(mode & 0o700))?;
    }
    Ok(())
}

pub(super) fn user() -> u32 {
    NODE_USER.get().unwrap_or_else(|| rustix::process::geteuid().as_raw())
}

/// Error of a file to which others have access, or that belongs to somebody else.
#[derive(Debug, thiserror::Error)]
#[error("`{}` must be accessible to {who} only, but belongs to user {uid} and has mode \
{mode:03o}; {remedy}", path.display())]
struct NotPrivate {
    path: PathBuf,
    /// Those who may have access.
    who: &'static str,
    uid: u32,
    mode: u32,
    remedy: String,
}

/// Error of a file that cannot be private where it is.
#[derive(Debug, thiserror::Error)]
#[error(
    "`{}` must be accessible to this user only, but its file system stores no permissions, and \
    `chmod` has no effect; use a local disk, and copy only an encrypted archive to this drive (in \
    WSL, a Windows drive stores permissions with the mount option `metadata`)",
    path.display()
)]
struct NoPermissions {
    path: PathBuf,
}

/// Returns whether an error of [`check`] or [`super::read`] means that the file is not private, and
/// could be.
pub fn is_not_private(error: &io::Error) -> bool {
    error.get_ref().is_some_and(|inner| inner.is::<NotPrivate>())
}

pub(super) fn refusal(path: &Path, metadata: &Metadata) -> io::Error {
    let (uid, user, quoted) = (metadata.uid(), user(), shell_word(path));
    let owns_directory = || directory_of(path).metadata().is_ok_and(|above| above.uid() == uid);
    let change = if uid == user {
        format!("remove the access of others with `chmod -R go= {quoted}`")
    } else if uid != ROOT && metadata.is_file() && owns_directory() {
        // The node of that user would not start after the change of one file.
        format!("run the command as user {uid}, who also owns its directory")
    } else {
        format!(
            "run the command as user {uid}, or change the owner with `chown -R {user} {quoted}`"
        )
    };
    refusal_with(path, metadata, "this user", change)
}

/// Returns the error of a file to which others than `who` have access. `change` is the remedy where
/// the file can be changed.
fn refusal_with(path: &Path, metadata: &Metadata, who: &'static str, change: String) -> io::Error {
    let (uid, mode) = (metadata.uid(), metadata.mode() & 0o777);
    let remedy = if is_read_only(path) {
        "the file system is read-only, so change that where the file comes from, for example with \
        `defaultMode: 0440` for a secret of Kubernetes"
            .to_owned()
    } else if uid != user() || stores_permissions(path) {
        change
    } else {
        return io::Error::other(NoPermissions { path: path.to_owned() });
    };
    io::Error::other(NotPrivate { path: path.to_owned(), who, uid, mode, remedy })
}

fn is_read_only(path: &Path) -> bool {
    rustix::fs::statvfs(path).is_ok_and(|disk| disk.f_flag.contains(StatVfsMountFlags::RDONLY))
}

/// Returns whether a new file gets the permissions that it is created with. FAT, network drives
/// and the Windows drives of WSL show the same permissions for each file, and ignore `chmod`.
fn stores_permissions(path: &Path) -> bool {
    let directory = if path.is_dir() { path } else { directory_of(path) };
    let made = tempfile::NamedTempFile::new_in(directory);
    made.and_then(|file| file.as_file().metadata())
        .map_or(true, |metadata| metadata.mode() & OTHERS == 0)
}

/// Error of a file that this user may not read.
#[derive(Debug, thiserror::Error)]
#[error(
    "user {user} may not read it: it belongs to user {uid} and group {gid}, and has mode \
{mode:03o}"
)]
struct NotReadable {
    user: u32,
    uid: u32,
    gid: u32,
    mode: u32,
}

/// Adds the owner and the mode to an error about missing permission.
pub(super) fn explain(path: &Path, error: io::Error) -> io::Error {
    let found = std::fs::metadata(path).ok().filter(|found| found.uid() != user());
    match found {
        Some(found) if error.kind() == io::ErrorKind::PermissionDenied => {
            let (uid, gid, mode) = (found.uid(), found.gid(), found.mode() & 0o777);
            io::Error::new(error.kind(), NotReadable { user: user(), uid, gid, mode })
        }
        _ => error,
    }
}
