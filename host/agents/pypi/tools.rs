//! `PackageTool`: pip and uv, which know the user's mirrors, certificates and keyrings.

use std::fmt::{self, Write as _};
use std::fs;
use std::io::{Cursor, Write as _};
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, anyhow, ensure};
use tempfile::TempDir;
use zip::write::SimpleFileOptions;
use zip::{CompressionMethod, ZipWriter};

use super::settings::IndexSettings;
use super::{WheelSet, read};
use crate::python_data::Wheel;

/// Most words that an error quotes from a tool: a few lines.
const QUOTED_WORDS_MAX: usize = 60;

#[derive(Clone, Copy)]
pub enum PackageTool {
    Pip,
    Uv,
}

/// pip has failed on an index from a file that only pip finds. Any other client would ask PyPI.
#[derive(Debug)]
pub struct UnknownIndex;

impl fmt::Display for UnknownIndex {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("the index of `pip config list` has failed")
    }
}

impl PackageTool {
    /// Adds the missing wheels. Does nothing if the tool is not installed, or if it would ask PyPI
    /// against the settings of the `other` tool.
    pub fn fetch(
        self,
        wheels: &mut WheelSet,
        own: &IndexSettings,
        other: &IndexSettings,
    ) -> anyhow::Result<()> {
        let index = other.main.as_ref().filter(|_| own.main.is_none() && other.refusal.is_none());
        if wheels.missing().is_empty() || own.is_empty() && !other.is_empty() && index.is_none() {
            return Ok(());
        }
        let directory = TempDir::new().context("cannot make a temporary directory")?;
        let directory = directory.path();
        let (mut command, variable) = match self {
            Self::Pip => (pip(&wheels.missing(), directory), "PIP_INDEX_URL"),
            Self::Uv => (uv(&wheels.missing(), directory)?, "UV_DEFAULT_INDEX"),
        };
        // A wheel runs no code when it is fetched, as the build of a source archive would.
        command.args(["--no-deps", "--only-binary=:all:"]);
        // Other users could read a password in an argument.
        command.envs(index.map(|url| (variable, url)));
        let Ok(output) = command.output() else { return Ok(()) };
        let said = String::from_utf8_lossy(&output.stderr);
        let last = said.trim_end().lines().next_back().unwrap_or_default();
        match self {
            Self::Pip if output.status.success() => wheels.add_directory(directory),
            Self::Pip if last.ends_with("No module named pip") => Ok(()),
            Self::Pip => {
                let error = anyhow!("pip says: {}", without_urls(last));
                let has_index =
                    String::from_utf8_lossy(&output.stdout).contains("Looking in indexes");
                let is_unknown = has_index && own.is_empty() && other.is_empty();
                Err(if is_unknown { error.context(UnknownIndex) } else { error })
            }
            Self::Uv => {
                ensure!(output.status.success(), "uv says: {}", without_urls(&said));
                for (wheel, place) in wheels.0.iter_mut().filter(|(_, content)| content.is_none()) {
                    *place = Some(repack(wheel, directory).context("cannot use uv's files")?);
                }
                Ok(())
            }
        }
    }
}

fn pip(wheels: &[&Wheel], directory: &Path) -> Command {
    let mut pip = Command::new("python3");
    pip.args(["-m", "pip", "download", "--dest"]).arg(directory);
    pip.args(["--no-input", "--disable-pip-version-check"]);
    // Nothing is installed, so neither the version nor the environment of this Python matters.
    pip.arg("--ignore-requires-python").env("PIP_REQUIRE_VIRTUALENV", "0");
    // A `pip.py` in the working directory must not run.
    pip.env("PYTHONSAFEPATH", "1");
    pip.args(wheels.iter().copied().map(requirement));
    pip
}

/// uv has no command that keeps a wheel. It checks the SHA-256, and unpacks the wheel in its cache.
fn uv(wheels: &[&Wheel], directory: &Path) -> anyhow::Result<Command> {
    let mut lines = String::new();
    for wheel in wheels {
        writeln!(lines, "{} --hash=sha256:{}", requirement(wheel), wheel.sha256)?;
    }
    let requirements = directory.join("requirements.txt");
    fs::write(&requirements, lines)?;
    let mut uv = Command::new("uv");
    uv.args(["pip", "install", "--quiet", "--color=never", "--require-hashes", "-r"])
        .arg(requirements);
    // All pinned wheels accept this version. `--system` runs no Python of the working directory.
    uv.args(["--python-version=3.12", "--system", "--no-python-downloads"]);
    uv.args(["--link-mode=symlink", "--target"]).arg(directory.join("target"));
    uv.arg("--cache-dir").arg(directory.join("cache")).env_remove("UV_NO_CACHE");
    // A line break in a URL would hide a password from `without_urls`.
    uv.env("UV_NO_WRAP", "1");
    Ok(uv)
}

/// Returns a ZIP file with the files of a wheel that uv has installed. Their order decides the
/// digest of a root tree, and each pinned wheel has that of its `RECORD`.
fn repack(wheel: &Wheel, directory: &Path) -> anyhow::Result<Vec<u8>> {
    let (package, version) = wheel.release();
    let link = format!("target/{}-{version}.dist-info/METADATA", package.replace('-', "_"));
    // The installed `RECORD` is rewritten, and the link leads to the original.
    let metadata = fs::read_link(directory.join(link))?;
    let top = metadata.ancestors().nth(2).context("the link leads to no wheel")?;
    let record = String::from_utf8(read(&metadata.with_file_name("RECORD"))?)?;
    let mut archive = ZipWriter::new(Cursor::new(Vec::new()));
    let options = SimpleFileOptions::default().compression_method(CompressionMethod::Stored);
    for (name, _) in record.lines().filter_map(|line| line.split_once(',')) {
        archive.start_file(name, options)?;
        archive.write_all(&read(&top.join(name))?)?;
    }
    Ok(archive.finish()?.into_inner())
}

fn requirement(wheel: &Wheel) -> String {
    let (package, version) = wheel.release();
    format!("{package}=={version}")
}

/// Returns the start of a message as one line, without the words that can have a password.
fn without_urls(message: &str) -> String {
    let words = message.split_whitespace().take(QUOTED_WORDS_MAX);
    let shown =
        words.map(|word| if word.contains("://") || word.contains('@') { "URL" } else { word });
    shown.collect::<Vec<_>>().join(" ")
}
