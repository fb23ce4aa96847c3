//! Files of nodes: keys, tokens, proofs, and the data of others. They never enter a job or a
//! message, because a guest is untrusted code, and could write them to its output.
//!
//! Many paths can lead to one file. So `NodeFiles` recognises a file
//! 1. by the directories above it. The kernel knows the path of an open file, whatever links led
//!    there, and `MountTable` undoes bind mounts. A data directory shows itself by its files.
//! 2. by its inode, if it has several names, or if the config names it.
//! 3. by its first bytes, if it is a copy of a secret.

mod mounts;

use std::collections::{HashMap, HashSet};
use std::ffi::OsStr;
use std::fs::{DirEntry, File, Metadata, OpenOptions};
use std::io;
use std::os::fd::{AsFd, AsRawFd as _};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{FileExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use parking_lot::Mutex;

use self::mounts::MountTable;
pub use self::mounts::unescaped;
use crate::private_file;
use crate::walk::entries_below;

/// Data directories that this process uses, and secrets that their configs name.
static IN_USE: Mutex<Vec<PathBuf>> = Mutex::new(Vec::new());

/// Bytes of a file that show whether it is a copy of a secret.
const BEGINNING_BYTES: usize = 4 << 10;

/// First line of a node's key, without its version.
const KEY_TITLE: &[u8] = b"compute-host node key v";
/// Parts of an access to a cluster, which is one line of JSON.
const ACCESS_PARTS: [&[u8]; 2] = [b"{\"servers\":\"", b"\"login\":{\"authority\":"];

/// The list of a backup's files. Its name sorts first, so that a copy that broke off has it.
pub const BACKUP_MANIFEST: &str = "0-backup-manifest";

/// Entries of a data directory beside `state`.
const DATA: [&str; 5] =
    [BACKUP_MANIFEST, "cache", "config.toml", "price_board.bin", "price_board.journal"];

/// The `.gitignore` of a new data directory. A `.gitignore` with other bytes is the user's own
/// file.
pub const GIT_IGNORE: &[u8] = b"/.gitignore\n/cache\n/config.toml\n/price_board.*\n/state\n";

/// Device and inode.
type FileId = (u64, u64);

/// Adds a data directory, or a secret elsewhere, to those that this process uses.
pub fn protect(path: &Path) {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let mut in_use = IN_USE.lock();
    if !in_use.contains(&path) {
        in_use.push(path);
    }
}

/// Recognises the files of nodes, during one command.
pub struct NodeFiles {
    /// The paths of [`IN_USE`] that exist.
    in_use: Vec<(PathBuf, FileId)>,
    mounts: OnceLock<MountTable>,
    /// Inodes of all files in the data directories in use.
    inodes: OnceLock<HashSet<FileId>>,
    /// The directory of the last file, and the result for it: most files have neighbours.
    last: Mutex<Option<(PathBuf, Option<PathBuf>)>>,
}

/// The reason why a file is refused.
#[derive(Debug, thiserror::Error)]
enum RefusedFile {
    #[error(
        "it belongs to the node in `{}`, and the files of a node never enter a job or a bundle; \
        name another file",
        .0.display()
    )]
    Data(PathBuf),
    #[error(
        "it is a secret of a node or of a cluster, which never enters a job or a bundle; name \
        another file"
    )]
    Secret,
}

/// Returns whether an error of [`NodeFiles::check`] means that the file belongs to a node.
pub fn is_refused(error: &io::Error) -> bool {
    error.get_ref().is_some_and(|inner| inner.is::<RefusedFile>())
}

impl Default for NodeFiles {
    /// Creates a view of the data directories that are in use now.
    fn default() -> Self {
        let in_use = IN_USE.lock().clone().into_iter();
        let in_use = in_use.filter_map(|path| {
            let id = id_of(&path.metadata().ok()?);
            Some((path, id))
        });
        Self {
            in_use: in_use.collect(),
            mounts: OnceLock::new(),
            inodes: OnceLock::new(),
            last: Mutex::new(None),
        }
    }
}

impl NodeFiles {
    /// Refuses an open file or directory that belongs to a node.
    pub fn check(&self, file: impl AsFd) -> io::Result<()> {
        let file = File::from(file.as_fd().try_clone_to_owned()?);
        self.check_open(&file, &file.metadata()?)
    }

