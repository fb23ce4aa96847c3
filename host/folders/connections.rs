//! Connections that would pair two versions of a database. SQLite looks for a journal by its name
//! at each query, unless the connection has its `-wal` file open. So an *idle* connection, which
//! lacks that file, would apply a new journal to its former database.

use std::ffi::OsStr;
use std::fs::{self, DirEntry, File, OpenOptions};
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use compute_base::private_file;

use crate::copies::KEPT;
use crate::databases::{DATABASE, WRITE_AHEAD_LOG, files_of, is_in_use};
use crate::file_tree::PinnedDirectory;
use crate::stamp::RETRY_PAUSES;

/// The `libc` crate lacks this command of `fcntl`.
const F_SETSIG: libc::c_int = 10;

/// Fails while a program has an idle connection to the database `path` in a peer's directory, or to
/// a former version of it. `pinned` leads to the present one.
pub fn check_not_idle(peer: &PinnedDirectory, path: &Path, pinned: &Path) -> io::Result<()> {
    let peer = fs::read_link(format!("/proc/self/fd/{}", peer.0.as_raw_fd()))?;
    let files = files_of(path);
    let [database, log] =
        [DATABASE, WRITE_AHEAD_LOG].map(|slot| SoughtFile::new(&peer, &files[slot]));
    let has_idle_connection = |process: DirEntry| {
        let open = open_files(&process.path());
        database.count_in(&open) > log.count_in(&open)
    };
    let mut pauses = RETRY_PAUSES.into_iter();
    while is_open_without_lock(pinned) || processes().any(has_idle_connection) {
        let reason = "a program has opened the database, and would mix two versions; it follows \
            when that program closes it";
        std::thread::sleep(pauses.next().ok_or_else(|| io::Error::other(reason))?);
    }
    Ok(())
}

/// A file of the inbox, with its former versions.
struct SoughtFile<'a> {
    present: PathBuf,
    /// The peer's directory of kept files, and the file's path in each directory there.
    kept: PathBuf,
    path: &'a Path,
}

struct OpenFile {
    descriptor: PathBuf,
    /// The path that the file has, or had when it was removed.
    path: PathBuf,
}

impl<'a> SoughtFile<'a> {
    fn new(peer: &Path, path: &'a Path) -> Self {
        let kept = peer.with_file_name(KEPT).join(peer.file_name().unwrap_or_default());
        Self { present: peer.join(path), kept, path }
    }

    fn count_in(&self, open: &[OpenFile]) -> usize {
        let inode = |path: &Path| path.metadata().ok().map(|it| (it.dev(), it.ino()));
        let is_sought = |OpenFile { descriptor, path }: &&OpenFile| {
            *path == self.present
                || (path.starts_with(&self.kept) && path.ends_with(self.path))
                // A container or a bind mount gives the file another path.
                || (path.file_name() == self.path.file_name()
                    && inode(descriptor).is_some_and(|found| Some(found) == inode(&self.present)))
        };
        open.iter().filter(is_sought).count()
    }
}

fn processes() -> impl Iterator<Item = DirEntry> {
    entries(Path::new("/proc"))
        .filter(|it| it.file_name().as_bytes().iter().all(u8::is_ascii_digit))
}

/// The list is empty for a process of another user.
fn open_files(process: &Path) -> Vec<OpenFile> {
    let open_file = |descriptor: PathBuf| {
        let link = fs::read_link(&descriptor).ok()?;
        let link = link.as_os_str().as_bytes();
        let path = OsStr::from_bytes(link.strip_suffix(b" (deleted)").unwrap_or(link)).into();
        Some(OpenFile { descriptor, path })
    };
    entries(&process.join("fd")).filter_map(|entry| open_file(entry.path())).collect()
}

fn entries(directory: &Path) -> impl Iterator<Item = DirEntry> + use<> {
    fs::read_dir(directory).into_iter().flatten().flatten()
}

/// This test also sees the programs of other users, unless any connection has a lock.
fn is_open_without_lock(database: &Path) -> bool {
    let open = || private_file::open(database, OpenOptions::new().read(true));
    !is_in_use(database)
        && open().is_ok_and(|file| is_lease_refused(&file))
        // A network file system may refuse each lease.
        && tempfile::tempfile_in(database.parent().unwrap_or(database))
            .is_ok_and(|unused| !is_lease_refused(&unused))
}

/// Linux refuses a write lease while any user has the file open. A lease ends with its `file`.
fn is_lease_refused(file: &File) -> bool {
    // SAFETY: the descriptor is open, and both commands take a number. A program that opens the
    // file meanwhile causes a signal, and the default one would end this process.
    let status = unsafe {
        libc::fcntl(file.as_raw_fd(), F_SETSIG, libc::SIGURG);
        libc::fcntl(file.as_raw_fd(), libc::F_SETLEASE, libc::F_WRLCK)
    };
    status != 0 && io::Error::last_os_error().kind() == io::ErrorKind::WouldBlock
}
