//! `node run --split` and `--reduce`: a job of many parts, with one proof.

mod inputs;
mod steps;
mod compare;
mod trial;

use std::ffi::OsString;
use std::fs::File;
use std::io;
use std::num::NonZeroU16;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, ensure};
use clap::Args;
use serde_json::json;
use tempfile::TempDir;

use self::inputs::{InputCopies, NamedCut};
use self::steps::{CommandSteps, StepRequests};
use self::trial::{SampleFinding, SampleRuns};
use super::backtraces::BacktracePrinter;
use super::lines::hash_line;
use super::plan::RunPlan;
use crate::program::NamedProgram;
use crate::result_files::result_places;
use crate::step::JobStep;
use crate::waiting::while_showing;
use crate::{ExitStatus, guest, print, print_error};
use compute_base::digest::Digest;
use compute_base::process::cores;
use compute_base::quantity::{counts, sizes};
use compute_files::assets::read_asset;
use compute_files::inputs::WantedFiles;
use compute_files::output_directory::make_output_directory;
use compute_files::result_names::ResultPlaces;
use compute_files::{NewContent, NewFiles};
use compute_interface::client::NodeClient;
use compute_interface::terminal::is_broken_pipe;
use compute_jobs::job::built_in;
use compute_layout::ResultLayout;
use compute_remote::{BatchClient, WorkSample, with_client};
use compute_runner::batch::{BatchRequest, Failure, GuestSource};
use compute_sandbox::OutputSource;
use compute_split::checks::digest_of_file;
use compute_split::{
    CutInputs, GuestFailure, HeaderEvidence, NO_SAMPLE, PartFiles, RecordFormat, RuleChoice,
    SplitJob, SplitResult, output_warnings,
};

const HEADING: &str = "Options of a job of many parts";

/// Bytes of a part for which it gets the gas and the time of one run. Python reads 40 MB of CSV.
const BYTES_PER_RUN: u64 = 8 << 20;

/// Most parts that run or wait, and most bytes of their slices, besides those for a cluster.
const PARTS_AHEAD_MAX: u64 = 64;
const BYTES_AHEAD_MAX: u64 = 1 << 30;

#[derive(Args)]
pub struct SplitArgs {
    /// Cut each file at record ends into parts of at most this size, such as 64MiB, and run the
    /// guest on each part
    #[arg(help_heading = HEADING, long, value_name = "BYTES", requires = "out")]
    #[arg(conflicts_with = "id", value_parser = sizes(1..=i64::MAX as u64))]
    split: Option<u64>,
    /// How --split finds record ends [default: by the content and the extension]
    #[arg(help_heading = HEADING, long, value_name = "FORMAT", requires = "split")]
    records: Option<RecordFormat>,
    /// Each record has this number of lines [default: 4 for FASTQ]
    #[arg(help_heading = HEADING, long, value_name = "N", requires = "split")]
    #[arg(conflicts_with = "records", value_parser = counts::<u16>(1..=u16::MAX as u64))]
    record_lines: Option<u16>,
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

    fn choice(&self) -> RuleChoice {
        let groups = self.record_lines.and_then(NonZeroU16::new).map(RecordFormat::LineGroups);
        RuleChoice { records: groups.or(self.records), header_lines: self.header_lines }
    }
}

