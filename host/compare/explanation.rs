//! `Explanation`: all that an author needs to understand one difference.

use std::path::{Path, PathBuf};

use compute_base::text::printable;
use compute_rerun::{
    ChangedFile, Detail, EngineJob, FileChange, backtrace_of_job, has_backtrace, is_backtrace_quick,
};
use compute_sandbox::OutputSource;
use serde::{Serialize, Serializer};

use crate::choices::OF_OPTIONS;
use crate::comparison::{Comparison, Trial, TrialRecord};
use crate::excerpt::{Excerpt, end_of_log};
use crate::guest::{ComparedGuest, run_jobs};
use crate::numbers::NumberPair;
use crate::result::{NoResult, SideResult};
use crate::rules::{Aspect, ComparisonRules, numbers_of};
use crate::symptom::ShrunkResults;
use crate::variations::Dependence;

const SHOWN_FILES_MAX: usize = 3;

/// A greater relative difference is hardly one of rounding.
const SUGGESTED_TOLERANCE_MAX: f64 = 0.01;

#[derive(Serialize)]
pub struct Explanation {
    #[serde(skip)]
    pub index: usize,
    pub input: String,
    pub why: String,
    /// For a dependence, where it arises.
    pub places: Vec<String>,
    pub aspects: Vec<Aspect>,
    pub sides: Vec<ExplainedSide>,
    /// `-` marks lines of the first side, and `+` those of the second.
    pub diff: Vec<String>,
    pub shrunk: Option<ShrunkInput>,
}

#[derive(Serialize)]
pub struct ExplainedSide {
    pub name: String,
    pub outcome: String,
    /// The end of the log.
    pub log: Vec<String>,
    pub backtrace: Vec<String>,
    /// Empty for an expected result.
    #[serde(serialize_with = "as_line")]
    pub command: Vec<String>,
}

fn as_line<S: Serializer>(pieces: &[String], to: S) -> Result<S::Ok, S::Error> {
    if pieces.is_empty() { to.serialize_none() } else { to.serialize_str(&pieces.join(" ")) }
}

#[derive(Serialize)]
pub struct ShrunkInput {
    /// The file that the caller has written.
    pub path: Option<String>,
    /// A name for that file.
    #[serde(skip)]
    pub name: PathBuf,
    #[serde(skip)]
    pub bytes: Vec<u8>,
    pub is_minimal: bool,
    pub diff: Vec<String>,
}

impl Comparison<'_> {
    /// A stopped run is not repeated, because it may take long.
    fn with_contents(&self, record: &TrialRecord, side: usize) -> Option<SideResult> {
        if let Some((_, why)) = record.judgement.undecided.iter().find(|(it, _)| *it == side) {
            return Some(Err(NoResult::Failed(why.clone())));
        }
        self.contents_of(side, record.trial)
    }

    fn contents_of(&self, side: usize, trial: Trial) -> Option<SideResult> {
        let Some(guest) = self.guest_of(side) else { return self.expected_of(trial) };
        let job = EngineJob { observes: Some(Detail::Contents), ..self.job(guest, trial) };
        run_jobs(self.verifier, &[job]).results.pop()
    }

    /// The command that repeats the run also shows a backtrace that takes long.
    fn backtrace(&self, trial: Trial, side: usize, result: &SideResult) -> Option<Vec<String>> {
        let gas = result.as_ref().ok().filter(|result| has_backtrace(result.outcome))?.gas?;
        let guest = self.guest_of(side).filter(|it| is_backtrace_quick(it.guest.wasm(), gas))?;
        backtrace_of_job(self.verifier, self.job(guest, trial)).ok()
    }

    /// Runs a trial again on these sides. The first two are diffed.
    pub(crate) fn explain(
        &self,
        record: &TrialRecord,
        sides: &[usize],
        why: String,
    ) -> Explanation {
        let results: Vec<_> =
            sides.iter().filter_map(|it| self.with_contents(record, *it)).collect();
        self.explain_runs(sides, &vec![record.trial; sides.len()], &results, why)
    }

    /// The sides are the usual run of the guest, and the varied one.
    pub(crate) fn explain_dependence(&self, dependence: Dependence, why: String) -> Explanation {
        let Dependence { side, trial, .. } = dependence;
        let trials = [Trial::first(trial.input), trial];
        let results = Vec::from_iter(trials.iter().filter_map(|it| self.contents_of(side, *it)));
        let mut explanation = self.explain_runs(&[side; 2], &trials, &results, why);
        explanation.places = self.places(dependence, &results);
        if let [usual, varied] = &mut explanation.sides[..] {
            varied.name += &self.variation_of(trial);
            if !is_repeated_by_run(trial) {
                usual.command.clear();
            }
        }
        explanation
    }

    /// Each side has its trial and its result. All trials are of one input.
    fn explain_runs(
        &self,
        sides: &[usize],
        trials: &[Trial],
        results: &[SideResult],
        why: String,
    ) -> Explanation {
        let index = trials[0].input;
        let mut explanation = Explanation {
            index,
            input: self.inputs[index].file.source.display().to_string(),
            why,
            places: Vec::new(),
            aspects: Vec::new(),
            sides: Vec::new(),
            diff: diff(results, &self.rules),
            shrunk: None,
        };
        let mut file = None;
        if let [Ok(old), Ok(new)] = results {
            explanation.aspects = old.differences(new, &self.rules);
            if explanation.aspects == [Aspect::Files] {
                file = old.differing_files(new, &self.rules).pop_first();
            }
        }
        for ((side, &trial), result) in sides.iter().zip(trials).zip(results) {
            let (outcome, log) = match result {
                Ok(result) => (result.outcome.to_string(), end_of_log(&result.log)),
                Err(why) => (why.to_string(), Vec::new()),
            };
            // The two runs of a dependence need two directories.
            let number = if sides[0] == *side { side + explanation.sides.len() } else { *side } + 1;
            let guest = self.guest_of(*side);
            let command = guest.map(|it| self.command(it, trial, number, file)).unwrap_or_default();
            let name = self.side_names().swap_remove(*side);
            let backtrace = self.backtrace(trial, *side, result).unwrap_or_default();
            explanation.sides.push(ExplainedSide { name, outcome, log, backtrace, command });
        }
        explanation
    }

    /// Returns the command that repeats a run, and shows its output or else `file`.
    fn command(
        &self,
        guest: &ComparedGuest,
        trial: Trial,
        number: usize,
        file: Option<&String>,
    ) -> Vec<String> {
        let input = &self.inputs[trial.input].file.source;
        if !is_repeated_by_run(trial) {
            return guest.command("compare", input, self.hidden(), &[]);
        }
        let output = match (&guest.settings.world.output, file) {
            (OutputSource::Tree, _) => vec![("--out", format!("run-{number}").into())],
            (OutputSource::Stdout, Some(path)) => {
                vec![("--output-from", format!("file:{path}").into()), ("--out", "-".into())]
            }
            _ => vec![("--out", "-".into())],
        };
        guest.command("run", input, self.hidden().varied(trial.variation), &output)
    }

    pub(crate) fn explain_shrunk(&self, input: usize, shrunk: ShrunkResults) -> ShrunkInput {
        let (shrunk, results) = shrunk;
        let input = &self.inputs[input];
        let is_stdin = input.file.source == Path::new("-");
        ShrunkInput {
            path: None,
            name: if is_stdin { "stdin".into() } else { input.result_name.clone() },
            bytes: shrunk.bytes,
            is_minimal: shrunk.is_minimal,
            diff: diff(&results, &self.rules),
        }
    }
}

