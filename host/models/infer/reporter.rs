//! Reports of the answers of a model: on the screen, or in files.

use std::collections::HashSet;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use indicatif::HumanBytes;
use serde_json::json;

use super::output::{self, ModelAnswer};
use super::terminal_stream::TerminalStream;
use super::{InferArgs, NOTES_MAX};
use crate::model::Model;
use compute_base::digest::Digest;
use compute_batch::BatchProgress;
use compute_batch::BatchReporter;
use compute_batch::NewFiles;
use compute_batch::files;
use compute_batch::{FileEnd, FilesSummary};
use compute_interface::terminal::{ExitStatus, print};
use compute_slices::batch::SliceReport;
use compute_slices::runner::{CacheSource, RunAnswer};

/// Prints the answers, or writes them.
pub struct InferReporter<'a> {
    args: &'a InferArgs,
    new_files: NewFiles,
    has_tokenizer: bool,
    /// Ending of the answers, if their own bytes do not tell.
    ending: Option<&'static str>,
    /// Whether there is only one question, whose answer needs no name.
    is_only: bool,
    /// Words of the only answer, if somebody reads along.
    pub live: Option<TerminalStream>,
    /// Notes that are on the screen. Many answers have the same.
    noted: HashSet<String>,
    summary: FilesSummary,
}

impl<'a> InferReporter<'a> {
    pub fn new(args: &'a InferArgs, total: usize, new_files: NewFiles, model: &Model) -> Self {
        let summary = FilesSummary::new(total, "questions", "answered");
        let has_tokenizer =
            model.kind.is_some() || model.assets.iter().any(|(name, _)| name == "tokenizer");
        let ending = model.kind.map(|_| output::ending_of_form(&args.statements()));
        let (noted, is_only) = (HashSet::new(), total == 1);
        let shows_words = is_only && args.out.is_none() && !args.batch.json && !args.describe;
        let live = if shows_words { TerminalStream::of(model.kind) } else { None };
        Self { args, new_files, has_tokenizer, ending, is_only, live, noted, summary }
    }

    /// Returns what helps against a failure, if the file is a text for a model without tokenizer.
    fn remedy(&self, file: &Path) -> &'static str {
        let is_text = file.extension().is_some_and(|ending| ending == "txt" || ending == "md");
        match is_text && !self.has_tokenizer {
            true => "; for a text, name the model's folder, or its tokenizer.json with --tokenizer",
            false => "",
        }
    }

    /// Returns path and digest of an answer that is there already.
    pub fn existing(&self, file: &Path) -> Option<(PathBuf, Digest)> {
        let out = self.args.out.as_ref().filter(|_| !self.args.batch.no_cache)?;
        let paths = output::ENDINGS.iter().map(|ending| output::path(out, file, ending));
        let mut there = paths.filter(|path| !self.new_files.uses(path));
        there.find_map(|path| Some((path.clone(), Digest::of(&std::fs::read(path).ok()?))))
    }

    /// Writes an answer, and returns its path, its length, and whether it was there.
    fn write(
        &self,
        out: &Path,
        file: &Path,
        run: &RunAnswer,
    ) -> anyhow::Result<(PathBuf, u64, bool)> {
        let claimed = run.result.proof.output();
        let there = self.existing(file).filter(|(_, digest)| *digest == claimed.blake3);
        let was_there = there.is_some();
        let path = match (there, &run.result.output) {
            (Some((path, _)), _) => path,
            (None, output) => {
                let output = output.as_ref().context("the node returned no answer")?;
                let ending = match self.ending {
                    Some("txt") if self.args.is_table() => output::ending_of_table(file),
                    Some(ending) => ending,
                    None => output::ending(output),
                };
                let path = output::path(out, file, ending);
                self.new_files.write(&path, output)?;
                path
            }
        };
        if self.args.proof {
            let proof = files::path_beside(out, &path, ".proof");
            self.new_files.write(&proof, &run.result.proof.to_bytes())?;
        }
        Ok((path, claimed.bytes, was_there))
    }

    /// Returns the line about an answer, the bytes that were written, and whether that was done
    /// earlier.
    fn answered(&self, file: &Path, run: &RunAnswer) -> anyhow::Result<(String, u64, bool)> {
        let mut object = json!({
            "file": file.to_string_lossy(),
            "slice_id": run.result.proof.slice_id().as_str(),
            "was_known": run.source != CacheSource::Run,
        });
        let (line, bytes, was_there) = match &self.args.out {
            Some(out) => {
                let (path, bytes, was_there) = self.write(out, file, run)?;
                object["answer"] = json!({ "file": path.to_string_lossy(), "bytes": bytes });
                let note = if was_there { ", there already" } else { "" };
                let (file, path) = (file.display(), path.display());
                (format!("{file} -> {path} ({}{note})\n", HumanBytes(bytes)), bytes, was_there)
            }
            None if self.args.is_table() => {
                let output = run.result.output.as_ref().context("the node returned no answer")?;
                let table = String::from_utf8_lossy(output).into_owned();
                object["answer"] = json!({ "table": table });
                (table, output.len() as u64, false)
            }
            None => {
                let output = run.result.output.as_ref().context("the node returned no answer")?;
                let answer = ModelAnswer::parse(output)?;
                object["answer"] = answer.json();
                let text = match answer.words().filter(|_| self.is_only) {
                    Some(words) => match &self.live {
                        Some(live) => live.rest(words.trim_end()),
                        None => format!("{}\n", words.trim_end()),
                    },
                    None => answer.text(file),
                };
                (text, output.len() as u64, false)
            }
        };
        let notes = output::notes(&run.result.log);
        if !notes.is_empty() {
            object["notes"] = json!(notes);
        }
        let line = if self.args.batch.json { format!("{object}\n") } else { line };
        Ok((line, bytes, was_there))
    }

    /// Ends the line with words that got no proof.
    fn end_line(&self) -> anyhow::Result<()> {
        let has_begun = self.live.as_ref().is_some_and(TerminalStream::has_begun);
        if has_begun { print(b"\n") } else { Ok(()) }
    }

    /// Prints what the model says beside an answer.
    fn note(&mut self, file: &Path, run: &RunAnswer) {
        for note in output::notes(&run.result.log) {
            if self.noted.len() < NOTES_MAX && self.noted.insert(note.clone()) {
                self.summary.note(&format_args!("`{}`: {note}", file.display()));
            }
        }
    }
}

