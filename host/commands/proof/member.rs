//! `node proof member`.

use std::path::PathBuf;

use anyhow::Context as _;
use clap::Args;

use crate::{ExitStatus, print, print_error};
use compute_interface::client::BlockingClient;
use compute_interface::remote::RemoteName;
use compute_remote::{ApiPart, Session, member_proof};
use compute_verifier::AnyProof;

#[derive(Args)]
pub struct MemberProofArgs {
    /// The node's proof; that of a video or a split job gives a line for each job
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Ask this remote, and not the node on this machine
    #[arg(long, value_name = "NAME")]
    on: Option<RemoteName>,
}

pub const MEMBER_EXAMPLES: &str = "\
Examples:
  node proof member lake.webp.proof --on studio > PROOF.json

Exit codes: 0 a proof was printed, 1 the node ran all jobs itself, 2 an error.";

pub fn fetch(args: &MemberProofArgs, session: &Session) -> anyhow::Result<ExitStatus> {
    let signed = AnyProof::read_signed(&args.file)?;
    let api = match &args.on {
        Some(name) => BlockingClient::remote(&session.state, name)?,
        None => session.api(ApiPart::Runs)?,
    };
    let mut status = ExitStatus::No;
    for proof in signed.proofs() {
        let id = proof.slice_id();
        let found = api.runtime.block_on(member_proof(&api.client, proof));
        match found.with_context(|| format!("cannot fetch the member's proof of `{id}`"))? {
            Some(found) => {
                print(format!("{}\n", found.to_json()).as_bytes())?;
                status = ExitStatus::Done;
            }
            None => print_error("note", &format_args!("the node has run `{id}` itself")),
        }
    }
    Ok(status)
}
