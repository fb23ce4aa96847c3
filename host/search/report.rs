//! `SearchReport`: the result of a search, before and after the ordinary comparison has judged it.

use std::path::{Path, PathBuf};

use compute_compare::{ComparedInput, Comparison, ComparisonReport, SearchTotals};
use compute_files::inputs::InputFile;
use compute_interface::figures::{count, counted};
use compute_layout::Verdict;
use compute_sandbox::digest::Digest;
use serde::Serialize;

use crate::cause::FindingKind;
use crate::messages::{INPUT_BYTES_MAX, InputTally, NumberedInput};

/// Limit on the findings that are saved and explained.
const FINDINGS_MAX: usize = 10;

const QUOTED_BYTES_MAX: usize = 60;

/// Hexadecimal digits of the digest in the name of a file.
const NAME_DIGITS: usize = 12;

#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum SearchEnd {
    #[default]
    Inputs,
    Gas,
    Time,
    Interrupt,
    Failure,
}

#[derive(Default, Serialize)]
pub struct SearchReport {
    /// The number of mutations.
    pub(crate) inputs: u64,
    #[serde(flatten)]
    pub(crate) tally: InputTally,
    pub(crate) seed: u64,
    pub(crate) bytes_max: usize,
    pub end: SearchEnd,
    /// The number of kept inputs on which the scripts were compared, if there are any.
    pub(crate) on_scripts: Option<u64>,
    pub findings: Vec<SearchFinding>,
    omitted_findings: u64,
    /// The inputs of the corpus that are not suspect, the shortest first.
    #[serde(skip)]
    pub kept: Vec<NumberedInput>,
    #[serde(skip)]
    pub failure: Option<anyhow::Error>,
    /// That of the first seed.
    #[serde(skip)]
    pub(crate) extension: std::ffi::OsString,
}

#[derive(Serialize)]
pub struct SearchFinding {
    kind: FindingKind,
    #[serde(serialize_with = "as_text")]
    pub path: PathBuf,
    /// The number of the first input with its cause; 0 for a seed or a file of the corpus.
    pub(crate) found_at: u64,
    /// The function in which a costly run was most.
    function: Option<String>,
    #[serde(skip)]
    pub bytes: Vec<u8>,
}

fn digits_of(content: &[u8]) -> String {
    Digest::of(content).to_string()[..NAME_DIGITS].to_owned()
}

fn as_text<S: serde::Serializer>(path: &Path, to: S) -> Result<S::Ok, S::Error> {
    to.collect_str(&path.display())
}

impl SearchReport {
    pub(crate) fn with_seed(seed: u64) -> Self {
        Self { seed, ..Self::default() }
    }

    /// Returns the name of an input's file, which follows from its content.
    pub fn file_name(&self, prefix: &str, bytes: &[u8]) -> PathBuf {
        PathBuf::from(format!("{prefix}{}", digits_of(bytes))).with_extension(&self.extension)
    }

    /// Returns whether an input has such a name.
    pub fn has_saved(input: &ComparedInput) -> bool {
        let stem = input.file.source.file_stem().unwrap_or_default().to_string_lossy();
        input.read(INPUT_BYTES_MAX).is_ok_and(|bytes| stem.ends_with(&digits_of(&bytes)))
    }

    pub(crate) fn add_finding(
        &mut self,
        kind: FindingKind,
        input: NumberedInput,
        function: Option<String>,
    ) {
        let NumberedInput { number: found_at, bytes } = input;
        let path = self.file_name(&format!("{}-", kind.name()), &bytes);
        if self.findings.iter().all(|other| other.bytes != bytes) {
            self.findings.push(SearchFinding { kind, path, found_at, function, bytes });
        }
    }