/// `run` signs its result, so it varies nothing that a proof does not name.
fn is_repeated_by_run(trial: Trial) -> bool {
    (trial.variation.choices - OF_OPTIONS).is_empty()
}

/// Returns a heading for each difference, with its excerpt indented below.
fn diff(results: &[SideResult], rules: &ComparisonRules) -> Vec<String> {
    let [Ok(old), Ok(new)] = results else { return Vec::new() };
    let differing = old.differences(new, rules);
    let mut lines = Vec::new();
    if differing.contains(&Aspect::Output) {
        lines.extend(diff_of("the output", old.output.as_ref(), new.output.as_ref()));
    }
    if differing.contains(&Aspect::Files) {
        let paths = old.differing_files(new, rules);
        for path in paths.iter().take(SHOWN_FILES_MAX) {
            let name = format!("`{}`", printable(path));
            lines.extend(diff_of(&name, old.files.get(*path), new.files.get(*path)));
        }
        if paths.len() > SHOWN_FILES_MAX {
            lines.push(format!("{} files differ in all", paths.len()));
        }
    }
    if differing.contains(&Aspect::Hash) {
        let [old, new] = [old, new].map(|result| {
            result.hash.digest().map_or_else(|| "none".to_owned(), |hash| hash.to_string())
        });
        lines.extend(["the hash differs:".to_owned(), format!("  -{old}"), format!("  +{new}")]);
    }
    lines
}

fn diff_of(name: &str, old: Option<&ChangedFile>, new: Option<&ChangedFile>) -> Vec<String> {
    if let (Some(old), Some(new)) = (old, new)
        && old.change == new.change
    {
        let excerpt = Excerpt::of(&old.bytes, &new.bytes);
        let mut lines = vec![format!("{name} differs {}:", excerpt.place)];
        lines.extend(excerpt.lines.iter().map(|line| format!("  {line}")));
        let worst = numbers_of(old, new).and_then(NumberPair::worst).map(NumberPair::relative);
        lines.extend(worst.filter(|it| *it < SUGGESTED_TOLERANCE_MAX).map(
            |distance| match distance {
                0.0 => {
                    "only the notation of numbers differs; --tolerance 0 accepts that".to_owned()
                }
                // An absolute part would make all small numbers equal.
                _ => {
                    let exponent = distance.log10().floor() + 1.0;
                    format!("only numbers differ; --tolerance 1e{exponent},0 accepts that")
                }
            },
        ));
        return lines;
    }
    let [old, new] = [old, new].map(|file| match file.map(|file| file.change) {
        None => "not written",
        Some(FileChange::Written) => "written",
        Some(FileChange::Link) => "a symbolic link",
        Some(FileChange::Directory) => "an empty directory",
        Some(FileChange::Removed) => "removed",
    });
    vec![format!("{name} differs:"), format!("  -({old})"), format!("  +({new})")]
}
