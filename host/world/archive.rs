//! Trees of files as tar archives: the tree that a program finds, and the one that it leaves.

use std::io::{self, Cursor, Write};
use std::ops::Range;
use std::path::Path;

use tar::{Archive, Builder, EntryType, Header};

/// An entry of an archive.
pub struct ArchiveEntry {
    /// The path as the archive has it. It may be hostile.
    pub path: Vec<u8>,
    /// Time of the last change in seconds since 1970; 0 if unknown.
    pub modified_s: u64,
    /// The permission bits, which no guest sees; 0 if unknown.
    pub mode: u32,
    /// The file, directory or link at the path.
    pub content: ArchiveContent,
}

/// The file, directory or link at a path.
pub enum ArchiveContent {
    /// A directory. Others may lack an entry.
    Directory,
    /// A file, whose bytes are this part of the archive.
    File(Range<usize>),
    /// A symbolic link to this target.
    Link(Vec<u8>),
    /// Another name of the file at this path.
    SameFile(Vec<u8>),
}

/// The reason why an archive is no tree of files.
#[derive(Debug, thiserror::Error)]
pub enum ArchiveError {
    /// The bytes are no archive, or a damaged one.
    #[error("this is no tar archive, or a damaged one: {0}")]
    Damaged(#[from] io::Error),
    /// The entry at this path is a device, or another special file.
    #[error("`{0}` in the archive is neither a file nor a directory nor a link")]
    Kind(String),
}

/// Passes each entry of an archive to `each`.
pub fn read_archive<E: From<ArchiveError>>(
    bytes: &[u8],
    mut each: impl FnMut(ArchiveEntry) -> Result<(), E>,
) -> Result<(), E> {
    let mut archive = Archive::new(Cursor::new(bytes));
    for entry in archive.entries_with_seek().map_err(ArchiveError::Damaged)? {
        let entry = entry.map_err(ArchiveError::Damaged)?;
        let path = entry.path_bytes().into_owned();
        let target = || entry.link_name_bytes().map(|target| target.into_owned());
        let missing = || ArchiveError::Damaged(io::ErrorKind::UnexpectedEof.into());
        let content = match entry.header().entry_type() {
            EntryType::Directory => ArchiveContent::Directory,
            EntryType::Regular | EntryType::Continuous => {
                let start = usize::try_from(entry.raw_file_position()).ok();
                let end = start.zip(usize::try_from(entry.size()).ok());
                let end = end.and_then(|(start, size)| start.checked_add(size));
                let part = start.zip(end).filter(|(_, end)| *end <= bytes.len());
                part.map(|(start, end)| ArchiveContent::File(start..end)).ok_or_else(missing)?
            }
            EntryType::Symlink => ArchiveContent::Link(target().ok_or_else(missing)?),
            EntryType::Link => ArchiveContent::SameFile(target().ok_or_else(missing)?),
            // A comment on the whole archive, as git writes it.
            EntryType::XGlobalHeader => continue,
            _ => return Err(ArchiveError::Kind(String::from_utf8_lossy(&path).into()).into()),
        };
        let modified_s = entry.header().mtime().unwrap_or(0);
        let mode = entry.header().mode().unwrap_or(0);
        each(ArchiveEntry { path, modified_s, mode, content })?;
    }
    Ok(())
}

/// Writes an archive that depends on nothing but the calls: it has no owners, and one time.
pub struct ArchiveWriter<W: Write> {
    builder: Builder<W>,
    time_s: u64,
}

impl<W: Write> ArchiveWriter<W> {
    /// Creates a writer whose entries have the time `time_s`, in seconds since 1970.
    pub fn new(to: W, time_s: u64) -> Self {
        Self { builder: Builder::new(to), time_s }
    }

    /// Sets the time of the entries that follow, in seconds since 1970.
    pub const fn set_time(&mut self, time_s: u64) {
        self.time_s = time_s;
    }

    /// Returns the destination.
    pub fn destination(&mut self) -> &mut W {
        self.builder.get_mut()
    }

    /// Adds a directory.
    pub fn directory(&mut self, path: &[u8]) -> io::Result<()> {
        let mut header = self.header(EntryType::Directory, 0o755, 0);
        self.builder.append_data(&mut header, as_path(&[path, b"/"].concat()), io::empty())
    }

    /// Adds a file.
    pub fn file(&mut self, path: &[u8], bytes: &[u8]) -> io::Result<()> {
        let mut header = self.header(EntryType::Regular, 0o644, bytes.len() as u64);
        self.builder.append_data(&mut header, as_path(path), bytes)
    }

    /// Adds a symbolic link.
    pub fn link(&mut self, path: &[u8], target: &[u8]) -> io::Result<()> {
        let mut header = self.header(EntryType::Symlink, 0o777, 0);
        self.builder.append_link(&mut header, as_path(path), as_path(target))
    }

    /// Adds another name of the file at `first`.
    pub fn same_file(&mut self, path: &[u8], first: &[u8]) -> io::Result<()> {
        let mut header = self.header(EntryType::Link, 0o644, 0);
        self.builder.append_link(&mut header, as_path(path), as_path(first))
    }

    /// Writes the end of the archive.
    pub fn end(&mut self) -> io::Result<()> {
        self.builder.finish()
    }

    fn header(&self, kind: EntryType, mode: u32, size: u64) -> Header {
        let mut header = Header::new_gnu();
        header.set_entry_type(kind);
        header.set_mode(mode);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(self.time_s);
        header.set_size(size);
        header
    }
}

#[cfg(unix)]
fn as_path(bytes: &[u8]) -> &Path {
    use std::os::unix::ffi::OsStrExt as _;
    Path::new(std::ffi::OsStr::from_bytes(bytes))
}

/// Elsewhere only the world of a guest writes archives, and all names in it are UTF-8.
#[cfg(not(unix))]
fn as_path(bytes: &[u8]) -> &Path {
    Path::new(std::str::from_utf8(bytes).unwrap_or_default())
}
