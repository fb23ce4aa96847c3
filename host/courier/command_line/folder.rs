//! Folders as bundles: the sender packs a folder into a tar archive, and the receiver unpacks it.
//! All paths in the archive begin with the folder's name. They are in the order of names, so an
//! unchanged folder gives the same bundle again.

use std::ffi::{OsStr, OsString};
use std::fs::{self, File, OpenOptions};
use std::io::{self, BufWriter, IntoInnerError, Read, Seek as _};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context as _, bail, ensure};
use tar::{Archive, Builder, EntryType, Header};

use crate::base::node_files::NodeFiles;
use crate::base::private_file;
use crate::base::system_files::is_of_system;
use crate::base::text::printable;
use crate::wire::BundleName;

/// Maximum files, folders and links in a bundle: each takes an inode of the receiver.
const ENTRIES_MAX: usize = 100_000;

/// Maximum links in a bundle. The receiver has them in memory until all files are there.
const LINKS_MAX: usize = 10_000;

/// Longest path, and longest target of a link. Linux accepts no longer ones.
const PATH_BYTES_MAX: u64 = 4_095;

/// Maximum depth of folders. Their removal takes an open file for each.
const DEPTH_MAX: usize = 100;

/// Bits of a mode that allow to execute a file.
const EXECUTABLE: u32 = 0o111;

/// Counts of a bundle's content.
#[derive(Default)]
struct FolderTally {
    entries: usize,
    links: usize,
}

impl FolderTally {
    /// Counts an entry, and checks the limits.
    fn add(&mut self, kind: EntryType, path: &Path) -> anyhow::Result<()> {
        self.entries += 1;
        self.links += usize::from(kind == EntryType::Symlink);
        ensure!(
            self.entries <= ENTRIES_MAX && self.links <= LINKS_MAX,
            "a bundle has at most {ENTRIES_MAX} files, folders and links, and {LINKS_MAX} links \
            among them; send the folder in parts, or as an archive of your own"
        );
        ensure!(
            path.iter().count() <= DEPTH_MAX
                && path.as_os_str().len() as u64 + BundleName::BYTES_MAX as u64 <= PATH_BYTES_MAX,
            "a bundle has at most {DEPTH_MAX} folders in each other, and paths of some \
            {PATH_BYTES_MAX} bytes; send the inner folders on their own"
        );
        Ok(())
    }
}

/// Packs `folder` into `archive`, under `name`, without system files. The others may have
/// `bytes_max` bytes. Returns the archive at its beginning.
pub fn pack(folder: &Path, name: &str, bytes_max: u64, archive: File) -> anyhow::Result<File> {
    let mut packer = Packer {
        archive: Builder::new(BufWriter::new(archive)),
        nodes: NodeFiles::default(),
        tally: FolderTally::default(),
        bytes_max,
        bytes: 0,
    };
    // Paths below the folder; the next one is the last.
    let mut waiting = vec![PathBuf::new()];
    while let Some(path) = waiting.pop() {
        let from = if path.as_os_str().is_empty() { folder.to_owned() } else { folder.join(&path) };
        let names = packer.add(&from, &path, name);
        let names = names.with_context(|| format!("`{}`", printable(&from.to_string_lossy())))?;
        waiting.extend(names.into_iter().rev().map(|name| path.join(name)));
    }
    let mut archive =
        packer.archive.into_inner()?.into_inner().map_err(IntoInnerError::into_error)?;
    archive.rewind()?;
    Ok(archive)
}

struct Packer {
    archive: Builder<BufWriter<File>>,
    nodes: NodeFiles,
    tally: FolderTally,
    bytes_max: u64,
    bytes: u64,
}

impl Packer {
    /// Adds the file, folder or link at `from`. Returns the names in a folder, sorted.
    fn add(&mut self, from: &Path, path: &Path, name: &str) -> anyhow::Result<Vec<OsString>> {
        let metadata = fs::symlink_metadata(from)?;
        let (kind, mode) = match metadata.file_type() {
            kind if kind.is_dir() => (EntryType::Directory, 0o755),
            kind if kind.is_symlink() => (EntryType::Symlink, 0o777),
            kind if !kind.is_file() => bail!("it is neither a file nor a folder nor a link"),
            _ if metadata.mode() & EXECUTABLE != 0 => (EntryType::Regular, 0o755),
            _ => (EntryType::Regular, 0o644),
        };
        self.tally.add(kind, path)?;
        let mut header = Header::new_gnu();
        header.set_entry_type(kind);
        header.set_mode(mode);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(u64::try_from(metadata.mtime()).unwrap_or(0));
        header.set_size(0);
        let to = Path::new(name).join(path);
        if kind == EntryType::Symlink {
            let target = fs::read_link(from)?;
            check_target(path, target.as_os_str().as_bytes())?;
            self.archive.append_link(&mut header, to, target)?;
        } else if kind == EntryType::Directory {
            self.nodes.check(File::open(from)?)?;
            self.archive.append_data(&mut header, to, io::empty())?;
            let mut names = fs::read_dir(from)?
                .map(|entry| entry.map(|entry| entry.file_name()))
                .collect::<io::Result<Vec<_>>>()?;
            names.retain(|name| !is_of_system(name));
            names.sort();
            return Ok(names);
        } else {
            let file = private_file::open(from, OpenOptions::new().read(true))?;
            self.nodes.check(&file)?;
            let left = file.metadata()?.len();
            self.bytes = self.bytes.saturating_add(left);
            ensure!(
                self.bytes <= self.bytes_max,
                "with this file, the folder has more than {} bytes; the limit is \
                `courier.bundle_bytes_max` in config.toml",
                self.bytes_max
            );
            header.set_size(left);
            self.archive.append_data(&mut header, to, WholeFile { file, left })?;
        }
        Ok(Vec::new())
    }
}

