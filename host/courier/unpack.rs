//! Unpacks a folder's tar archive, and has the limits that its sender checks too.

use std::ffi::OsStr;
use std::io::{self, Read, Seek as _};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail, ensure};
use compute_folders::attributes::create_file;
use compute_folders::rules::{PATH_BYTES_MAX, check_path, check_target};
use tar::{Archive, EntryType};

use crate::base::text::printable;
use crate::file_tree::{PRIVATE, PinnedDirectory, SHARED};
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
    mut reserve: impl FnMut(u64) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    reserve(0)?;
    let (mut tally, mut links) = (FolderTally::default(), Vec::new());
    let (mut long_path, mut long_target) = (None, None);
    // The crate would allocate as much memory for a long path as a header says.
    let mut archive = Archive::new(archive);
    for entry in archive.entries()?.raw(true) {
        let mut entry = entry.context("the archive is damaged")?;
        let kind = entry.header().entry_type();
        if matches!(kind, EntryType::GNULongName | EntryType::GNULongLink) {
            let mut text = Vec::new();
            entry.by_ref().take(PATH_BYTES_MAX + 1).read_to_end(&mut text)?;
            text.pop_if(|last| *last == 0);
            let long =
                if kind == EntryType::GNULongName { &mut long_path } else { &mut long_target };
            *long = Some(text);
            continue;
        }
        let full = long_path.take().unwrap_or_else(|| entry.path_bytes().into_owned());
        let context = || format!("`{}`", printable(&String::from_utf8_lossy(&full)));
        let path = below(&full, name).with_context(context)?;
        tally.add(kind, &path).with_context(context)?;
        let is_top = kind == EntryType::Directory && path.as_os_str().is_empty();
        let is_private = entry.header().mode().with_context(context)? & 0o004 == 0;
        let folder_mode = if is_private { PRIVATE } else { SHARED };
        if tally.entries == 1 {
            to.create(name, if is_top { folder_mode } else { SHARED })?;
        }
        if is_top {
            continue;
        }
        reserve(entry.size()).with_context(context)?;
        let at = Path::new(name).join(&path);
        let (folder, last) = folder_of(&at, to).with_context(context)?;
        match kind {
            EntryType::Directory => folder.create(last, folder_mode).with_context(context)?,
            EntryType::Regular => {
                unpack_file(&folder.join(last), &mut entry).with_context(context)?;
            }
            EntryType::Symlink => {
                let target = long_target.take();
                let target = target.or_else(|| Some(entry.link_name_bytes()?.into_owned()));
                let target = target.unwrap_or_default();
                check_target(&path, &target).with_context(context)?;
                links.push((at, target));
            }
            _ => bail!("{} is neither a file nor a folder nor a link", context()),
        }
    }
    if tally.entries == 0 {
        to.create(name, SHARED)?;
    }
    for (at, target) in links {
        let (folder, last) = folder_of(&at, to)?;
        symlink(OsStr::from_bytes(&target), folder.join(last))
            .with_context(|| format!("`{}`", printable(&at.to_string_lossy())))?;
    }
    Ok(())
}

/// Opens the folder of an entry, and returns it with the entry's name.
fn folder_of<'a>(
    path: &'a Path,
    to: &PinnedDirectory,
) -> anyhow::Result<(PinnedDirectory, &'a OsStr)> {
    let folder = if_exists(to.open(path.parent().unwrap_or(path)))?;
    folder.zip(path.file_name()).context("it is in no folder of the archive")
}

fn below(path: &[u8], name: &str) -> anyhow::Result<PathBuf> {
    let mut names = path.strip_suffix(b"/").unwrap_or(path).split(|byte| *byte == b'/');
    let is_below = names.next() == Some(name.as_bytes())
        && names.clone().all(|name| !matches!(name, b"" | b"." | b".."));
    ensure!(is_below, "the path is not below the folder `{}`", printable(name));
    Ok(names.map(OsStr::from_bytes).collect())
}

fn unpack_file(path: &Path, entry: &mut tar::Entry<'_, impl Read>) -> anyhow::Result<()> {
    let mode = entry.header().mode()?;
    let attributes = FileAttributes {
        modified_ns: (i128::from(entry.header().mtime()?) * 1_000_000_000).try_into().ok(),
        is_executable: mode & EXECUTABLE != 0,
        is_private: mode & 0o004 == 0,
    };
    let bytes = create_file(path, attributes, |file| io::copy(entry, file))?.stream_position()?;
    ensure!(bytes == entry.size(), "the archive ends within it");
    Ok(())
}
