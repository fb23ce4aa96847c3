//! Private files, accessible to their user only. They are read only if they are private, written
//! completely or not at all, and durable on return. `access` has the rule.

mod access;
mod tree;

use std::fs::{DirBuilder, File, OpenOptions, Permissions};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::Path;

use tempfile::{NamedTempFile, PersistError};

pub use self::access::{
    check, check_directory, check_owner, is_not_private, judged_as_owner_of, narrow,
};
pub use self::tree::{check_below, close, is_not_a_file};

/// Returns the content of a regular file of at most `bytes_max` bytes. The check for privacy uses
/// the open file, so it applies to the file that is read.
pub fn read(path: &Path, bytes_max: u64) -> io::Result<Vec<u8>> {
    let file = open_regular(path)?;
    access::check_metadata(path, &file.metadata()?)?;
    read_up_to(file, bytes_max)
}

/// Reads a secret that an operator has made, as [`read`] does. Its group may read it, too.
pub fn read_shared_secret(path: &Path, bytes_max: u64) -> io::Result<Vec<u8>> {
    let file = open_regular(path)?;
    access::check_shared_secret(path, &file.metadata()?)?;
    read_up_to(file, bytes_max)
}

/// Reads a file as [`read`] does, but accepts one that is not private.
pub fn read_shared(path: &Path, bytes_max: u64) -> io::Result<Vec<u8>> {
    read_up_to(open_regular(path)?, bytes_max)
}

/// Opens a regular file. Does not block on a pipe.
pub fn open_regular(path: &Path) -> io::Result<File> {
    let nonblocking = rustix::fs::OFlags::NONBLOCK.bits().cast_signed();
    let opened = OpenOptions::new().read(true).custom_flags(nonblocking).open(path);
    let file = opened.map_err(|error| access::explain(path, error))?;
    if file.metadata()?.is_file() {
        Ok(file)
    } else {
        Err(io::Error::other("it is not a regular file"))
    }
}

/// Opens a regular file with `options`. A new file has mode 0600. Does not follow a symbolic link,
/// and does not block on a pipe.
pub fn open(path: &Path, options: &mut OpenOptions) -> io::Result<File> {
    let flags =
        rustix::fs::OFlags::NONBLOCK.union(rustix::fs::OFlags::NOFOLLOW).bits().cast_signed();
    let file = options.mode(0o600).custom_flags(flags).open(path)?;
    if file.metadata()?.is_file() {
        Ok(file)
    } else {
        Err(io::Error::other("it is not a regular file"))
    }
}

/// Opens a file for reading, and for writing unless its file system is read-only.
pub fn open_existing(path: &Path) -> io::Result<File> {
    match open(path, OpenOptions::new().read(true).write(true)) {
        Err(error) if error.kind() == io::ErrorKind::ReadOnlyFilesystem => open_regular(path),
        opened => opened,
    }
}

/// Makes all that later reads return durable. The page cache can have what a dead process has not
/// synced, and what the disk has refused.
pub fn sync_and_evict(file: &File) -> io::Result<()> {
    file.sync_data()?;
    let _ = rustix::fs::fadvise(file, 0, None, rustix::fs::Advice::DontNeed);
    Ok(())
}

/// Reads all of `file`. More than `bytes_max` bytes are an error.
pub fn read_up_to(file: impl io::Read, bytes_max: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    file.take(bytes_max + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 <= bytes_max {
        Ok(bytes)
    } else {
        Err(io::Error::other(format!("it has more than {bytes_max} bytes")))
    }
}

/// Creates a temporary file in a directory that need not last. If the directory is missing, creates
/// it again.
pub fn temporary_in(directory: &Path, prefix: &str) -> io::Result<NamedTempFile> {
    let make = || tempfile::Builder::new().prefix(prefix).tempfile_in(directory);
    match make() {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
            make()
        }
        made => made,
    }
}

/// Creates the file with mode 0644, completely or not at all, unless `path` exists. An empty file
/// counts as missing.
pub fn create_shared(path: &Path, bytes: &[u8]) -> io::Result<CreatedFile> {
    let is_empty = match std::fs::symlink_metadata(path) {
        Ok(found) if found.is_file() && found.len() == 0 => true,
        Ok(_) => return Ok(CreatedFile::Nothing),
        Err(error) if error.kind() == io::ErrorKind::NotFound => false,
        Err(error) => return Err(error),
    };
    let file = write_temporary(path, bytes)?;
    file.as_file().set_permissions(Permissions::from_mode(0o644))?;
    if is_empty {
        file.persist(path)?;
    } else if let Err(error) = persist_new(file, path) {
        // Another process created the file first.
        return match error.kind() {
            io::ErrorKind::AlreadyExists => Ok(CreatedFile::Nothing),
            _ => Err(error),
        };
    }
    sync_directory_of(path)?;
    Ok(if is_empty { CreatedFile::OfEmpty } else { CreatedFile::New })
}

