//! Trees of files in the archives that people have, as tar programs extract them.
//!
//! The [world](crate::world) of a program unpacks plain archives, and what it makes of any archive
//! is part of the proofs. So the world stays as it is, and an archive that it would read otherwise
//! than tar programs is written again before it becomes part of a job.

mod blocks;
mod sparse;
mod reader;

use std::collections::HashMap;
use std::io;
use std::rc::Rc;

use self::blocks::damaged;
use self::reader::{TarContent, TarEntry, TarReader};
use compute_world::world::{
    ArchiveContent, ArchiveEntry, ArchiveError, ArchiveWriter, read_archive,
};

/// Maximum entries of an archive that is written again. A world has fewer files.
const ENTRIES_MAX: usize = 1 << 20;

/// The tree that tar programs extract from an archive.
pub struct TarTree<'a> {
    archive: &'a [u8],
    items: Vec<TreeItem>,
    is_plain: bool,
    special: Vec<String>,
}

struct TreeItem {
    /// The path below the top directory; `None` if a later entry has replaced the item.
    path: Option<Vec<u8>>,
    modified_s: u64,
    /// Two names of one file share it.
    content: Rc<TarContent>,
}

impl<'a> TarTree<'a> {
    /// Reads an archive.
    ///
    /// # Errors
    ///
    /// [`ArchiveError`] if tar programs would report an error too.
    pub fn read(archive: &'a [u8]) -> Result<Self, ArchiveError> {
        let mut tree = Self {
            archive,
            items: Vec::new(),
            is_plain: matches!(first_misread(archive), Ok(None)),
            special: Vec::new(),
        };
        let (mut reader, mut by_path) = (TarReader::new(archive), HashMap::new());
        while let Some(entry) = reader.next_entry()? {
            tree.add(entry, &mut by_path)?;
        }
        Ok(tree)
    }

    fn add(
        &mut self,
        entry: TarEntry,
        by_path: &mut HashMap<Vec<u8>, usize>,
    ) -> Result<(), ArchiveError> {
        let TarEntry { path, modified_s, content } = entry;
        let path = names(&path).collect::<Vec<_>>().join(&b'/');
        let shown = || String::from_utf8_lossy(&path).into_owned();
        if self.items.len() >= ENTRIES_MAX || names(&path).any(|name| name == b"..") {
            return Err(ArchiveError::Kind(shown()));
        }
        let content = match content {
            TarContent::Special => {
                self.special.push(shown());
                return Ok(());
            }
            TarContent::SameFile(target) => {
                let target = names(&target).collect::<Vec<_>>().join(&b'/');
                let found = by_path.get(&target).map(|index| self.items[*index].content.clone());
                let found = found.ok_or_else(|| damaged("a link is before its file"))?;
                // The world gives other names to files alone.
                self.is_plain &= matches!(*found, TarContent::File(_));
                found
            }
            content => Rc::new(content),
        };
        // The path `./` means the top directory.
        if path.is_empty() {
            return Ok(());
        }
        if let Some(former) = by_path.get(&path).map(|index| &mut self.items[*index]) {
            match (&*former.content, &*content) {
                (TarContent::Directory, TarContent::Directory) => return Ok(()),
                (TarContent::Directory, _) => return Err(ArchiveError::Kind(shown())),
                _ => former.path = None,
            }
            self.is_plain = false;
        }
        by_path.insert(path.clone(), self.items.len());
        self.items.push(TreeItem { path: Some(path), modified_s, content });
        Ok(())
    }

    /// Returns the path of each file, and its first bytes.
    pub fn files(&self) -> impl Iterator<Item = (&[u8], &'a [u8])> {
        self.items.iter().filter_map(|item| match &*item.content {
            TarContent::File(file) => Some((item.path.as_deref()?, file.beginning(self.archive))),
            _ => None,
        })
    }

    /// Removes all items whose paths `is_unwanted` selects, and returns these paths.
    pub fn remove(&mut self, is_unwanted: impl Fn(&[u8]) -> bool) -> Vec<String> {
        let unwanted = |item: &mut TreeItem| item.path.take_if(|path| is_unwanted(path));
        let removed = self.items.iter_mut().filter_map(unwanted);
        let removed: Vec<String> =
            removed.map(|path| String::from_utf8_lossy(&path).into()).collect();
        self.is_plain &= removed.is_empty();
        removed
    }

