//! Outputs of guests in a pipe or on a terminal. A pipe gets the exact bytes, and a terminal only
//! text that cannot control it.

use std::fs::File;
use std::io::{self, BufRead, BufReader, IsTerminal as _, Read as _, Write as _};
use std::path::Path;
use std::sync::Once;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::Context as _;
use indicatif::HumanBytes;

use crate::result_files::is_tree;
use crate::{ExitStatus, print, print_error, printable};
use compute_runner::RunResult;
use compute_sandbox::{ArchiveContent, read_archive};

/// Limits of an output that is shown unasked: about one screen.
pub const PREVIEW_BYTES_MAX: u64 = 4 << 10;
const PREVIEW_LINES_MAX: usize = 40;

/// Longest text for a terminal, which is checked in memory: the default limit of an output.
const TERMINAL_BYTES_MAX: u64 = 64 << 20;

/// The file in the output of a runtime's script that has its standard output.
const PRINTED: &str = "stdout.txt";

/// The way in which a command shows outputs.
pub enum OutputPrinter {
    Hidden,
    /// A short text follows its line, on standard error.
    Preview,
    /// The outputs replace the lines.
    Stdout {
        /// Whether the last byte so far is not a line break.
        is_in_line: AtomicBool,
    },
}

impl OutputPrinter {
    pub const fn is_for_stdout(&self) -> bool {
        matches!(self, Self::Stdout { .. })
    }

    /// Shows the output of a split job, which is at `path`, or else prints its `line`.
    pub fn show_written(
        &self,
        slice: &Path,
        path: &Path,
        line: &[u8],
    ) -> anyhow::Result<ExitStatus> {
        if !self.is_for_stdout() {
            print(line)?;
            self.preview_written(path);
            return Ok(ExitStatus::Done);
        }
        let mut path = path.to_owned();
        if path.is_dir() {
            let names = path.read_dir()?.map(|it| Ok(it?.file_name().display().to_string()));
            warn_of_files(slice, names.collect::<io::Result<_>>()?);
            path.push(PRINTED);
        }
        match File::open(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(ExitStatus::Done),
            file => self.write(slice, BufReader::new(file?)),
        }
    }

    /// Writes an output to standard output, if the command does that.
    pub fn write(&self, slice: &Path, mut output: impl BufRead) -> anyhow::Result<ExitStatus> {
        static JOINED: Once = Once::new();
        let Self::Stdout { is_in_line } = self else { return Ok(ExitStatus::Done) };
        if io::stdout().is_terminal() {
            return write_to_terminal(slice, output);
        }
        if is_in_line.load(Ordering::Relaxed) && !output.fill_buf()?.is_empty() {
            let warning = format!(
                "the output of `{}` continues the previous one, which ends without a line break; \
                to keep outputs apart, use --out DIR",
                slice.display()
            );
            JOINED.call_once(|| print_error("warning", &warning));
        }
        while let piece @ [.., last] = output.fill_buf()? {
            print(piece)?;
            is_in_line.store(*last != b'\n', Ordering::Relaxed);
            let bytes = piece.len();
            output.consume(bytes);
        }
        Ok(ExitStatus::Done)
    }

    /// Previews an output that is written nowhere, or says how to get it.
    pub fn preview(&self, result: &RunResult) {
        let bytes = result.proof.output().bytes;
        if !matches!(self, Self::Preview) || bytes == 0 {
            return;
        }
        if is_tree(result) {
            print_error("note", &"the output is a directory; `--out DIR` saves it");
        } else {
            let remedy = "`--out -` prints it, and `--out DIR` saves it";
            let note = format!("the output has {}; {remedy}", HumanBytes(bytes));
            show_or_note(result.output.as_deref(), &note);
        }
    }

    /// Previews the output at `path`, if there is one, or says where it is.
    pub fn preview_written(&self, path: &Path) {
        if let (Self::Preview, Ok(metadata)) = (self, path.metadata()) {
            let is_short = metadata.is_file() && metadata.len() <= PREVIEW_BYTES_MAX;
            let output = is_short.then(|| std::fs::read(path).ok()).flatten();
            show_or_note(output.as_deref(), &format!("the output is in `{}`", path.display()));
        }
    }
}

/// Returns the standard output in the `archive` of a runtime's script, and warns of other files.
pub fn printed_in<'a>(slice: &Path, archive: &'a [u8]) -> anyhow::Result<&'a [u8]> {
    let mut printed = 0..0;
    let mut names = Vec::new();
    read_archive(archive, |entry| {
        match entry.content {
            ArchiveContent::Directory => {}
            ArchiveContent::File(range) if entry.path == PRINTED.as_bytes() => printed = range,
            _ => names.push(String::from_utf8_lossy(&entry.path).into_owned()),
        }
        anyhow::Ok(())
    })?;
    warn_of_files(slice, names);
    archive.get(printed).context("the archive of the output is incomplete")
}

fn warn_of_files(slice: &Path, mut names: Vec<String>) {
    names.retain(|name| name != PRINTED);
    names.sort();
    if !names.is_empty() {
        let warning = format!(
            "`{}`: `--out -` omits the files that the script wrote: {}; --out DIR saves them",
            slice.display(),
            crate::report::list(&names)
        );
        print_error("warning", &warning);
    }
}

fn write_to_terminal(slice: &Path, output: impl BufRead) -> anyhow::Result<ExitStatus> {
    let mut bytes = Vec::new();
    output.take(TERMINAL_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if bytes.is_empty() {
        print_error("note", &format_args!("the output of `{}` is empty", slice.display()));
    }
    let Some(text) = terminal_text(&bytes, TERMINAL_BYTES_MAX) else {
        let error = format!(
            "cannot show the output of `{}`: a terminal gets only UTF-8 text of up to {}; redirect \
            standard output, or use --out DIR",
            slice.display(),
            HumanBytes(TERMINAL_BYTES_MAX)
        );
        print_error("error", &error);
        return Ok(ExitStatus::Error);
    };
    print(text.as_bytes()).map(|()| ExitStatus::Done)
}

fn show_or_note(output: Option<&[u8]>, note: &str) {
    let text = output.and_then(|output| terminal_text(output, PREVIEW_BYTES_MAX));
    match text.filter(|text| text.lines().count() <= PREVIEW_LINES_MAX) {
        Some(text) => drop(io::stderr().write_all(text.as_bytes())),
        None => print_error("note", &note),
    }
}

/// Returns whole lines in which all control characters but tabs are escaped; `None` for an output
/// that is too long, or no text.
fn terminal_text(output: &[u8], bytes_max: u64) -> Option<String> {
    if output.len() as u64 > bytes_max || output.contains(&0) {
        return None;
    }
    let line = |line: &str| line.split('\t').map(printable).collect::<Vec<_>>().join("\t") + "\n";
    Some(str::from_utf8(output).ok()?.lines().map(line).collect())
}
