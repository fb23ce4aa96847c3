//! The manifest: the files of a backup, by which a copy that broke off is noticed.
//!
//! ```text
//! compute-host backup manifest v1
//! config.toml text=%5Bserve%5D%0A
//! state/ledger 4096
//! tls/key.pem any
//! end
//! ```
//!
//! Each line has a path and its [`ExpectedContent`]. Paths and texts are percent-encoded.

use std::ffi::OsString;
use std::fs;
use std::io::{self, BufRead as _, BufReader, BufWriter, Read as _, Write as _};
use std::os::unix::ffi::{OsStrExt as _, OsStringExt as _};
use std::path::{Path, PathBuf};

use compute_base::node_files::BACKUP_MANIFEST;
use compute_base::private_file;
use compute_base::storage::if_exists;
use compute_base::text::short_list;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, percent_encode};
use tempfile::NamedTempFile;

use crate::node::DataDir;

const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/').remove(b'.').remove(b'-').remove(b'_');

const TITLE: &str = "compute-host backup manifest v1";

/// More than the line of the longest config has.
const LINE_BYTES_MAX: u64 = 64 << 20;

/// The last line, which a manifest that is cut lacks.
const END: &str = "end";

/// Paths in one message.
const NAMED_MAX: usize = 5;

const REMEDY: &str =
    "copy the backup again, or run `node fsck --forget manifest` to use the directory as it is";

pub struct ManifestWriter(BufWriter<NamedTempFile>);

pub enum ExpectedContent {
    /// The length of a file that only the node writes.
    Bytes(u64),
    /// The text of the config. An operator may edit it before the first start, so only a proper
    /// prefix shows that its copy broke off.
    Text(Vec<u8>),
    /// A file that an operator may replace, such as a certificate.
    Any,
}

impl DataDir {
    /// Returns whether the directory is a backup that no command has used yet.
    pub(crate) fn has_manifest(&self) -> bool {
        self.manifest_file().symlink_metadata().is_ok()
    }

    /// Fails if the directory has a manifest, and lacks a listed file other than the `excused`.
    pub(in crate::node) fn check_manifest(&self, excused: &[PathBuf]) -> io::Result<()> {
        if !self.has_manifest() {
            return Ok(());
        }
        let checked = check(&self.manifest_file(), self.path(), excused);
        // Another command may have retired the manifest meanwhile, and then changed files.
        if self.has_manifest() { checked } else { Ok(()) }
    }

    /// Removes the manifest, because the files are about to change.
    pub(crate) fn retire_manifest(&self) -> io::Result<()> {
        if !self.has_manifest() {
            return Ok(());
        }
        let path = self.manifest_file();
        match if_exists(fs::remove_file(&path)) {
            Ok(_) => private_file::sync_directory_of(&path),
            // Nothing changes on such a disk.
            Err(_) if is_read_only(&self.state()) => Ok(()),
            Err(error) => Err(io::Error::new(
                error.kind(),
                format!(
                    "cannot remove `{}`, as the first use of a backup must: {error}",
                    path.display()
                ),
            )),
        }
    }

    fn manifest_file(&self) -> PathBuf {
        self.path().join(BACKUP_MANIFEST)
    }
}

fn is_read_only(directory: &Path) -> bool {
    tempfile::tempfile_in(directory)
        .is_err_and(|error| error.kind() == io::ErrorKind::ReadOnlyFilesystem)
}

impl ManifestWriter {
    pub fn new_in(backup: &Path) -> io::Result<Self> {
        let mut file = BufWriter::new(NamedTempFile::new_in(backup)?);
        writeln!(file, "{TITLE}").map(|()| Self(file))
    }

    pub fn add(&mut self, path: &Path, content: &ExpectedContent) -> io::Result<()> {
        let path = percent_encode(path.as_os_str().as_bytes(), ENCODED);
        match content {
            ExpectedContent::Bytes(bytes) => writeln!(self.0, "{path} {bytes}"),
            ExpectedContent::Text(text) => {
                writeln!(self.0, "{path} text={}", percent_encode(text, ENCODED))
            }
            ExpectedContent::Any => writeln!(self.0, "{path} any"),
        }
    }

