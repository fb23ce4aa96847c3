//! Folders as bundles: the sender packs a folder into a tar archive. All paths in the archive begin
//! with the folder's name. They are in the order of names, so an unchanged folder gives the same
//! bundle again.

use std::ffi::OsString;
use std::fs::{self, File, Metadata, OpenOptions};
use std::io::{self, BufWriter, Read, Write};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow, bail, ensure};
use compute_base::stamp::{ChangedWhileRead, GROWTH_PAUSE, WriteStamp};
use compute_folders::databases::{check_unit, database_of};
use compute_folders::rules::{UNKNOWN_KIND, check_target};
use tar::{Builder, EntryType, Header};

use crate::base::node_files::{NodeFiles, is_refused};
use crate::base::private_file;
use crate::digest::{Digest, Hasher};
use crate::unpack::FolderTally;
use crate::wire::FileAttributes;
use compute_interface::exclude::{ExcludePatterns, UNREADABLE_REMEDY, is_system_file};

const CONTENT_DOMAIN: &str = "compute-host courier folder v1";

/// Replaces the error of [`NodeFiles::check`] for an entry, which the user has not named.
pub const OF_A_NODE: &str = "it is the data or a secret of a node, which never enters a bundle; \
    leave it out with --exclude";

/// A folder that is to be packed under `name`, without system files.
pub struct FolderToPack<'a> {
    pub path: &'a Path,
    pub name: &'a str,
    /// Limit for the bytes of all files.
    pub bytes_max: u64,
    pub patterns: &'a ExcludePatterns,
    pub nodes: &'a NodeFiles,
}

pub struct PackedFolder {
    /// Digest of all names, kinds, modes, link targets and bytes.
    pub content: Digest,
    /// Number of excluded entries. A folder counts as one.
    pub excluded: u64,
    /// The files that have grown since they were packed.
    pub grown: Vec<PathBuf>,
}

#[derive(PartialEq)]
struct PackedEntry {
    /// Digest of the kind and the mode, and of the bytes, the target or the names inside.
    content: Digest,
    /// `None` for a folder, whose times also change with its excluded entries.
    stamp: Option<WriteStamp>,
}

impl FolderToPack<'_> {
    /// Writes the archive, and then reads the folder again. A difference is [`ChangedWhileRead`].
    pub fn pack(&self, archive: &File) -> anyhow::Result<PackedFolder> {
        let (_, first) = self.walk(&mut BufWriter::new(archive), &[])?;
        Ok(self.walk(&mut io::sink(), &first)?.0)
    }

    fn walk(
        &self,
        archive: &mut dyn Write,
        first: &[PackedEntry],
    ) -> anyhow::Result<(PackedFolder, Vec<PackedEntry>)> {
        let mut packer = Packer {
            folder: self,
            archive: Builder::new(archive),
            waiting: vec![PathBuf::new()],
            tally: FolderTally::default(),
            bytes: 0,
            excluded: 0,
            entries: Vec::new(),
            grown: Vec::new(),
        };
        while let Some(path) = packer.waiting.pop() {
            // The path of the folder itself ends with `/` here, so a link to it is followed.
            let from = self.path.join(&path);
            let entry =
                packer.add(&from, &path, first.get(packer.entries.len())).map_err(|error| {
                    match error.downcast_ref().map(io::Error::kind) {
                        Some(io::ErrorKind::NotFound) => ChangedWhileRead.into(),
                        Some(io::ErrorKind::PermissionDenied) => {
                            anyhow!("{error:#}; {UNREADABLE_REMEDY}")
                        }
                        _ if is_of_node(&error) => anyhow!(OF_A_NODE),
                        _ => error,
                    }
                });
            entry.with_context(|| format!("`{}`", from.display()))?;
        }
        packer.archive.into_inner()?.flush()?;
        let mut content = Hasher::default();
        packer.entries.iter().for_each(|entry| content.update(entry.content.as_bytes()));
        let content = Digest::in_domain(CONTENT_DOMAIN, content.finish().as_bytes());
        Ok((
            PackedFolder { content, excluded: packer.excluded, grown: packer.grown },
            packer.entries,
        ))
    }
}

struct Packer<'a> {
    folder: &'a FolderToPack<'a>,
    archive: Builder<&'a mut dyn Write>,
    /// Paths below the folder; the next one is the last.
    waiting: Vec<PathBuf>,
    tally: FolderTally,
    bytes: u64,
    excluded: u64,
    entries: Vec<PackedEntry>,
    grown: Vec<PathBuf>,
}

