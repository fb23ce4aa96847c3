//! Wheels of pure Python, added to the root tree of a runtime.

use std::collections::HashSet;
use std::io::Cursor;

use anyhow::{Context as _, bail, ensure};
use zip::ZipArchive;

use compute_base::private_file::read_up_to;
use compute_sandbox::{ArchiveContent, ArchiveWriter, is_file_name, read_archive};
use compute_slices::job::COPIED_BYTES_MAX;

/// The directory of added packages, which comes before those of the runtime in `sys.path`.
const SITE: &str = "site";

const NATIVE_EXTENSIONS: [&str; 4] = [".so", ".pyd", ".dylib", ".dll"];

/// Calls `each` with the path and the content of each file in a zip archive.
pub(crate) fn read_zip(
    bytes: &[u8],
    mut each: impl FnMut(&str, &[u8]) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let mut archive = ZipArchive::new(Cursor::new(bytes)).context("it is no zip archive")?;
    let mut left = COPIED_BYTES_MAX;
    for index in 0..archive.len() {
        let file = archive.by_index(index)?;
        let path = file.name()?.into_owned();
        if !file.is_dir() {
            let content =
                read_up_to(file, left).with_context(|| format!("cannot read `{path}`"))?;
            left -= content.len() as u64;
            each(&path, &content)?;
        }
    }
    Ok(())
}

/// A root tree to which wheels are added.
pub struct PackageTree {
    archive: ArchiveWriter<Vec<u8>>,
    paths: HashSet<Vec<u8>>,
}

impl PackageTree {
    pub fn of(root: &[u8]) -> anyhow::Result<Self> {
        let mut archive = ArchiveWriter::new(Vec::new(), 0);
        let mut paths = HashSet::new();
        read_archive(root, |entry| {
            match entry.content {
                ArchiveContent::Directory => {
                    archive.directory(entry.path.strip_suffix(b"/").unwrap_or(&entry.path))
                }
                ArchiveContent::File(part) => archive.file(&entry.path, &root[part]),
                ArchiveContent::Link(target) => archive.link(&entry.path, &target),
                ArchiveContent::SameFile(first) => archive.same_file(&entry.path, &first),
            }?;
            paths.insert(entry.path);
            anyhow::Ok(())
        })?;
        Ok(Self { archive, paths })
    }

    /// Adds a wheel, and returns the name of its package.
    pub fn add(&mut self, wheel: &[u8]) -> anyhow::Result<String> {
        let mut package = None;
        read_zip(wheel, |path, content| {
            ensure!(path.split('/').all(is_file_name), "`{path}` in it is no valid path");
            if NATIVE_EXTENSIONS.iter().any(|extension| path.ends_with(extension)) {
                bail!(
                    "it has native code (`{path}`), which the sandbox cannot load; only wheels of \
                    pure Python, named `*-none-any.whl`, can be added"
                );
            }
            let metadata = path.strip_suffix(".dist-info/WHEEL").filter(|it| !it.contains('/'));
            package =
                metadata.and_then(|it| Some(it.split_once('-')?.0.to_owned())).or(package.take());
            let installed = format!("{SITE}/{}", installed_path(path));
            ensure!(
                self.paths.insert(installed.clone().into_bytes()),
                "an added package has `{path}` already; begin with a runtime without it"
            );
            Ok(self.archive.file(installed.as_bytes(), content)?)
        })?;
        package.context("it is no wheel; `pip download --only-binary=:all: NAME` fetches one")
    }

    pub fn finish(mut self) -> anyhow::Result<Vec<u8>> {
        self.archive.end()?;
        Ok(std::mem::take(self.archive.destination()))
    }
}

/// Returns the path of a wheel's file after installation.
fn installed_path(path: &str) -> &str {
    let data = path.split_once('/').filter(|(top, _)| top.ends_with(".data"));
    data.and_then(|(_, rest)| rest.strip_prefix("purelib/")).unwrap_or(path)
}
