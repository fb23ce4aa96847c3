//! The report of `node run` on each slice: its line, its log, and the place of its failure.

use std::collections::HashSet;
use std::path::Path;
use std::sync::Once;

use anyhow::Context as _;

use super::backtraces::{BacktracePrinter, needs_profile, note_no_backtrace};
use super::lines::{json_line, text_line};
use super::output;
use super::plan::RunPlan;
use crate::result_files::{ResultFiles, is_tree};
use crate::step::{self, JobStep};
use crate::{ExitStatus, print, print_error};
use compute_base::binary::Binary;
use compute_files::{BatchProgress, WorkBar};
use compute_remote::BatchReporter;
use compute_runner::batch::{BatchJob, BatchRequest, Failure, SliceReport};
use compute_runner::{RunAnswer, RunResult};

/// Reports each slice to the user.
pub struct RunReporter<'a> {
    plan: &'a RunPlan<'a>,
    result_files: Option<ResultFiles>,
    end: ExitStatus,
    /// Slices that have a proof.
    proven: usize,
    total: usize,
    bar: WorkBar,
    /// For each slice that is not reported yet, its copy if it came through a pipe.
    copies: std::vec::IntoIter<Option<Binary>>,
    /// The job for reruns. It may hold a large tree, so it is built again only after a failure.
    job: Option<BatchJob>,
    backtraces: Option<BacktracePrinter>,
}

impl<'a> RunReporter<'a> {
    pub fn new(
        plan: &'a RunPlan<'a>,
        result_files: Option<ResultFiles>,
        request: &BatchRequest,
    ) -> Self {
        let copies: Vec<_> = request.files.iter().map(|file| file.copy.clone()).collect();
        let total = request.files.len();
        Self {
            plan,
            result_files,
            end: ExitStatus::Done,
            proven: 0,
            total,
            bar: WorkBar::new(total, "slices"),
            copies: copies.into_iter(),
            job: reads_pipe(&plan.step).then(|| request.job.clone()),
            backtraces: None,
        }
    }

    fn print_backtrace(
        &mut self,
        name: &str,
        slice: &Path,
        result: &RunResult,
    ) -> anyhow::Result<()> {
        let scope = self.plan.args.backtrace_scope();
        if !scope.covers(result) {
            return Ok(());
        }
        let job = match &mut self.job {
            Some(job) => job,
            none => none.insert(self.plan.job(&self.plan.step)?),
        };
        let backtraces = match &mut self.backtraces {
            Some(backtraces) => backtraces,
            none => none.insert(BacktracePrinter::new(scope, self.plan.session)?),
        };
        self.bar.suspend(|| backtraces.print(name, slice, job, result));
        Ok(())
    }

    /// Prints the log of a run, and its output in place of its line.
    fn print_output(&self, file: &Path, answer: &RunAnswer) -> anyhow::Result<ExitStatus> {
        let mut bytes = answer.result.output.as_deref().context("the node sent no output")?;
        let mut logged: &[u8] = &[];
        if is_tree(&answer.result) && !self.plan.args.asks_for_tree() {
            bytes = output::printed_in(file, bytes)?;
            logged = bytes;
        }
        print_log_without(&file.to_string_lossy(), answer, logged);
        self.plan.printer.write(file, bytes)
    }

    fn preview(&self, file: &Path, answer: &RunAnswer) {
        let printer = &self.plan.printer;
        match &self.result_files {
            _ if self.total > 1 => {}
            Some(results) => printer.preview_written(&results.layout(file).output()),
            None => printer.preview(&answer.result),
        }
    }
}