    /// Appends the findings to the inputs of a comparison, as files of `directory`.
    pub(crate) fn propose(
        &mut self,
        comparison: &mut Comparison<'_>,
        directory: &Path,
        earlier: &[ComparedInput],
    ) {
        self.findings.sort_by_key(|finding| finding.kind);
        self.omitted_findings = self.findings.len().saturating_sub(FINDINGS_MAX) as u64;
        self.findings.truncate(FINDINGS_MAX);
        for finding in &mut self.findings {
            // An earlier search may have had seeds with another extension.
            let mut saved = earlier.iter().map(|input| &input.file.source);
            let saved = saved.find(|path| path.file_stem() == finding.path.file_stem());
            finding.path = saved.cloned().unwrap_or_else(|| directory.join(&finding.path));
            let file = InputFile::regular(&finding.path);
            comparison.inputs.push(ComparedInput::of_bytes(file, &finding.bytes));
        }
    }

    pub fn has_only_costly_findings(&self) -> bool {
        self.findings.iter().all(|finding| finding.kind == FindingKind::Costly)
    }

    /// A failure must not cost the findings so far.
    pub(crate) fn fail(&mut self, error: anyhow::Error) {
        self.end = SearchEnd::Failure;
        self.failure.get_or_insert(error);
    }

    pub fn totals(&self) -> SearchTotals {
        let InputTally { answered, unread, ignored, stopped } = self.tally;
        let compared =
            [unread, ignored, stopped].into_iter().fold(self.inputs, u64::saturating_sub);
        SearchTotals {
            compared: self.on_scripts.unwrap_or(compared),
            // A script may reject all that the compiled guest answers.
            answered: if self.on_scripts.is_some() { 0 } else { answered },
            unread,
            stopped,
            findings: self.findings.len(),
        }
    }

    /// Adds the search to the report of the comparison that has run its findings.
    pub fn add_to(&self, report: &mut ComparisonReport) {
        let verdicts = &report.inputs[report.inputs.len() - self.findings.len()..];
        let mut lines = Vec::new();
        for (finding, judged) in self.findings.iter().zip(verdicts) {
            lines.push(finding.line());
            if judged.verdict == Verdict::Agree {
                let path = finding.path.display();
                report.warnings.push(match finding.kind {
                    FindingKind::Costly => {
                        format!("`{path}` needs {} gas, far more than any seed", count(judged.gas))
                    }
                    _ => format!("the comparison does not confirm `{path}`"),
                });
            }
        }
        if self.omitted_findings > 0 {
            lines
                .push(format!("{} more; fix these first, and search again", self.omitted_findings));
        }
        report.more_rows.extend([("search", self.lines()), ("findings", lines)]);
    }

    fn lines(&self) -> Vec<String> {
        let mut lines = vec![format!(
            "{} of up to {} bytes: {} answered alike, {} kept",
            counted(self.inputs, "input"),
            count(self.bytes_max as u64),
            count(self.tally.answered),
            count(self.kept.len() as u64)
        )];
        lines.extend(
            self.on_scripts
                .map(|it| format!("scripts were compared on {}", counted(it, "kept input"))),
        );
        let end = match self.end {
            SearchEnd::Inputs => return lines,
            SearchEnd::Gas => "ended by the default budget of gas",
            SearchEnd::Time => "ended by --search-time",
            SearchEnd::Interrupt => "interrupted",
            SearchEnd::Failure => "ended by an error",
        };
        lines.push(format!("{end}; --search={} repeats it", self.inputs));
        lines
    }
}

impl SearchFinding {
    fn line(&self) -> String {
        let mut line = match self.found_at {
            0 => format!("{}, from a file", self.path.display()),
            number => format!("{}, first at input {}", self.path.display(), count(number)),
        };
        if let Some(function) = &self.function {
            line += &format!(", in {function}");
        }
        match self.bytes.len() {
            ..=QUOTED_BYTES_MAX => format!("{line}: \"{}\"", self.bytes.escape_ascii()),
            bytes => format!("{line}: {}", counted(bytes as u64, "byte")),
        }
    }
}
