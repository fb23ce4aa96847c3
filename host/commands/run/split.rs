//! `node run --split` and `--reduce`: a job of many parts, with one proof.

mod steps;

use std::ffi::OsString;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, ensure};
use clap::Args;
use serde_json::json;

use self::steps::{CommandSteps, StepRequests};
use super::lines::hash_line;
use super::step::JobStep;
use super::{RunArgs, new_files, request};
use crate::waiting::while_showing;
use crate::{ExitStatus, guest, print, print_error};
use compute_agents::known::QUICKJS;
use compute_base::digest::Digest;
use compute_base::node_files::NodeFiles;
use compute_base::process::cores;
use compute_base::quantity::sizes;
use compute_batch::{BatchClient, NewFiles, Session, Spool, WorkSample, files, with_client};
use compute_interface::client::NodeClient;
use compute_sandbox::OutputSource;
use compute_slices::batch::{BatchRequest, Failure, GuestSource};
use compute_slices::job::built_in;
use compute_split::checks::digest_of_file;
use compute_split::{
    CutInputs, GuestFailure, PartFiles, RecordFormat, RecordRule, SplitInput, SplitJob, SplitResult,
};

const HEADING: &str = "Options of a job of many parts";

/// Bytes of a part for which it gets the gas and the time of one run. Python reads 40 MB of CSV.
const BYTES_PER_RUN: u64 = 8 << 20;

/// Most parts that run or wait, and most bytes of their slices: enough for a cluster.
const PARTS_AHEAD_MAX: u64 = 64;
const BYTES_AHEAD_MAX: u64 = 1 << 30;

#[derive(Args)]
pub struct SplitArgs {
    /// Cut each file at record ends into parts of at most this size, such as 64MiB, and run the
    /// guest on each part
    #[arg(help_heading = HEADING, long, value_name = "BYTES", requires = "out")]
    #[arg(conflicts_with = "id", value_parser = sizes(1..=i64::MAX as u64))]
    split: Option<u64>,
    /// How --split finds record ends [default: by the extension, or else lines]
    #[arg(help_heading = HEADING, long, value_name = "FORMAT", requires = "split")]
    records: Option<RecordFormat>,
    /// Lines at the start of a file that each part repeats; 0 for none [default: the header of CSV]
    #[arg(help_heading = HEADING, long, value_name = "N", requires = "split")]
    header_lines: Option<u16>,
    /// Run this module or script (.py, .js) on the outputs of all parts and files, in their order
    #[arg(help_heading = HEADING, long, value_name = "MODULE|SCRIPT", requires = "out")]
    #[arg(conflicts_with = "id")]
    reduce: Option<OsString>,
    /// A parameter for the reduce step; may be repeated
    #[arg(help_heading = HEADING, long = "reduce-arg", value_name = "TEXT", requires = "reduce")]
    #[arg(allow_hyphen_values = true)]
    reduce_args: Vec<OsString>,
}

impl SplitArgs {
    pub const fn is_given(&self) -> bool {
        self.split.is_some() || self.reduce.is_some()
    }
}

/// A job of the command, and the file after which its results are named.
struct NamedCut {
    name: PathBuf,
    cut: Arc<CutInputs>,
}

pub(super) fn run(
    args: &RunArgs,
    map: &JobStep,
    named: &[PathBuf],
    session: &Session,
) -> anyhow::Result<ExitStatus> {
    let out = args.out.as_deref().context("clap requires --out")?;
    ensure!(
        map.module.is_some() || args.workload.is_some(),
        "--split and --reduce need a guest: give --module, --python, --javascript or --workload"
    );
    let reduce = reduce_step(args, session)?;
    let has_runtime = [map].into_iter().chain(&reduce).any(|step| step.runtime.is_some());
    ensure!(args.runtime.is_none() || has_runtime, "--runtime needs a Python script");
    let requests = StepRequests {
        map: map_request(args, map, session)?,
        reduce: reduce.as_ref().map(|step| linked_request(args, step, session)).transpose()?,
    };
    let steps = || [map].into_iter().chain(&reduce);
    let mut texts: Vec<Vec<u8>> = steps().map(|step| step.inputs.joined()).collect();
    for script in steps().filter_map(|step| step.script.as_ref()).filter(|it| it.is_file()) {
        texts.push(files::read_asset("script", script)?);
    }
    let paths = files::expand_or_all(named, files::SLICES)?;
    let is_case_sensitive = files::make_output_directory(out)?;
    if reduce.is_none() {
        files::check_distinct(&paths, is_case_sensitive)?;
    }
    let mut spool = Spool::default();
    let jobs = while_showing("splitting", || cut(&args.split, named, &paths, out, &mut spool))?;
    let command = SplitCommand { args, out, texts, new_files: new_files(&paths, steps(), session) };

    let sample = async |client: BatchClient| {
        let mut sample = WorkSample { files: paths.len() as u64, ..WorkSample::default() };
        for job in &jobs {
            sample.parts.extend(requests.estimate(&client, &job.cut).await?);
        }
        Ok(sample)
    };
    let work = async |client: BatchClient| {
        let mut end = ExitStatus::Done;
        for job in &jobs {
            let ran = command.run(job, &CommandSteps::new(&client, &requests, &job.cut)).await;
            end = end.max(ran.or_else(|error| command.report_error(job, &error))?);
        }
        Ok(end)
    };
    Ok(with_client(session, &args.batch, sample, work)?.unwrap_or_else(|| {
        print_error("interrupted", &"finished parts are kept; repeat the command to resume");
        ExitStatus::Interrupted
    }))
}