pub(super) fn run(plan: &RunPlan<'_>) -> anyhow::Result<ExitStatus> {
    let RunPlan { args, session, named, step: map, .. } = plan;
    ensure!(plan.lone_program().is_none(), "--split and --reduce need an input file");
    ensure!(
        plan.has_guest(),
        "--split and --reduce need a guest: give --module, --python, --javascript or --workload"
    );
    let scratch = plan.printer.is_for_stdout().then(tempfile::tempdir).transpose();
    let scratch = scratch.context("cannot create a directory for the parts; set TMPDIR")?;
    let out = scratch.as_ref().map(TempDir::path).or(plan.out).context("clap requires --out")?;
    let reduce = reduce_step(plan)?;
    let has_runtime = [map].into_iter().chain(&reduce).any(|step| step.runtime.is_some());
    ensure!(args.runtime.is_none() || has_runtime, "--runtime needs a Python script");
    let inputs = plan.filter.select(named, WantedFiles::SlicesOrAll)?;
    ensure!(
        args.inputs.world.output != Some(OutputSource::Changes),
        "a job of many parts has no `--output-from changes`; use `file:NAME` or standard output"
    );
    let mut map = map.clone();
    if map.inputs.world.output == Some(OutputSource::Tree) {
        ensure!(
            reduce.is_some(),
            "the outputs of parts cannot be trees; use `--output-from file:NAME` or standard output"
        );
        map = map.with_output(OutputSource::Stdout);
    }
    let map = &map;
    // A single run of a runtime's script delivers its files. A remote would charge for a trial.
    let finds_files = args.inputs.world.output.is_none() && session.remote.is_none();
    let as_tree = |step: &JobStep| {
        (finds_files && step.runtime.is_some()).then(|| step.with_output(OutputSource::Tree))
    };
    let linked = |step: JobStep| linked_request(plan, &step);
    let requests = StepRequests {
        map: map_request(plan, map)?,
        reduce: reduce.clone().map(linked).transpose()?,
        reduce_as_tree: reduce.as_ref().and_then(as_tree).map(linked).transpose()?,
    };
    let steps = || [map].into_iter().chain(&reduce);
    let mut scripts = Vec::new();
    for script in steps().filter_map(|step| step.script.as_ref()).filter(|it| it.is_file()) {
        scripts.push(read_asset("script", script)?);
    }
    make_output_directory(out)?;
    let keeps_each_result = reduce.is_none() && !plan.printer.is_for_stdout();
    let places = keeps_each_result.then(|| result_places(out, &inputs)).transpose()?;
    let mut copies = InputCopies::default();
    let jobs = while_showing("splitting", || copies.cut(&args.split, named, &inputs, map, out))?;
    copies.warnings.iter().for_each(|it| print_error("warning", it));
    let new_files = plan.new_files(&inputs, steps(), &requests.map.job);
    let backtraces = BacktracePrinter::new(args.backtrace_scope(), session)?;
    let command = SplitCommand { plan, out, places, scripts, new_files, backtraces };
    for job in &jobs {
        job.check_origin(&command.layout(job).proof(), &command.new_files)?;
    }

    let sample = async |client: BatchClient| {
        let mut sample = WorkSample { files: inputs.len() as u64, ..WorkSample::default() };
        for job in &jobs {
            sample.parts.extend(requests.estimate(&client, &job.cut).await?);
        }
        Ok(sample)
    };
    let work = async |client: BatchClient| {
        let mut samples = SampleRuns::new(&client);
        let map_as_tree = as_tree(map).map(linked).transpose()?;
        let mut end = ExitStatus::Done;
        for job in &jobs {
            let mut requests = requests.clone();
            if let Some(request) = &map_as_tree
                && let Some(file) = samples.find_output(request, &job.cut).await?
            {
                requests.map = map_request(plan, &map.with_output(file))?;
            }
            if args.inputs.world.output.is_none() {
                let map = (requests.map.job.world.output == OutputSource::Stdout).then_some(map);
                let reduce = reduce.as_ref().filter(|_| requests.reduce_as_tree.is_none());
                map.into_iter().chain(reduce).for_each(|it| note_lost_files(it, &mut samples));
            }
            end = end.max(match command.run(job, &requests, &mut samples).await {
                Err(error) if !is_broken_pipe(&error) => command.report_error(job, &error)?,
                ran => ran?,
            });
        }
        Ok(end)
    };
    Ok(with_client(session, &args.batch, sample, work)?.unwrap_or_else(|| {
        if !plan.printer.is_for_stdout() {
            print_error("interrupted", &"finished parts are kept; repeat the command to resume");
        }
        ExitStatus::Interrupted
    }))
}

/// Tells the user of a script that seems to write files, which may happen only after the sample.
fn note_lost_files(step: &JobStep, samples: &mut SampleRuns<'_>) {
    let calls = [".to_csv(", ".to_excel(", ".savefig(", ".write_text(", "\"w\"", "'w'"];
    if let Some(script) = &step.script
        && calls.iter().any(|call| step.mentions(call))
    {
        let rule = "only standard output is kept, and no file; --output-from changes that";
        samples.print_once("note", format!("`{}`: {rule}", script.display()));
    }
}

/// Returns the reduce step. It has the assets, the world and the limits of the map step.
fn reduce_step(plan: &RunPlan<'_>) -> anyhow::Result<Option<JobStep>> {
    let RunPlan { args, session, .. } = plan;
    let Some(program) = args.split.reduce.as_ref().map(Path::new) else { return Ok(None) };
    let inputs = plan.inputs.with_args(args.split.reduce_args.clone());
    args.step(&NamedProgram::of(program), inputs, session).map(Some)
}

