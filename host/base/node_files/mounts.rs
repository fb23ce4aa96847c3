//! Mount table of this process, which says where else the files below a mount point are.

use std::os::unix::ffi::OsStringExt as _;
use std::path::{Path, PathBuf};

/// Mounted file systems, one on each line (proc_pid_mountinfo(5)).
const TABLE: &str = "/proc/self/mountinfo";

/// The mounts, the last one on top.
pub struct MountTable(Vec<Mount>);

struct Mount {
    /// Numbers of the device.
    device: Vec<u8>,
    /// Directory or file of the device that is mounted.
    root: PathBuf,
    point: PathBuf,
}

impl MountTable {
    /// Reads the table. Without it, there are no mounts.
    pub fn read() -> Self {
        Self::parse(&std::fs::read(TABLE).unwrap_or_default())
    }

    fn parse(table: &[u8]) -> Self {
        let mount = |line: &[u8]| {
            let mut fields = line.split(|byte| *byte == b' ').skip(2);
            let device = fields.next()?.to_vec();
            let (root, point) = (unescaped(fields.next()?), unescaped(fields.next()?));
            Some(Mount { device, root, point })
        };
        Self(table.split(|byte| *byte == b'\n').filter_map(mount).collect())
    }

    /// Returns whether something is mounted at `path`, which the kernel has spelt.
    pub fn has_point(&self, path: &Path) -> bool {
        self.0.iter().any(|mount| mount.point.as_os_str() == path.as_os_str())
    }

    /// Returns the path of the same file through the mount that shows most of its device. A bind
    /// mount shows a part of it at another place.
    pub fn without_binds(&self, path: &Path) -> Option<PathBuf> {
        let depth = |path: &Path| path.components().count();
        let above = self.0.iter().filter(|mount| path.starts_with(&mount.point));
        let mount = above.max_by_key(|mount| depth(&mount.point))?;
        let on_device = mount.root.join(path.strip_prefix(&mount.point).ok()?);
        let same = self
            .0
            .iter()
            .filter(|other| other.device == mount.device && on_device.starts_with(&other.root));
        let whole = same.min_by_key(|other| depth(&other.root))?;
        Some(whole.point.join(on_device.strip_prefix(&whole.root).ok()?))
    }
}

/// Decodes a path of a mount table, in which spaces are written as `\040`, and other bytes
/// likewise.
pub fn unescaped(mut field: &[u8]) -> PathBuf {
    let mut path = Vec::new();
    while let Some((first, rest)) = field.split_first() {
        let digits = rest.get(..3).filter(|digits| {
            *first == b'\\' && digits.iter().all(|digit| (b'0'..=b'7').contains(digit))
        });
        let code = digits.map(|digits| {
            digits.iter().fold(0_u32, |sum, digit| sum * 8 + u32::from(digit - b'0'))
        });
        match code.and_then(|code| u8::try_from(code).ok()) {
            Some(byte) => {
                path.push(byte);
                field = &rest[3..];
            }
            None => {
                path.push(*first);
                field = rest;
            }
        }
    }
    std::ffi::OsString::from_vec(path).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_leads_back_through_bind_mounts() {
        let table = MountTable::parse(
            b"22 1 8:1 / / rw shared:1 - ext4 /dev/sda1 rw\n\
            23 22 0:5 / /proc rw - proc proc rw\n\
            40 22 8:1 /srv/node\\040data/state /mnt/state rw shared:1 - ext4 /dev/sda1 rw\n\
            41 22 8:1 /srv/node\\040data/state/node.key /mnt/key rw shared:1 - ext4 /dev/sda1 rw\n\
            42 22 8:2 /volume /data rw - ext4 /dev/sdb1 rw\n",
        );
        for (path, expected) in [
            ("/home/a", "/home/a"),
            ("/mnt/state/courier", "/srv/node data/state/courier"),
            ("/mnt/key", "/srv/node data/state/node.key"),
            ("/mnt/keys", "/mnt/keys"),
            ("/data/a", "/data/a"),
            ("/proc/1", "/proc/1"),
        ] {
            assert_eq!(table.without_binds(Path::new(path)), Some(expected.into()), "{path}");
        }
        assert_eq!(MountTable::parse(b"").without_binds(Path::new("/a")), None);
    }
}
