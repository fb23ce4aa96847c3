//! Gets pinned wheels from files, or from the user's package index.

mod settings;
mod index;
mod tools;

use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail, ensure};
use data_encoding::HEXLOWER;
use sha2::{Digest as _, Sha256};
use zip::ZipArchive;

use self::settings::{IndexSettings, variable};
use self::tools::{PackageTool, UnknownIndex};
use crate::python_data::Wheel;
use compute_base::node_files;
use compute_base::private_file::{open_regular, read_up_to};

/// Longest wheel, and longest page of an index.
const BYTES_MAX: u64 = 256 << 20;

const OTHER_SOURCES: &str = "Without an index, add --from with the archive of wheels of a release \
    (compute-node-VERSION-wheels.zip), a pack from `node proof pack --complete`, or a remote that \
    has the program; or name the files by --wheel";

/// The wheels of a program, with the checked contents of those that are here.
pub struct WheelSet(Vec<(&'static Wheel, Option<Vec<u8>>)>);

impl WheelSet {
    pub fn new(wheels: &'static [Wheel]) -> Self {
        Self(wheels.iter().map(|wheel| (wheel, None)).collect())
    }

    /// Returns the contents of all wheels, from a directory or a ZIP file.
    pub fn read_from(mut self, path: &Path) -> anyhow::Result<Vec<Vec<u8>>> {
        self.add_collection(path)?;
        ensure!(self.missing().is_empty(), "it is no pack, and lacks {}", names(self.missing()));
        Ok(self.into_contents())
    }

    /// Returns the contents of all wheels. Those among the `given` files are not fetched.
    pub fn fetch(mut self, given: &[PathBuf]) -> anyhow::Result<Vec<Vec<u8>>> {
        for path in given {
            self.add_given(path)?;
        }
        let failures = self.add_from_indexes();
        ensure!(
            self.missing().is_empty(),
            "cannot fetch {}: {}. {OTHER_SOURCES}",
            names(self.missing()),
            failures.iter().map(|error| format!("{error:#}")).collect::<Vec<_>>().join("; ")
        );
        Ok(self.into_contents())
    }

    /// Tries each way until no wheel is missing, and returns the failures.
    fn add_from_indexes(&mut self) -> Vec<anyhow::Error> {
        let mut failures = Vec::new();
        for directory in variable("PIP_FIND_LINKS").unwrap_or_default().split_whitespace() {
            failures.extend(self.add_directory(directory.as_ref()).err());
        }
        let pip = IndexSettings::of_pip();
        let uv = IndexSettings::of_uv();
        let mut tools = [(PackageTool::Pip, &pip, &uv), (PackageTool::Uv, &uv, &pip)];
        // The tool that names an index also knows its certificates and credentials.
        tools.sort_by_key(|(_, own, _)| own.is_empty());
        for (tool, own, other) in tools {
            failures.extend(tool.fetch(self, own, other).err());
            if failures.iter().any(anyhow::Error::is::<UnknownIndex>) {
                return failures;
            }
        }
        failures.extend(self.add_each(|wheel| index::download(wheel, [&pip, &uv]).map(Some)).err());
        failures
    }

    fn add_given(&mut self, path: &Path) -> anyhow::Result<()> {
        if path.extension().is_some_and(|it| it == "zip") {
            let before = self.missing().len();
            self.add_collection(path)
                .with_context(|| format!("cannot use `{}`", path.display()))?;
            if self.missing().len() < before {
                return Ok(());
            }
        }
        let content = read(path)?;
        let digest = sha256(&content);
        let Some((_, place)) = self.0.iter_mut().find(|(wheel, _)| wheel.sha256 == digest) else {
            let all = names(self.0.iter().map(|(wheel, _)| *wheel));
            bail!("`{}` is none of {all}: its SHA-256 is {digest}", path.display());
        };
        *place = Some(content);
        Ok(())
    }

    fn add_collection(&mut self, path: &Path) -> anyhow::Result<()> {
        if path.is_dir() {
            return self.add_directory(path);
        }
        let mut archive = ZipArchive::new(open_regular(path)?).context("it is no ZIP file")?;
        self.add_each(|wheel| {
            let Some(index) = archive.index_for_name(wheel.file) else { return Ok(None) };
            Ok(Some(read_up_to(archive.by_index(index)?, BYTES_MAX)?))
        })
    }

    fn add_directory(&mut self, directory: &Path) -> anyhow::Result<()> {
        self.add_each(|wheel| {
            let path = directory.join(wheel.file);
            path.is_file().then(|| read(&path)).transpose()
        })
    }

    /// Checks and adds each missing wheel that `find` returns.
    fn add_each(
        &mut self,
        mut find: impl FnMut(&Wheel) -> anyhow::Result<Option<Vec<u8>>>,
    ) -> anyhow::Result<()> {
        for (wheel, place) in self.0.iter_mut().filter(|(_, content)| content.is_none()) {
            let Some(content) = find(wheel)? else { continue };
            let digest = sha256(&content);
            ensure!(digest == wheel.sha256, "`{}` has the unexpected SHA-256 {digest}", wheel.file);
            *place = Some(content);
        }
        Ok(())
    }

    fn missing(&self) -> Vec<&'static Wheel> {
        self.0.iter().filter(|(_, content)| content.is_none()).map(|(wheel, _)| *wheel).collect()
    }

    fn into_contents(self) -> Vec<Vec<u8>> {
        self.0.into_iter().filter_map(|(_, content)| content).collect()
    }
}

fn read(path: &Path) -> anyhow::Result<Vec<u8>> {
    node_files::read_up_to(path, BYTES_MAX)
        .with_context(|| format!("cannot read `{}`", path.display()))
}

fn sha256(content: &[u8]) -> String {
    HEXLOWER.encode(&Sha256::digest(content))
}

fn names<'a>(wheels: impl IntoIterator<Item = &'a Wheel>) -> String {
    wheels.into_iter().map(|wheel| format!("`{}`", wheel.file)).collect::<Vec<_>>().join(", ")
}
