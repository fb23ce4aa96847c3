//! `SplitOrder`: the split job of a client. It runs in the same way for a request and for a task.

use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::cut::{CutInputs, SplitInput};
use crate::driver::PartEvent;
use crate::gzip::{GzipContent, gunzip};
use crate::job::{PartSteps, SplitJob, SplitResult};
use crate::part_files::PartFiles;
use crate::proof::LENGTHS_ASSET;
use crate::records::RuleChoice;
use crate::sample::NO_SAMPLE;
use crate::tasks::NOTES_BYTES_MAX;
use crate::warnings::{HeaderEvidence, output_warnings};
use compute_base::blocking::blocking;
use compute_base::digest::Digest;
use compute_interface::problem::HttpProblem;
use compute_jobs::job::{Asset, JobSpec, Reuse, RunOptions, RunRequest, RunSettings, Slice};
use compute_runner::{
    JobBacklog, RunAnswer, RunError, RunProgress, RunResult, WantedParts, WorkloadRunner,
};
use compute_sandbox::JobInput;

/// Name of the body of a request in messages.
const INPUT_NAME: &str = "the input";

pub struct SplitOrder {
    pub cut: CutChoice,
    pub map: JobSpec,
    /// Only its module, its arguments and its limits count. All else is that of `map`.
    pub reduce: Option<JobSpec>,
    pub options: RunOptions,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct CutChoice {
    pub part_bytes: u64,
    pub rule: RuleChoice,
}

/// An input with its parts.
pub struct CutUpload {
    cut: Arc<CutInputs>,
    /// The content of a compressed input.
    _content: Option<GzipContent>,
    summary: Option<String>,
    warnings: Vec<String>,
}

/// The resources of a running job.
pub struct SplitPlace<'a> {
    pub runner: &'a WorkloadRunner,
    pub files: PartFiles,
    pub parts_ahead: usize,
    /// Most bytes of the outputs of all parts.
    pub bytes_max: u64,
    pub report: &'a (dyn Fn(PartEvent) + Sync),
    /// Ends the job before its next step, if its files have too many bytes.
    pub check_bytes: &'a (dyn Fn(u64) -> Result<(), SplitError> + Sync),
}

pub struct FinishedSplit {
    pub result: SplitResult,
    /// Reasons why the result may differ from that of one run.
    pub warnings: Vec<String>,
    /// Notes on the cut, and the first lines that the steps have logged.
    pub log: Vec<String>,
}

/// A failure that the client has caused.
#[derive(Debug, thiserror::Error)]
pub enum SplitError {
    #[error("{}", .0.detail())]
    Refused(HttpProblem),
    /// `lines` is empty, or has the lines of the input in parentheses.
    #[error("{step}: {}{lines}", result.reason())]
    Guest { step: String, lines: String, result: Arc<RunResult> },
}

impl CutChoice {
    /// Cuts `source`. If that is compressed, up to `bytes_max` of content go to `directory`, and
    /// `check_bytes` sees them grow.
    pub fn apply(
        self,
        source: &Path,
        directory: &Path,
        bytes_max: u64,
        mut check_bytes: impl FnMut(u64) -> Result<(), SplitError>,
    ) -> anyhow::Result<CutUpload> {
        let mut cut = || {
            let content = gunzip(source, directory, |bytes| {
                check_content(bytes, bytes_max)?;
                Ok(check_bytes(bytes)?)
            })?;
            let path = content.as_ref().map_or(source, |it| it.file.path()).to_owned();
            let rule = Some(self.rule.by_content(INPUT_NAME, &path)?);
            let input = SplitInput { name: INPUT_NAME.to_owned(), path, guest_name: None, rule };
            let cut = CutInputs::of(vec![input], self.part_bytes)?;
            let summary = cut.summary(0)?;
            let mut warnings = cut.check(self.rule, HeaderEvidence::None)?;
            warnings.extend(content.as_ref().and_then(|it| it.warning(INPUT_NAME)));
            anyhow::Ok(CutUpload { cut: cut.into(), _content: content, summary, warnings })
        };
        cut().map_err(|error| {
            let of_bytes =
                [ErrorKind::InvalidInput, ErrorKind::InvalidData, ErrorKind::UnexpectedEof];
            let of_disk =
                error.downcast_ref().filter(|it: &&io::Error| !of_bytes.contains(&it.kind()));
            match of_disk.is_some() || error.is::<SplitError>() {
                true => error,
                false => SplitError::Refused(HttpProblem::malformed(format!("{error:#}"))).into(),
            }
        })
    }
}

fn check_content(bytes: u64, bytes_max: u64) -> Result<(), SplitError> {
    if bytes <= bytes_max {
        return Ok(());
    }
    let detail = format!(
        "the compressed input contains more than the {bytes_max} bytes that \
        `serve.slice_bytes_max` in config.toml allows; send it uncompressed, as a task"
    );
    Err(SplitError::Refused(HttpProblem::new(413, "too_large", detail)))
}

