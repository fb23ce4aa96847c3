//! Progress and summary of a command that makes new files from many others.

use std::fmt::Display;
use std::time::Duration;

use compute_interface::terminal::{ExitStatus, print, print_error};
use indicatif::HumanBytes;

use super::progress::{BatchProgress, WorkBar};

/// The result for one file.
pub enum FileEnd {
    Done,
    /// An earlier command has made the same.
    WasThere,
    Failed(ExitStatus),
}

pub struct FilesSummary {
    /// The files, such as `images`.
    noun: &'static str,
    /// The verb for a success, such as `converted`.
    verb: &'static str,
    total: usize,
    done: u64,
    were_there: u64,
    failed: u64,
    bytes_read: u64,
    bytes_written: u64,
    end: ExitStatus,
    bar: WorkBar,
}

impl FilesSummary {
    pub fn new(total: usize, noun: &'static str, verb: &'static str) -> Self {
        Self {
            noun,
            verb,
            total,
            done: 0,
            were_there: 0,
            failed: 0,
            bytes_read: 0,
            bytes_written: 0,
            end: ExitStatus::Done,
            bar: WorkBar::new(total, noun),
        }
    }

    /// Counts a file, and the bytes that were read and written for it.
    pub fn count(&mut self, end: &FileEnd, bytes_read: u64, bytes_written: u64) {
        match end {
            FileEnd::Done => self.done += 1,
            FileEnd::WasThere => self.were_there += 1,
            FileEnd::Failed(end) => {
                self.failed += 1;
                self.end = self.end.max(*end);
            }
        }
        self.bytes_read += bytes_read;
        self.bytes_written += bytes_written;
        self.bar.finish_one();
    }

    /// Prints the message of a failure, and a line about a file.
    pub fn print(&self, failure: Option<&str>, line: &str) -> anyhow::Result<()> {
        self.bar.suspend(|| {
            if let Some(message) = failure {
                print_error("error", &message);
            }
            print(line.as_bytes())
        })
    }

    /// Prints a part of a line, and clears the bar for it.
    pub fn say(&self, text: &str) -> anyhow::Result<()> {
        self.bar.clear();
        print(text.as_bytes())
    }

    pub fn note(&self, note: &impl Display) {
        self.bar.suspend(|| print_error("note", note));
    }

    pub fn progress(&mut self, progress: BatchProgress) {
        self.bar.show(progress);
    }

    pub fn interrupted(&self) {
        self.bar.clear();
        let (done, total, noun) = (self.bar.finished(), self.total, self.noun);
        let message =
            format_args!("{done} of {total} {noun} are done; repeat the command to resume");
        print_error("interrupted", &message);
    }

    /// Prints the summary of several files, and returns the command's status.
    pub fn end(&self) -> ExitStatus {
        self.bar.clear();
        let Self { done, were_there, failed, verb, .. } = self;
        // Milliseconds would only be noise.
        let time = humantime::format_duration(Duration::from_millis(
            self.bar.began().elapsed().as_millis() as u64 / 100 * 100,
        ));
        if self.total > 1 {
            let mut parts = vec![format!("{done} {verb}")];
            parts.extend((*were_there > 0).then(|| format!("{were_there} were there already")));
            parts.extend((*failed > 0).then(|| format!("{failed} failed")));
            let (read, written) = (HumanBytes(self.bytes_read), HumanBytes(self.bytes_written));
            let parts = parts.join(", ");
            print_error("done", &format_args!("{parts}; {read} -> {written}, in {time}"));
        }
        self.end
    }
}
