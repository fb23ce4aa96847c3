//! `Explanation`: all that an author needs to understand one difference.

use std::path::{Path, PathBuf};

use compute_base::text::printable;
use compute_rerun::{
    ChangedFile, Detail, EngineJob, FileChange, backtrace_of_job, has_backtrace, is_backtrace_quick,
};
use compute_sandbox::OutputSource;
use serde::{Serialize, Serializer};

use crate::comparison::{Comparison, Trial, TrialRecord};
use crate::excerpt::{Excerpt, end_of_log};
use crate::guest::run_jobs;
use crate::numbers::NumberPair;
use crate::result::{NoResult, SideResult};
use crate::rules::{Aspect, ComparisonRules, numbers_of};
use crate::shrink::ShrinkBudget;
use crate::symptom::Symptom;

const SHOWN_FILES_MAX: usize = 3;

/// A greater relative difference is hardly one of rounding.
const SUGGESTED_TOLERANCE_MAX: f64 = 0.01;

#[derive(Serialize)]
pub struct Explanation {
    #[serde(skip)]
    pub index: usize,
    pub input: String,
    pub why: String,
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
        let Some(guest) = self.guest_of(side) else { return self.expected_of(record.trial) };
        let job = EngineJob { observes: Some(Detail::Contents), ..self.job(guest, record.trial) };
        run_jobs(self.verifier, &[job]).results.pop()
    }

    /// The command that repeats the run also shows a backtrace that takes long.
    fn backtrace(&self, trial: Trial, side: usize, result: &SideResult) -> Option<Vec<String>> {
        let gas = result.as_ref().ok().filter(|result| has_backtrace(result.outcome))?.gas?;
        let guest = self.guest_of(side).filter(|it| is_backtrace_quick(it.guest.wasm(), gas))?;
        backtrace_of_job(self.verifier, &guest.guest, &self.job(guest, trial).inputs).ok()
    }

    /// Runs a trial again on these sides. The first two are diffed.
    pub(crate) fn explain(
        &self,
        record: &TrialRecord,
        sides: &[usize],
        why: String,
    ) -> Explanation {
        let trial = record.trial;
        let input = &self.inputs[trial.input].file.source;
        let results: Vec<_> =
            sides.iter().filter_map(|it| self.with_contents(record, *it)).collect();
        let mut explanation = Explanation {
            index: trial.input,
            input: input.display().to_string(),
            why,
            aspects: Vec::new(),
            sides: Vec::new(),
            diff: diff(&results, &self.rules),
            shrunk: None,
        };
        let mut file = None;
        if let [Ok(old), Ok(new)] = &results[..] {
            explanation.aspects = old.differences(new, &self.rules);
            if explanation.aspects == [Aspect::Files] {
                file = old.differing_files(new, &self.rules).pop_first();
            }
        }
        for (side, result) in sides.iter().zip(&results) {
            let (outcome, log) = match result {
                Ok(result) => (result.outcome.to_string(), end_of_log(&result.log)),
                Err(why) => (why.to_string(), Vec::new()),
            };
            let command = self.guest_of(*side).map_or_else(Vec::new, |guest| {
                let output = match (&guest.settings.world.output, file) {
                    (OutputSource::Tree, _) => vec![("--out", format!("run-{}", side + 1).into())],
                    (OutputSource::Stdout, Some(path)) => {
                        vec![
                            ("--output-from", format!("file:{path}").into()),
                            ("--out", "-".into()),
                        ]
                    }
                    _ => vec![("--out", "-".into())],
                };
                guest.command("run", input, trial.hidden, &output)
            });
            let name = self.side_names().swap_remove(*side);
            let backtrace = self.backtrace(trial, *side, result).unwrap_or_default();
            explanation.sides.push(ExplainedSide { name, outcome, log, backtrace, command });
        }
        explanation
    }

    pub(crate) fn explain_shrunk(
        &self,
        record: &TrialRecord,
        symptom: &Symptom,
        budget: ShrinkBudget,
    ) -> anyhow::Result<ShrunkInput> {
        let (shrunk, results) = self.shrink(record, symptom, budget)?;
        let input = &self.inputs[record.trial.input];
        let is_stdin = input.file.source == Path::new("-");
        Ok(ShrunkInput {
            path: None,
            name: if is_stdin { "stdin".into() } else { input.result_name.clone() },
            bytes: shrunk.bytes,
            is_minimal: shrunk.is_minimal,
            diff: diff(&results, &self.rules),
        })
    }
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
