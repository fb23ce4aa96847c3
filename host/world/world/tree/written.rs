//! The files that a guest has left in its tree.

use super::{Content, Files, ROOT, WorldNode};
use crate::world::directory::Inode;
use crate::world::file_bytes::FileBytes;

/// Length of a path from which a remark names a directory instead of its files.
const NAMED_PATH_BYTES_MAX: usize = 512;

impl Files {
    /// Returns the file in `/out`, or at a path that begins with a slash.
    pub(crate) fn find_output(&self, file: &str) -> Option<Inode> {
        match file.strip_prefix('/') {
            None => self.find(&[b"out", file.as_bytes()]),
            Some(path) => self.find(&path.split('/').map(str::as_bytes).collect::<Vec<_>>()),
        }
    }

    /// Takes the bytes of that file.
    pub(crate) fn take_file(&mut self, file: &str) -> Option<Vec<u8>> {
        self.own_bytes(self.find_output(file)?).ok().map(std::mem::take)
    }

    /// Returns the paths of some files that the guest has written, at most `paths_max`.
    pub fn written(&self, paths_max: usize) -> Vec<String> {
        self.written_except(paths_max, |_| false)
    }

    /// Does the same, without the files at or below a skipped path.
    pub(crate) fn written_except(
        &self,
        paths_max: usize,
        is_skipped: impl Fn(&str) -> bool,
    ) -> Vec<String> {
        let mut written = Vec::new();
        let is_own = |node: &WorldNode| matches!(node.content, Content::File(FileBytes::Own(_)));
        // Most runs write no file, and need no paths of their root tree.
        if !self.nodes.values().any(is_own) {
            return written;
        }
        let mut waiting = vec![(ROOT, String::new())];
        while let Some((inode, path)) = waiting.pop() {
            match &self.node(inode).content {
                _ if inode != ROOT && is_skipped(&path) => {}
                Content::Directory(_) if path.len() > NAMED_PATH_BYTES_MAX => written.push(path),
                Content::File(FileBytes::Own(_)) => written.push(path),
                Content::Directory(directory) => {
                    let entries = directory.by_name().into_iter().rev();
                    waiting.extend(entries.map(|(name, inode)| {
                        (inode, format!("{path}/{}", String::from_utf8_lossy(name)))
                    }));
                }
                _ => {}
            }
            if written.len() >= paths_max {
                break;
            }
        }
        written
    }
}
