//! Files on demand: a process learns its files by asking for them, and its root tree is the record
//! of those questions and their answers. docs/design/on-demand.md has the format.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;

use serde::{Deserialize, Serialize};

use crate::archive::{ArchiveContent, ArchiveError, ArchiveWriter, read_archive};
use crate::asset::SharedBytes;
use crate::interrupt::InputError;

/// Most entries and missing names that one run observes.
pub const OBSERVED_MAX: usize = 1 << 18;

/// The first file of the archive, with a line for each answer that is no content.
const MANIFEST: &str = ".node-observed";

/// A path has no slash at either end, and that of the top directory is empty.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Question {
    /// The answer is an [`ObservedEntry`] in JSON, or `null`.
    Entry(String),
    /// The answer is an [`ObservedListing`] in JSON.
    Listing(String),
    /// The answer is an [`ObservedAttributes`] in JSON.
    Attributes(String),
    /// The answer is the bytes of the file.
    Content(String),
    /// The answer is the key of the random bytes, as a digest in JSON.
    Seed,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ObservedEntry {
    File,
    Link(String),
    Directory(DirectoryAccess),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DirectoryAccess {
    Writable,
    /// Neither the directory nor its files can change.
    ReadOnly,
    /// The directory only leads to others. It is read-only, and no listing has it.
    Implied,
}

/// The entries of a directory, by their names.
pub type ObservedListing = BTreeMap<String, ObservedEntry>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObservedAttributes {
    pub bytes: u64,
    /// In seconds since 1970.
    pub modified_s: u64,
}

/// Answers the questions of one run, each of which comes once.
pub trait AnswerSource: Send {
    /// Returns `None` if a record lacks the answer, which is an outcome of the run.
    ///
    /// # Errors
    ///
    /// An error ends the run without a result.
    fn answer(&mut self, question: &Question) -> Result<Option<SharedBytes>, InputError>;
}

/// All that a run has observed.
#[derive(Clone, Default)]
pub struct Observations(pub BTreeMap<Question, SharedBytes>);

/// A part of an archive.
struct ArchivePart(SharedBytes, Range<usize>);

impl AsRef<[u8]> for ArchivePart {
    fn as_ref(&self) -> &[u8] {
        &self.0[self.1.clone()]
    }
}

impl Question {
    /// Returns the path that the question is about.
    pub fn path(&self) -> Option<&str> {
        match self {
            Self::Entry(path) | Self::Listing(path) => Some(path),
            Self::Attributes(path) | Self::Content(path) => Some(path),
            Self::Seed => None,
        }
    }
}

/// Returns the path of an entry of the directory at `above`.
pub fn path_below(above: &str, name: &str) -> String {
    if above.is_empty() { name.to_owned() } else { format!("{above}/{name}") }
}

/// Encodes an answer other than a content.
pub fn json_answer(value: &impl Serialize) -> SharedBytes {
    SharedBytes::of(serde_json::to_vec(value).unwrap_or_default())
}

impl Observations {
    /// Returns the answers of a job without a root tree.
    pub fn without_directories() -> Self {
        let top = json_answer(&ObservedEntry::Directory(DirectoryAccess::Implied));
        let listing = (Question::Listing(String::new()), json_answer(&ObservedListing::new()));
        Self([(Question::Entry(String::new()), top), listing].into())
    }

    pub fn of_archive(archive: &SharedBytes) -> Result<Self, ArchiveError> {
        let mut answers = BTreeMap::new();
        let mut has_manifest = false;
        let part = |range| SharedBytes::of(ArchivePart(archive.clone(), range));
        let damaged = || io::Error::other("it is not the record of a process");
        read_archive::<ArchiveError>(archive, |entry| {
            let ArchiveContent::File(range) = entry.content else { return Err(damaged().into()) };
            if std::mem::replace(&mut has_manifest, true) {
                let path = String::from_utf8(entry.path).map_err(|_| damaged())?;
                answers.insert(Question::Content(path), part(range));
                return Ok(());
            }
            let mut start = range.start;
            for line in archive[range].split_inclusive(|byte| *byte == b'\n') {
                let tab = line.iter().position(|byte| *byte == b'\t');
                let tab = tab.filter(|_| line.ends_with(b"\n")).ok_or_else(damaged)?;
                let question = serde_json::from_slice(&line[..tab]).map_err(|_| damaged())?;
                answers.insert(question, part(start + tab + 1..start + line.len() - 1));
                start += line.len();
            }
            Ok(())
        })?;
        Ok(Self(answers))
    }

    pub fn to_archive(&self) -> io::Result<Vec<u8>> {
        let mut manifest = Vec::new();
        for (question, answer) in &self.0 {
            if !matches!(question, Question::Content(_)) {
                serde_json::to_writer(&mut manifest, question)?;
                manifest.extend([b"\t", &answer[..], b"\n"].into_iter().flatten());
            }
        }
        let mut archive = ArchiveWriter::new(Vec::new(), 0);
        archive.file(MANIFEST.as_bytes(), &manifest)?;
        for (path, content) in self.contents() {
            archive.file(path.as_bytes(), content)?;
        }
        archive.end()?;
        Ok(std::mem::take(archive.destination()))
    }

    /// Returns the path and the bytes of each file that was read.
    pub fn contents(&self) -> impl Iterator<Item = (&str, &[u8])> {
        self.0.iter().filter_map(|(question, answer)| match question {
            Question::Content(path) => Some((path.as_str(), &answer[..])),
            _ => None,
        })
    }

    /// Returns each entry that was found, by its path. A name is looked up only before its
    /// directory is listed, so that answer counts.
    pub fn entries(&self) -> BTreeMap<String, ObservedEntry> {
        let mut entries = BTreeMap::new();
        for (question, answer) in &self.0 {
            match question {
                Question::Entry(path) => {
                    entries.insert(path.clone(), serde_json::from_slice(answer).ok());
                }
                Question::Listing(above) => {
                    let listing: ObservedListing =
                        serde_json::from_slice(answer).unwrap_or_default();
                    for (name, entry) in listing {
                        entries.entry(path_below(above, &name)).or_insert(Some(entry));
                    }
                }
                _ => {}
            }
        }
        entries.into_iter().filter_map(|(path, entry)| Some((path, entry?))).collect()
    }
}

impl AnswerSource for Observations {
    fn answer(&mut self, question: &Question) -> Result<Option<SharedBytes>, InputError> {
        Ok(self.0.get(question).cloned())
    }
}
