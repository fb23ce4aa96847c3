//! `FileAccess`: who may use a file, by its owner, its group, its mode and its ACLs.

use std::collections::BTreeMap;
use std::fs::{File, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, fchown};

use rustix::fs::{XattrFlags, fgetxattr, flistxattr, fremovexattr, fsetxattr};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};

use compute_files::acl::{POSIX_ACL, plain_mode};

/// Permissions of the group and of others.
pub const SHARED_BITS: u32 = 0o077;

/// The extended attributes with ACLs, and Linux's limit on one.
const ACL_NAMES: [&str; 2] = [POSIX_ACL, "system.posix_acl_default"];
const ACL_BYTES_MAX: usize = 64 << 10;

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileAccess {
    /// With an ACL, the bits of the group are its mask.
    pub mode: u32,
    pub user: u32,
    pub group: u32,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub acls: BTreeMap<String, Vec<u8>>,
    /// Set if it has extended attributes `user.*`, which a new content does not get.
    #[serde(skip)]
    pub has_user_attributes: bool,
}

impl FileAccess {
    pub fn of(file: &File) -> io::Result<Self> {
        let found = file.metadata()?;
        let mut access = Self {
            mode: found.mode() & 0o7777,
            user: found.uid(),
            group: found.gid(),
            acls: BTreeMap::new(),
            has_user_attributes: false,
        };
        // Most files have no attribute, and a call with a large buffer is slow.
        if flistxattr(file, &mut [0_u8; 1]) == Ok(0) {
            return Ok(access);
        }
        let mut value = vec![0; ACL_BYTES_MAX];
        for name in ACL_NAMES {
            match fgetxattr(file, name, &mut value[..]) {
                Err(Errno::NODATA | Errno::OPNOTSUPP) => {}
                bytes => drop(access.acls.insert(name.to_owned(), value[..bytes?].to_vec())),
            }
        }
        let bytes = flistxattr(file, &mut value[..]).unwrap_or(0);
        let mut names = value[..bytes].split(|byte| *byte == 0);
        access.has_user_attributes = names.any(|name| name.starts_with(b"user."));
        Ok(access)
    }

    /// Returns the widest mode that gives nobody more without the ACL.
    pub fn plain_mode(&self) -> u32 {
        self.acls.get(POSIX_ACL).map_or(self.mode, |acl| plain_mode(self.mode, acl))
    }

    /// Returns the permissions that a copy must lack.
    pub fn withheld(&self) -> u32 {
        !self.plain_mode() & SHARED_BITS
    }

    /// Returns the widest mode that gives nobody more with the group and the ACLs of `other`.
    pub fn mode_as(&self, other: &Self) -> u32 {
        match (self.group == other.group, self.acls == other.acls) {
            (true, true) => self.mode,
            (true, false) => self.plain_mode(),
            (false, _) => for_another_group(self.plain_mode()),
        }
    }

    /// Returns only the permissions that both have.
    pub fn common_with(mut self, other: &Self) -> Self {
        self.has_user_attributes |= other.has_user_attributes;
        self.mode = self.mode_as(other) & other.mode_as(&self);
        if self.acls != other.acls {
            self.acls.clear();
        }
        self
    }

    /// Gives this access to a file, without the bits `withheld`; or less, if that is impossible.
    pub fn give_to(&self, file: &File, withheld: u32) -> io::Result<()> {
        let found = Self::of(file)?;
        // Only root may give a file away.
        let _ = fchown(file, Some(self.user), None);
        let has_group = found.group == self.group || fchown(file, None, Some(self.group)).is_ok();
        let mut mode = self.mode;
        for name in ACL_NAMES.into_iter().filter(|it| found.acls.get(*it) != self.acls.get(*it)) {
            let set = |acl: &Vec<u8>| fsetxattr(file, name, acl, XattrFlags::empty()).is_ok();
            if !self.acls.get(name).is_some_and(set) {
                mode = self.plain_mode();
                // The file has inherited this ACL from its directory.
                found.acls.get(name).map_or(Ok(()), |_| fremovexattr(file, name))?;
            }
        }
        let now = file.metadata()?;
        // A content from a guest never becomes set-user-ID or set-group-ID.
        mode &= !withheld & if now.is_dir() { 0o3777 } else { 0o777 };
        if !has_group {
            mode = for_another_group(mode);
        }
        if now.mode() & 0o7777 != mode {
            file.set_permissions(Permissions::from_mode(mode))?;
        }
        Ok(())
    }
}

/// Another group gets no more than everybody.
const fn for_another_group(mode: u32) -> u32 {
    mode & (!0o070 | mode << 3)
}
