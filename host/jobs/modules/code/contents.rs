//! `ContentFiles`: the modules and assets that a member of a cluster has fetched, by their digest.
//!
//! They get what the code of runs leaves of the cache's budget, and are evicted as code is. A file
//! is hashed when it is opened, so it needs no MAC and no sync. Its empty seal has the time of its
//! last use, because a new time of the file itself would count as a change of a mapped asset.

use std::fs::OpenOptions;
use std::io::{self, Write as _};
use std::path::PathBuf;
use std::time::SystemTime;

use compute_base::digest::Digest;
use compute_base::private_file;
use compute_base::storage::Reserve;
use compute_sandbox::digest::HashThreads;
use compute_sandbox::mapped::{MAPPED_BYTES_MIN, map_private};
use parking_lot::Mutex;

use super::users::CodeUsers;
use crate::job::{Asset, COPIED_BYTES_MAX, Tenant};
use crate::modules::code_files::{self, CONTENTS, SEAL, TEMPORARY, path_in};

/// Most files, so that listing them is quick. Each counts as this part of the budget at least.
const FILES_MAX: u64 = 4_096;

pub struct ContentFiles {
    cache: PathBuf,
    bytes_max: u64,
    reserve: Reserve,
    /// Files are named and removed under this lock.
    users: Mutex<CodeUsers>,
}

impl ContentFiles {
    /// Opens the contents in `cache`, and evicts those above its budget of `bytes_max`.
    pub fn open(cache: PathBuf, bytes_max: u64, reserve: Reserve) -> Self {
        let files = Self { cache, bytes_max, reserve, users: Mutex::default() };
        code_files::remove_abandoned(&files.directory());
        let mut users = files.users.lock();
        for file in code_files::list(&files.directory()).unwrap_or_default() {
            users.record_use(&Tenant::OWNER, &file.name, files.weight(file.bytes));
        }
        files.evict(&mut users, files.budget_bytes());
        drop(users);
        files
    }

    /// Reads a short content, or maps a long one. Removes a damaged file.
    pub fn read(&self, digest: &Digest) -> Option<Asset> {
        let path = self.path(digest);
        let file = private_file::open(&path, OpenOptions::new().read(true)).ok()?;
        let content = match file.metadata().ok()?.len() {
            bytes @ MAPPED_BYTES_MIN..=COPIED_BYTES_MAX => {
                // SAFETY: the file is private, and is only ever replaced or removed.
                unsafe { map_private(file, 0..bytes, &HashThreads::for_each_core(), ()) }
            }
            _ => private_file::read_up_to(file, MAPPED_BYTES_MIN).map(Asset::new),
        };
        let content = content.ok().filter(|content| content.digest() == *digest);
        if content.is_none() {
            tracing::warn!("`{}` is damaged, and is fetched again", path.display());
            // A file that stays is replaced.
            let _ = code_files::remove(&path);
        }
        content
    }

    /// Stores a content that is in memory, and evicts others for it.
    pub fn store(&self, content: &Asset, tenant: &Tenant) -> io::Result<()> {
        let bytes = content.bytes().len() as u64;
        let budget = self.budget_bytes();
        if self.weight(bytes) > budget {
            return Err(io::Error::other(format!(
                "it has {bytes} bytes, and the cache takes {budget}; raise `modules.code_bytes_max`"
            )));
        }
        code_files::remove_abandoned(&self.directory());
        self.reserve.check(bytes).map_err(io::Error::other)?;
        private_file::make_directory(&self.directory())?;
        let mut file = private_file::temporary_in(&self.directory(), TEMPORARY)?;
        file.write_all(content.bytes())?;
        let mut users = self.users.lock();
        file.persist(self.path(&content.digest()))?;
        users.record_use(tenant, &content.digest(), self.weight(bytes));
        self.evict(&mut users, self.budget_bytes());
        Ok(())
    }

    /// Records a use of a content, if it has a file. The file counts for `tenant` from now on.
    pub fn touch(&self, content: &Asset, tenant: &Tenant) {
        let digest = content.digest();
        let mut users = self.users.lock();
        if self.contains(&digest) {
            users.record_use(tenant, &digest, self.weight(content.bytes().len() as u64));
            let seal = self.path(&digest).with_extension(SEAL);
            let mut options = OpenOptions::new();
            let seal = private_file::open(&seal, options.write(true).create(true).truncate(false));
            // Without the time, the file is only evicted earlier after a restart.
            let _ = seal.and_then(|seal| seal.set_modified(SystemTime::now()));
        }
    }

    pub fn contains(&self, digest: &Digest) -> bool {
        self.path(digest).exists()
    }

    fn evict(&self, users: &mut CodeUsers, budget_bytes: u64) {
        if users.bytes() > budget_bytes {
            // Files that were pruned meanwhile must not displace others.
            users.retain(|digest| self.contains(digest));
        }
        while let Some(unused) = users.evict(budget_bytes) {
            let _ = code_files::remove(&self.path(&unused));
        }
    }

    fn budget_bytes(&self) -> u64 {
        let code = code_files::list(&self.cache).unwrap_or_default();
        self.bytes_max.saturating_sub(code_files::bytes_of(&code))
    }

    fn weight(&self, bytes: u64) -> u64 {
        bytes.max(self.bytes_max / FILES_MAX)
    }

    fn directory(&self) -> PathBuf {
        self.cache.join(CONTENTS)
    }

    fn path(&self, digest: &Digest) -> PathBuf {
        path_in(&self.directory(), digest)
    }
}
