//! The bundles that `courier send` reads: files, folders or standard input.

use std::collections::HashMap;
use std::fs::{self, File};
use std::io::{self, Seek as _};
use std::os::fd::{AsFd as _, AsRawFd as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail, ensure};
use compute_folders::databases::check_unit;
use compute_interface::event_stream::FollowingFile;

use super::CourierNode;
use super::changes::{ReadingEnd, SteadyFile};
use super::folder::FolderToPack;
use crate::base::node_files::NodeFiles;
use crate::base::private_file;
use crate::send::SentFile;
use crate::wire::{BundleName, FileAttributes};
use compute_interface::exclude::ExcludePatterns;

/// An argument that can be sent. It holds no open file, because there may be thousands.
pub struct BundleSource {
    pub path: PathBuf,
    pub name: Option<BundleName>,
    kind: BundleSourceKind,
}

enum BundleSourceKind {
    File,
    Folder,
    /// Standard input that is a regular file, from this offset.
    Redirected(u64),
    /// Standard input that can be read only once.
    Pipe,
}

/// One reading of a source.
pub struct SourceReading {
    pub bundle: FollowingFile,
    pub file: SentFile,
    pub end: ReadingEnd,
    /// Number of excluded entries of a folder.
    pub excluded: u64,
    /// The files of a folder that have grown meanwhile.
    pub grown: Vec<PathBuf>,
}

pub fn is_stdin(path: &Path) -> bool {
    path.as_os_str() == "-"
}

/// Returns the context of an error of a source.
pub fn cannot_read(path: &Path) -> String {
    if is_stdin(path) {
        return "cannot read the bundle from standard input".to_owned();
    }
    format!("cannot read the bundle `{}`", path.display())
}

/// Refuses different files with one name: the peer would take them as versions of each other.
pub fn check_names(sources: &[BundleSource]) -> anyhow::Result<()> {
    let mut paths = HashMap::new();
    for BundleSource { path, name, .. } in sources {
        if let Some(name) = name.as_ref().map(BundleName::file_name)
            && let Some(other) = paths.insert(name, path)
            && other.canonicalize()? != path.canonicalize()?
        {
            bail!(
                "`{}` and `{}` would both arrive as `{name}`; send a folder that has both, or send \
                one of them alone with --name",
                other.display(),
                path.display()
            );
        }
    }
    Ok(())
}

/// Returns the paths of the folders among `sources`.
pub fn folders_of(sources: &[BundleSource]) -> Vec<&Path> {
    let folders = sources.iter().filter(|it| matches!(it.kind, BundleSourceKind::Folder));
    folders.map(|folder| folder.path.as_path()).collect()
}

impl BundleSource {
    /// Checks that `path` can be read. `name` replaces its name.
    pub fn new(path: &Path, name: Option<BundleName>, nodes: &NodeFiles) -> anyhow::Result<Self> {
        let is_folder = !is_stdin(path) && path.is_dir();
        ensure!(
            is_folder || !name.as_ref().is_some_and(BundleName::is_folder),
            "it is no folder; the name of a file does not end with `/`"
        );
        let (kind, name) = if is_stdin(path) {
            let mut file = stdin()?;
            nodes.check(&file)?;
            if file.metadata()?.is_file() {
                (BundleSourceKind::Redirected(file.stream_position()?), name)
            } else {
                (BundleSourceKind::Pipe, name)
            }
        } else if is_folder {
            nodes.check(File::open(path)?)?;
            (BundleSourceKind::Folder, Some(name_of_folder(path, name)?))
        } else {
            open(path, nodes)?;
            (BundleSourceKind::File, Some(name.map_or_else(|| name_of(path), Ok)?))
        };
        Ok(Self { path: path.to_owned(), name, kind })
    }

    pub const fn is_pipe(&self) -> bool {
        matches!(self.kind, BundleSourceKind::Pipe)
    }

    pub const fn is_file(&self) -> bool {
        matches!(self.kind, BundleSourceKind::File)
    }

    /// Opens the file, or packs the folder into a temporary file.
    pub fn read(
        &self,
        patterns: &ExcludePatterns,
        nodes: &NodeFiles,
        node: &CourierNode<'_>,
    ) -> anyhow::Result<SourceReading> {
        let (mut sent, end) = (SentFile::default(), ReadingEnd::default());
        let (mut excluded, mut grown) = (0, Vec::new());
        let bundle: FollowingFile = match self.kind {
            BundleSourceKind::Pipe => Box::new(tokio::io::stdin()),
            BundleSourceKind::Redirected(start) => {
                let file = stdin()?;
                let metadata = file.metadata()?;
                check_stands_alone(&file)?;
                sent.attributes.is_private = FileAttributes::of(&metadata).is_private;
                SteadyFile::new(file, start, &metadata)?.into_bundle(end.clone())
            }
            BundleSourceKind::File => {
                let file = open(&self.path, nodes)?;
                let metadata = file.metadata()?;
                check_stands_alone(&file)?;
                sent.attributes = FileAttributes::of(&metadata);
                SteadyFile::new(file, 0, &metadata)?.into_bundle(end.clone())
            }
            BundleSourceKind::Folder => {
                let name = self.name.as_ref().map_or("", BundleName::file_name);
                let bytes_max = (node.settings)()?.bundle_bytes_max;
                let folder = FolderToPack { path: &self.path, name, bytes_max, patterns, nodes };
                let mut archive = private_file::temporary_in(&node.cache, "folder-")?.into_file();
                let packed = folder.pack(&archive)?;
                archive.rewind()?;
                sent.content = Some(packed.content);
                (excluded, grown) = (packed.excluded, packed.grown);
                Box::new(tokio::fs::File::from_std(archive))
            }
        };
        Ok(SourceReading { bundle, file: sent, end, excluded, grown })
    }
}

fn stdin() -> io::Result<File> {
    io::stdin().as_fd().try_clone_to_owned().map(File::from)
}

fn open(path: &Path, nodes: &NodeFiles) -> anyhow::Result<File> {
    // Opening a pipe would wait for a writer.
    ensure!(fs::metadata(path)?.is_file(), "it is neither a regular file nor a folder");
    let file = File::open(path)?;
    nodes.check(&file)?;
    Ok(file)
}

/// Refuses a part of an SQLite database, whichever link or redirection has led to it.
fn check_stands_alone(file: &File) -> anyhow::Result<()> {
    let path = fs::read_link(format!("/proc/self/fd/{}", file.as_raw_fd()))?;
    Ok(check_unit(&path, |_| false)?)
}

fn name_of_folder(path: &Path, name: Option<BundleName>) -> anyhow::Result<BundleName> {
    // A link has its own name, and a path such as `.` has none.
    let whole = if path.is_symlink() { path.to_owned() } else { path.canonicalize()? };
    let own_name = || whole.file_name()?.to_str()?.parse().ok();
    let name = name.or_else(own_name).and_then(|name: BundleName| name.of_folder().ok());
    name.context("a bundle cannot have its name; add `--name NAME`")
}

fn name_of(path: &Path) -> anyhow::Result<BundleName> {
    let name = path.file_name().and_then(|name| name.to_str()?.parse().ok());
    name.context("its name has control characters or is not UTF-8; add `--name NAME`")
}
