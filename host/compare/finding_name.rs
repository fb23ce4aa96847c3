//! The name of a finding's file, such as `difference-abcfe76e6ab9-1a2b3c-4d5e6f.txt`: its kind, the
//! digest of its content, and a *mark* for the result of each guest. Unlike a second file, the name
//! moves with the finding.

use compute_sandbox::digest::Digest;

use crate::comparison::{Comparison, Trial, TrialRecord};
use crate::guest::ComparedInput;

const CONTENT_DIGITS: usize = 12;
const MARK_DIGITS: usize = 6;

/// The kind whose name has no marks, because its runs may take long.
pub const COSTLY: &str = "costly";

/// Returns the part of a name that follows from the content.
pub fn content_digits(content: &[u8]) -> String {
    Digest::of(content).to_string()[..CONTENT_DIGITS].to_owned()
}

/// The results that a name records.
#[derive(PartialEq, Eq)]
pub enum RecordedResults {
    /// No search has named the file, or its content has changed.
    Unnamed,
    /// The file is of a corpus, or a finding of a release up to 0.6.0.
    Unmarked,
    Costly,
    Marks(String),
}

impl RecordedResults {
    pub fn of(input: &ComparedInput, content: &[u8]) -> Self {
        let stem = input.file.source.file_stem().unwrap_or_default().to_string_lossy();
        let Some((kind, rest)) = stem.split_once(&content_digits(content)) else {
            return Self::Unnamed;
        };
        let is_mark =
            |it: &&str| it.len() == MARK_DIGITS && it.bytes().all(|it| it.is_ascii_hexdigit());
        match Vec::from_iter(rest.split('-').skip(1).take_while(is_mark)).join("-") {
            marks if !marks.is_empty() => Self::Marks(marks),
            _ if kind.contains(COSTLY) => Self::Costly,
            _ => Self::Unmarked,
        }
    }

    /// Returns the empty text for a name without marks.
    pub fn marks(&self) -> &str {
        if let Self::Marks(marks) = self { marks } else { "" }
    }

    /// Returns whether the name accepts the finding with these `marks`.
    pub fn accepts(&self, marks: &str) -> bool {
        match self {
            Self::Marks(recorded) => recorded == marks,
            Self::Costly => true,
            Self::Unnamed | Self::Unmarked => false,
        }
    }
}

impl TrialRecord {
    /// A stopped run has zeros.
    pub(crate) fn marks(&self) -> String {
        let digits = self.sides.iter().map(|side| match side {
            Some(result) => result.fingerprint.to_string()[..MARK_DIGITS].to_owned(),
            None => "0".repeat(MARK_DIGITS),
        });
        Vec::from_iter(digits).join("-")
    }
}

impl Comparison<'_> {
    /// Runs one of the inputs, and returns the marks of its results.
    pub fn marks_of(&self, input: usize) -> String {
        self.run_trials(&[Trial::first(input)])[0].marks()
    }
}
