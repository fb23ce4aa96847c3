//! `SearchReport`: the result of a search, before and after the ordinary comparison has judged it.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use compute_compare::{
    ComparedInput, Comparison, ComparisonReport, RecordedResults, SearchTotals, content_digits,
};
use compute_files::inputs::InputFile;
use compute_interface::figures::{count, counted};
use compute_layout::Verdict;
use serde::Serialize;

use crate::cause::{FINDINGS_MAX, FindingKind};
use crate::job_mark::JobMark;
use crate::messages::{INPUT_BYTES_MAX, InputTally, MutationCount, NumberedInput};

const QUOTED_BYTES_MAX: usize = 60;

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
    /// The mutations that an accepted finding excuses.
    pub(crate) excused: MutationCount,
    /// The indices of the user's inputs that are excused.
    #[serde(skip)]
    pub excused_seeds: Vec<usize>,
    /// The inputs of the corpus that are not suspect, the shortest first.
    #[serde(skip)]
    pub kept: Vec<NumberedInput>,
    /// The shortest input for each feature, suspect or not, and each stopped file, whose coverage
    /// is unknown. `None` if an interrupt has left files unread.
    #[serde(skip)]
    pub minimal: Option<Vec<NumberedInput>>,
    #[serde(skip)]
    pub failure: Option<anyhow::Error>,
    /// That of the first seed.
    #[serde(skip)]
    pub(crate) extension: std::ffi::OsString,
}

#[derive(Serialize)]
pub struct SearchFinding {
    pub(crate) kind: FindingKind,
    #[serde(serialize_with = "as_text")]
    pub path: PathBuf,
    /// The number of the first input with its cause; 0 for a seed or a file of the corpus.
    pub(crate) found_at: u64,
    /// The number of mutations with its cause, or of the kept inputs with its symptom.
    pub(crate) inputs: u64,
    #[serde(flatten)]
    place: FindingPlace,
    #[serde(skip)]
    pub bytes: Vec<u8>,
}

#[derive(Default, Serialize)]
pub struct FindingPlace {
    /// The function in which a costly run was most.
    pub function: Option<String>,
    /// The file and line of the turning block.
    pub source: Option<String>,
}

fn as_text<S: serde::Serializer>(path: &Path, to: S) -> Result<S::Ok, S::Error> {
    to.collect_str(&path.display())
}

impl SearchReport {
    pub(crate) fn with_seed(seed: u64) -> Self {
        Self { seed, ..Self::default() }
    }

    /// Returns the name of a kept input's file, which follows from its content.
    pub fn file_name(&self, bytes: &[u8]) -> PathBuf {
        PathBuf::from(content_digits(bytes)).with_extension(&self.extension)
    }

    /// Returns whether an input has the name of a kept input or of a finding.
    pub fn has_saved(input: &ComparedInput) -> bool {
        let content = input.read(INPUT_BYTES_MAX);
        content.is_ok_and(|it| RecordedResults::of(input, &it) != RecordedResults::Unnamed)
    }

    pub(crate) fn add_finding(
        &mut self,
        kind: FindingKind,
        NumberedInput { number: found_at, bytes }: NumberedInput,
        inputs: u64,
        place: FindingPlace,
    ) {
        let path = format!("{}-{}", kind.name(), content_digits(&bytes)).into();
        if self.findings.iter().all(|other| other.bytes != bytes) {
            self.findings.push(SearchFinding { kind, path, found_at, inputs, place, bytes });
        }
    }

    /// Appends the findings to the inputs of a comparison, as files of `directory`.
    pub(crate) fn propose(
        &mut self,
        comparison: &mut Comparison<'_>,
        directory: &Path,
        earlier: &[ComparedInput],
        job: Option<&JobMark>,
    ) {
        self.findings.sort_by_key(|finding| finding.kind);
        self.omitted_findings = self.findings.len().saturating_sub(FINDINGS_MAX) as u64;
        self.findings.truncate(FINDINGS_MAX);
        let first = comparison.inputs.len();
        let mut new_stems = Vec::new();
        let mut keys = BTreeSet::new();
        for (index, finding) in self.findings.iter_mut().enumerate() {
            let mut stem = finding.path.display().to_string();
            let file = InputFile::regular(&finding.path.with_extension(&self.extension));
            comparison.inputs.push(ComparedInput::of_bytes(file, &finding.bytes));
            let mut marks = String::new();
            if finding.kind != FindingKind::Costly {
                marks = comparison.marks_of(first + index);
                stem += &format!("-{marks}");
            }
            // An earlier search may have had seeds with another extension.
            let mut saved = earlier.iter().map(|input| &input.file.source);
            if let Some(saved) = saved.find(|path| JobMark::split(path).0 == stem) {
                finding.path.clone_from(saved);
            } else if finding.kind == FindingKind::Dependence {
                // Nobody can accept it, so it is no part of the job's mark.
                finding.path = directory.join(stem).with_extension(&self.extension);
            } else {
                keys.insert((content_digits(&finding.bytes), marks));
                new_stems.push((index, stem));
            }
        }
        let ending = job.map(|job| job.ending(&keys)).unwrap_or_default();
        for (index, stem) in new_stems {
            self.findings[index].path =
                directory.join(stem + &ending).with_extension(&self.extension);
        }
        for (input, finding) in comparison.inputs[first..].iter_mut().zip(&self.findings) {
            *input = ComparedInput::of_bytes(InputFile::regular(&finding.path), &finding.bytes);
        }
    }

    pub fn has_difference_or_trap(&self) -> bool {
        self.findings.iter().any(|finding| finding.kind <= FindingKind::Difference)
    }

    /// A failure must not cost the findings so far.
    pub(crate) fn fail(&mut self, error: anyhow::Error) {
        self.end = SearchEnd::Failure;
        self.failure.get_or_insert(error);
    }

    pub fn totals(&self) -> SearchTotals {
        let InputTally { answered, unread, ignored, stopped } = self.tally;
        let stopped = stopped.saturating_sub(self.excused.stopped);
        let uncompared = [unread, ignored, stopped, self.excused.all];
        let compared = uncompared.into_iter().fold(self.inputs, u64::saturating_sub);
        SearchTotals {
            compared: self.on_scripts.unwrap_or(compared),
            // A script may reject all that the compiled guest answers.
            answered: if self.on_scripts.is_some() { 0 } else { answered },
            unread,
            stopped,
            excused: self.excused.all,
            findings: self.findings.len(),
        }
    }

    /// Adds the search to the report of the comparison that has run its findings.
    pub fn add_to(&self, report: &mut ComparisonReport) {
        let verdicts = &report.inputs[report.inputs.len() - self.findings.len()..];
        let mut lines = Vec::new();
        for (finding, judged) in self.findings.iter().zip(verdicts) {
            lines.push(finding.line());
            let is_named = finding.kind == FindingKind::Dependence || judged.is_accepted();
            if judged.verdict == Verdict::Agree && !is_named {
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
        if let Some(source) = &self.place.source {
            line += &format!(", at {source}");
        }
        if let Some(function) = &self.place.function {
            line += &format!(", in {function}");
        }
        if self.inputs > 1 {
            line += &format!(", for {}", counted(self.inputs, "input"));
        }
        match self.bytes.len() {
            ..=QUOTED_BYTES_MAX => format!("{line}: \"{}\"", self.bytes.escape_ascii()),
            bytes => format!("{line}: {}", counted(bytes as u64, "byte")),
        }
    }
}