    /// Returns the paths of devices and pipes, which are no part of the tree.
    pub fn special(&self) -> &[String] {
        &self.special
    }

    /// Returns whether the world of a program unpacks the same tree from the archive as it is.
    pub const fn is_plain(&self) -> bool {
        self.is_plain
    }

    /// Writes the tree as a plain archive.
    ///
    /// # Errors
    ///
    /// [`io::ErrorKind::FileTooLarge`] if the files have more than `bytes_max` bytes.
    pub fn pack(&self, bytes_max: u64) -> io::Result<Vec<u8>> {
        let mut archive = ArchiveWriter::new(Vec::new(), 0);
        // The first path of each file with several.
        let mut written: HashMap<*const TarContent, &[u8]> = HashMap::new();
        for TreeItem { path, modified_s, content } in &self.items {
            let Some(path) = path.as_deref() else { continue };
            archive.set_time(*modified_s);
            match &**content {
                TarContent::Directory => archive.directory(path)?,
                TarContent::Link(target) => archive.link(path, target)?,
                TarContent::File(file) => match written.get(&Rc::as_ptr(content)) {
                    Some(first) => archive.same_file(path, first)?,
                    None => {
                        let bytes = archive.destination().len() as u64;
                        if bytes.saturating_add(file.bytes) > bytes_max {
                            return Err(io::ErrorKind::FileTooLarge.into());
                        }
                        archive.file(path, &file.read(self.archive))?;
                        written.insert(Rc::as_ptr(content), path);
                    }
                },
                // `add` has resolved the one and left out the other.
                TarContent::SameFile(_) | TarContent::Special => {}
            }
        }
        archive.end()?;
        Ok(std::mem::take(archive.destination()))
    }
}

/// Returns the first entry that the world of a program would unpack otherwise than tar programs,
/// without a message. Reads the headers of the archive, and allocates no more than one of them
/// announces and the archive has.
///
/// # Errors
///
/// [`ArchiveError`] if the world refuses the archive by itself, or tar programs do.
pub fn first_misread(archive: &[u8]) -> Result<Option<String>, ArchiveError> {
    enum Stop {
        Misread(Vec<u8>),
        Archive(ArchiveError),
    }
    impl From<ArchiveError> for Stop {
        fn from(error: ArchiveError) -> Self {
            Self::Archive(error)
        }
    }
    let mut reader = TarReader::new(archive);
    let compared = read_archive(archive, |entry| match reader.next_entry()? {
        Some(expected) if is_same(&expected, &entry) => Ok(()),
        Some(expected) => Err(Stop::Misread(expected.path)),
        None => Err(Stop::Misread(entry.path)),
    });
    let misread = match compared {
        Ok(()) => reader.next_entry()?.map(|missing| missing.path),
        Err(Stop::Misread(path)) => Some(path),
        Err(Stop::Archive(error)) => return Err(error),
    };
    Ok(misread.map(|path| String::from_utf8_lossy(&path).into_owned()))
}

fn is_same(expected: &TarEntry, entry: &ArchiveEntry) -> bool {
    let is_same_path = |one: &[u8], other: &[u8]| names(one).eq(names(other));
    let is_same_content = match (&expected.content, &entry.content) {
        (TarContent::Directory, ArchiveContent::Directory) => true,
        (TarContent::File(file), ArchiveContent::File(part)) => {
            file.whole().is_some_and(|whole| whole == *part)
        }
        (TarContent::Link(one), ArchiveContent::Link(other)) => one == other,
        (TarContent::SameFile(one), ArchiveContent::SameFile(other)) => is_same_path(one, other),
        _ => false,
    };
    is_same_content
        && is_same_path(&expected.path, &entry.path)
        && expected.modified_s == entry.modified_s
}

/// Returns the names of a path, without those that mean nothing.
fn names(path: &[u8]) -> impl Iterator<Item = &[u8]> {
    path.split(|byte| *byte == b'/').filter(|name| !matches!(*name, b"" | b"."))
}