fn linked_request(plan: &RunPlan<'_>, step: &JobStep) -> anyhow::Result<BatchRequest> {
    let mut job = plan.job(step)?;
    guest::link(&mut job, plan.session)?;
    guest::check_function(&job, step.driver.invoke.as_deref(), plan.session)?;
    Ok(plan.request(job, Vec::new()))
}

fn map_request(plan: &RunPlan<'_>, step: &JobStep) -> anyhow::Result<BatchRequest> {
    let RunPlan { args, session, .. } = plan;
    let mut request = linked_request(plan, step)?;
    // A remote allows no more than its own limit, and built-in workloads have enough.
    let has_own_limit = match &request.job.guest {
        GuestSource::Stored(digest) => built_in(digest).is_some(),
        guest => !matches!(guest, GuestSource::Module(_)),
    };
    if let (Some(bytes), None, false) = (args.split.split, &session.remote, has_own_limit) {
        let config = session.node.config()?;
        let scaled =
            |limit: u64| limit.saturating_mul(bytes.div_ceil(BYTES_PER_RUN)).min(i64::MAX as u64);
        request.job.limits.gas.get_or_insert(scaled(config.limits.gas));
        request.job.limits.timeout_ms.get_or_insert(scaled(config.timeout_ms));
    }
    Ok(request)
}

/// All that the jobs of a command share.
struct SplitCommand<'a> {
    plan: &'a RunPlan<'a>,
    out: &'a Path,
    /// `None` if `out` has one result at a time.
    places: Option<ResultPlaces>,
    /// The scripts, which the proof contains.
    scripts: Vec<Vec<u8>>,
    new_files: NewFiles,
    backtraces: BacktracePrinter,
}

