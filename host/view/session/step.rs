//! The slice and the output of a session's step. docs/design/sessions.md has both formats.

use std::collections::BTreeMap;
use std::io;

use anyhow::{Context as _, bail, ensure};
use serde::{Deserialize, Serialize};

use compute_primitives::digest::Digest;
use compute_world::world::{ArchiveContent, is_file_name, read_archive};

pub const STEP_VERSION: u32 = 3;
/// The version for a runtime that names none. Its heads have no time zone.
pub const STEP_VERSION_DEFAULT: u32 = 2;

/// Most files and directories of a step, and the most bytes of all. The world has room for them,
/// and for some new ones.
pub const FILES_MAX: usize = 10_000;
pub const FILES_BYTES_MAX: u64 = 200 << 20;

/// Most layers of a state, and the most bytes of all.
const LAYERS_MAX: usize = 254;
const STATE_BYTES_MAX: u64 = 1 << 30;

/// Longest code of a step.
pub const CODE_BYTES_MAX: usize = 1 << 20;

const IMAGE_EXTENSIONS: [&str; 3] = [".png", ".jpg", ".jpeg"];

/// The digest of each file by its path. That of a directory ends in `/`, and it has no bytes.
pub type FileDigests = BTreeMap<String, Digest>;

/// A line of a step's slice. The layers precede it, and the contents of the files follow it.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StepHead {
    pub version: u32,
    /// The digest of the previous step's claim.
    pub previous: Option<Digest>,
    pub time_unix_ms: u64,
    pub code: String,
    pub files: Vec<StepFile>,
    /// The variables that earlier steps have left, the oldest layer first.
    #[serde(default)]
    pub state: Vec<StateLayer>,
    /// Whether the step begins without them.
    #[serde(default)]
    pub reset: bool,
    /// The output limit, within which a driver fits its layer. With 0, it writes none.
    #[serde(default)]
    pub output_bytes: u64,
    /// The host's path of the files.
    #[serde(default)]
    pub directory: Option<String>,
    /// The zone of local times, from version 3 on; UTC if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_zone: Option<StepTimeZone>,
    /// Fresh bytes, which make the random bytes of the job unpredictable. No driver reads them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub nonce: Option<Digest>,
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StepTimeZone {
    /// A value of `TZ`: a name such as `Europe/Paris`, a POSIX rule, or a path.
    pub name: String,
    /// The user's TZif file in base64. A runtime's own database never learns of a new law.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tzif: Option<String>,
}

impl StepTimeZone {
    /// Returns a zone that the driver looks up, so that a stranger's name opens no file here.
    pub const fn named(name: String) -> Self {
        Self { name, tzif: None }
    }
}

/// The part of a head that later versions keep, whatever fields they add.
#[derive(Deserialize)]
struct HeadVersion {
    version: u32,
}

/// Bytes that a step has written for later ones. Only its driver understands them.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StateLayer {
    pub bytes: u64,
    pub blake3: Digest,
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StepFile {
    pub path: String,
    pub bytes: u64,
    pub blake3: Digest,
    #[serde(default)]
    pub modified_unix_ms: u64,
}

impl StepHead {
    /// Parses a stranger's head. It must give a driver exactly the files that it lists.
    pub fn read(line: &[u8]) -> anyhow::Result<Self> {
        let text = line.strip_suffix(b"\n").filter(|text| !text.contains(&b'\n'));
        let text = text.context("its head is not one line")?;
        let damaged = "its head is damaged";
        let HeadVersion { version } = serde_json::from_slice(text).context(damaged)?;
        if !(1..=STEP_VERSION).contains(&version) {
            let why = format!("it is of version {version}; update the node");
            bail!(io::Error::new(io::ErrorKind::Unsupported, why));
        }
        let head: Self = serde_json::from_slice(text).context(damaged)?;
        ensure!(version > STEP_VERSION_DEFAULT || head.time_zone.is_none(), damaged);
        let bytes = head.files.iter().fold(0_u64, |sum, file| sum.saturating_add(file.bytes));
        ensure!(head.files.len() <= FILES_MAX && bytes <= FILES_BYTES_MAX, "it has too many files");
        ensure!(is_within_limits(&head.state), "it has too much state");
        ensure!(head.digests().len() == head.files.len(), "its head lists a path twice");
        for StepFile { path, bytes, .. } in &head.files {
            ensure!(is_visible_path(path), "its path `{path}` is invalid");
            ensure!(*bytes == 0 || !path.ends_with('/'), "its directory `{path}` has bytes");
        }
        Ok(head)
    }

