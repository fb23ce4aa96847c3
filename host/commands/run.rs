//! `node run`.

mod lines;
mod output;
mod first_path;
mod backtraces;
mod standard_input;
mod plan;
mod reporter;
mod split;

use std::ffi::OsString;
use std::path::PathBuf;

use clap::builder::PossibleValuesParser;
use clap::{Arg, Args};

use self::backtraces::BacktraceScope;
use self::plan::RunPlan;
use self::reporter::RunReporter;
use self::split::SplitArgs;
use super::driver::DriverArgs;
use super::place::Placed;
use super::program::NamedProgram;
use super::step::JobStep;
use super::{ExitStatus, print_error};
use compute_agents::StoredRuntime;
use compute_files::FileLists;
use compute_files::inputs::InputFilter;
use compute_files::job_inputs::JobInputArgs;
use compute_jobs::job::{SliceId, USER_NAMES, WORLD_HEADING};
use compute_jobs::modules::ModuleName;
use compute_remote::{BatchArgs, Session};
use compute_sandbox::OutputSource;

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

    /// Returns the step of the program, or of the one that reduces its outputs.
    fn step(
        &self,
        program: &NamedProgram,
        inputs: JobInputArgs,
        session: &Session,
    ) -> anyhow::Result<JobStep> {
        let output = if self.split.is_given() { OutputSource::Stdout } else { OutputSource::Tree };
        let step = JobStep::of_program(program, inputs, self.runtime.as_ref(), output, session)?;
        if let Some(hint) = step.runtime.as_ref().and_then(StoredRuntime::update_hint) {
            print_error("note", &hint);
        }
        Ok(step)
    }
}

pub fn run(args: RunArgs, session: &Session) -> anyhow::Result<ExitStatus> {
    let plan = RunPlan::new(&args, session)?;
    if args.split.is_given() {
        return split::run(&plan);
    }
    let mut selected = plan.select()?;
    let (request, result_files) = plan.batch(&mut selected)?;
    let mut reporter = RunReporter::new(&plan, result_files, &request);
    compute_remote::execute(session, &args.batch, request, &mut selected.spool, &mut reporter)
}