impl BatchReporter for RunReporter<'_> {
    fn cancelled(&mut self, file: &Path, log: &str) {
        if !self.plan.args.batch.json {
            self.bar.suspend(|| print_timeout_log(&file.to_string_lossy(), log));
        }
    }

    fn interrupted(&mut self) {
        self.bar.clear();
        let Self { proven, total, .. } = self;
        print_error(
            "interrupted",
            &format_args!("{proven} of {total} slices are done, and their proofs are stored"),
        );
    }

    fn end(&mut self) -> ExitStatus {
        self.bar.clear();
        self.end
    }

    fn progress(&mut self, progress: BatchProgress) {
        self.bar.show(progress);
    }

    fn report(&mut self, file: &Path, report: SliceReport) -> anyhow::Result<()> {
        let name = file.to_string_lossy();
        let copy = self.copies.next().flatten().map(Binary::into_path);
        let result = report.result.and_then(|answer| {
            let written = match &self.result_files {
                Some(to) => to.write(file, &answer, report.certificate.as_deref()),
                None => Ok(()),
            };
            let failed = |error| Failure::new("proof_not_written", &format_args!("{error:#}"));
            written.map(|()| answer).map_err(failed)
        });
        let (end, message) = match &result {
            Err(failure) => (ExitStatus::Error, Some(("error", failure.message.clone()))),
            Ok(answer) if answer.result.outcome.is_done() => (ExitStatus::Done, None),
            Ok(answer) => {
                let why = format!("`{}`: {}", file.display(), answer.result.outcome);
                (ExitStatus::No, Some(("failed", why)))
            }
        };
        self.end = self.end.max(end);
        self.proven += usize::from(result.is_ok());
        self.bar.finish_one();
        let line = if self.plan.args.batch.json {
            json_line(file, &result)
        } else {
            text_line(file, &result)
        };
        let print_message = || message.iter().for_each(|(kind, text)| print_error(kind, text));
        let shown = self.bar.suspend(|| match &result {
            Ok(answer) if self.plan.printer.is_for_stdout() => {
                let shown = self.print_output(file, answer);
                print_message();
                shown
            }
            Ok(answer) if !self.plan.args.batch.json => {
                print_log(&name, answer);
                print_message();
                print(&line)?;
                self.preview(file, answer);
                Ok(end)
            }
            _ => {
                if let Err(failure) = &result
                    && !self.plan.args.batch.json
                {
                    print_timeout_log(&name, &failure.timeout_log);
                }
                print_message();
                print(&line).map(|()| end)
            }
        });
        self.end = self.end.max(shown?);
        let slice = copy.as_deref().unwrap_or(file);
        if let Ok(answer) = &result
            && let Err(why) = self.print_backtrace(&name, slice, &answer.result)
        {
            self.bar.suspend(|| note_no_backtrace(&name, &why));
        }
        Ok(())
    }
}

pub fn print_log(name: &str, answer: &RunAnswer) {
    print_log_without(name, answer, &[]);
}

/// Omits the lines of `printed`, because a runtime copies standard output to the log.
fn print_log_without(name: &str, answer: &RunAnswer, printed: &[u8]) {
    let log = String::from_utf8_lossy(&answer.result.log);
    let mut wanted: HashSet<&str> = log.lines().collect();
    for line in String::from_utf8_lossy(printed).lines() {
        wanted.remove(line);
    }
    for line in log.lines().filter(|line| wanted.contains(line)) {
        print_log_line(name, line);
    }
    if needs_profile(&answer.result) {
        static NOTED: Once = Once::new();
        let note = "`node module profile MODULE FILE` shows which functions use the gas";
        NOTED.call_once(|| print_error("note", &note));
    }
    step::remedy_for(&answer.result).iter().for_each(|remedy| print_error("note", remedy));
}

pub fn print_timeout_log(name: &str, log: &str) {
    for line in log.lines() {
        print_log_line(name, line);
    }
}

fn print_log_line(name: &str, line: &str) {
    print_error("log", &format_args!("`{name}`: {line}"));
}

/// Returns whether the module or an asset can be read only once.
fn reads_pipe(step: &JobStep) -> bool {
    let assets = step.inputs.assets().map(|(_, path)| path);
    let is_pipe = |path: &Path| path.metadata().is_ok_and(|it| !it.is_file() && !it.is_dir());
    assets.chain(step.module.as_ref().map(Path::new)).any(|path| path == "-" || is_pipe(path))
}