/// Returns the reduce step. It has the assets, the world and the limits of the map step.
fn reduce_step(args: &RunArgs, session: &Session) -> anyhow::Result<Option<JobStep>> {
    let Some(program) = args.split.reduce.as_ref().map(Path::new) else { return Ok(None) };
    let inputs = args.inputs.with_args(args.split.reduce_args.clone());
    Ok(Some(match program.extension().and_then(|extension| extension.to_str()) {
        Some("py") => args.python_step(program, inputs, session)?,
        Some("js" | "mjs") => JobStep::of_script(QUICKJS, program, inputs),
        _ => JobStep::of_module(Some(program.into()), inputs),
    }))
}

fn linked_request(
    args: &RunArgs,
    step: &JobStep,
    session: &Session,
) -> anyhow::Result<BatchRequest> {
    let mut request = BatchRequest { with_compiling: false, ..request(args, step, session)? };
    ensure!(
        request.world.output != OutputSource::Tree,
        "the outputs of parts cannot be trees; use `--output-from file:NAME` or standard output"
    );
    guest::link(&mut request, session)?;
    Ok(request)
}

fn map_request(args: &RunArgs, step: &JobStep, session: &Session) -> anyhow::Result<BatchRequest> {
    let mut request = linked_request(args, step, session)?;
    if let Some(function) = &args.invoke {
        guest::check_invocable(&request, function, session)?;
    }
    // A remote allows no more than its own limit, and built-in workloads have enough.
    let has_own_limit = match &request.guest {
        GuestSource::Stored(digest) => built_in(digest).is_some(),
        guest => !matches!(guest, GuestSource::Module(_)),
    };
    if let (Some(bytes), None, false) = (args.split.split, &session.remote, has_own_limit) {
        let config = session.node.config()?;
        let scaled =
            |limit: u64| limit.saturating_mul(bytes.div_ceil(BYTES_PER_RUN)).min(i64::MAX as u64);
        request.limits.gas.get_or_insert(scaled(config.limits.gas));
        request.limits.timeout_ms.get_or_insert(scaled(config.timeout_ms));
    }
    Ok(request)
}

/// Cuts the files: into one job if their outputs are reduced, and otherwise into one for each.
fn cut(
    args: &SplitArgs,
    named: &[PathBuf],
    paths: &[PathBuf],
    out: &Path,
    spool: &mut Spool,
) -> anyhow::Result<Vec<NamedCut>> {
    let (nodes, results) = (NodeFiles::default(), out.canonicalize()?);
    for directory in named.iter().filter(|path| path.is_dir()) {
        ensure!(
            !results.starts_with(directory.canonicalize()?),
            "the results would become inputs in `{}`; choose another directory with --out",
            directory.display()
        );
    }
    let mut inputs = Vec::new();
    for path in paths {
        let name = path.display().to_string();
        let copy = spool.copy_of(path, u64::MAX)?;
        if copy.is_none() {
            nodes.check_path(path).with_context(|| format!("cannot open slice `{name}`"))?;
        }
        let format = args.records.unwrap_or_else(|| RecordFormat::of(path));
        let rule = args.split.map(|_| RecordRule { format, header_lines: args.header_lines });
        inputs.push(SplitInput { name, path: copy.unwrap_or_else(|| path.clone()), rule });
    }
    let job = |name, inputs| {
        Ok(NamedCut { name, cut: CutInputs::of(inputs, args.split.unwrap_or(0))?.into() })
    };
    match (&args.reduce, named) {
        (None, _) => {
            paths.iter().zip(inputs).map(|(path, it)| job(path.clone(), vec![it])).collect()
        }
        (_, [only]) if only.file_name().is_none() => Ok(vec![job(only.canonicalize()?, inputs)?]),
        (_, [only]) => Ok(vec![job(only.clone(), inputs)?]),
        (_, _) => Ok(vec![job("reduced".into(), inputs)?]),
    }
}