    /// Returns whether the step begins without variables, as each one of version 1 does.
    pub const fn begins_anew(&self) -> bool {
        self.reset || self.version == 1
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

fn is_within_limits(state: &[StateLayer]) -> bool {
    let bytes = state.iter().fold(0_u64, |sum, layer| sum.saturating_add(layer.bytes));
    state.len() <= LAYERS_MAX && bytes <= STATE_BYTES_MAX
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
    /// The files that the code itself has put into `/out`, by their absolute paths.
    pub strays: Vec<(String, &'a [u8])>,
    /// Whether the code has raised an exception, or exited with an error.
    pub failed: bool,
    pub modified_unix_ms: BTreeMap<String, u64>,
    /// The new layer, and the number of earlier ones that stay below it.
    pub layer: Option<&'a [u8]>,
    pub kept_layers: usize,
}

#[derive(Deserialize)]
struct StepEnd {
    failed: bool,
    removed: Vec<String>,
    #[serde(default)]
    modified_unix_ms: BTreeMap<String, u64>,
    #[serde(default)]
    kept_layers: usize,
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
                ("state", "") => output.layer = Some(content).filter(|it| !it.is_empty()),
                ("result.json", "") => end = Some(serde_json::from_slice(content)?),
                ("figures" | "files", "") => {}
                ("figures", _) => output.figures.push(content),
                ("files", path) => output.files.push((path.to_owned(), content)),
                _ if path.ends_with('/') => {}
                _ => output.strays.push((format!("/out/{path}"), content)),
            }
            Ok(())
        })?;
        let StepEnd { failed, removed, modified_unix_ms, kept_layers } =
            end.context("the code has ended the interpreter, as `os._exit` does")?;
        let count = output.files.len().max(removed.len());
        ensure!(count <= FILES_MAX, "the code has changed more than {FILES_MAX} files");
        Ok(Self { failed, removed, modified_unix_ms, kept_layers, ..output })
    }

    /// Returns the state after the step, which began with `before`.
    pub fn state_after(&self, before: &[StateLayer]) -> Vec<StateLayer> {
        let Some(layer) = self.layer else { return before.to_vec() };
        let layer = StateLayer { bytes: layer.len() as u64, blake3: Digest::of(layer) };
        let after: Vec<_> = before.iter().copied().take(self.kept_layers).chain([layer]).collect();
        if is_within_limits(&after) { after } else { before.to_vec() }
    }

    /// Returns the figures, and then the images among the files.
    pub fn images(&self) -> impl Iterator<Item = &'a [u8]> {
        let is_image =
            |path: &str| IMAGE_EXTENSIONS.iter().any(|it| path.to_lowercase().ends_with(it));
        let saved = self.files.iter().filter(move |(path, _)| is_image(path));
        self.figures.iter().copied().chain(saved.map(|(_, content)| *content))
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
        let file = |&(path, bytes): &(&str, u64)| StepFile {
            path: path.into(),
            bytes,
            blake3,
            modified_unix_ms: 0,
        };
        let head = StepHead {
            version: STEP_VERSION,
            code: "1\n2".into(),
            files: files.iter().map(file).collect(),
            ..StepHead::default()
        };
        head.line().unwrap()
    }

    #[test]
    fn a_head_has_only_the_fields_of_its_version() {
        let old = StepHead { version: 2, ..StepHead::default() };
        assert!(old.line().unwrap().ends_with(b"\"directory\":null}\n"));
        let zoned = StepHead { time_zone: Some(StepTimeZone::named("Japan".into())), ..old };
        assert!(StepHead::read(&zoned.line().unwrap()).is_err());
        assert!(StepHead::read(&StepHead { version: 3, ..zoned }.line().unwrap()).is_ok());
        let later = StepHead::read(b"{\"version\":4,\"new\":1}\n").err().unwrap();
        assert!(later.to_string().contains("update the node"));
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