    /// Does the same for a caller that has the file's metadata.
    pub fn check_open(&self, file: &File, metadata: &Metadata) -> io::Result<()> {
        let path = std::fs::read_link(format!("/proc/self/fd/{}", file.as_raw_fd()))?;
        if let Some(data) = self.data_directory_of(&path, metadata.is_dir()) {
            return Err(io::Error::other(RefusedFile::Data(data)));
        }
        if !metadata.is_file() {
            return Ok(());
        }
        if self.in_use.iter().any(|(_, id)| *id == id_of(metadata)) || begins_as_secret(file) {
            return Err(io::Error::other(RefusedFile::Secret));
        }
        match self.directory_with_other_name(&path, metadata) {
            Some(data) => Err(io::Error::other(RefusedFile::Data(data))),
            None => Ok(()),
        }
    }

    /// Does the same for a path. Accepts a file that cannot be opened: the code that needs it
    /// reports that.
    pub fn check_path(&self, path: &Path) -> io::Result<()> {
        // Otherwise opening a pipe would wait for a writer.
        let nonblocking = rustix::fs::OFlags::NONBLOCK.bits().cast_signed();
        let opened = OpenOptions::new().read(true).custom_flags(nonblocking).open(path);
        opened.map_or(Ok(()), |file| self.check_open(&file, &file.metadata()?))
    }

    /// Returns whether the file at `path` belongs to a node.
    pub fn has(&self, path: &Path) -> bool {
        self.check_path(path).is_err_and(|error| is_refused(&error))
    }

    /// Returns whether a directory has the data of a node, and nothing else.
    pub fn is_data(&self, directory: &Path) -> bool {
        self.owner(directory).is_some()
    }

    /// Returns the data directory that a directory belongs to. People may keep files of their own
    /// in a data directory too.
    fn owner(&self, directory: &Path) -> Option<PathBuf> {
        if is_state(directory, is_file, is_secret_at) {
            return Some(directory.parent()?.to_owned());
        }
        let has_only_data = || {
            let mut entries = std::fs::read_dir(directory).ok()?.peekable();
            entries.peek()?;
            let is_data = |entry: io::Result<DirEntry>| {
                let path = entry.ok()?.path();
                if path.is_dir() { self.owner(&path) } else { self.owner_by_name(&path) }
            };
            Some(entries.all(|entry| is_data(entry).is_some()))
        };
        let is_whole = self.is_data_directory(directory) && has_only_data() == Some(true);
        if is_whole { Some(directory.to_owned()) } else { self.owner_by_name(directory) }
    }

    /// Does the same for a file or directory whose name each data directory has.
    fn owner_by_name(&self, path: &Path) -> Option<PathBuf> {
        let (directory, name) = (path.parent()?, path.file_name()?);
        let is_data = match name.to_str()? {
            "server.key" | "server.conf" => is_secret_at(&directory.join("node.access")),
            "state" => self.is_data_directory(directory),
            ".gitignore" => {
                let read = || private_file::read_shared(path, GIT_IGNORE.len() as u64);
                self.is_data_directory(directory) && read().is_ok_and(|bytes| bytes == GIT_IGNORE)
            }
            name => {
                // A damaged board is moved aside under another extension.
                (DATA.contains(&name) || name.starts_with("price_board."))
                    && self.is_data_directory(directory)
            }
        };
        is_data.then(|| directory.to_owned())
    }

    fn is_data_directory(&self, directory: &Path) -> bool {
        let is_in_use = || {
            let id = directory.metadata().map(|metadata| id_of(&metadata));
            id.is_ok_and(|id| self.in_use.iter().any(|(_, known)| *known == id))
        };
        is_state(&directory.join("state"), is_file, is_secret_at) || is_in_use()
    }

    /// Returns the data directory that an absolute path belongs to.
    fn data_directory_of(&self, path: &Path, is_directory: bool) -> Option<PathBuf> {
        // A pipe has no path.
        let parent = path.parent().filter(|parent| parent.is_absolute())?;
        let mounts = self.mounts.get_or_init(MountTable::read);
        let above = |path: &Path| path.ancestors().find_map(|path| self.owner(path));
        let last = self.last.lock().clone();
        let above_parent = match last {
            Some((last, found)) if last.as_os_str() == parent.as_os_str() => found,
            _ => {
                let found = above(parent).or_else(|| above(&mounts.without_binds(parent)?));
                *self.last.lock() = Some((parent.to_owned(), found.clone()));
                found
            }
        };
        let own = || if is_directory { self.owner(path) } else { self.owner_by_name(path) };
        let mounted = || above(&mounts.has_point(path).then(|| mounts.without_binds(path))??);
        above_parent.or_else(own).or_else(mounted)
    }

