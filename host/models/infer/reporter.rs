//! Reports of the outputs of a model: on the screen, or in files.

use std::collections::HashSet;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use indicatif::HumanBytes;
use serde_json::json;

use super::output::{self, ModelOutput};
use super::terminal_stream::TerminalStream;
use super::{InferArgs, NOTES_MAX};
use crate::model::Model;
use crate::notes;
use compute_base::digest::Digest;
use compute_files::result_names::ResultPlaces;
use compute_files::{BatchProgress, FileEnd, FilesSummary, NewFiles};
use compute_interface::terminal::{ExitStatus, print};
use compute_layout::ResultLayout;
use compute_remote::BatchReporter;
use compute_runner::batch::SliceReport;
use compute_runner::{CacheSource, RunAnswer};

/// Prints the outputs, or writes them.
pub struct InferReporter<'a> {
    args: &'a InferArgs,
    places: Option<ResultPlaces>,
    new_files: NewFiles,
    has_tokenizer: bool,
    /// Extension of the outputs, if their magic bytes do not tell.
    extension: Option<&'static str>,
    /// Whether there is only one input, whose output needs no name.
    is_only: bool,
    /// Streams the text of the only output, if standard output is a terminal.
    pub stream: Option<TerminalStream>,
    /// Notes that are on the screen. Many outputs have the same.
    noted: HashSet<String>,
    summary: FilesSummary,
}

impl<'a> InferReporter<'a> {
    pub fn new(
        args: &'a InferArgs,
        total: usize,
        places: Option<ResultPlaces>,
        new_files: NewFiles,
        model: &Model,
    ) -> Self {
        let summary = FilesSummary::new(total, "inputs", "processed");
        let has_tokenizer = model.has_tokenizer();
        let extension = model.kind.map(|_| output::extension_of_format(&args.arguments()));
        let (noted, is_only) = (HashSet::new(), total == 1);
        let shows_text = is_only && args.out.is_none() && !args.batch.json && !args.describe;
        let shows_text = shows_text && !args.is_subtitles() && !args.is_plain_text();
        let stream = if shows_text { TerminalStream::of(model.kind) } else { None };
        Self { args, places, new_files, has_tokenizer, extension, is_only, stream, noted, summary }
    }

