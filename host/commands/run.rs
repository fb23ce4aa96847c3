//! `node run`.

mod lines;
mod output;
mod first_path;
mod backtraces;
mod standard_input;
mod reporter;
mod split;

use std::ffi::OsString;
use std::io::{self, IsTerminal as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use clap::builder::PossibleValuesParser;
use clap::{Arg, Args};

use self::backtraces::BacktraceScope;
use self::output::{OutputPrinter, PREVIEW_BYTES_MAX};
use self::reporter::RunReporter;
use self::split::SplitArgs;
use super::driver::DriverArgs;
use super::guest;
use super::place::Placed;
use super::result_files::{ResultFiles, result_places};
use super::step::{self, JobStep};
use super::{ExitStatus, print_error, runtime};
use compute_agents::known::{PYTHON, QUICKJS};
use compute_agents::{Runtimes, StoredRuntime};
use compute_base::binary::Binary;
use compute_files::earlier_results::skip_results;
use compute_files::inputs::{InputFile, InputFilter, WantedFiles, sources_of};
use compute_files::job_inputs::JobInputArgs;
use compute_files::output_directory::make_output_directory;
use compute_files::{FileLists, NewFiles, Spool, TreeFilter};
use compute_jobs::job::{SliceId, USER_NAMES, WORLD_HEADING, built_in_named};
use compute_jobs::modules::ModuleName;
use compute_remote::{BatchArgs, Session, batch_files};
use compute_runner::batch::{BatchFile, BatchRequest, GuestSource};
use compute_sandbox::{OutputSource, SeedAndTime, WorldSettings};

/// The options that `-h` shows.
const USUAL_OPTIONS: [&str; 13] = [
    "paths",
    "module",
    "args",
    "assets",
    "root",
    "environment",
    "exclude",
    "out",
    "jobs",
    "json",
    "gas",
    "memory_bytes",
    "timeout_ms",
];

// `-h` shows few options, and `--help` all.
#[derive(Args)]
#[command(mut_args = with_short_forms)]
#[command(after_help = FIRST_RUN_EXAMPLES, after_long_help = RUN_EXAMPLES)]
pub struct RunCommand {
    #[command(flatten)]
    pub args: Placed<RunArgs>,
}

fn with_short_forms(arg: Arg) -> Arg {
    let id = arg.get_id().as_str();
    let short = match id {
        "out" => Some('o'),
        "environment" => Some('e'),
        "jobs" => Some('j'),
        _ => None,
    };
    let is_usual = USUAL_OPTIONS.contains(&id);
    arg.short(short).hide_short_help(!is_usual)
}

#[derive(Args)]
pub struct RunArgs {
    /// The program (.wasm, .wat, .py, .js or a stored module), unless an option names it. Then
    /// slices (`-` is standard input), or directories: all files below them whose names end in
    /// `.slice`; if there are none and the guest is named, all visible files [default: a redirected
    /// standard input]
    #[arg(required_unless_present_any = ["files_from", "files0_from", "python", "javascript"])]
    #[arg(value_name = "FILE|DIR")]
    paths: Vec<PathBuf>,
    #[command(flatten)]
    lists: FileLists,
    #[command(flatten)]
    filter: InputFilter,
    /// The guest to run [default: the workload that the file's name begins with]
    #[arg(long, value_parser = PossibleValuesParser::new(USER_NAMES))]
    workload: Option<String>,
    /// The module to run as the guest: the name or digest of a stored one, or a file (.wasm or
    /// .wat)
    #[arg(long, value_name = "NAME|DIGEST|FILE", conflicts_with = "workload")]
    module: Option<OsString>,
    /// Run this script in CPython; each slice is its standard input. `node module get` gets
    /// `python` first, or `python-data` with numpy, pandas and matplotlib
    #[arg(long, value_name = "SCRIPT", conflicts_with_all = ["module", "workload"])]
    python: Option<PathBuf>,
    /// The runtime of Python scripts [default: `python-data` if the script needs it, or if `python`
    /// is not stored]
    #[arg(long, value_name = "NAME", conflicts_with = "root")]
    runtime: Option<ModuleName>,
    /// Run this script in QuickJS, with its modules `std` and `os`; each slice is its standard
    /// input. `node module get quickjs` gets QuickJS first
    #[arg(long, value_name = "SCRIPT", conflicts_with_all = ["module", "workload", "python"])]
    javascript: Option<PathBuf>,
    #[command(flatten)]
    call: DriverArgs,
    #[command(flatten)]
    inputs: JobInputArgs,
    /// Let --on send the files of --root that are private, lie in `.git`, or that git ignores
    #[arg(help_heading = WORLD_HEADING, long, requires = "root", requires = "on")]
    with_sensitive: bool,
    #[command(flatten)]
    split: SplitArgs,
    #[command(flatten)]
    batch: BatchArgs,
    /// The id of the (single) slice [default: derived from its content]
    #[arg(long, value_name = "ID")]
    id: Option<SliceId>,
    /// Write each proof to DIR as the slice's name followed by `.proof`, and the guest's output
    /// with `.output`; an image or audio file also gets the extension of its format. If names are
    /// equal, the directories of the slices are mirrored. A slice with an error leaves
    /// existing files unchanged. `-` prints only the outputs
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// Run each failed slice again on this machine, and print its backtrace [default: only the
    /// first trap, if that is quick]
    #[arg(long)]
    backtrace: bool,
    #[arg(skip)]
    printer: OutputPrinter,
}

/// `tar` stops at the end of the first archive.
const ONE_TREE: &str = "`--out -` prints the tree of only one run, as a tar archive; use --out DIR";

const FIRST_RUN_EXAMPLES: &str = "\
Examples:
  node run guest.wasm data.txt -o -
  node run guest.wasm data/ -o results

`--help` shows all options. To use a program as a tool, with its own arguments, see `node exec`.";

const RUN_EXAMPLES: &str = "\
Examples:
  node run guest.wasm data.txt --out -
  cat data.txt | node run --module words - --out - | jq .
  node run guest.wasm data/ --out results
  node run --module word-count --arg --lines --out counted notes.txt
  node run report.py sales.csv --out report
  node run --javascript count.js --out counted data/
  node run --python count.py --split 64MiB --reduce sum.py trips.csv --out result
  node run --module tool.wasm --invoke shout --out called arguments.json
  node run webp.wasm --driver malloc.wat photo.webp --out decoded
  node run --module word-count --json notes/ | jq -r .proof
  find logs -name '*.log' -print0 | node run --module word-count --files0-from -
  node run --module ./guest.wasm --asset model=weights.bin --memory 1GiB image.raw

In --memory, K, M and G are powers of 1024 (64MiB, 500k). In --gas and other numbers, they are
powers of 1000 (100M, 2e9).

The proof of the reference workloads is BLAKE3 of the slice. If a guest fails, its line begins with
the code of the failure. A slice that was run before is served from the cache.

Exit codes: 0 all done, 1 a guest failed, 2 an error, 130 interrupted (finished proofs are kept).";

impl RunArgs {
    /// Decides how outputs are shown. Afterwards, `out` can only be a directory.
    fn choose_printer(&mut self) -> anyhow::Result<()> {
        if self.out.take_if(|out| matches!(out.to_str(), Some("-" | "/dev/stdout"))).is_some() {
            ensure!(
                !self.batch.json,
                "`--out -` and --json both write to standard output; omit one, or use --out DIR"
            );
            ensure!(!(self.split.is_given() && self.asks_for_tree()), ONE_TREE);
            self.printer = OutputPrinter::Stdout { is_in_line: false.into() };
        } else if io::stdout().is_terminal() && !self.batch.json {
            self.printer = OutputPrinter::Preview;
        }
        Ok(())
    }

    const fn backtrace_scope(&self) -> BacktraceScope {
        if self.backtrace {
            BacktraceScope::EachFailure
        } else if self.batch.json {
            BacktraceScope::None
        } else {
            BacktraceScope::FirstTrap
        }
    }

    fn asks_for_tree(&self) -> bool {
        self.inputs.world.output.as_ref().is_some_and(OutputSource::is_tree)
    }

    fn python_step(
        &self,
        script: &Path,
        inputs: JobInputArgs,
        session: &Session,
    ) -> anyhow::Result<JobStep> {
        let runtime = step::runtime_for(script, &inputs, self.runtime.as_ref(), session)?;
        if let Some(hint) = runtime.as_ref().and_then(StoredRuntime::update_hint) {
            print_error("note", &hint);
        }
        let output = if self.split.is_given() { OutputSource::Stdout } else { OutputSource::Tree };
        Ok(match runtime {
            Some(runtime) => JobStep::of_runtime(runtime, script, inputs, output),
            None => JobStep::of_script(PYTHON, script, inputs),
        })
    }

    fn step(&self, session: &Session) -> anyhow::Result<JobStep> {
        let mut inputs = self.inputs.clone();
        self.call.invoke.iter().for_each(|function| inputs.prepend_arg(function));
        Ok(match (&self.python, &self.javascript) {
            (Some(script), _) => self.python_step(script, inputs, session)?,
            (_, Some(script)) => JobStep::of_script(QUICKJS, script, inputs),
            (None, None) => JobStep {
                driver: self.call.clone(),
                ..JobStep::of_module(self.module.clone(), inputs)
            },
        })
    }
}

pub fn run(mut args: RunArgs, session: &Session) -> anyhow::Result<ExitStatus> {
    args.take_program(session)?;
    ensure!(
        args.call.invoke.is_none() || args.module.is_some(),
        "--invoke needs a component or a plugin; name it first, or by --module"
    );
    ensure!(
        args.call.driver.is_none() || args.module.is_some(),
        "--driver needs a library; name it first, or by --module"
    );
    args.choose_printer()?;
    if let Some(out) = args.out.as_ref().filter(|_| args.inputs.root().is_some()) {
        // The tree may have this directory, and must be the same before and after the run.
        make_output_directory(out)?;
    }
    args.filter.add_trees(args.inputs.root());
    let named = args.lists.named(&args.paths)?;
    let mut filter = TreeFilter::of_inputs(&args.filter, args.out.as_deref());
    filter.refuses_sensitive = session.remote.is_some() && !args.with_sensitive;
    args.inputs.tree_filter = args.inputs.root().map(|root| filter.for_root(root, &named));
    let step = args.step(session)?;
    let program = step.script.clone().or_else(|| step.module.clone().map(PathBuf::from));
    if let Some(program) = program.filter(|_| named.is_empty()) {
        ensure!(!args.split.is_given(), "--split and --reduce need an input file");
        ensure!(
            !args.filter.needs_inputs(),
            "--hidden and --exclude need inputs; name a directory"
        );
        args.filter.select(&[], WantedFiles::All)?;
        let mut spool = Spool::default();
        let slice = BatchFile::new(program.clone(), Some(spool.empty()?));
        return run_slices(&args, step, &[InputFile::named(&program)], vec![slice], spool, session);
    }
    if args.split.is_given() {
        let scratch = args.printer.is_for_stdout().then(tempfile::tempdir).transpose();
        let scratch = scratch.context("cannot create a directory for the parts; set TMPDIR")?;
        args.out = scratch.as_ref().map(|scratch| scratch.path().to_owned()).or(args.out);
        return split::run(&args, &step, &named, session);
    }
    // A file's name need only say something if it selects the guest.
    let has_guest = step.module.is_some() || args.workload.is_some();
    let wanted = if has_guest { WantedFiles::SlicesOrAll } else { WantedFiles::SLICES };
    let mut files = args.filter.select(&named, wanted)?;
    if let Some(out) = &args.out {
        skip_results(&mut files, &named, out)?;
    }
    ensure!(!(files.len() > 1 && args.printer.is_for_stdout() && args.asks_for_tree()), ONE_TREE);
    if args.id.is_some() && files.len() != 1 {
        anyhow::bail!("--id names one slice, but {} are given", files.len());
    }
    let mut spool = Spool::default();
    let mut slices =
        batch_files(&sources_of(&files), session.node.config()?.slice_bytes_max, &mut spool)?;
    for (slice, file) in slices.iter_mut().zip(&files) {
        slice.input_name = step.sees_file_names().then(|| file.guest_name.clone());
    }
    run_slices(&args, step, &files, slices, spool, session)
}

fn run_slices(
    args: &RunArgs,
    step: JobStep,
    files: &[InputFile],
    slices: Vec<BatchFile>,
    mut spool: Spool,
    session: &Session,
) -> anyhow::Result<ExitStatus> {
    ensure!(args.runtime.is_none() || args.python.is_some(), "--runtime needs --python");
    let mut request = BatchRequest { files: slices, ..request(args, &step, session)? };
    if args.call.invoke.is_some() {
        guest::link(&mut request, session)?;
    }
    guest::check_function(&request, args.call.invoke.as_deref(), session)?;
    let result_files = args.out.as_ref().map(|out| result_files(out, args, &step, files, session));
    let result_files = result_files.transpose()?;
    let has_no_input = args.paths.is_empty() && !args.lists.is_given();
    if has_no_input && standard_input::is_slice(&step, &request, session) {
        let copy = spool.copy_of(Path::new("-"), session.node.config()?.slice_bytes_max)?;
        request.files[0].copy = copy.map(Binary::of_path);
    }
    // An earlier output counts only by a proof of this node.
    if let Some(results) = &result_files
        && session.remote.is_none()
        && !args.batch.no_cache
    {
        for slice in &mut request.files {
            slice.known_output = results.earlier_output(&slice.path.clone().into_path());
        }
    }
    request.with_whole_log = request.with_output;
    if matches!(args.printer, OutputPrinter::Preview) && files.len() == 1 {
        request.preview_bytes = PREVIEW_BYTES_MAX;
    }
    let mut reporter = RunReporter::new(args, &step, result_files, &request, session);
    compute_remote::execute(session, &args.batch, request, &mut spool, &mut reporter)
}

/// Returns the guest to run on the slices.
fn guest(args: &RunArgs, step: &JobStep, session: &Session) -> anyhow::Result<GuestSource> {
    let Some(module) = &step.module else {
        return Ok(args.workload.clone().map_or(GuestSource::FromFileName, GuestSource::Named));
    };
    step.driver.find(module, session).map(GuestSource::from)
}

/// Returns the request for a step, without files.
fn request(args: &RunArgs, step: &JobStep, session: &Session) -> anyhow::Result<BatchRequest> {
    let inputs = &step.inputs;
    let mut assets = compute_remote::assets(inputs.assets(), inputs.tree_filter.as_ref())?;
    let mut limits = inputs.limits;
    if let Some(runtime) = &step.runtime {
        assets.push(Runtimes::in_state(&session.state).root_source(runtime));
        limits = runtime::limits(limits, session)?;
    }
    Ok(BatchRequest {
        files: Vec::new(),
        guest: guest(args, step, session)?,
        guest_name: match (&step.module, &args.workload) {
            (Some(module), _) => module.to_string_lossy().into_owned(),
            (None, workload) => workload.clone().unwrap_or_default(),
        },
        args: Binary(inputs.joined()),
        assets,
        limits,
        output_bytes: None,
        world: inputs.world.or(WorldSettings::default()),
        unpinned: SeedAndTime::default(),
        id: args.id.as_ref().map(ToString::to_string),
        no_cache: args.batch.no_cache,
        policy: args.batch.policy.clone(),
        with_warning: true,
        with_output: args.out.is_some() || args.printer.is_for_stdout(),
        preview_bytes: 0,
        with_whole_log: false,
        with_compiling: true,
        is_streamed: false,
    })
}

fn result_files(
    out: &Path,
    args: &RunArgs,
    step: &JobStep,
    slices: &[InputFile],
    session: &Session,
) -> anyhow::Result<ResultFiles> {
    let time_s = args.inputs.world.or(WorldSettings::default()).time_unix_ms / 1_000;
    let new_files = new_files(slices, [step], session).with_time(time_s);
    let mut files = ResultFiles::new(out, slices, Vec::new(), new_files)?;
    if args.workload.as_deref().and_then(built_in_named).is_some() {
        files.workload_args = args.inputs.joined();
    }
    Ok(files)
}

/// Returns the writer of results, which replaces nothing that the steps read.
fn new_files<'a>(
    slices: &'a [InputFile],
    steps: impl IntoIterator<Item = &'a JobStep>,
    session: &Session,
) -> NewFiles {
    let of_steps = steps.into_iter().flat_map(|step| {
        step.inputs.assets().map(|(_, path)| path).chain(step.module.as_ref().map(Path::new))
    });
    let read = slices.iter().map(|slice| slice.source.as_path()).chain(of_steps);
    NewFiles::new(session.made_files(), read, "choose another directory with --out")
}
