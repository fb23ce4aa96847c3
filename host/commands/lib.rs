//! The commands that run or verify slices: `run`, `verify`, `proof`, `module`
//! and the others. `infer` and `model` come from `compute_models`, and `convert` from
//! `compute_media`. The modules are in reading order, and each uses only those above it.

/// Options that are defined when their command is called.
pub mod deferred;
mod engines;
mod waiting;
/// The gate's report on a module, for people and programs.
pub mod report;
/// Guests of the command line, and what reads and verifies them.
pub mod guest;
mod driver;
mod program;
mod place;
mod pins;
mod handler;
mod runtime;
mod step;
mod module;
/// `node mcp`, and the lock of the node that it starts.
pub mod mcp;
mod session;
mod verdict;
mod proof_args;
mod proof;
mod runs;
mod result_files;
mod run;
mod exec;
mod matrix;
mod verify;
mod compare;
/// `node account`, with the parts that need an engine or the files of a job.
pub mod account;

use clap::{Args, Subcommand};
use compute_base::text::printable;
use compute_interface::terminal::{ExitStatus, print, print_error, print_one};
use compute_media::{CONVERT_EXAMPLES, ConvertArgs};
use compute_models::{INFER_EXAMPLES, InferArgs, MODEL_EXAMPLES, ModelCommand};
use compute_remote::{OnRemote, Session};
pub use compute_search::serve_if_search_child;
use compute_tasks::runs::RetryRun;
pub use compute_verifier::{SEARCH_COMMAND, nodejs, serve_search};

use self::compare::CompareArgs;
use self::deferred::Deferred;
pub use self::exec::{EXEC_ERROR, EXEC_EXAMPLES, ExecArgs, ReadsCache, exec};
use self::mcp::{MCP_EXAMPLES, McpArgs};
use self::module::{MODULE_EXAMPLES, ModuleCommand};
use self::place::Placed;
use self::proof::{PROOF_EXAMPLES, ProofCommand};
use self::run::RunCommand;
use self::runs::{CancelArgs, LIST_EXAMPLES, ListArgs, LogsArgs};
use self::runtime::{RUNTIME_EXAMPLES, RuntimeCommand};
use self::session::{SESSION_EXAMPLES, SessionCommand};
use self::verify::{
    DIFF_EXAMPLES, DOCTOR_EXAMPLES, DiffArgs, DoctorArgs, VERIFY_EXAMPLES, VerifyArgs,
};

#[derive(Subcommand)]
pub enum SliceCommand {
    /// Run a module or a script on each file, and print its proof hash
    Run(Deferred<Box<RunCommand>>),
    /// List the tasks, and the runs that have ended
    #[command(after_help = LIST_EXAMPLES)]
    List(Deferred<Placed<ListArgs, OnRemote>>),
    /// Print the log of a run
    Logs(Deferred<Placed<LogsArgs, OnRemote>>),
    /// Cancel tasks that wait or run
    Cancel(Deferred<Placed<CancelArgs, OnRemote>>),
    /// Retry a failed task, optionally with other limits
    Retry(Deferred<Placed<RetryRun, OnRemote>>),
    /// Run a model on text, audio, images or tensors, with proofs
    #[command(after_help = INFER_EXAMPLES)]
    Infer(Deferred<Box<Placed<InferArgs>>>),
    /// Convert images, audio and videos, with a proof of each conversion
    #[command(after_help = CONVERT_EXAMPLES)]
    Convert(Deferred<Box<Placed<ConvertArgs>>>),
    /// Check a proof by running its job again, or compare all engines
    #[command(after_help = VERIFY_EXAMPLES)]
    Verify(Deferred<Box<VerifyArgs>>),
    /// Check that guests compute the same on all inputs, or show why not
    Compare(Deferred<Box<CompareArgs>>),
    /// Find the first difference between two runs
    #[command(after_help = DIFF_EXAMPLES)]
    Diff(Deferred<Box<DiffArgs>>),
    /// Check the config, the stored modules and every engine, and print a fingerprint to compare
    /// with other machines
    #[command(after_help = DOCTOR_EXAMPLES)]
    Doctor(Deferred<DoctorArgs>),
    /// Store models, so that requests can name them
    #[command(after_help = MODEL_EXAMPLES)]
    Model(Deferred<WithJson<ModelCommand>>),
    /// Check, upload and remove modules that you need not trust
    #[command(after_help = MODULE_EXAMPLES)]
    Module(Deferred<Placed<WithJson<ModuleCommand>, OnRemote>>),
    /// Store interpreters with their files, for `run --python` and `mcp`
    #[command(after_help = RUNTIME_EXAMPLES)]
    Runtime(Deferred<WithJson<RuntimeCommand>>),
    /// Offer Python and components as tools to an agent, over standard input and output
    #[command(after_help = MCP_EXAMPLES)]
    Mcp(Deferred<Placed<McpArgs>>),
    /// Undo the changes that an agent's Python has made to a directory
    #[command(after_help = SESSION_EXAMPLES)]
    Session(Deferred<WithJson<SessionCommand>>),
    /// Keep a node running, for `Node.local` of the Python client
    #[command(hide = true)]
    KeepNode,
    /// Read, validate and pack written proofs
    #[command(subcommand, after_help = PROOF_EXAMPLES)]
    Proof(Deferred<ProofCommand>),
}

/// A group of commands, each of which can print JSON.
#[derive(Args)]
pub struct WithJson<C: Subcommand> {
    #[command(subcommand)]
    pub command: C,
    /// Print JSON instead
    #[arg(long, global = true)]
    pub json: bool,
}

/// Executes a command.
pub fn main(command: SliceCommand, session: Session) -> anyhow::Result<ExitStatus> {
    match command {
        SliceCommand::Run(Deferred(command)) => command.args.execute(session, run::run),
        SliceCommand::List(Deferred(args)) => args.execute(session, runs::list),
        SliceCommand::Logs(Deferred(args)) => args.execute(session, runs::logs),
        SliceCommand::Cancel(Deferred(args)) => args.execute(session, runs::cancel),
        SliceCommand::Retry(Deferred(args)) => args.execute(session, runs::retry),
        SliceCommand::Infer(Deferred(args)) => {
            args.execute(session, |args, session| compute_models::infer(&args, session))
        }
        SliceCommand::Convert(Deferred(args)) => {
            args.execute(session, |args, session| compute_media::convert(&args, session))
        }
        SliceCommand::Verify(Deferred(args)) => verify::verify(*args, &session),
        SliceCommand::Compare(Deferred(args)) => compare::compare(*args, &session),
        SliceCommand::Diff(Deferred(args)) => verify::diff(&args, &session),
        SliceCommand::Doctor(Deferred(args)) => verify::doctor(&args, &session),
        SliceCommand::Model(Deferred(WithJson { command, json })) => {
            compute_models::model(command, json, &session)
        }
        SliceCommand::Module(Deferred(args)) => {
            args.execute(session, |args, session| module::main(args.command, args.json, session))
        }
        SliceCommand::Runtime(Deferred(WithJson { command, json })) => {
            runtime::main(command, json, &session)
        }
        SliceCommand::Mcp(Deferred(args)) => args.execute(session, mcp::serve),
        SliceCommand::Session(Deferred(WithJson { command, json })) => session::main(command, json),
        SliceCommand::KeepNode => mcp::keep_node(&session),
        SliceCommand::Proof(Deferred(command)) => proof::main(command, &session),
    }
}
