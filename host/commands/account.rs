//! `node account`: the commands of `compute_market`, and `dispute`.

use std::ffi::OsString;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{bail, ensure};
use clap::{Args, Subcommand};

use super::proof_args::{JobArgs, ProofArgs};
use super::verify::SampleArgs;
use super::{ExitStatus, guest, print_error, print_one};
use compute_files::Spool;
use compute_files::job_inputs::JobInputArgs;
use compute_interface::client::BlockingClient;
use compute_interface::remote::{RemoteName, Remotes};
use compute_layout::{PartStatus, Verdict};
use compute_market::command_line::{self as ledger, AccountCommand};
use compute_market::{DisputeRuling, DisputeVerdict, Money, PurchaseLog, ShowAccount};
use compute_proof::SliceProof;
use compute_remote::Session;
use compute_rerun::JobInputs;
use compute_tasks::disputes::send_dispute;
use compute_verifier::{CheckDepth, Evidence, EvidenceKind, Rerunner, Signers, check};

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

impl MarketCommand {
    /// Returns whether the command adds an entry, and so creates a node where there is none.
    pub const fn adds_state(&self) -> bool {
        use AccountCommand::{Deposit, Payout, Refund, Reverse};
        matches!(self, Self::Ledger(Deposit(_) | Payout(_) | Refund(_) | Reverse(_)))
    }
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
    /// A module of a split job that this node does not have; may be repeated
    #[arg(long = "module", value_name = "MODULE")]
    modules: Vec<OsString>,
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
    let job =
        JobArgs { modules: args.modules.clone(), inputs: args.job.clone(), ..JobArgs::default() };
    let given = ProofArgs { job, model: args.model.clone(), ..ProofArgs::default() };
    let (parts, verifier) = (&given.job_parts(session)?, &guest::verifier(session));
    let mut spool = Spool::default();
    let files = given.held_files(&[args.proof.clone(), args.file.clone()], session, &mut spool)?;
    let evidence = Evidence::read(files, parts)?;
    let rerunner =
        Rerunner { parts, verifier, engines: None, sample: None, step: None, on_refuted: None };
    if let EvidenceKind::Job { .. } = evidence.kind {
        return match rerunner.only_job(&evidence) {
            Ok((proof, inputs)) => send(proof, &inputs),
            Err(verdict) => bail!("{}", verdict.why().unwrap_or_default()),
        };
    }

    // Of many jobs, those are disputed that a rerun refutes.
    let is_won = AtomicBool::new(false);
    let dispute = |proof: &SliceProof, inputs: &JobInputs| {
        is_won.fetch_or(send(proof, inputs)? == ExitStatus::Done, Ordering::Relaxed);
        Ok(())
    };
    let depth = CheckDepth::Rerun(Rerunner { on_refuted: Some(&dispute), ..rerunner });
    let mut report = check(&evidence, &Signers::new(session, None)?, depth);
    if is_won.into_inner() {
        report.parts.retain(|part| part.status != PartStatus::Refuted);
        if let Some(why) = report.objection().as_ref().and_then(Verdict::why) {
            bail!("a dispute is won, but not all jobs were checked and disputed: {why}");
        }
        return Ok(ExitStatus::Done);
    }
    match report.verdict().why() {
        Some(why) => bail!("no job of the proof can be disputed: {why}"),
        None => print_error("note", &"no job of the proof is refuted"),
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