/// Result of [`create_shared`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CreatedFile {
    Nothing,
    New,
    /// The file replaced an empty one, which a failed write may have left.
    OfEmpty,
}

/// Creates the file with mode 0600, unless `path` exists. In that case nothing changes, and the
/// error is of kind [`io::ErrorKind::AlreadyExists`]. Of several concurrent callers, one creates
/// the file.
pub fn create(path: &Path, bytes: &[u8]) -> io::Result<()> {
    persist_new(write_temporary(path, bytes)?, path)?;
    sync_directory_of(path)
}

/// Gives a temporary file the name `path`, which no file may have.
pub fn persist_new(file: NamedTempFile, path: &Path) -> io::Result<()> {
    let Err(PersistError { error, file }) = file.persist_noclobber(path) else { return Ok(()) };
    let is_free = || {
        let there = std::fs::symlink_metadata(path);
        there.is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
    };
    // Some drivers of USB drives have no way to do both at once.
    if error.kind() == io::ErrorKind::PermissionDenied && is_free() {
        return file.persist(path).map(drop).map_err(Into::into);
    }
    Err(error)
}

/// Gives a temporary file the name `path`. Its bytes are durable first, and then its name.
pub fn persist_durably(file: NamedTempFile, path: &Path) -> io::Result<()> {
    file.as_file().sync_all()?;
    file.persist(path)?;
    sync_directory_of(path)
}

/// Replaces the file's content with `bytes`, completely or not at all.
pub fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    write_temporary(path, bytes)?.persist(path)?;
    sync_directory_of(path)
}

/// Writes the bytes to a temporary file and syncs it. The file gets its name later, so a name never
/// refers to a part of the bytes.
fn write_temporary(path: &Path, bytes: &[u8]) -> io::Result<NamedTempFile> {
    // A temporary file has mode 0600 from its creation.
    let mut file = NamedTempFile::new_in(directory_of(path))?;
    file.write_all(bytes)?;
    file.as_file().sync_all()?;
    Ok(file)
}

/// Creates a directory with mode 0700, and its missing parents. Its name is durable on return, even
/// if the directory existed: its creator may have died before the sync.
pub fn make_directory(path: &Path) -> io::Result<()> {
    if !path.is_dir() {
        let above = directory_of(path);
        if !above.is_dir() {
            make_directory(above)?;
        }
        match DirBuilder::new().mode(0o700).create(path) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
            _ => {}
        }
    }
    sync_directory_of(path)
}

/// Syncs the directory of `path`, which makes its name durable.
pub fn sync_directory_of(path: &Path) -> io::Result<()> {
    sync_directory(directory_of(path))
}

/// Syncs the names in a directory. Shared folders of some virtual machines cannot do that, and say
/// so with `EINVAL` (`fsync(2)`). There, names are as durable as the host makes them.
pub fn sync_directory(directory: &Path) -> io::Result<()> {
    // Each durable change of a file passes here.
    crate::pause::wait_for_backup();
    match File::open(directory)?.sync_all() {
        Err(error) if error.kind() == io::ErrorKind::InvalidInput => Ok(()),
        synced => synced,
    }
}

/// Syncs all changes on the file system of `path`, which is faster than syncing many files.
pub fn sync_file_system(path: &Path) -> io::Result<()> {
    Ok(rustix::fs::syncfs(File::open(path)?)?)
}

