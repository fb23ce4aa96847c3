//! Unpacks a folder's tar archive, and has the limits that its sender checks too.

use std::ffi::OsStr;
use std::io::{self, Read, Seek as _};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow, ensure};
use compute_folders::attributes::{PrivateAccess, create_file};
use compute_folders::rules::{PATH_BYTES_MAX, check_path, check_target};
use compute_folders::{ExtractError, ExtractResult};
use tar::{Archive, EntryType};

use crate::base::text::printable;
use crate::file_tree::{PinnedDirectory, SHARED};
use crate::storage::if_exists;
use crate::wire::FileAttributes;

/// Maximum files, folders and links in a bundle: each takes an inode of the receiver.
const ENTRIES_MAX: usize = 100_000;

/// Maximum links in a bundle. The receiver has them in memory until all files are there.
const LINKS_MAX: usize = 10_000;

/// Bits of a mode that allow to execute a file.
pub const EXECUTABLE: u32 = 0o111;

/// Counts of a bundle's content.
#[derive(Default)]
pub struct FolderTally {
    entries: usize,
    links: usize,
}

impl FolderTally {
    /// Counts an entry, and checks the limits.
    pub fn add(&mut self, kind: EntryType, path: &Path) -> anyhow::Result<()> {
        self.entries += 1;
        self.links += usize::from(kind == EntryType::Symlink);
        ensure!(
            self.entries <= ENTRIES_MAX && self.links <= LINKS_MAX,
            "a bundle has at most {ENTRIES_MAX} files, folders and links, and {LINKS_MAX} links \
            among them; send the folder in parts, or as an archive of your own"
        );
        check_path(path)
    }
}

/// Unpacks `archive`, which may be hostile, as the new folder `name` in `to`. Writes nothing
/// outside of it. Calls `reserve` before each file, folder and link, with its bytes.
///
/// 1. A path has names only, below `name`. Each is opened in its folder, and no link is followed.
/// 2. Each folder has an entry before its content. So the number of entries limits that of inodes.
/// 3. Links are created last, in folders that were there before any link, and where nothing else
///    is. So a target is where [`check_target`] has looked for it.
pub fn unpack(
    archive: impl Read,
    name: &str,
    to: &PinnedDirectory,
    access: PrivateAccess,
    mut reserve: impl FnMut(u64) -> ExtractResult<()>,
) -> ExtractResult<()> {
    reserve(0)?;
    let mut folder =
        NewFolder { name, to, access, reserve, tally: FolderTally::default(), links: vec![] };
    let (mut long_path, mut long_target) = (None, None);
    let damaged = |error| ExtractError::of_content(error).at("the archive is damaged".into());
    // The crate would allocate as much memory for a long path as a header says.
    let mut archive = Archive::new(archive);
    for entry in archive.entries()?.raw(true) {
        let mut entry = entry.map_err(damaged)?;
        match entry.header().entry_type() {
            EntryType::GNULongName => long_path = Some(long_text(entry)?),
            EntryType::GNULongLink => long_target = Some(long_text(entry)?),
            _ => {
                let full = long_path.take().unwrap_or_else(|| entry.path_bytes().into_owned());
                let added = folder.add(&full, long_target.take(), &mut entry);
                added.map_err(|error| error.at(quoted(&full)))?;
            }
        }
    }
    folder.finish()
}

/// A folder that is being unpacked.
struct NewFolder<'a, R> {
    name: &'a str,
    to: &'a PinnedDirectory,
    access: PrivateAccess,
    reserve: R,
    tally: FolderTally,
    /// The path and the target of each link.
    links: Vec<(PathBuf, Vec<u8>)>,
}

