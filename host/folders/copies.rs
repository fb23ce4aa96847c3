//! `InboxCopies`: the content of a folder's pruned increments, as far as the inbox has it.
//!
//! ```text
//! PEER/FOLDER/disk.img                       a file that has content of the increment ID
//! .versions/PEER/FOLDER/ID/OFFSET-DIGEST     a part of ID that only a former version had
//! ```
//!
//! A file may also have moved within `PEER/`, or to `.kept/PEER/`. Its digest identifies it.

use std::collections::{BTreeSet, HashMap};
use std::ffi::OsString;
use std::fs::{self, File, Metadata, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::attributes::{FileAttributes, PrivateAccess};
use crate::base::private_file;
use crate::databases::database_of;
use crate::digest::Digest;
use crate::file_tree::PinnedDirectory;
use crate::manifest::ContentExtent;
use crate::merged::{CopiedExtents, CopiedFile, CopiedRange, version_id};
use crate::rules::PATH_BYTES_MAX;
use crate::storage::digest_of;

/// Directories of the inbox: of replaced files, and of the parts of former versions.
pub const KEPT: &str = ".kept";
pub const VERSIONS: &str = ".versions";

/// Limit on the files among which a moved one is sought.
const SEARCHED_MAX: usize = 1 << 20;

pub struct InboxCopies {
    /// All paths are below this directory.
    inbox: PinnedDirectory,
    peer: String,
    folder: String,
    found: FoundFiles,
}

/// Knowledge about the inbox, which holds until the next merge.
#[derive(Default)]
struct FoundFiles {
    /// Only whole files count. With an edited file, a peer could test guesses of single bytes.
    by_digest: HashMap<Digest, PathBuf>,
    by_path: HashMap<PathBuf, Option<Digest>>,
    /// The peer's other files by length and name, after the first search.
    unhashed: Option<BTreeSet<(u64, OsString, PathBuf)>>,
    parts: HashMap<u64, CopiedExtents>,
    last: Option<(Digest, File)>,
}

impl InboxCopies {
    pub fn new(inbox: PinnedDirectory, peer: &str, folder: &str) -> Self {
        Self { inbox, peer: peer.into(), folder: folder.into(), found: FoundFiles::default() }
    }

    pub(crate) fn forget_files(&mut self) {
        self.found = FoundFiles::default();
    }

    pub(crate) fn close_file(&mut self) {
        self.found.last = None;
    }

    /// Returns whether a file is at its place with its length and its time.
    pub(crate) fn looks_unchanged(&self, file: &CopiedFile) -> bool {
        self.metadata_of(&file.path).is_some_and(|found| {
            found.len() == file.bytes && FileAttributes::of(&found).modified_ns == file.modified_ns
        })
    }

    /// Returns whether a file is anywhere with its digest.
    pub(crate) fn has(&mut self, file: &CopiedFile) -> bool {
        self.is_in_place(file) || self.search(file)
    }

    /// Returns whether a file is at its place with at least these bytes, or else anywhere.
    pub(crate) fn has_length(&mut self, path: &Path, digest: Digest, bytes: u64) -> bool {
        let (path, extents) = (path.to_owned(), Vec::new());
        self.metadata_of(&path).is_some_and(|found| found.len() >= bytes)
            || self.search(&CopiedFile { path, digest, bytes, modified_ns: None, extents })
    }

    /// Returns whether a file has no copy, and its place has one that no edit explains.
    pub(crate) fn is_damaged(
        &mut self,
        file: &CopiedFile,
        is_sent: impl Fn(Digest) -> bool,
    ) -> bool {
        let Some(found) = self.metadata_of(&file.path) else { return false };
        // SQLite empties its journals.
        let is_emptied = found.len() == 0 && database_of(&file.path).is_none();
        (is_emptied || FileAttributes::of(&found).modified_ns == file.modified_ns)
            && !self.digest_at(self.place_of(&file.path)).is_some_and(is_sent)
            && !self.search(file)
    }

    fn metadata_of(&self, path: &Path) -> Option<Metadata> {
        self.open(&self.place_of(path)).and_then(|found| found.metadata()).ok()
    }

    pub(crate) fn is_in_place(&mut self, file: &CopiedFile) -> bool {
        self.digest_at(self.place_of(&file.path)) == Some(file.digest)
    }

    /// Looks for a file among all of its length, and first among those of its name.
    pub(crate) fn search(&mut self, file: &CopiedFile) -> bool {
        let mut unhashed = self.found.unhashed.take().unwrap_or_else(|| self.files_of_peer());
        let name = file.path.file_name().unwrap_or_default();
        while !self.found.by_digest.contains_key(&file.digest) {
            let from = |name: OsString| unhashed.range((file.bytes, name, PathBuf::new())..).next();
            let namesake = from(name.into()).filter(|it| it.0 == file.bytes && it.1 == name);
            let next = namesake.or(from(OsString::new())).filter(|it| it.0 == file.bytes);
            let Some(next) = next.cloned() else { break };
            unhashed.remove(&next);
            self.digest_at(next.2);
        }
        self.found.unhashed = Some(unhashed);
        self.found.by_digest.contains_key(&file.digest)
    }

    /// Returns an intact part that has the content of the increment `id` from `offset` on.
    pub(crate) fn part_at(&mut self, id: u64, offset: u64) -> Option<CopiedRange> {
        let parts = self.found.parts.remove(&id).unwrap_or_else(|| self.parts_of(id));
        let is_intact =
            |it: &CopiedRange| self.digest_at(it.file.path.clone()) == Some(it.file.digest);
        let part = parts.at(id, offset).find(is_intact);
        self.found.parts.insert(id, parts);
        part
    }

    /// Moves the file `new`, which has the content of `extent`, to the parts.
    pub(crate) fn add_part(
        &self,
        extent: ContentExtent,
        digest: Digest,
        new: &Path,
        access: PrivateAccess,
    ) -> io::Result<()> {
        let mut directory = self.inbox.open("")?;
        for name in &self.directory_of_parts(extent.increment) {
            directory = directory.open_or_create(name, access.mode())?;
        }
        fs::rename(new, directory.join(format!("{}-{digest}", extent.offset)))
    }

    /// Reads at most `bytes_max` of a range whose file was found.
    pub(crate) fn read(&mut self, range: &CopiedRange, bytes_max: u64) -> Option<Vec<u8>> {
        let digest = range.file.digest;
        let file = match self.found.last.take() {
            Some((last, file)) if last == digest => file,
            _ => self.open(self.found.by_digest.get(&digest)?).ok()?,
        };
        let mut bytes = vec![0; range.bytes.min(bytes_max) as usize];
        file.read_exact_at(&mut bytes, range.offset).ok()?;
        self.found.last = Some((digest, file));
        Some(bytes)
    }

    fn place_of(&self, path: &Path) -> PathBuf {
        Path::new(&self.peer).join(&self.folder).join(path)
    }

    fn directory_of_parts(&self, id: u64) -> PathBuf {
        [VERSIONS, &self.peer, &self.folder, &id.to_string()].iter().collect()
    }

    /// Reads each file only once.
    fn digest_at(&mut self, path: PathBuf) -> Option<Digest> {
        if let Some(digest) = self.found.by_path.get(&path) {
            return *digest;
        }
        let digest = self.open(&path).and_then(|mut file| digest_of(&mut file)).ok();
        self.found.by_digest.extend(digest.map(|digest| (digest, path.clone())));
        self.found.by_path.insert(path, digest);
        digest
    }

    fn open(&self, path: &Path) -> io::Result<File> {
        let directory = self.inbox.open(path.parent().unwrap_or(path))?;
        let path = directory.join(path.file_name().unwrap_or_default());
        private_file::open(&path, OpenOptions::new().read(true))
    }

    fn parts_of(&self, increment: u64) -> CopiedExtents {
        let mut parts = CopiedExtents::default();
        for (bytes, name, path) in self.files_below(vec![self.directory_of_parts(increment)]) {
            if let Some((offset, digest)) = name.to_str().and_then(|name| name.split_once('-'))
                && let (Ok(offset), Ok(digest)) = (offset.parse(), digest.parse())
                && let Ok(length) = bytes.try_into()
            {
                let extents = vec![(ContentExtent { increment, offset, bytes: length }, 0)];
                let version = version_id(&path, digest);
                let part = CopiedFile { path, digest, bytes, modified_ns: None, extents };
                parts.insert(version, &Arc::new(part));
            }
        }
        parts
    }

    fn files_of_peer(&self) -> BTreeSet<(u64, OsString, PathBuf)> {
        self.files_below(vec![Path::new(KEPT).join(&self.peer), PathBuf::from(&self.peer)])
    }

    /// Returns the length, the name and the path of each file. An unreadable one is no copy.
    fn files_below(&self, mut directories: Vec<PathBuf>) -> BTreeSet<(u64, OsString, PathBuf)> {
        let mut files = BTreeSet::new();
        while let Some(path) = directories.pop() {
            let Ok(directory) = self.inbox.open(&path) else { continue };
            for entry in fs::read_dir(directory.join("")).into_iter().flatten().flatten() {
                let Ok(metadata) = entry.metadata() else { continue };
                let below = path.join(entry.file_name());
                if files.len() + directories.len() >= SEARCHED_MAX {
                    return files;
                } else if metadata.is_file() {
                    files.insert((metadata.len(), entry.file_name(), below));
                } else if metadata.is_dir() && below.as_os_str().len() as u64 <= PATH_BYTES_MAX {
                    directories.push(below);
                }
            }
        }
        files
    }
}