/// Returns the directory that has `path`, which is `.` for a bare name.
pub fn directory_of(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt as _;

    use super::*;

    #[test]
    fn a_file_that_others_may_access_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("file");
        create(&path, b"secret").unwrap();
        assert_eq!(read(&path, 6).unwrap(), b"secret");
        assert!(
            !is_not_private(&read(&path, 5).unwrap_err()),
            "a file that is too long is another error"
        );
        for mode in [0o640, 0o604, 0o620, 0o602, 0o610, 0o601] {
            std::fs::set_permissions(&path, Permissions::from_mode(mode)).unwrap();
            assert!(is_not_private(&read(&path, 6).unwrap_err()), "{mode:o}");
            assert_eq!(read_shared(&path, 6).unwrap(), b"secret");
        }
        assert!(read_shared(directory.path(), 6).is_err(), "a directory is not a file");
    }

    #[test]
    fn only_the_access_of_the_group_is_taken_away() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("file");
        create(&path, b"secret").unwrap();
        for (mode, narrowed) in [
            (0o600, 0o600),
            (0o640, 0o600),
            (0o470, 0o400),
            (0o660, 0o600),
            (0o644, 0o644),
            (0o662, 0o662),
        ] {
            std::fs::set_permissions(&path, Permissions::from_mode(mode)).unwrap();
            narrow(&path).unwrap();
            assert_eq!(std::fs::metadata(&path).unwrap().mode() & 0o777, narrowed);
            assert_eq!(read(&path, 6).is_ok(), narrowed & 0o077 == 0, "{mode:o}");
        }
    }

    #[test]
    fn a_secret_that_an_operator_shares_with_a_group_stays_shared() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("key.pem");
        create(&path, b"secret").unwrap();
        for (mode, is_read) in [
            (0o600, true),
            (0o640, true),
            (0o440, true),
            (0o660, true),
            (0o644, false),
            (0o602, false),
        ] {
            std::fs::set_permissions(&path, Permissions::from_mode(mode)).unwrap();
            let read = read_shared_secret(&path, 6);
            assert_eq!(read.is_ok(), is_read, "{mode:o}");
            assert_eq!(std::fs::metadata(&path).unwrap().mode() & 0o777, mode);
            let Err(error) = read else { continue };
            let remedy = error
                .to_string()
                .split('`')
                .find(|it| it.starts_with("chmod "))
                .unwrap()
                .to_owned();
            let ran = std::process::Command::new("sh").args(["-c", &remedy]).status().unwrap();
            assert!(ran.success() && read_shared_secret(&path, 6).is_ok(), "{error}");
        }
    }

    #[test]
    fn create_leaves_an_existing_file_unchanged() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("file");
        create(&path, b"first").unwrap();
        assert_eq!(create(&path, b"second").unwrap_err().kind(), io::ErrorKind::AlreadyExists);
        assert_eq!(read(&path, 10).unwrap(), b"first");
        replace(&path, b"third").unwrap();
        assert_eq!(read(&path, 10).unwrap(), b"third");
        assert_eq!(std::fs::metadata(&path).unwrap().mode() & 0o777, 0o600);
        assert_eq!(
            std::fs::read_dir(directory.path()).unwrap().count(),
            1,
            "no temporary file remains"
        );
    }

    #[test]
    fn new_files_are_private_and_only_regular_ones_open() {
        let directory = tempfile::tempdir().unwrap();
        let deep = directory.path().join("a/b/c");
        make_directory(&deep).unwrap();
        make_directory(&deep).unwrap();
        assert_eq!(std::fs::metadata(deep.parent().unwrap()).unwrap().mode() & 0o777, 0o700);
        let (path, link) = (deep.join("file"), deep.join("link"));
        open(&path, OpenOptions::new().write(true).create(true)).unwrap();
        assert_eq!(std::fs::metadata(&path).unwrap().mode() & 0o777, 0o600);
        std::os::unix::fs::symlink(&path, &link).unwrap();
        assert!(open(&link, OpenOptions::new().read(true)).is_err(), "a link is not followed");
        assert!(open(&deep, OpenOptions::new().read(true)).is_err(), "a directory is not a file");
        assert!(make_directory(&path.join("below")).is_err(), "a file is not a directory");
    }

    /// `/proc` cannot sync its directories, either.
    #[test]
    fn a_directory_that_cannot_be_synced_is_used() {
        let error = File::open("/proc/self").unwrap().sync_all().unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::InvalidInput, "{error}");
        sync_directory_of(Path::new("/proc/self/status")).unwrap();
        sync_directory_of(Path::new("/nothing/file")).unwrap_err();
    }

    #[test]
    fn a_temporary_file_creates_a_missing_directory() {
        let directory = tempfile::tempdir().unwrap();
        let cache = directory.path().join("cache/spool");
        for _ in 0..2 {
            let file = temporary_in(&cache, ".new-").unwrap();
            assert!(file.path().starts_with(&cache));
            std::fs::remove_dir_all(directory.path().join("cache")).unwrap();
        }
        std::fs::write(directory.path().join("cache"), b"a file").unwrap();
        temporary_in(&cache, ".new-").unwrap_err();
    }

    #[test]
    fn a_shared_file_replaces_only_an_empty_one() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("config.toml");
        assert_eq!(create_shared(&path, b"text").unwrap(), CreatedFile::New);
        assert_eq!(std::fs::metadata(&path).unwrap().mode() & 0o777, 0o644);
        std::fs::write(&path, b"other").unwrap();
        assert_eq!(create_shared(&path, b"text").unwrap(), CreatedFile::Nothing);
        assert_eq!(std::fs::read(&path).unwrap(), b"other");
        std::fs::write(&path, b"").unwrap();
        assert_eq!(create_shared(&path, b"text").unwrap(), CreatedFile::OfEmpty);
        assert_eq!(std::fs::read(&path).unwrap(), b"text");
    }
}
