//! `DatabaseFiles`: a database that this process has not opened.

use std::fs::{self, File, OpenOptions, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use tempfile::TempDir;

use super::batch::WriteBatch;
use super::end::{EndFile, LogEnd};
use super::log::{BatchLog, generation_of};
use super::of_store;
use super::sled_file::wait_for_lock;
use crate::private_file;
use crate::storage::{StorageError, if_exists};

#[derive(Clone, Copy)]
pub struct DatabaseFiles<'a>(pub &'a Path);

impl DatabaseFiles<'_> {
    /// Reads the log, and fails if it is damaged. Another process may write to it.
    pub fn check_log(self) -> Result<(), StorageError> {
        self.read_log(|_| Ok(()))
    }

    /// Does the same, and gives each batch to `each`.
    pub(super) fn read_log(
        self,
        each: impl FnMut(&WriteBatch) -> io::Result<()>,
    ) -> Result<(), StorageError> {
        let io = of_store(self.0);
        let end = LogEnd::read(self.0).map_err(io)?;
        let Some(log) = BatchLog::open(self.0, end, false).map_err(io)? else {
            return end.map_or(Ok(()), |_| Err(self.without_log()));
        };
        let survey = log.read(each).map_err(io)?;
        if survey.is_newer {
            return Err(StorageError::Version { path: self.0.to_owned() });
        }
        if !survey.is_damaged() {
            return Ok(());
        }
        let message = format!(
            "`log-{}` is damaged or cut at byte {}; stop the node, and run `node fsck --repair`",
            log.generation, survey.whole
        );
        Err(StorageError::Failed { path: self.0.to_owned(), message })
    }

    /// Renames what exists of the database. There must be none at `to`.
    pub fn rename(self, to: &Path) -> Result<(), StorageError> {
        let rename = || {
            if_exists(fs::rename(self.0, to))?;
            if_exists(fs::rename(EndFile::path(self.0), EndFile::path(to)))?;
            private_file::sync_directory_of(to)
        };
        rename().map_err(of_store(self.0))
    }

    /// Removes what exists of the database.
    pub fn remove(self) -> Result<(), StorageError> {
        if_exists(fs::remove_dir_all(self.0)).map_err(of_store(self.0))?;
        if_exists(fs::remove_file(EndFile::path(self.0))).map(drop).map_err(of_store(self.0))
    }

    pub(super) fn without_log(self) -> StorageError {
        StorageError::Failed { path: self.0.to_owned(), message: "its log is missing".to_owned() }
    }

    /// The file in which releases without a log have counted their changes.
    pub(super) fn journal(self) -> PathBuf {
        self.0.with_file_name("journal")
    }

    pub(super) fn lock(self) -> io::Result<File> {
        if !self.0.is_dir() {
            private_file::make_directory(self.0)?;
        }
        let mut options = OpenOptions::new();
        let options = options.write(true).create(true).truncate(false);
        wait_for_lock(private_file::open(&self.0.join("lock"), options)?)
    }

    /// Copies the database without its index to a temporary directory, and returns its path there.
    pub(super) fn copy(self) -> io::Result<(TempDir, PathBuf)> {
        let scratch =
            tempfile::Builder::new().permissions(Permissions::from_mode(0o700)).tempdir()?;
        let copy = scratch.path().join("copy");
        if_exists(fs::copy(self.journal(), DatabaseFiles(&copy).journal()))?;
        copy_entries(self.0, &copy, |name| is_of_sled(name) || generation_of(name).is_some())?;
        Ok((scratch, copy))
    }
}

/// sled would take an unfinished snapshot, `snap.N.generating`, for its latest one.
pub fn is_of_sled(name: &str) -> bool {
    matches!(name, "db" | "blobs") || name.strip_prefix("snap.").is_some_and(|it| !it.contains('.'))
}

pub fn copy_entries(from: &Path, to: &Path, is_chosen: fn(&str) -> bool) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in if_exists(fs::read_dir(from))?.into_iter().flatten() {
        let name = entry?.file_name();
        if is_chosen(&name.to_string_lossy()) {
            let (from, to) = (from.join(&name), to.join(&name));
            match from.is_dir() {
                true => copy_entries(&from, &to, |_| true)?,
                false => drop(io::copy(&mut File::open(from)?, &mut File::create(to)?)?),
            }
        }
    }
    Ok(())
}

/// Returns an unused path beside `path`, for a store that is moved aside.
pub fn unused_path(path: &Path, label: &str) -> PathBuf {
    let named = |n: u32| path.with_extension(format!("{label}-{n}"));
    (1..).map(named).find(|name| !name.exists()).expect("fewer than 2^32 such stores exist")
}