impl SplitOrder {
    pub fn steps(&self) -> impl Iterator<Item = &JobSpec> {
        [&self.map].into_iter().chain(&self.reduce)
    }

    /// Runs all steps. An error is a [`SplitError`], a [`RunError`], a result above its limit, or
    /// one of the disk.
    pub async fn run(
        &self,
        input: CutUpload,
        place: SplitPlace<'_>,
    ) -> anyhow::Result<FinishedSplit> {
        let CutUpload { cut, _content, summary, mut warnings } = input;
        let files = place.files.clone();
        let job = SplitJob { cut, files, parts_ahead: place.parts_ahead, former: None };
        let steps = OrderSteps { order: self, place, log: Mutex::default() };
        let ran = job.run(&steps).await;
        let texts = self.steps().map(|step| step.settings.args.to_vec()).collect();
        let mut log = Vec::from_iter(summary);
        log.extend(notes_of_request(job.cut.parts.len() as u64));
        log.extend(steps.log.lock().lines().map(str::to_owned));
        let finish = move || {
            let mut result = ran.map_err(|error| with_lines(error, &job.cut))?;
            result.proof.texts = texts;
            warnings.extend(output_warnings(&result.proof, &result.joined)?);
            Ok(FinishedSplit { result, warnings, log })
        };
        blocking(finish).await?
    }
}

/// Returns the notes of a client's job with this number of parts.
pub fn notes_of_request(parts: u64) -> Vec<String> {
    let why = "a request runs none; try a small input with `node run --split`";
    Vec::from_iter((parts > 1).then(|| format!("{NO_SAMPLE}: {why}")))
}

/// Adds its lines to the failure of a part. Reads the input.
fn with_lines(mut error: anyhow::Error, cut: &CutInputs) -> anyhow::Error {
    if let Some(SplitError::Guest { step, lines, .. }) = error.downcast_mut() {
        let index = (0..cut.parts.len()).find(|index| cut.name_of(*index) == *step);
        lines.extend(index.and_then(|index| cut.lines_of(index)).map(|it| format!(" ({it})")));
    }
    error
}

struct OrderSteps<'a> {
    order: &'a SplitOrder,
    place: SplitPlace<'a>,
    log: Mutex<String>,
}

impl OrderSteps<'_> {
    async fn run(
        &self,
        step: &str,
        job: JobSpec,
        slice: &Path,
        known: Option<Digest>,
    ) -> anyhow::Result<RunAnswer> {
        (self.place.check_bytes)(self.place.files.bytes())?;
        let slice = Slice::from_file(slice, u64::MAX).map_err(RunError::from)?;
        let mut options = self.order.options.clone();
        if known.is_some() {
            // An earlier attempt of this task has run the part.
            options.reuse = Reuse::Allowed;
        }
        let request = RunRequest { job, slice, options };
        let progress = RunProgress::default();
        let answer =
            self.place.runner.run_for(request, &WantedParts::OUTPUT, known, &progress).await?;
        if !answer.result.outcome.is_done() {
            let step = step.to_owned();
            anyhow::bail!(SplitError::Guest { step, lines: String::new(), result: answer.result });
        }
        let mut log = self.log.lock();
        for line in String::from_utf8_lossy(&answer.result.log).lines() {
            if log.len() <= NOTES_BYTES_MAX {
                *log += &format!("{step}: {line}\n");
            }
        }
        Ok(answer)
    }
}

impl PartSteps for OrderSteps<'_> {
    fn backlog(&self) -> JobBacklog {
        self.place.runner.backlog()
    }

    async fn map(
        &self,
        _input: &SplitInput,
        name: &str,
        slice: &Path,
        known: Option<Digest>,
    ) -> anyhow::Result<RunAnswer> {
        self.run(name, self.order.map.clone(), slice, known).await
    }

    async fn reduce(&self, slice: &Path, lengths: Vec<u8>) -> anyhow::Result<Option<RunAnswer>> {
        let Some(JobSpec { workload, settings: own }) = self.order.reduce.clone() else {
            return Ok(None);
        };
        let mut settings =
            RunSettings { args: own.args, limits: own.limits, ..self.order.map.settings.clone() };
        // Only the map step has the alias of its input.
        if let JobInput::File { has_alias, .. } = &mut Arc::make_mut(&mut settings.world).input {
            *has_alias = false;
        }
        settings.assets.push(Asset::new(lengths).named(LENGTHS_ASSET));
        self.run("the reduce step", JobSpec { workload, settings }, slice, None).await.map(Some)
    }

    fn report(&self, event: PartEvent) {
        (self.place.report)(event);
    }

    fn output_bytes_max(&self) -> u64 {
        self.place.bytes_max
    }
}
