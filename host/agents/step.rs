//! The slice and the output of a session's step. docs/design/sessions.md has both formats.

use std::collections::BTreeMap;
use std::io;

use anyhow::{Context as _, bail, ensure};
use serde::{Deserialize, Serialize};

use compute_base::digest::Digest;
use compute_sandbox::{ArchiveContent, is_file_name, read_archive};

pub const STEP_VERSION: u32 = 1;

/// Most files and directories of a step, and the most bytes of all. The world has room for them,
/// and for some new ones.
pub const FILES_MAX: usize = 10_000;
pub const FILES_BYTES_MAX: u64 = 200 << 20;

/// Longest code of a step.
pub const CODE_BYTES_MAX: usize = 1 << 20;

/// The digest of each file by its path. That of a directory ends in `/`, and it has no bytes.
pub type FileDigests = BTreeMap<String, Digest>;

/// The first line of a step's slice. The contents of the files follow it, in their order.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StepHead {
    pub version: u32,
    /// The digest of the previous step's claim.
    pub previous: Option<Digest>,
    pub time_unix_ms: u64,
    pub code: String,
    pub files: Vec<StepFile>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StepFile {
    pub path: String,
    pub bytes: u64,
    pub blake3: Digest,
}

impl StepHead {
    /// Parses a stranger's head. It must give a driver exactly the files that it lists.
    pub fn read(line: &[u8]) -> anyhow::Result<Self> {
        let text = line.strip_suffix(b"\n").filter(|text| !text.contains(&b'\n'));
        let text = text.context("its head is not one line")?;
        let head: Self = serde_json::from_slice(text).context("its head is damaged")?;
        if head.version != STEP_VERSION {
            let why = format!("it is of version {}; update the node", head.version);
            bail!(io::Error::new(io::ErrorKind::Unsupported, why));
        }
        let bytes = head.files.iter().fold(0_u64, |sum, file| sum.saturating_add(file.bytes));
        ensure!(head.files.len() <= FILES_MAX && bytes <= FILES_BYTES_MAX, "it has too many files");
        ensure!(head.digests().len() == head.files.len(), "its head lists a path twice");
        for StepFile { path, bytes, .. } in &head.files {
            ensure!(is_visible_path(path), "its path `{path}` is invalid");
            ensure!(*bytes == 0 || !path.ends_with('/'), "its directory `{path}` has bytes");
        }
        Ok(head)
    }

    pub fn line(&self) -> serde_json::Result<Vec<u8>> {
        let mut line = serde_json::to_vec(self)?;
        line.push(b'\n');
        Ok(line)
    }

    pub fn digests(&self) -> FileDigests {
        self.files.iter().map(|file| (file.path.clone(), file.blake3)).collect()
    }
}

/// Returns whether a path stays below its directory, and has no hidden name.
pub fn is_visible_path(path: &str) -> bool {
    let mut names = path.strip_suffix('/').unwrap_or(path).split('/');
    names.all(|name| is_file_name(name) && !name.starts_with('.'))
}

/// The parts of a step's output. The guest has written it, so a path may be hostile.
#[derive(Default)]
pub struct StepOutput<'a> {
    pub stdout: &'a [u8],
    pub figures: Vec<&'a [u8]>,
    /// New and changed files, each after its directories.
    pub files: Vec<(String, &'a [u8])>,
    pub removed: Vec<String>,
    /// Whether the code has raised an exception, or exited with an error.
    pub failed: bool,
}

#[derive(Deserialize)]
struct StepEnd {
    failed: bool,
    removed: Vec<String>,
}

impl<'a> StepOutput<'a> {
    pub fn read(archive: &'a [u8]) -> anyhow::Result<Self> {
        let mut output = Self::default();
        let mut end = None;
        read_archive(archive, |entry| {
            let content = match entry.content {
                ArchiveContent::File(part) => &archive[part],
                ArchiveContent::Directory => &[],
                _ => bail!("the output has a link"),
            };
            let path = String::from_utf8(entry.path)?;
            match path.split_once('/').unwrap_or((&path, "")) {
                ("stdout", "") => output.stdout = content,
                ("result.json", "") => end = Some(serde_json::from_slice(content)?),
                (_, "") => {}
                ("figures", _) => output.figures.push(content),
                ("files", path) => output.files.push((path.to_owned(), content)),
                _ => {}
            }
            Ok(())
        })?;
        let StepEnd { failed, removed } =
            end.context("the code has ended the interpreter, as `os._exit` does")?;
        let count = output.files.len().max(removed.len());
        ensure!(count <= FILES_MAX, "the code has changed more than {FILES_MAX} files");
        Ok(Self { failed, removed, ..output })
    }

    /// Turns the files before the step into those after it.
    pub fn apply_to(&self, files: &mut FileDigests) {
        for path in &self.removed {
            files.remove(path);
        }
        let kept = self.files.iter().filter(|(path, _)| is_visible_path(path));
        files.extend(kept.map(|(path, content)| (path.clone(), Digest::of(content))));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(files: &[(&str, u64)]) -> Vec<u8> {
        let blake3 = Digest::of(b"");
        let files =
            files.iter().map(|&(path, bytes)| StepFile { path: path.into(), bytes, blake3 });
        let head = StepHead {
            version: STEP_VERSION,
            previous: None,
            time_unix_ms: 0,
            code: "1\n2".into(),
            files: files.collect(),
        };
        head.line().unwrap()
    }

    #[test]
    fn a_head_cannot_give_a_file_other_bytes() {
        let honest = line(&[("a/", 0), ("a/b", 4)]);
        assert_eq!(StepHead::read(&honest).unwrap().files.len(), 2);
        for (forged, reason) in [
            ([&honest[..], b"\n"].concat(), "not one line"),
            (honest.trim_ascii_end().to_vec(), "not one line"),
            (line(&[("a/", 4), ("b", 4)]), "has bytes"),
            (line(&[("b", 4), ("b", 4)]), "twice"),
            (line(&[("b", 4), ("./b", 4)]), "is invalid"),
            (line(&[("b", u64::MAX), ("c", 1)]), "too many"),
        ] {
            let error = StepHead::read(&forged).err().expect(reason).to_string();
            assert!(error.contains(reason), "{error}");
        }
    }
}
