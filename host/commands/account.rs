//! `node account`: the commands of `compute_market`, and `dispute`.

use std::path::PathBuf;

use anyhow::ensure;
use clap::{Args, Subcommand};

use super::job_inputs::JobInputArgs;
use super::verify::{SampleArgs, inputs_of, read_proof};
use super::{ExitStatus, print_one};
use compute_batch::{Session, Spool};
use compute_interface::client::BlockingClient;
use compute_interface::remote::RemoteName;
use compute_market::command_line::{self as ledger, AccountCommand};
use compute_market::{DisputeRuling, DisputeVerdict, Money};
use compute_media::VideoProof;
use compute_slices::disputes::send_dispute;

pub use compute_market::command_line::{ACCOUNT_EXAMPLES, check_statements};

/// The arguments of `account statement check`.
pub type StatementCheck = ledger::StatementCheckArgs<SampleArgs>;

#[derive(Subcommand)]
pub enum MarketCommand {
    #[command(flatten)]
    Ledger(AccountCommand<SampleArgs>),
    /// Let the seller run the job of a proof again: a false proof is refunded, and a true one costs
    /// that run
    Dispute(Box<DisputeArgs>),
}

#[derive(Args)]
pub struct DisputeArgs {
    /// The proof that you have paid for
    #[arg(value_name = "PROOF")]
    proof: PathBuf,
    /// The input of its job
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// The seller (`node remote add`)
    #[arg(long, value_name = "NAME")]
    on: RemoteName,
    /// The most that a lost dispute may cost [default: one run at the seller's prices]
    #[arg(long, value_name = "AMOUNT")]
    cost_max: Option<Money>,
    /// The model that `node infer` ran for the proof
    #[arg(long, value_name = "MODEL")]
    model: Option<PathBuf>,
    #[command(flatten)]
    job: JobInputArgs,
}

/// Executes a command. `open_here` returns the API of this node.
pub fn main(
    command: MarketCommand,
    json: bool,
    session: &Session,
    open_here: impl FnOnce() -> anyhow::Result<BlockingClient>,
) -> anyhow::Result<ExitStatus> {
    let open_remote = |name: &RemoteName| BlockingClient::remote(&session.state, name);
    match command {
        MarketCommand::Ledger(command) => {
            ledger::main(command, json, session, |name| name.map_or_else(open_here, open_remote))
        }
        MarketCommand::Dispute(args) => dispute(&args, json, &open_remote(&args.on)?, session),
    }
}

fn dispute(
    args: &DisputeArgs,
    json: bool,
    api: &BlockingClient,
    session: &Session,
) -> anyhow::Result<ExitStatus> {
    ensure!(
        !VideoProof::is_at(&args.proof),
        "`{}` is the proof of a video, which cannot be disputed; send the seller the output of \
        `node verify`, and ask for a refund",
        args.proof.display()
    );
    ensure!(args.job.limits.timeout_ms.is_none(), "a dispute has no time limit; omit --timeout");
    let proof = read_proof(&args.proof, &args.file)?;
    let model = args.model.as_deref();
    let mut spool = Spool::default();
    let inputs = inputs_of(&proof, &args.file, &args.job, model, session, &mut spool)?;
    let ruling = api.runtime.block_on(send_dispute(&api.client, &proof, &inputs, args.cost_max))?;
    let DisputeRuling { verdict, new, amount, balance, unit } = &ruling;
    let (end, line) = match (verdict, new) {
        (DisputeVerdict::Refuted, true) => {
            (ExitStatus::Done, format!("refuted: {amount} {unit} are refunded"))
        }
        (DisputeVerdict::Refuted, false) => {
            (ExitStatus::Done, "refuted and refunded before".into())
        }
        (DisputeVerdict::Confirmed, true) => {
            (ExitStatus::No, format!("confirmed: the run has cost {amount} {unit}"))
        }
        (DisputeVerdict::Confirmed, false) => (ExitStatus::No, "confirmed before".into()),
    };
    let line = format!("{line}; the balance is {balance} {unit}");
    print_one(json, &serde_json::to_value(&ruling)?, &line)?;
    Ok(end)
}