impl BatchReporter for InferReporter<'_> {
    fn report(&mut self, file: &Path, (result, _): SliceReport) -> anyhow::Result<()> {
        let name = if self.args.describe { &self.args.model } else { file }.display();
        let answered = match &result {
            Err(failure) => Err((ExitStatus::Error, failure.message.clone())),
            Ok(run) if !run.result.outcome.is_done() => {
                let reason = run.result.reason();
                Err((ExitStatus::No, format!("`{name}`: {reason}{}", self.remedy(file))))
            }
            Ok(run) if self.args.describe => {
                let description = run.result.output.as_deref().unwrap_or_default();
                return match self.args.batch.json {
                    true => print(description),
                    false => print(output::description(description)?.as_bytes()),
                };
            }
            Ok(run) => self
                .answered(file, run)
                .map_err(|error| (ExitStatus::Error, format!("`{name}`: {error:#}"))),
        };
        let (end, line, bytes) = match &answered {
            Ok((line, bytes, was_there)) => {
                let end = if *was_there { FileEnd::WasThere } else { FileEnd::Done };
                (end, line.clone(), *bytes)
            }
            Err((end, message)) => {
                let line = json!({ "file": file.to_string_lossy(), "error": message });
                let line = if self.args.batch.json { format!("{line}\n") } else { String::new() };
                (FileEnd::Failed(*end), line, 0)
            }
        };
        if let (Ok(run), Ok(_)) = (&result, &answered) {
            self.note(file, run);
        }
        if answered.is_err() {
            self.end_line()?;
        }
        self.summary.count(&end, file.metadata().map_or(0, |metadata| metadata.len()), bytes);
        self.summary.print(answered.as_ref().err().map(|(_, message)| message.as_str()), &line)
    }

    fn written(&mut self, output: &[u8]) -> anyhow::Result<()> {
        match self.live.as_mut().map(|live| live.add(output)) {
            Some(words) if !words.is_empty() => self.summary.say(&words),
            _ => Ok(()),
        }
    }

    fn progress(&mut self, progress: BatchProgress) {
        // A bar has no place in a line with words.
        if !self.live.as_ref().is_some_and(TerminalStream::has_begun) {
            self.summary.progress(progress);
        }
    }

    fn interrupted(&mut self) {
        // The terminal may have gone.
        let _ = self.end_line();
        self.summary.interrupted();
    }

    fn end(&mut self) -> ExitStatus {
        self.summary.end()
    }
}
