//! `ProcessProgram`: the module of `node exec`. A replay needs only its digest, so a large file is
//! not read while its stamp stays the same.

use std::ffi::OsStr;
use std::fs::{File, Metadata};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use anyhow::ensure;

use super::reads_cache::ReadsCache;
use crate::guest;
use compute_base::binary::Binary;
use compute_base::digest::Digest;
use compute_base::stamp::{StampTaker, WriteStamp, keeps_stamps};
use compute_jobs::modules::StoredModules;
use compute_runner::batch::GuestSource;
use compute_sandbox::library::linked_function;

/// To read a smaller file costs less than the sync that its stamp needs.
const STAMPED_BYTES_MIN: u64 = 8 << 20;

pub struct ProcessProgram {
    /// That of a stored module, or of a file as it is.
    pub digest: Digest,
    source: ProgramSource,
}

enum ProgramSource {
    Ready(GuestSource),
    Unread(PathBuf),
}

impl ProcessProgram {
    pub fn find(
        module: &OsStr,
        stored: &StoredModules,
        cache: &ReadsCache,
    ) -> anyhow::Result<Self> {
        if let Some(digest) = guest::find_unless_file(module, stored)? {
            refuse_plugin(module, stored.linked_function(&digest)?.as_deref())?;
            return Ok(Self { digest, source: ProgramSource::Ready(GuestSource::Stored(digest)) });
        }
        let path = Path::new(module);
        let key = large_file_at(path).and_then(|found| key_of(&found));
        if let Some(digest) = key.and_then(|key| cache.get(&key)) {
            return Ok(Self { digest, source: ProgramSource::Unread(path.to_owned()) });
        }
        let stamped = key.and_then(|_| take_stamp(path));
        let bytes = guest::read(path)?;
        refuse_plugin(module, linked_function(&bytes))?;
        let digest = Digest::of(&bytes);
        // The path may have led to another file meanwhile.
        if let Some(key) = stamped
            && large_file_at(path).and_then(|found| key_of(&found)) == stamped
        {
            drop(cache.put(&key, &digest));
        }
        Ok(Self { digest, source: ProgramSource::Ready(GuestSource::Module(Binary(bytes))) })
    }

    /// Returns the guest for a run.
    pub fn read(self) -> anyhow::Result<GuestSource> {
        let path = match self.source {
            ProgramSource::Ready(guest) => return Ok(guest),
            ProgramSource::Unread(path) => path,
        };
        let bytes = guest::read(&path)?;
        ensure!(
            Digest::of(&bytes) == self.digest,
            "`{}` has changed meanwhile; repeat the command, if necessary after `node cache clean`",
            path.display()
        );
        Ok(GuestSource::Module(Binary(bytes)))
    }
}

/// A plugin has neither the arguments nor the standard error of a process.
fn refuse_plugin(module: &OsStr, function: Option<&str>) -> anyhow::Result<()> {
    ensure!(
        function.is_none_or(str::is_empty),
        "cannot execute `{0}`: it is a plugin, not a command; call it with `node run {0}`",
        module.display()
    );
    Ok(())
}

fn large_file_at(path: &Path) -> Option<Metadata> {
    let is_large = |found: &Metadata| found.is_file() && found.len() >= STAMPED_BYTES_MIN;
    path.metadata().ok().filter(|found| is_large(found) && keeps_stamps(path))
}

fn key_of(file: &Metadata) -> Option<Digest> {
    Some(Digest::of(&postcard::to_vec(&(file.dev(), WriteStamp::of(file))).ok()?))
}

/// Returns the key of a file, if each write from now on changes that.
fn take_stamp(path: &Path) -> Option<Digest> {
    let file = File::open(path).ok()?;
    let found = file.metadata().ok()?;
    StampTaker::default().take(&file, &found).and_then(|_| key_of(&found))
}