    /// Returns what helps against a failure, if the file is a text for a model without tokenizer.
    fn remedy(&self, file: &Path) -> &'static str {
        let is_text =
            file.extension().is_some_and(|extension| extension == "txt" || extension == "md");
        match is_text && !self.has_tokenizer {
            true => {
                "; a text needs the model's tokenizer.json: name a folder with it, or use --tokenizer"
            }
            false => "",
        }
    }

    /// Refuses a command whose outputs would all replace its inputs, or would replace the result of
    /// another file, before any job runs.
    pub fn check_places(&self, files: &[PathBuf]) -> anyhow::Result<()> {
        let (Some(out), Some(places)) = (&self.args.out, &self.places) else { return Ok(()) };
        let replaces_input = |file: &PathBuf| {
            let path = self.extension_for(file).map(|it| output::path(places.stem(file), it));
            path.is_some_and(|path| self.new_files.uses(&path))
        };
        ensure!(
            files.is_empty() || !files.iter().all(replaces_input),
            "the outputs would replace the inputs in `{}`; choose another directory with --out",
            out.display()
        );
        for file in files {
            let known = self.extension_for(file);
            let extensions = known.map_or_else(|| output::ONNX_EXTENSIONS.to_vec(), |it| vec![it]);
            for extension in extensions {
                let path = output::path(places.stem(file), extension);
                self.new_files.origin([file.as_path()]).check(&path)?;
            }
        }
        Ok(())
    }

    /// Returns the extension of a file's output, unless only its magic bytes tell.
    fn extension_for(&self, file: &Path) -> Option<&'static str> {
        match self.extension? {
            "txt" if self.args.is_table() => Some(output::extension_of_table(file)),
            extension => Some(extension),
        }
    }

    /// Returns path and digest of an output that is there already.
    pub fn existing(&self, file: &Path) -> Option<(PathBuf, Digest)> {
        let places = self.places.as_ref().filter(|_| !self.args.batch.no_cache)?;
        let paths = output::paths(places.stem(file)).into_iter();
        let mut there = paths.filter(|path| !self.new_files.uses(path));
        there.find_map(|path| Some((path.clone(), Digest::of(&std::fs::read(path).ok()?))))
    }

    /// Writes an output, and returns its path, its length, and whether it was there.
    fn write(
        &self,
        stem: &Path,
        file: &Path,
        run: &RunAnswer,
    ) -> anyhow::Result<(PathBuf, u64, bool)> {
        let claimed = run.result.proof.output();
        let there = self.existing(file).filter(|(_, digest)| *digest == claimed.blake3);
        let was_there = there.is_some();
        let (origin, input) = (self.new_files.origin([file]), run.result.proof.job().input.blake3);
        let path = match (there, &run.result.output) {
            (Some((path, _)), _) => {
                let _claim = origin.claim(&path, &claimed.blake3, input)?;
                path
            }
            (None, output) => {
                let output = output.as_ref().context("the node returned no output")?;
                let extension =
                    self.extension_for(file).unwrap_or_else(|| output::extension(output));
                let path = output::path(stem, extension);
                let _claim = origin.claim(&path, &claimed.blake3, input)?;
                self.new_files.write(&path, output)?;
                path
            }
        };
        if self.args.proof {
            let (proof, _narrowed) = (ResultLayout::named(&path).proof(), origin.narrow(&path));
            self.new_files.write(&proof, &run.result.proof.to_bytes())?;
        }
        Ok((path, claimed.bytes, was_there))
    }

    /// Returns the line about an output, the bytes that were written, and whether that was done
    /// earlier.
    fn processed(&self, file: &Path, run: &RunAnswer) -> anyhow::Result<(String, u64, bool)> {
        let mut object = json!({
            "file": file.to_string_lossy(),
            "slice_id": run.result.proof.slice_id().as_str(),
            "was_known": run.source != CacheSource::Run,
        });
        let (line, bytes, was_there) = match &self.places {
            Some(places) => {
                let (path, bytes, was_there) = self.write(places.stem(file), file, run)?;
                object["answer"] = json!({ "file": path.to_string_lossy(), "bytes": bytes });
                let note = if was_there { ", there already" } else { "" };
                let (file, path) = (file.display(), path.display());
                (format!("{file} -> {path} ({}{note})\n", HumanBytes(bytes)), bytes, was_there)
            }
            None if self.args.is_table() || output::is_subtitles(&self.args.arguments()) => {
                let output = run.result.output.as_ref().context("the node returned no output")?;
                let text = String::from_utf8_lossy(output).into_owned();
                let kind = if self.args.is_table() { "table" } else { "subtitles" };
                object["answer"] = json!({ kind: text });
                (text, output.len() as u64, false)
            }
            None => {
                let output = run.result.output.as_ref().context("the node returned no output")?;
                let parsed = match self.args.is_plain_text() {
                    true => ModelOutput::of_text(output),
                    false => ModelOutput::parse(output)?,
                };
                object["answer"] = parsed.json();
                let text = match parsed.as_text().filter(|_| self.is_only) {
                    Some(text) => match &self.stream {
                        Some(stream) => stream.rest(text.trim_end()),
                        None => format!("{}\n", text.trim_end()),
                    },
                    None => parsed.text(file),
                };
                (text, output.len() as u64, false)
            }
        };
        let notes = notes::in_log(&run.result.log);
        if !notes.is_empty() {
            object["notes"] = json!(notes);
        }
        let line = if self.args.batch.json { format!("{object}\n") } else { line };
        Ok((line, bytes, was_there))
    }

    fn has_failed_row(&self, file: &Path, run: &RunAnswer) -> anyhow::Result<bool> {
        let arguments = self.args.arguments();
        if !arguments.iter().any(|it| it == "lines" || it.starts_with("column=")) {
            return Ok(false);
        }
        if let Some(table) = &run.result.output {
            return Ok(output::has_failed_row(table));
        }
        // An output that was there already has not been sent.
        let (path, _) = self.existing(file).context("the node returned no output")?;
        Ok(output::has_failed_row(&std::fs::read(path)?))
    }

    /// Ends a line of streamed text that got no proof.
    fn end_line(&self) -> anyhow::Result<()> {
        let has_begun = self.stream.as_ref().is_some_and(TerminalStream::has_begun);
        if has_begun { print(b"\n") } else { Ok(()) }
    }

    /// Prints the model's notes about an output.
    fn note(&mut self, file: &Path, run: &RunAnswer) {
        for note in notes::in_log(&run.result.log) {
            if self.noted.len() < NOTES_MAX && self.noted.insert(note.clone()) {
                self.summary.note(&format_args!("`{}`: {note}", file.display()));
            }
        }
    }
}

impl BatchReporter for InferReporter<'_> {
    fn report(
        &mut self,
        file: &Path,
        SliceReport { result, .. }: SliceReport,
    ) -> anyhow::Result<()> {
        let name = if self.args.describe { &self.args.model } else { file }.display();
        let processed = match &result {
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
                .processed(file, run)
                .map_err(|error| (ExitStatus::Error, format!("`{name}`: {error:#}"))),
        };
        let (end, line, bytes) = match &processed {
            Ok((line, bytes, was_there)) => {
                let end = match &result {
                    Ok(run) if self.has_failed_row(file, run)? => FileEnd::Failed(ExitStatus::No),
                    _ if *was_there => FileEnd::WasThere,
                    _ => FileEnd::Done,
                };
                (end, line.clone(), *bytes)
            }
            Err((end, message)) => {
                let line = json!({ "file": file.to_string_lossy(), "error": message });
                let line = if self.args.batch.json { format!("{line}\n") } else { String::new() };
                (FileEnd::Failed(*end), line, 0)
            }
        };
        if let (Ok(run), Ok(_)) = (&result, &processed) {
            self.note(file, run);
        }
        if processed.is_err() {
            self.end_line()?;
        }
        self.summary.count(&end, file.metadata().map_or(0, |metadata| metadata.len()), bytes);
        self.summary.print(processed.as_ref().err().map(|(_, message)| message.as_str()), &line)
    }

    fn written(&mut self, output: &[u8]) -> anyhow::Result<()> {
        match self.stream.as_mut().map(|stream| stream.add(output)) {
            Some(text) if !text.is_empty() => self.summary.say(&text),
            _ => Ok(()),
        }
    }

    fn progress(&mut self, progress: BatchProgress) {
        // A bar must not interrupt a line of streamed text.
        if !self.stream.as_ref().is_some_and(TerminalStream::has_begun) {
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
