//! The sessions that the web UI shows: hosted ones, and the directories of `node mcp`.

use std::cmp::Reverse;
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt as _;
use std::path::{Path, PathBuf};
use std::{fs, io};

use crate::journal::Journal;
use compute_base::digest::Digest;
use compute_base::private_file;
use compute_base::storage::if_exists;
use compute_base::tenant::Tenant;
use compute_base::time::unix_ms;

/// Most directories that are remembered. The least recently used one is forgotten.
const DIRECTORIES_MAX: usize = 256;

const PATH_BYTES_MAX: u64 = 4096;

pub struct ListedSession {
    pub tenant: Tenant,
    /// The name of a hosted session, or `~` and the name of a directory's record.
    pub id: String,
    /// `None` for a hosted session.
    pub directory: Option<PathBuf>,
    pub journal: Journal,
}

/// `state/sessions`, which has a file with the path of each directory.
pub struct SessionDirectories(PathBuf);

impl ListedSession {
    /// Returns the time of the last step.
    pub fn changed_unix_ms(&self) -> Option<u64> {
        self.journal.count_path().metadata().and_then(|it| it.modified()).ok().map(unix_ms)
    }
}

impl SessionDirectories {
    pub fn in_state(state: &Path) -> Self {
        Self(state.join("sessions"))
    }

    pub fn remember(&self, directory: &Path) -> io::Result<()> {
        let directory = directory.canonicalize()?;
        private_file::make_directory(&self.0)?;
        let mut records = self.records()?;
        records.sort_by_cached_key(|record| {
            Reverse(session_at(record).map(|it| it.changed_unix_ms()))
        });
        for record in records.iter().skip(DIRECTORIES_MAX - 1) {
            if_exists(fs::remove_file(record))?;
        }
        let name = Digest::of(directory.as_os_str().as_encoded_bytes()).to_string();
        private_file::replace(&self.0.join(&name[..16]), directory.as_os_str().as_encoded_bytes())
    }

    /// Returns the directories that still have a journal.
    pub(crate) fn list(&self) -> io::Result<Vec<ListedSession>> {
        Ok(self.records()?.iter().filter_map(|record| session_at(record)).collect())
    }

    fn records(&self) -> io::Result<Vec<PathBuf>> {
        if_exists(fs::read_dir(&self.0))?.into_iter().flatten().map(|it| Ok(it?.path())).collect()
    }
}

fn session_at(record: &Path) -> Option<ListedSession> {
    let path = private_file::read_shared(record, PATH_BYTES_MAX).ok()?;
    let directory = PathBuf::from(OsString::from_vec(path));
    Some(ListedSession {
        tenant: Tenant::OWNER,
        id: format!("~{}", record.file_name()?.to_str()?),
        journal: Journal::of(&directory)?,
        directory: Some(directory),
    })
}
