//! The access control list of a file.

use std::fs::Metadata;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use rustix::io::Errno;

/// The extended attribute with the ACL of a file.
pub const POSIX_ACL: &str = "system.posix_acl_access";

/// A longer ACL, of more than 127 entries, counts as one that denies.
const ACL_BYTES_MAX: usize = 1_024;

/// Tags of the entries of an ACL.
const NAMED_USER: u8 = 2;
const OWN_GROUP: u8 = 4;
const NAMED_GROUP: u8 = 8;

/// Returns the widest mode that gives nobody more than `mode` with this ACL.
pub fn plain_mode(mode: u32, acl: &[u8]) -> u32 {
    // After a version, each entry has a tag, rights and an id.
    let (entries, _) = acl.get(4..).unwrap_or_default().as_chunks::<8>();
    entries.iter().fold(mode, |plain, [tag, _, bits, ..]| {
        let denied = !(u32::from(*bits) & mode >> 3) & 0o7;
        plain
            & !match *tag {
                NAMED_USER => denied << 3 | denied,
                OWN_GROUP => denied << 3,
                NAMED_GROUP => denied,
                _ => 0,
            }
    })
}

/// Returns whether an ACL keeps a user or a group from reading, which the mode does not show.
pub(crate) fn has_denying_acl(path: &Path, found: &Metadata) -> bool {
    let mut acl = [0; ACL_BYTES_MAX];
    let needed = if found.is_dir() { 0o055 } else { 0o044 };
    match rustix::fs::getxattr(path, POSIX_ACL, &mut acl) {
        Ok(length) => plain_mode(found.mode(), &acl[..length]) & needed != found.mode() & needed,
        Err(error) => error == Errno::RANGE,
    }
}
