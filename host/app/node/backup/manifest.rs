//! `BackupManifest`: the files of a backup, by which a copy that broke off is noticed.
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

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::os::unix::ffi::{OsStrExt as _, OsStringExt as _};
use std::path::{Path, PathBuf};
use std::{fs, io};

use compute_base::line_file::LineList;
use compute_base::node_files::BACKUP_MANIFEST;
use compute_base::private_file;
use compute_base::storage::if_exists;
use compute_base::text::short_list;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, percent_encode};

use crate::node::DataDir;

const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/').remove(b'.').remove(b'-').remove(b'_');

/// The last line, which a manifest that is cut lacks.
const END: &str = "end";

/// Paths in one message.
const NAMED_MAX: usize = 5;

const REMEDY: &str =
    "copy the backup again, or run `node fsck --forget manifest` to use the directory as it is";

#[derive(Default)]
pub struct BackupManifest {
    files: BTreeMap<PathBuf, ExpectedContent>,
    has_end: bool,
}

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
        let checked = BackupManifest::open(&self.manifest_file())
            .and_then(|manifest| manifest.check(self.path(), excused));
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

impl BackupManifest {
    pub fn new(files: BTreeMap<PathBuf, ExpectedContent>) -> Self {
        Self { files, has_end: true }
    }

    fn open(path: &Path) -> io::Result<Self> {
        let shown = path.display();
        let bytes = private_file::read_shared(path, Self::BYTES_MAX).map_err(|error| {
            io::Error::new(error.kind(), format!("cannot read `{shown}`: {error}"))
        })?;
        let cause = match Self::from_bytes(&bytes) {
            Ok(manifest) if manifest.has_end => return Ok(manifest),
            Ok(_) => format!("its last line is not `{END}`"),
            Err(cause) => cause.to_string(),
        };
        Err(io::Error::other(format!(
            "`{shown}` is cut, damaged or of a newer version: {cause}; {REMEDY}"
        )))
    }

    fn check(&self, top: &Path, excused: &[PathBuf]) -> io::Result<()> {
        let mut faults = Vec::new();
        for (name, expected) in &self.files {
            let path = top.join(name);
            if excused.contains(&path) {
                continue;
            }
            let fault = match if_exists(expected.is_in(&path)) {
                Ok(Some(true)) => continue,
                Ok(Some(false)) => "is cut or changed",
                Ok(None) => "is missing",
                Err(error) => {
                    let message = format!("cannot read `{}`: {error}", path.display());
                    return Err(io::Error::new(error.kind(), message));
                }
            };
            faults.push(format!("`{}` {fault}", name.display()));
        }
        if faults.is_empty() {
            return Ok(());
        }
        let faults = short_list(faults.iter().take(NAMED_MAX), faults.len());
        Err(io::Error::other(format!("it is an incomplete copy of a backup: {faults}; {REMEDY}")))
    }
}

impl LineList for BackupManifest {
    const TITLE: &'static str = "compute-host backup manifest v1";
    /// Enough for 30 million files, whose paths end with a digest.
    const BYTES_MAX: u64 = 4 << 30;
    const ENTRIES: &'static str = "files";
    const LINE: &'static str = "a path and its content";

    fn add_line(&mut self, line: &str) -> Option<()> {
        self.has_end = line == END;
        if self.has_end {
            return Some(());
        }
        let (path, content) = line.split_once(' ')?;
        let content = match content.strip_prefix("text=") {
            Some(text) => ExpectedContent::Text(percent_decode_str(text).collect()),
            None if content == "any" => ExpectedContent::Any,
            None => ExpectedContent::Bytes(content.parse().ok()?),
        };
        let path = OsString::from_vec(percent_decode_str(path).collect());
        self.files.insert(path.into(), content).is_none().then_some(())
    }

    fn lines(&self) -> impl Iterator<Item = String> {
        let lines = self.files.iter().map(|(path, content)| {
            let path = percent_encode(path.as_os_str().as_bytes(), ENCODED);
            match content {
                ExpectedContent::Bytes(bytes) => format!("{path} {bytes}"),
                ExpectedContent::Text(text) => {
                    format!("{path} text={}", percent_encode(text, ENCODED))
                }
                ExpectedContent::Any => format!("{path} any"),
            }
        });
        lines.chain([END.to_owned()])
    }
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