impl<R: FnMut(u64) -> ExtractResult<()>> NewFolder<'_, R> {
    fn add(
        &mut self,
        full: &[u8],
        long_target: Option<Vec<u8>>,
        entry: &mut tar::Entry<'_, impl Read>,
    ) -> ExtractResult<()> {
        let kind = entry.header().entry_type();
        let path = below(full, self.name).map_err(ExtractError::Archive)?;
        self.tally.add(kind, &path).map_err(ExtractError::Archive)?;
        let is_top = kind == EntryType::Directory && path.as_os_str().is_empty();
        let is_private = entry.header().mode().map_err(ExtractError::of_content)? & 0o004 == 0;
        let folder_mode = if is_private { self.access.mode() } else { SHARED };
        if self.tally.entries == 1 {
            self.to.create(self.name, if is_top { folder_mode } else { SHARED })?;
        }
        if is_top {
            return Ok(());
        }
        (self.reserve)(entry.size())?;
        let at = Path::new(self.name).join(&path);
        let (folder, last) = folder_of(&at, self.to)?;
        match kind {
            EntryType::Directory => {
                folder.create(last, folder_mode).map_err(ExtractError::of_content)
            }
            EntryType::Regular => {
                let bytes = unpack_file(&folder.join(last), entry, self.access)
                    .map_err(ExtractError::of_content)?;
                if bytes == entry.size() { Ok(()) } else { Err(truncated()) }
            }
            EntryType::Symlink => {
                let target = long_target.or_else(|| Some(entry.link_name_bytes()?.into_owned()));
                let target = target.unwrap_or_default();
                check_target(&path, &target).map_err(ExtractError::Archive)?;
                self.links.push((at, target));
                Ok(())
            }
            _ => {
                Err(ExtractError::Archive(anyhow!("it is neither a file nor a folder nor a link")))
            }
        }
    }

    fn finish(self) -> ExtractResult<()> {
        if self.tally.entries == 0 {
            self.to.create(self.name, SHARED)?;
        }
        for (at, target) in self.links {
            let (folder, last) = folder_of(&at, self.to)?;
            symlink(OsStr::from_bytes(&target), folder.join(last))
                .map_err(|it| ExtractError::of_content(it).at(quoted(at.as_os_str().as_bytes())))?;
        }
        Ok(())
    }
}

pub fn truncated() -> ExtractError {
    ExtractError::Archive(anyhow!("the archive ends within it"))
}

fn quoted(path: &[u8]) -> String {
    format!("`{}`", printable(&String::from_utf8_lossy(path)))
}

fn long_text(entry: impl Read) -> ExtractResult<Vec<u8>> {
    let mut text = Vec::new();
    entry.take(PATH_BYTES_MAX + 1).read_to_end(&mut text).map_err(ExtractError::of_content)?;
    text.pop_if(|last| *last == 0);
    Ok(text)
}

/// Opens the folder of an entry, and returns it with the entry's name.
fn folder_of<'a>(
    path: &'a Path,
    to: &PinnedDirectory,
) -> ExtractResult<(PinnedDirectory, &'a OsStr)> {
    let folder = if_exists(to.open(path.parent().unwrap_or(path)));
    let found = folder.map_err(ExtractError::of_content)?.zip(path.file_name());
    found.context("it is in no folder of the archive").map_err(ExtractError::Archive)
}

fn below(path: &[u8], name: &str) -> anyhow::Result<PathBuf> {
    let mut names = path.strip_suffix(b"/").unwrap_or(path).split(|byte| *byte == b'/');
    let is_below = names.next() == Some(name.as_bytes())
        && names.clone().all(|name| !matches!(name, b"" | b"." | b".."));
    ensure!(is_below, "the path is not below the folder `{}`", printable(name));
    Ok(names.map(OsStr::from_bytes).collect())
}

/// Returns the bytes that it has written.
fn unpack_file(
    path: &Path,
    entry: &mut tar::Entry<'_, impl Read>,
    access: PrivateAccess,
) -> io::Result<u64> {
    let mode = entry.header().mode()?;
    let attributes = FileAttributes {
        modified_ns: entry.header().mtime()?.cast_signed().checked_mul(1_000_000_000),
        is_executable: mode & EXECUTABLE != 0,
        is_private: mode & 0o004 == 0,
    };
    create_file(path, attributes, access, |file| io::copy(entry, file))?.stream_position()
}