/// All that the jobs of a command share.
struct SplitCommand<'a> {
    args: &'a RunArgs,
    out: &'a Path,
    /// The arguments and the scripts, which the proof contains.
    texts: Vec<Vec<u8>>,
    new_files: NewFiles,
}

impl SplitCommand<'_> {
    async fn run(&self, job: &NamedCut, steps: &CommandSteps<'_>) -> anyhow::Result<ExitStatus> {
        let path = |suffix| files::path_beside(self.out, &job.name, suffix);
        let id = Digest::of(job.name.file_name().unwrap_or_default().as_encoded_bytes());
        let _lock = PartFiles::lock(self.out, &id)?;
        let split = SplitJob {
            cut: job.cut.clone(),
            files: PartFiles::open(self.out, &id)?,
            parts_ahead: self.parts_ahead(&job.cut, steps.client),
            former: Some(path(".proof")),
        };
        let SplitResult { mut proof, joined, reduced } = steps.showing(split.run(steps)).await?;
        proof.texts.clone_from(&self.texts);
        let mut digest = self.copy(&joined, &proof.joined_beside(&path(".proof")))?;
        match reduced {
            Some(output) => {
                digest = Digest::of(&output);
                self.new_files.write(&path(".output"), &output)?;
            }
            None => self.new_files.remove(&path(".parts"))?,
        }
        self.new_files.write(&path(".proof"), &proof.to_bytes()?)?;
        split.files.remove();

        let (parts, known) = (proof.parts.len(), steps.known_parts());
        if self.args.batch.json {
            let (file, gas) = (job.name.to_string_lossy(), proof.gas());
            let line = json!({
                "file": file, "parts": parts, "known_parts": known, "gas": gas, "output": digest,
            });
            print(format!("{line}\n").as_bytes())?;
        } else {
            print_error("note", &format_args!("parts: {parts}, of which known: {known}"));
            print(&hash_line(&digest.to_string(), &job.name))?;
        }
        Ok(ExitStatus::Done)
    }

    fn parts_ahead(&self, cut: &CutInputs, client: &BatchClient) -> usize {
        let busy = 2 * self.args.batch.jobs.map_or_else(cores, |jobs| jobs as usize);
        let largest = cut.parts.iter().map(|part| part.bytes).max().unwrap_or(0).max(1);
        // This machine needs more than that only for small parts, whose proofs share a write.
        let bytes = match client {
            NodeClient::InProcess(_) => BYTES_AHEAD_MAX / PARTS_AHEAD_MAX,
            NodeClient::Socket(_) | NodeClient::Remote(_) => BYTES_AHEAD_MAX,
        };
        busy.max((bytes / largest).min(PARTS_AHEAD_MAX) as usize)
    }

    /// Copies a file of any length to a result, and returns its digest.
    fn copy(&self, from: &Path, to: &Path) -> anyhow::Result<Digest> {
        let (mut from, mut new) = (File::open(from)?, self.new_files.begin(to)?);
        let digest = io::copy(&mut from, new.as_file_mut()).and_then(|_| digest_of_file(&from));
        let digest = digest.with_context(|| format!("cannot write `{}`", to.display()))?;
        self.new_files.place(new, to, &digest).map(|()| digest)
    }

    fn report_error(&self, job: &NamedCut, error: &anyhow::Error) -> anyhow::Result<ExitStatus> {
        let (kind, code, end) = match error.is::<GuestFailure>() {
            true => ("failed", "guest_failed", ExitStatus::No),
            false => ("error", "not_run", ExitStatus::Error),
        };
        let message = format!("{error:#}");
        print_error(kind, &message);
        if self.args.batch.json {
            let code = error.downcast_ref().map_or(code, |failure: &Failure| &failure.code);
            let error = json!({ "code": code, "message": message });
            print(
                format!("{}\n", json!({ "file": job.name.to_string_lossy(), "error": error }))
                    .as_bytes(),
            )?;
        }
        Ok(end)
    }
}
