//! The sample of `node account statement check`, which is that of `verify` for a directory.

use std::collections::HashSet;
use std::path::{Path, PathBuf};

use anyhow::ensure;
use clap::Args;

use super::{VerifyArgs, proofs};
use crate::proof_args::{JobArgs, ProofArgs};
use crate::{ExitStatus, print_error, proof};
use compute_base::digest::Digest;
use compute_files::inputs::InputFilter;
use compute_market::command_line::ProofSampling;
use compute_proof::Claim;
use compute_remote::{SampleSize, Session};
use compute_verifier::{HeldFiles, ProofDirectory};

/// Ids of the options that have no effect without --inputs.
const OF_RUNS: [&str; 16] = [
    "hidden",
    "exclude",
    "sample",
    "model",
    "modules",
    "args",
    "assets",
    "root",
    "gas",
    "memory_bytes",
    "timeout_ms",
    "environment",
    "time_unix_ms",
    "seed",
    "input_name",
    "output",
];

#[derive(Args)]
#[group(requires = "input_directory", args = OF_RUNS)]
pub struct SampleArgs {
    /// A directory with inputs; may be repeated. Runs the jobs of the charged proofs again
    #[arg(long = "inputs", value_name = "DIR", requires = "proofs")]
    input_directory: Vec<PathBuf>,
    #[command(flatten)]
    filter: InputFilter,
    /// Run only a random sample again, such as 5% or 10 [default: all]
    #[arg(long, value_name = "SHARE")]
    sample: Option<SampleSize>,
    /// A model that `node infer` ran for some of the proofs; may be repeated
    #[arg(long, value_name = "MODEL")]
    model: Vec<PathBuf>,
    #[command(flatten)]
    job: JobArgs,
}

impl ProofSampling for SampleArgs {
    type Verifier = Session;

    fn claims_in(file: &Path) -> anyhow::Result<Vec<Claim>> {
        proof::claims_in(file)
    }

    fn is_requested(&self) -> bool {
        !self.input_directory.is_empty()
    }

    fn verify(
        &self,
        proofs: &[PathBuf],
        billed: &HashSet<Digest>,
        json: bool,
        session: &Self::Verifier,
    ) -> anyhow::Result<ExitStatus> {
        let Some((inputs, more)) = self.input_directory.split_first() else {
            return Ok(ExitStatus::Done);
        };
        ensure!(!proofs.is_empty(), "--proofs has no proof that a valid statement charges for");
        let (job, models_of_bill) = (self.job.clone(), self.model.clone());
        let proof = ProofArgs { job, models_of_bill, is_for_bill: true, ..ProofArgs::default() };
        // Without `--answer`, which does not count the gas.
        let args = VerifyArgs {
            proof,
            sample: self.sample,
            json,
            billed: Some(billed.clone()),
            ..VerifyArgs::default()
        };
        let directory = ProofDirectory::of_proofs(proofs.to_vec(), inputs, more, &self.filter)?;
        let end = proofs::verify(&args, HeldFiles::default(), Some(directory), session)?;
        if end == ExitStatus::No {
            let advice = "for the refund of a false proof, run `node account dispute PROOF FILE \
                --on NAME`; the dispute of a true one is charged";
            print_error("note", &advice);
        }
        Ok(end)
    }
}