    /// Returns the data directory in which the file has another name.
    fn directory_with_other_name(&self, path: &Path, metadata: &Metadata) -> Option<PathBuf> {
        let id = id_of(metadata);
        // In the file system of another container, the path means another file here.
        let is_elsewhere = || path.metadata().map_or(true, |here| id_of(&here) != id);
        let has_other_names = match metadata.nlink() {
            0 => false,
            1 => is_elsewhere(),
            _ => true,
        };
        let (directory, _) =
            self.in_use.iter().find(|(path, _)| has_other_names && path.is_dir())?;
        self.inodes().contains(&id).then(|| directory.clone())
    }

    fn inodes(&self) -> &HashSet<FileId> {
        self.inodes.get_or_init(|| {
            let directories = self.in_use.iter().map(|(path, _)| path);
            let tops = directories.flat_map(|path| [path.join("state"), path.join("cache")]);
            // Files come and go meanwhile.
            let entries = tops.flat_map(|top| entries_below(&top)).flatten();
            let files = entries.filter(|entry| !entry.file_type().is_dir());
            files.filter_map(|file| Some(id_of(&file.path().symlink_metadata().ok()?))).collect()
        })
    }
}

/// The data of nodes in an archive.
pub struct ArchivedData {
    /// Paths of files and of directories.
    paths: Vec<PathBuf>,
}

impl ArchivedData {
    /// Finds the data of nodes among files, by their paths and first bytes.
    pub fn among<'a>(files: impl Iterator<Item = (&'a [u8], &'a [u8])>) -> Self {
        let path_of = |path: &'a [u8]| Path::new(OsStr::from_bytes(path));
        let files: HashMap<&Path, &[u8]> =
            files.map(|(path, beginning)| (path_of(path), beginning)).collect();
        let has = |path: &Path| files.contains_key(path);
        let has_secret = |path: &Path| files.get(path).is_some_and(|file| is_secret(file));
        let mut paths = Vec::new();
        for (path, beginning) in &files {
            let Some(directory) = path.parent() else { continue };
            if path.ends_with("node.key") && is_state(directory, has, has_secret) {
                paths.push(directory.to_owned());
                let data = directory.parent().filter(|_| directory.ends_with("state"));
                paths.extend(data.iter().flat_map(|data| DATA.map(|name| data.join(name))));
            } else if is_secret(beginning) {
                paths.push((*path).to_owned());
            }
        }
        Self { paths }
    }

    /// Returns whether a path of the archive is one of them, or below one.
    pub fn has(&self, path: &[u8]) -> bool {
        let path = Path::new(OsStr::from_bytes(path));
        self.paths.iter().any(|data| path.starts_with(data))
    }
}

/// Returns whether the first bytes of a file are those of a secret.
pub(crate) fn is_secret(beginning: &[u8]) -> bool {
    let beginning = &beginning[..beginning.len().min(BEGINNING_BYTES)];
    let [first, later] = ACCESS_PARTS;
    let has = |part: &[u8]| beginning.windows(part.len()).any(|found| found == part);
    beginning.starts_with(KEY_TITLE) || (beginning.starts_with(first) && has(later))
}

fn begins_as_secret(file: &File) -> bool {
    let mut beginning = [0; BEGINNING_BYTES];
    let bytes = file.read_at(&mut beginning, 0).unwrap_or(0);
    is_secret(&beginning[..bytes])
}

fn is_secret_at(path: &Path) -> bool {
    // A pipe of that name would block.
    path.is_file() && File::open(path).is_ok_and(|file| begins_as_secret(&file))
}

fn is_file(path: &Path) -> bool {
    path.is_file()
}

/// Returns whether a directory has the state of a node. A key alone can be a backup among other
/// files.
fn is_state(
    directory: &Path,
    is_file: impl Fn(&Path) -> bool,
    is_secret: impl Fn(&Path) -> bool,
) -> bool {
    let has_key = || is_secret(&directory.join("node.key"));
    match is_file(&directory.join("lock")) {
        true => is_file(&directory.join("cache.key")) || has_key(),
        false => directory.ends_with("state") && has_key(),
    }
}

fn id_of(metadata: &Metadata) -> FileId {
    (metadata.dev(), metadata.ino())
}

/// Reads `file`, or standard input for `-`. More than `bytes_max` bytes are an error, and so is a
/// file of a node.
pub fn read_up_to(file: &Path, bytes_max: u64) -> io::Result<Vec<u8>> {
    read_input(file, bytes_max, &NodeFiles::default())
}

/// Does the same for one of several files.
pub fn read_input(file: &Path, bytes_max: u64, nodes: &NodeFiles) -> io::Result<Vec<u8>> {
    if file == Path::new("-") {
        nodes.check(io::stdin())?;
        return private_file::read_up_to(io::stdin().lock(), bytes_max);
    }
    let file = File::open(file)?;
    nodes.check(&file)?;
    private_file::read_up_to(file, bytes_max)
}
