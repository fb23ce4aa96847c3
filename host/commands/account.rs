//! `node account`: the commands of `compute_market`, and `dispute`.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{bail, ensure};
use clap::{Args, Subcommand};

use super::job_inputs::JobInputArgs;
use super::verify::SplitCheck;
use super::verify::{GivenModel, SampleArgs, inputs_of, read_proof};
use super::{ExitStatus, guest, print_error, print_one};
use compute_batch::{Session, Spool};
use compute_interface::client::BlockingClient;
use compute_interface::remote::{RemoteName, Remotes};
use compute_market::command_line::{self as ledger, AccountCommand};
use compute_market::{DisputeRuling, DisputeVerdict, Money, PurchaseLog, ShowAccount};
use compute_media::{VideoChecker, VideoProof};
use compute_proof::SliceProof;
use compute_sandbox::EngineKind;
use compute_slices::disputes::send_dispute;
use compute_slices::verify::JobInputs;
use compute_split::SplitProof;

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
    /// The proof that you have paid for; of a video, each job is disputed that is false here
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
            ledger::main(command, json, &session.state, session, |name| {
                name.map_or_else(open_here, open_remote)
            })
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
    ensure!(args.job.limits.timeout_ms.is_none(), "a dispute has no time limit; omit --timeout");
    let key = Remotes::in_state(&session.state).record(&args.on)?.key;
    let books =
        PurchaseLog::begin(&session.state, &key, &api.call(&ShowAccount { account: None })?)?;
    let send = |proof: &SliceProof, inputs: &JobInputs| {
        books.add_dispute(proof.claim_digest())?;
        let ruling =
            api.runtime.block_on(send_dispute(&api.client, proof, inputs, args.cost_max))?;
        print_ruling(&ruling, json)
    };
    if VideoProof::is_at(&args.proof) || SplitProof::CONTAINER.is_at(&args.proof) {
        return dispute_steps(args, session, &send);
    }
    let proof = read_proof(&args.proof, &args.file)?;
    let model = args.model.as_deref().map(GivenModel::new);
    let mut spool = Spool::default();
    send(&proof, &inputs_of(&proof, &args.file, &args.job, model.as_ref(), session, &mut spool)?)
}

/// Verifies a video or a job of many parts, and disputes the jobs that it refutes.
fn dispute_steps(
    args: &DisputeArgs,
    session: &Session,
    send: &(impl Fn(&SliceProof, &JobInputs) -> anyhow::Result<ExitStatus> + Sync),
) -> anyhow::Result<ExitStatus> {
    let is_won = AtomicBool::new(false);
    let dispute = |proof: &SliceProof, inputs: &JobInputs| {
        is_won.fetch_or(send(proof, inputs)? == ExitStatus::Done, Ordering::Relaxed);
        Ok(())
    };
    let (engines, on_refuted) = (&[EngineKind::Cranelift], Some(&dispute as _));
    let (what, verdict) = if VideoProof::is_at(&args.proof) {
        let checker = VideoChecker {
            reader: &guest::reader(session)?,
            verifier: &guest::verifier(session),
            engines,
            limits: session.node.config()?.limits,
            segments: None,
            ordered: None,
            on_refuted,
        };
        ("video", checker.check(&args.proof, &args.file)?.verdict)
    } else {
        let (given, modules) = (&args.job, Vec::new());
        let check = SplitCheck { session, given, modules, engines: None, v8: false, on_refuted };
        let proof = SplitProof::read(&args.proof)?;
        let (inputs, all) = ([args.file.clone()], (0..proof.parts.len()).collect());
        ("proof", check.run(&proof, &args.proof, &inputs, &all)?)
    };
    match verdict.why() {
        _ if is_won.into_inner() => return Ok(ExitStatus::Done),
        Some(why) => bail!("no job of the {what} can be disputed: {why}"),
        None => print_error("note", &format_args!("no job of the {what} is refuted")),
    }
    Ok(ExitStatus::No)
}

fn print_ruling(ruling: &DisputeRuling, json: bool) -> anyhow::Result<ExitStatus> {
    let DisputeRuling { verdict, new, amount, balance, unit } = ruling;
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
    print_one(json, &serde_json::to_value(ruling)?, &line)?;
    Ok(end)
}
