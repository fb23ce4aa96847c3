//! The file `.mark-ID` in the inbox.
//!
//! ```text
//! COUNTER, and COUNTER % 256 spaces
//! IDENTITY, or `unknown`                 not in version 1
//! ```
//!
//! The identity is a digest of the file's own inode and birth time, and of the birth time of the
//! inbox. A copy has the same text, but not these.

use std::fs::{File, Metadata, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::PathBuf;
use std::time::{Duration, UNIX_EPOCH};

use compute_base::stamp::keeps_inode;

use super::InboxMark;
use crate::base::private_file;
use crate::digest::Digest;
use crate::file_tree::PinnedDirectory;
use crate::storage::if_exists;

/// More than both lines have.
const MARK_BYTES_MAX: u64 = 512;

const IDENTITY_DOMAIN: &str = "compute-host inbox mark v2";
const UNKNOWN: &str = "unknown";

/// FAT rounds the time of a modification down to this, but not that of a birth.
const FAT_TICK: Duration = Duration::from_secs(2);

#[derive(Clone, Copy)]
pub struct FoundMark {
    /// 0 if the inbox has no mark.
    pub counter: u64,
    pub origin: MarkOrigin,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum MarkOrigin {
    Original,
    /// A mark of version 1 that does not look like a copy.
    Unproven,
    Copy,
}

impl InboxMark {
    pub fn read(&self, inbox: &PinnedDirectory) -> io::Result<FoundMark> {
        let none = FoundMark { counter: 0, origin: MarkOrigin::Original };
        let Some(file) = if_exists(private_file::open_regular(&self.file_in(inbox)))? else {
            return Ok(none);
        };
        let text = String::from_utf8(private_file::read_up_to(&file, MARK_BYTES_MAX)?);
        let text = text.unwrap_or_default();
        let mut words = text.split_whitespace();
        let Some(Ok(counter)) = words.next().map(str::parse) else { return Ok(none) };
        let origin = match words.next() {
            Some(word) if word == UNKNOWN || word == identity_of(&file, inbox)? => {
                MarkOrigin::Original
            }
            None if !is_older_than_its_file(&file)? => MarkOrigin::Unproven,
            _ => MarkOrigin::Copy,
        };
        Ok(FoundMark { counter, origin })
    }

    pub fn write(&self, inbox: &PinnedDirectory) -> io::Result<()> {
        self.write_with(inbox, |file| identity_of(file, inbox))?;
        // On a share of Windows, a renamed file may get the birth time of the one that it replaces.
        if self.read(inbox)?.origin == MarkOrigin::Copy {
            self.write_with(inbox, |_| Ok(UNKNOWN.into()))?;
        }
        Ok(())
    }

    fn write_with(
        &self,
        inbox: &PinnedDirectory,
        identity_of: impl FnOnce(&File) -> io::Result<String>,
    ) -> io::Result<()> {
        let mut file = private_file::temporary_in(&inbox.join(""), ".tmp")?;
        // Another user may back the inbox up. FAT has no modes.
        let _ = file.as_file().set_permissions(Permissions::from_mode(0o644));
        // rsync skips a file that has the same length and second, so the length changes too.
        let padding = " ".repeat((self.counter % 256) as usize);
        let text = format!("{}{padding}\n{}\n", self.counter, identity_of(file.as_file())?);
        file.write_all(text.as_bytes())?;
        file.as_file().sync_all()?;
        file.persist(self.file_in(inbox))?;
        inbox.flush()
    }

    fn file_in(&self, inbox: &PinnedDirectory) -> PathBuf {
        inbox.join(format!(".mark-{:016x}", self.id))
    }
}

/// A value that the file system lacks counts as 0.
fn identity_of(mark: &File, inbox: &PinnedDirectory) -> io::Result<String> {
    let birth_ns = |of: &Metadata| {
        let birth = of.created().ok().and_then(|it| it.duration_since(UNIX_EPOCH).ok());
        birth.unwrap_or_default().as_nanos()
    };
    let metadata = mark.metadata()?;
    let inode = if keeps_inode(mark) { metadata.ino() } else { 0 };
    let values = [inode.into(), birth_ns(&metadata), birth_ns(&inbox.0.metadata()?)];
    Ok(Digest::in_domain(IDENTITY_DOMAIN, values.map(u128::to_le_bytes).as_flattened()).to_string())
}

/// A copy that keeps the times was modified before its birth.
fn is_older_than_its_file(mark: &File) -> io::Result<bool> {
    let metadata = mark.metadata()?;
    let tick = if keeps_inode(mark) { Duration::ZERO } else { FAT_TICK };
    let modified = metadata.modified()?;
    let lead = metadata.created().ok().and_then(|birth| birth.duration_since(modified).ok());
    Ok(lead.is_some_and(|lead| lead > tick))
}