/// A file that may change while it is read. Gives as many bytes as the file had before.
struct WholeFile {
    file: File,
    left: u64,
}

impl Read for WholeFile {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.file.by_ref().take(self.left).read(buffer)?;
        if count == 0 && self.left > 0 && !buffer.is_empty() {
            return Err(io::Error::other("it became shorter while it was read; send it again"));
        }
        self.left -= count as u64;
        Ok(count)
    }
}

/// Unpacks `archive`, which may be hostile, into the new folder `to`. Writes nothing outside of it.
///
/// 1. A path has names only, below `name`. So it stays in the folder as long as that has no links.
/// 2. Each folder has an entry before its content. So the number of entries limits that of inodes.
/// 3. Links are created last, in folders that were there before any link, and where nothing else
///    is. So a target is where [`check_target`] has looked for it.
pub fn unpack(archive: impl Read, name: &str, to: &Path) -> anyhow::Result<()> {
    fs::create_dir(to)?;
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
        let at = to.join(&path);
        match kind {
            EntryType::Directory if path.as_os_str().is_empty() => {}
            EntryType::Directory => fs::create_dir(&at).with_context(context)?,
            EntryType::Regular => create(&at, &mut entry).with_context(context)?,
            EntryType::Symlink => {
                let target = long_target.take();
                let target = target.or_else(|| Some(entry.link_name_bytes()?.into_owned()));
                let target = target.unwrap_or_default();
                check_target(&path, &target).with_context(context)?;
                let is_in_folder = at.parent().is_some_and(Path::is_dir);
                ensure!(is_in_folder, "{} is in no folder of the archive", context());
                links.push((at, target));
            }
            _ => bail!("{} is neither a file nor a folder nor a link", context()),
        }
    }
    for (at, target) in links {
        symlink(OsStr::from_bytes(&target), &at)
            .with_context(|| format!("`{}`", printable(&at.to_string_lossy())))?;
    }
    Ok(())
}

fn below(path: &[u8], name: &str) -> anyhow::Result<PathBuf> {
    let mut names = path.strip_suffix(b"/").unwrap_or(path).split(|byte| *byte == b'/');
    let is_below = names.next() == Some(name.as_bytes())
        && names.clone().all(|name| !matches!(name, b"" | b"." | b".."));
    ensure!(is_below, "the path is not below the folder `{}`", printable(name));
    Ok(names.map(OsStr::from_bytes).collect())
}

/// Checks that the link at `path` leads to a place in the folder: first up, at most to the folder,
/// and then down. Other links on the way down do the same.
fn check_target(path: &Path, target: &[u8]) -> anyhow::Result<()> {
    let mut names = target.split(|byte| *byte == b'/').filter(|name| !matches!(*name, b"" | b"."));
    let depth = path.iter().count().saturating_sub(1);
    let is_inside = !target.is_empty()
        && !target.starts_with(b"/")
        && names.clone().take_while(|name| *name == b"..").count() <= depth
        && names.by_ref().skip_while(|name| *name == b"..").all(|name| name != b"..");
    ensure!(
        is_inside,
        "it is a link to `{}`, which may be outside of the folder; replace it by a copy, or remove \
        it",
        printable(&String::from_utf8_lossy(target))
    );
    Ok(())
}

fn create(path: &Path, entry: &mut tar::Entry<'_, impl Read>) -> anyhow::Result<()> {
    let is_executable = entry.header().mode()? & EXECUTABLE != 0;
    let mode = if is_executable { 0o777 } else { 0o666 };
    let mut file = OpenOptions::new().write(true).create_new(true).mode(mode).open(path)?;
    let bytes = io::copy(entry, &mut file)?;
    ensure!(bytes == entry.size(), "the archive ends within it");
    let modified = UNIX_EPOCH.checked_add(Duration::from_secs(entry.header().mtime()?));
    // Some file systems have no such time. The content is complete without it.
    let _ = modified.map(|modified| file.set_modified(modified));
    Ok(())
}