impl Packer<'_> {
    /// Adds the file, folder or link at `from`, which must equal its `first` reading.
    fn add(&mut self, from: &Path, path: &Path, first: Option<&PackedEntry>) -> anyhow::Result<()> {
        let metadata = fs::symlink_metadata(from)?;
        let stamp = first.and_then(|first| first.stamp).unwrap_or(WriteStamp::of(&metadata));
        if stamp.has_grown(&metadata)? {
            self.grown.push(from.to_owned());
            std::thread::sleep(GROWTH_PAUSE);
        }
        let mut header = header_of(&metadata)?;
        let kind = header.entry_type();
        self.tally.add(kind, path)?;
        let mut content = Hasher::default();
        content.update(&[kind.as_byte()]);
        content.update(&header.mode()?.to_le_bytes());
        let to = Path::new(self.folder.name).join(path);
        if kind == EntryType::Symlink {
            let target = fs::read_link(from)?;
            check_target(path, target.as_os_str().as_bytes())?;
            content.update(target.as_os_str().as_bytes());
            self.archive.append_link(&mut header, to, target)?;
        } else if kind == EntryType::Directory {
            self.folder.nodes.check(File::open(from)?)?;
            self.archive.append_data(&mut header, to, io::empty())?;
            for name in self.names_in(from, path)?.into_iter().rev() {
                content.update(name.as_bytes());
                content.update(b"/");
                self.waiting.push(path.join(name));
            }
        } else {
            let file = private_file::open(from, OpenOptions::new().read(true))?;
            self.folder.nodes.check(&file)?;
            self.bytes = self.bytes.saturating_add(stamp.bytes);
            ensure!(
                self.bytes <= self.folder.bytes_max,
                "with this file, the folder has more than {} bytes; the limit is \
                `courier.bundle_bytes_max` in config.toml, and --incremental has none",
                self.folder.bytes_max
            );
            header.set_size(stamp.bytes);
            let mut bytes = EntryBytes { file: file.take(stamp.bytes), content: &mut content };
            self.archive.append_data(&mut header, to, &mut bytes)?;
            ensure!(bytes.file.limit() == 0, ChangedWhileRead);
        }
        let stamp = (kind != EntryType::Directory).then_some(stamp);
        let entry = PackedEntry { content: content.finish(), stamp };
        ensure!(first.is_none_or(|first| *first == entry), ChangedWhileRead);
        self.entries.push(entry);
        Ok(())
    }

    /// Returns the names in a folder that are to be packed, sorted.
    fn names_in(&mut self, from: &Path, path: &Path) -> anyhow::Result<Vec<OsString>> {
        let (mut names, mut excluded) = (Vec::new(), Vec::new());
        for entry in fs::read_dir(from)? {
            let entry = entry?;
            let name = entry.file_name();
            let is_folder = entry.file_type()?.is_dir();
            if is_system_file(&entry.path())
                || self.folder.patterns.excludes(&path.join(&name), is_folder)
            {
                excluded.push(name);
            } else {
                names.push(name);
            }
        }
        names.sort();
        self.excluded += excluded.len() as u64;
        let is_packed =
            |it: &Path| names.binary_search(&it.file_name().unwrap_or_default().into()).is_ok();
        for (database, _) in excluded.iter().filter_map(|name| database_of(name.as_ref())) {
            if is_packed(database) {
                check_unit(&from.join(database), is_packed)?;
            }
        }
        Ok(names)
    }
}

pub fn is_of_node(error: &anyhow::Error) -> bool {
    error.downcast_ref().is_some_and(is_refused)
}

fn header_of(metadata: &Metadata) -> anyhow::Result<Header> {
    let attributes = FileAttributes::of(metadata);
    let (kind, mode) = match metadata.file_type() {
        kind if kind.is_dir() && attributes.is_private => (EntryType::Directory, 0o700),
        kind if kind.is_dir() => (EntryType::Directory, 0o755),
        kind if kind.is_symlink() => (EntryType::Symlink, 0o777),
        kind if kind.is_file() => (EntryType::Regular, attributes.mode() & 0o755),
        _ => bail!(UNKNOWN_KIND),
    };
    let mut header = Header::new_gnu();
    header.set_entry_type(kind);
    header.set_mode(mode);
    header.set_uid(0);
    header.set_gid(0);
    match u64::try_from(metadata.mtime()) {
        Ok(seconds) => header.set_mtime(seconds),
        // GNU tar writes a time before 1970 as a big-endian two's complement.
        Err(_) => {
            let bytes = i128::from(metadata.mtime()).to_be_bytes();
            header.as_old_mut().mtime.copy_from_slice(&bytes[4..]);
        }
    }
    header.set_size(0);
    Ok(header)
}

/// The bytes of a file, which are hashed as they are read.
struct EntryBytes<'a> {
    file: io::Take<File>,
    content: &'a mut Hasher,
}

impl Read for EntryBytes<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.file.read(buffer)?;
        self.content.update(&buffer[..count]);
        Ok(count)
    }
}
