//! Files in the inbox get the group and the ACL of their directory.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown};
use std::path::Path;

use rustix::fs::{XattrFlags, getxattr, setxattr};

use super::{COPY, FolderPair};
use crate::support::require;

/// Gives a directory to a group, and by default to the user with the same number.
fn share(directory: &Path, group: u32) {
    fs::create_dir_all(directory).unwrap();
    chown(directory, None, Some(group)).unwrap();
    fs::set_permissions(directory, Permissions::from_mode(0o2770)).unwrap();
    // The version, and then tag, permissions and id of owner, user, group, mask and others.
    let mut acl = 2_u32.to_le_bytes().to_vec();
    for (tag, permissions) in [(1_u16, 7_u16), (2, 5), (4, 5), (0x10, 7), (0x20, 0)] {
        acl.extend([tag, permissions].into_iter().flat_map(u16::to_le_bytes));
        acl.extend(group.to_le_bytes());
    }
    setxattr(directory, "system.posix_acl_default", &acl, XattrFlags::empty()).unwrap();
}

/// Returns the group, the mode and the ACL.
fn access(path: &Path) -> (u32, u32, Vec<u8>) {
    let mut acl = vec![0; 256];
    let bytes = getxattr(path, "system.posix_acl_access", &mut acl[..]).unwrap_or(0);
    acl.truncate(bytes);
    let metadata = path.metadata().unwrap();
    (metadata.gid(), metadata.mode(), acl)
}

#[test]
fn a_received_file_is_like_one_that_was_created_there() {
    if !require("root") {
        return;
    }
    let pair = FolderPair::new("");
    share(&pair.bob.here.path("in/alice"), 2000);
    share(&pair.bob.here.path(COPY).join("other"), 3000);
    let paths =
        ["field/a", "field/new/a", "field/other/a", "field/other/new/a", "whole/new/a", "a"];
    for path in paths {
        let file = pair.alice.here.file(path, "text");
        fs::set_permissions(file, Permissions::from_mode(0o644)).unwrap();
    }
    pair.alice.succeeds("send --files whole a");
    pair.deliver("");
    for path in paths {
        let received = pair.bob.here.path("in/alice").join(path);
        fs::write(received.with_file_name("mine"), "").unwrap();
        assert_eq!(access(&received), access(&received.with_file_name("mine")), "{path}");
        assert_eq!(access(&received).0, if path.contains("other") { 3000 } else { 2000 }, "{path}");
    }
    assert_eq!(pair.bob.names_at("in/alice"), ["a", "field", "mine", "whole"]);
    assert!(pair.bob.names_at("in/.staging").is_empty());
}

#[test]
fn the_receiver_decides_whether_its_group_gets_private_files() {
    for (setting, group_reads) in [("", 0), ("private_files = 'group'", 0o040)] {
        let pair = FolderPair::new(setting);
        let paths = ["field/in/a", "field/in", "field", "whole/in/a", "whole/in", "whole", "a"];
        for path in paths {
            let path = if path.ends_with('a') {
                pair.alice.here.file(path, "1")
            } else {
                pair.alice.here.path(path)
            };
            fs::set_permissions(path, Permissions::from_mode(0o700)).unwrap();
        }
        pair.alice.succeeds("send --files whole a");
        pair.deliver("");
        for path in paths {
            let (_, mode, _) = access(&pair.bob.here.path("in/alice").join(path));
            assert_eq!(mode & 0o047, group_reads, "{path}");
        }
    }
}
