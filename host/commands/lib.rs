//! The commands below `node compute` that run or verify slices: `run`, `verify`, `proof`, `module`
//! and the others. `infer` and `model` come from `compute_models`, and `convert` from
//! `compute_media`. The modules are in reading order, and each uses only those above it.

/// Node.js on the PATH.
pub mod nodejs;
mod engines;
mod report;
mod job_inputs;
mod known;
/// Guests of the command line, and what reads and verifies them.
pub mod guest;
mod module;
mod proof;
mod runs;
mod run;
mod matrix;
mod verify;

use clap::{Args, Subcommand};
use compute_base::text::printable;
use compute_batch::deferred::Deferred;
use compute_interface::terminal::{ExitStatus, print, print_error, print_one};
use compute_media::{CONVERT_EXAMPLES, ConvertArgs};
use compute_models::{INFER_EXAMPLES, InferArgs, MODEL_EXAMPLES, ModelCommand, ModelDir};
use compute_slices::runs::RetryRun;

use self::module::{MODULE_EXAMPLES, ModuleCommand};
use self::proof::{PROOF_EXAMPLES, ProofCommand};
use self::run::RunArgs;
use self::runs::{CancelArgs, LIST_EXAMPLES, ListArgs, LogsArgs};
use self::verify::{
    DIFF_EXAMPLES, DOCTOR_EXAMPLES, DiffArgs, DoctorArgs, VERIFY_EXAMPLES, VerifyArgs,
};

#[derive(Subcommand)]
pub enum SliceCommand {
    /// Run slices and print a line for each: its proof hash and its file
    Run(Deferred<Box<RunArgs>>),
    /// List the tasks, and the runs that have ended
    #[command(after_help = LIST_EXAMPLES)]
    List(Deferred<ListArgs>),
    /// Print the log of a run
    Logs(Deferred<LogsArgs>),
    /// Cancel tasks that wait or run
    Cancel(Deferred<CancelArgs>),
    /// Retry a failed task, optionally with other limits
    #[command(alias = "again")]
    Retry(Deferred<RetryRun>),
    /// Run a model on text, audio, images or tensors, with a proof of each output
    #[command(after_help = INFER_EXAMPLES)]
    Infer(Deferred<InferArgs>),
    /// Convert images, audio and videos, with a proof of each conversion
    #[command(after_help = CONVERT_EXAMPLES)]
    Convert(Deferred<ConvertArgs>),
    /// Check a proof by running its job again, or compare all engines on a slice
    #[command(after_help = VERIFY_EXAMPLES)]
    Verify(Deferred<Box<VerifyArgs>>),
    /// Find the first difference between two runs
    #[command(after_help = DIFF_EXAMPLES)]
    Diff(Deferred<DiffArgs>),
    /// Run a fixed set of guests on every engine, and print a fingerprint to compare with other
    /// machines
    #[command(after_help = DOCTOR_EXAMPLES)]
    Doctor(Deferred<DoctorArgs>),
    /// Store models, so that requests can name them
    #[command(after_help = MODEL_EXAMPLES)]
    Model(Deferred<WithJson<ModelCommand>>),
    /// Check, store and remove modules
    #[command(after_help = MODULE_EXAMPLES)]
    Module(Deferred<WithJson<ModuleCommand>>),
    /// Read and validate written proofs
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
pub fn main(command: SliceCommand, data_dir: &dyn ModelDir) -> anyhow::Result<ExitStatus> {
    match command {
        SliceCommand::Run(Deferred(args)) => run::run(*args, data_dir),
        SliceCommand::List(Deferred(args)) => runs::list(args, data_dir),
        SliceCommand::Logs(Deferred(args)) => runs::logs(args, data_dir),
        SliceCommand::Cancel(Deferred(args)) => runs::cancel(args, data_dir),
        SliceCommand::Retry(Deferred(args)) => runs::retry(&args, data_dir),
        SliceCommand::Infer(Deferred(args)) => compute_models::infer(&args, data_dir),
        SliceCommand::Convert(Deferred(args)) => compute_media::convert(&args, data_dir),
        SliceCommand::Verify(Deferred(args)) => verify::verify(&args, data_dir),
        SliceCommand::Diff(Deferred(args)) => verify::diff(&args, data_dir),
        SliceCommand::Doctor(Deferred(args)) => verify::doctor(&args, data_dir),
        SliceCommand::Model(Deferred(WithJson { command, json })) => {
            compute_models::model(command, json, data_dir)
        }
        SliceCommand::Module(Deferred(WithJson { command, json })) => {
            module::main(command, json, data_dir)
        }
        SliceCommand::Proof(Deferred(command)) => proof::main(command, data_dir),
    }
}
