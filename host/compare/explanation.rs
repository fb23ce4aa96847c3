//! `Explanation`: all that an author needs to understand one difference.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, bail};
use compute_base::text::printable;
use compute_batch::files;
use compute_rerun::{ChangedFile, Detail, EngineJob, FileChange, SliceSource};
use compute_sandbox::OutputSource;
use serde::{Serialize, Serializer};

use crate::comparison::{Comparison, Trial};
use crate::excerpt::{Excerpt, end_of_log};
use crate::guest::{ComparedGuest, run_jobs};
use crate::judgement::Mismatch;
use crate::result::{Aspect, GuestResult, SideResult};
use crate::shrink::{BatchTest, shrink};

const SHOWN_FILES_MAX: usize = 3;

/// Longest input that is shrunk. It is in memory several times.
const SHRUNK_BYTES_MAX: u64 = 1 << 30;

/// A candidate may send a guest into an endless loop, so it gets little more gas than the input.
const CANDIDATE_GAS_FACTOR: u64 = 4;
const CANDIDATE_GAS_MIN: u64 = 100_000_000;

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
    fn with_contents(&self, job: EngineJob) -> SideResult {
        let job = EngineJob { observes: Some(Detail::Contents), ..job };
        run_jobs(self.verifier, &[job]).results.remove(0)
    }

    /// Runs a trial again on these sides. The first two are diffed.
    pub(crate) fn explain(&self, trial: Trial, sides: &[usize], why: String) -> Explanation {
        let input = &self.inputs[trial.input].file.source;
        let result = |side: &usize| match self.guest_of(*side) {
            Some(guest) => Some(self.with_contents(self.job(guest, trial))),
            None => self.expected_of(trial),
        };
        let results: Vec<_> = sides.iter().filter_map(result).collect();
        let mut explanation = Explanation {
            index: trial.input,
            input: input.display().to_string(),
            why,
            aspects: Vec::new(),
            sides: Vec::new(),
            diff: Vec::new(),
            shrunk: None,
        };
        let mut file = None;
        if let [Ok(old), Ok(new)] = &results[..] {
            explanation.aspects = old.differences(new, &self.aspects);
            explanation.diff = diff(old, new, &explanation.aspects);
            if explanation.aspects == [Aspect::Files] {
                file = old.differing_files(new).pop_first();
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
            explanation.sides.push(ExplainedSide { name, outcome, log, command });
        }
        explanation
    }

    /// Finds a short input with the same mismatch. `gas` is the most that a side has used.
    pub(crate) fn shrink(
        &self,
        trial: Trial,
        mismatch: &Mismatch,
        gas: u64,
        budget: Duration,
    ) -> anyhow::Result<ShrunkInput> {
        let [Some(old), Some(new)] = mismatch.sides.map(|side| self.guest_of(side)) else {
            bail!("an expected result is of one input only; name the guest that has computed it");
        };
        let input = &self.inputs[trial.input];
        let bytes = match &input.slice {
            SliceSource::File(path) => files::read_up_to(path, SHRUNK_BYTES_MAX)?,
            SliceSource::Bytes(bytes) => bytes.to_vec(),
        };
        let gas_max = gas.saturating_mul(CANDIDATE_GAS_FACTOR).max(CANDIDATE_GAS_MIN);
        let job = |guest: &ComparedGuest, bytes: &[u8]| {
            let mut job = guest.job(&input.file, SliceSource::Bytes(bytes.into()), trial.hidden);
            job.inputs.settings.limits.gas = guest.settings.limits.gas.min(gas_max);
            job
        };
        let is_same_kind = |pair: (&SideResult, &SideResult)| {
            let (Ok(old), Ok(new)) = pair else { return false };
            Mismatch::of(mismatch.sides, [old, new], &self.aspects).as_ref() == Some(mismatch)
        };
        let shrunk = shrink(bytes, budget, |candidates| {
            let [old, new] = [old, new].map(|guest| {
                let jobs: Vec<_> = candidates.iter().map(|bytes| job(guest, bytes)).collect();
                run_jobs(self.verifier, &jobs)
            });
            BatchTest {
                first_failing: old.results.iter().zip(&new.results).position(is_same_kind),
                candidate_time: old.run_time + new.run_time,
            }
        });
        let [old, new] = [old, new].map(|guest| self.with_contents(job(guest, &shrunk.bytes)).ok());
        let (old, new) = old.zip(new).context("a run on the shrunk input has failed")?;
        let is_stdin = input.file.source == Path::new("-");
        Ok(ShrunkInput {
            path: None,
            name: if is_stdin { "stdin".into() } else { input.result_name.clone() },
            bytes: shrunk.bytes,
            is_minimal: shrunk.is_minimal,
            diff: diff(&old, &new, &mismatch.aspects),
        })
    }
}

/// Returns a heading for each difference, with its excerpt indented below.
fn diff(old: &GuestResult, new: &GuestResult, differing: &[Aspect]) -> Vec<String> {
    let mut lines = Vec::new();
    if differing.contains(&Aspect::Output) {
        lines.extend(diff_of("the output", old.output.as_ref(), new.output.as_ref()));
    }
    if differing.contains(&Aspect::Files) {
        let paths = old.differing_files(new);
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