impl SplitCommand<'_> {
    fn layout(&self, job: &NamedCut) -> ResultLayout {
        match &self.places {
            Some(places) => ResultLayout::named(places.stem(&job.name)),
            None => ResultLayout::of_input(self.out, &job.name),
        }
    }

    async fn run(
        &self,
        job: &NamedCut,
        requests: &StepRequests,
        samples: &mut SampleRuns<'_>,
    ) -> anyhow::Result<ExitStatus> {
        let layout = self.layout(job);
        let id = Digest::of(layout.stem().strip_prefix(self.out)?.as_os_str().as_encoded_bytes());
        let lock = PartFiles::lock(self.out, &id).await?;
        let (cut, finding) = self.try_cut(&job.cut, requests, samples).await?;
        self.describe(&cut, finding)?;
        let steps = &CommandSteps::new(
            samples.client,
            requests,
            &cut,
            &samples.new_slices,
            &self.backtraces,
        );
        let split = SplitJob {
            cut: cut.clone(),
            files: PartFiles::open(self.out, &id)?,
            parts_ahead: self.parts_ahead(&cut, steps.client),
            former: Some(layout.proof()),
        };
        let SplitResult { mut proof, joined, reduced } = steps.showing(split.run(steps)).await?;
        let is_tree = proof.has_tree();
        let reduce = requests.reduce_as_tree.as_ref().filter(|_| is_tree);
        let ran = [&requests.map].into_iter().chain(reduce.or(requests.reduce.as_ref()));
        proof.texts = ran.map(|step| step.job.args.0.clone()).chain(self.scripts.clone()).collect();
        output_warnings(&proof, &joined)?.iter().for_each(|it| print_error("warning", it));
        let signed = proof.to_bytes()?;
        let content = inputs::content_of(proof.parts.iter().map(|it| it.job().input.blake3));
        let origin = job.origin(&self.new_files);
        let _claim = origin.claim(&layout.proof(), &Digest::of(&signed), content)?;
        let of_files = self.new_files.origin(job.files.iter().map(PathBuf::as_path));
        let _narrowed = of_files.narrow(&layout.proof());
        let mut digest = self.copy(&joined, &proof.joined_beside(&layout.proof()))?;
        match reduced {
            Some(output) => {
                digest = Digest::of(&output);
                let content = if is_tree { NewContent::Tree } else { NewContent::File };
                self.new_files.put(&layout.output(), content(&output))?;
            }
            None => self.new_files.remove(&layout.part_outputs())?,
        }
        self.new_files.write(&layout.proof(), &signed)?;
        split.files.remove();
        drop(lock);

        let (parts, known) = (proof.parts.len(), steps.known_parts());
        if self.plan.args.batch.json {
            let (file, gas) = (job.name.to_string_lossy(), proof.gas());
            let line = json!({
                "file": file, "parts": parts, "known_parts": known, "gas": gas, "output": digest,
            });
            print(format!("{line}\n").as_bytes())?;
            return Ok(ExitStatus::Done);
        }
        print_error("note", &format_args!("parts: {parts}, of which known: {known}"));
        let line = hash_line(&digest.to_string(), &job.name);
        self.plan.printer.show_written(&job.name, &layout.output(), &line)
    }

    /// Tries a cut on a sample. A second guess replaces it if only that gives the result of one
    /// run, as for a header of numbers, or a guest that counts the lines of a table.
    async fn try_cut(
        &self,
        cut: &Arc<CutInputs>,
        requests: &StepRequests,
        samples: &mut SampleRuns<'_>,
    ) -> anyhow::Result<(Arc<CutInputs>, SampleFinding)> {
        let finding = samples.compare(requests, cut).await?;
        if let SampleFinding::Different { difference, .. } = &finding
            && let Some(other) = inputs::second_cut(cut, self.plan.args.split.choice())
            && let SampleFinding::Alike = samples.compare(requests, &other).await?
        {
            return Ok((other.into(), SampleFinding::SecondGuess(difference.clone())));
        }
        Ok((cut.clone(), finding))
    }

    fn describe(&self, cut: &CutInputs, finding: SampleFinding) -> anyhow::Result<()> {
        for parts in cut.parts.chunk_by(|one, next| one.input == next.input) {
            if !self.plan.args.batch.json && (parts.len() > 1 || cut.inputs.len() == 1) {
                cut.summary(parts[0].input)?.iter().for_each(|line| print_error("note", line));
            }
        }
        let choice = self.plan.args.split.choice();
        let header = match finding {
            SampleFinding::Alike | SampleFinding::SecondGuess(_) => HeaderEvidence::Sample,
            SampleFinding::Different { .. } | SampleFinding::NotRun(_) => HeaderEvidence::None,
        };
        cut.check(choice, header)?.iter().for_each(|it| print_error("warning", it));
        match finding {
            // Joined outputs, such as a count for each part, may be meant to differ for every cut.
            SampleFinding::Different { alike_cuts: 0, .. }
                if self.plan.args.split.reduce.is_none() =>
            {
                let note = "on a sample, the joined outputs differ from the output of one run; \
                    --reduce can combine them, and --record-lines keeps several lines together";
                print_error("note", &note);
            }
            SampleFinding::Different { difference, .. } => {
                let remedy = "if a record has several lines, state them by --record-lines; check \
                    that the guest expects the header that each part has, and that the outputs \
                    can be combined: sums and counts can, but means cannot";
                ensure!(
                    choice.is_stated(),
                    "{difference}; {remedy}; if the difference is intended, state the cut by \
                    --records"
                );
                print_error("warning", &format_args!("{difference}; {remedy}"));
            }
            SampleFinding::SecondGuess(difference) => {
                let remedy = "the job uses a second guess, which passes on the sample; state the \
                    cut by --records or --record-lines, and --header-lines";
                print_error("warning", &format_args!("as first guessed, {difference}; {remedy}"));
            }
            SampleFinding::NotRun(why) => print_error("note", &format_args!("{NO_SAMPLE}: {why}")),
            SampleFinding::Alike => {}
        }
        Ok(())
    }

    fn parts_ahead(&self, cut: &CutInputs, client: &BatchClient) -> usize {
        let busy = 2 * self.plan.args.batch.jobs.map_or_else(cores, |jobs| jobs as usize);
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
        if to.is_dir() {
            self.new_files.remove(to)?;
        }
        self.new_files.place(new, to, &digest).map(|()| digest)
    }

    fn report_error(&self, job: &NamedCut, error: &anyhow::Error) -> anyhow::Result<ExitStatus> {
        let (kind, code, end) = match error.is::<GuestFailure>() {
            true => ("failed", "guest_failed", ExitStatus::No),
            false => ("error", "not_run", ExitStatus::Error),
        };
        let message = format!("{error:#}");
        print_error(kind, &message);
        if self.plan.args.batch.json {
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