    /// Gives the manifest its name, durably, and returns its length.
    pub fn finish(mut self, path: &Path) -> io::Result<u64> {
        writeln!(self.0, "{END}")?;
        private_file::persist_durably(self.0.into_inner()?, path)?;
        Ok(path.metadata()?.len())
    }
}

fn check(manifest: &Path, top: &Path, excused: &[PathBuf]) -> io::Result<()> {
    let (mut named, mut count) = (Vec::new(), 0);
    read_entries(manifest, |name, expected| {
        let path = top.join(name);
        if excused.contains(&path) {
            return Ok(());
        }
        let fault = match if_exists(expected.is_in(&path)).map_err(cannot_read(&path))? {
            Some(true) => return Ok(()),
            Some(false) => "is cut or changed",
            None => "is missing",
        };
        count += 1;
        if count <= NAMED_MAX {
            named.push(format!("`{}` {fault}", name.display()));
        }
        Ok(())
    })?;
    if count == 0 {
        return Ok(());
    }
    let faults = short_list(named.iter(), count);
    Err(io::Error::other(format!("it is an incomplete copy of a backup: {faults}; {REMEDY}")))
}

/// Reads one line at a time, because a backup can have millions of files.
fn read_entries(
    manifest: &Path,
    mut each: impl FnMut(&Path, ExpectedContent) -> io::Result<()>,
) -> io::Result<()> {
    let shown = manifest.display();
    let damaged = |cause: String| {
        let what = format!("`{shown}` is cut, damaged or of a newer version: {cause}; {REMEDY}");
        io::Error::other(what)
    };
    let file = private_file::open_regular(manifest).map_err(cannot_read(manifest))?;
    let (mut file, mut has_end) = (BufReader::new(file), false);
    let mut last = PathBuf::new();
    for number in 1_u64.. {
        let mut bytes = Vec::new();
        let read = file.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', &mut bytes);
        if read.map_err(cannot_read(manifest))? == 0 {
            break;
        }
        match String::from_utf8_lossy(&bytes).trim() {
            TITLE if number == 1 => {}
            _ if number == 1 => return Err(damaged(format!("its first line is not `{TITLE}`"))),
            "" => {}
            END => has_end = true,
            line => {
                let invalid =
                    || damaged(format!("line {number} is not a new path and its content"));
                let entry = entry_in(line).filter(|(path, _)| *path != last);
                let (path, content) = entry.ok_or_else(invalid)?;
                each(&path, content)?;
                (last, has_end) = (path, false);
            }
        }
    }
    if has_end { Ok(()) } else { Err(damaged(format!("its last line is not `{END}`"))) }
}

fn entry_in(line: &str) -> Option<(PathBuf, ExpectedContent)> {
    let (path, content) = line.split_once(' ')?;
    let content = match content.strip_prefix("text=") {
        Some(text) => ExpectedContent::Text(percent_decode_str(text).collect()),
        None if content == "any" => ExpectedContent::Any,
        None => ExpectedContent::Bytes(content.parse().ok()?),
    };
    Some((OsString::from_vec(percent_decode_str(path).collect()).into(), content))
}

fn cannot_read(path: &Path) -> impl Fn(io::Error) -> io::Error {
    move |error| io::Error::new(error.kind(), format!("cannot read `{}`: {error}", path.display()))
}

impl ExpectedContent {
    fn is_in(&self, path: &Path) -> io::Result<bool> {
        let found = path.metadata()?;
        Ok(found.is_file()
            && match self {
                Self::Bytes(bytes) => found.len() == *bytes,
                Self::Text(text) => {
                    found.len() >= text.len() as u64 || !text.starts_with(&fs::read(path)?)
                }
                Self::Any => true,
            })
    }
}
