//! Wheels of pure Python, added to the root tree of a runtime.

use std::collections::{BTreeSet, HashSet};

use anyhow::{Context as _, bail, ensure};

use crate::python_data::read_zip;
use compute_sandbox::{ArchiveContent, ArchiveWriter, is_file_name, read_archive};

/// The directory of added packages, which comes before those of the runtime in `sys.path`.
const SITE: &str = "site";

const NATIVE_EXTENSIONS: [&str; 4] = [".so", ".pyd", ".dylib", ".dll"];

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

    /// Adds a wheel, and returns its names in an `import`. Returns `None` instead if the runtime's
    /// own library has that package, as for a dependency that `pip download` has fetched.
    pub fn add(&mut self, wheel: &[u8]) -> anyhow::Result<Option<BTreeSet<String>>> {
        let mut package = None;
        read_zip(wheel, |path, _| {
            package = package_of(path.as_bytes()).or(package.take());
            Ok(())
        })?;
        let package = package
            .context("it is no wheel; `pip download --only-binary=:all: NAME` fetches one")?;
        let mut own =
            self.paths.iter().filter(|path| !path.starts_with(format!("{SITE}/").as_bytes()));
        if own.any(|path| package_of(path).as_ref() == Some(&package)) {
            return Ok(None);
        }
        let mut names = BTreeSet::new();
        read_zip(wheel, |path, content| {
            ensure!(path.split('/').all(is_file_name), "`{path}` in it is no valid path");
            if NATIVE_EXTENSIONS.iter().any(|extension| path.ends_with(extension)) {
                bail!(
                    "it has native code (`{path}`), which the sandbox cannot load; only wheels of \
                    pure Python, named `*-none-any.whl`, can be added"
                );
            }
            names.extend(import_name(installed_path(path)));
            let installed = format!("{SITE}/{}", installed_path(path));
            ensure!(
                self.paths.insert(installed.clone().into_bytes()),
                "an added package has `{path}` already; begin with a runtime without it"
            );
            Ok(self.archive.file(installed.as_bytes(), content)?)
        })?;
        Ok(Some(names))
    }

    pub fn finish(mut self) -> anyhow::Result<Vec<u8>> {
        self.archive.end()?;
        Ok(std::mem::take(self.archive.destination()))
    }
}

/// Returns the normalized name of the package if a path is in `PACKAGE-VERSION.dist-info`.
fn package_of(path: &[u8]) -> Option<String> {
    let (directory, _) = str::from_utf8(path).ok()?.split_once(".dist-info/")?;
    let (package, _) = directory.rsplit('/').next()?.split_once('-')?;
    let is_vendored = directory.contains("vendor");
    (!is_vendored).then(|| package.to_lowercase().replace('.', "_"))
}

/// Returns the public top-level module to which a file belongs.
fn import_name(path: &str) -> Option<String> {
    let top = path.strip_suffix(".py")?.split('/').next()?;
    let is_identifier = top.chars().all(|it| it.is_alphanumeric() || it == '_');
    (is_identifier && !top.starts_with('_')).then(|| top.to_owned())
}

/// Returns the path of a wheel's file after installation.
fn installed_path(path: &str) -> &str {
    let data = path.split_once('/').filter(|(top, _)| top.ends_with(".data"));
    data.and_then(|(_, rest)| rest.strip_prefix("purelib/")).unwrap_or(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_package_has_a_name_and_names_to_import() {
        let name = package_of(b"usr/lib/Python_Docx-1.2.dist-info/METADATA");
        assert_eq!(name.as_deref(), Some("python_docx"));
        assert_eq!(package_of(b"usr/lib/pip/_vendor/six-1.0.dist-info/METADATA"), None);
        let paths = ["docx/api.py", "six.py", "_private.py", "a-1.dist-info/b.py", "data/c.txt"];
        assert_eq!(paths.into_iter().filter_map(import_name).collect::<Vec<_>>(), ["docx", "six"]);
    }
}
