use anyhow::{bail, ensure};
use compute_base::digest::Digest;
use compute_base::key::PublicKey;
use compute_proof::{Certificate, Job, SliceProof};

use crate::request::RemoteJob;

/// Checks that the pinned key has signed a proof of this very job.
pub fn proof(proof: &SliceProof, job: &RemoteJob, key: &PublicKey) -> anyhow::Result<()> {
    let (signer, named) = (proof.signer(), proof.job());
    ensure!(signer == *key, "the proof is signed by {signer}, and the pinned key is {key}");
    if let Some(difference) = named.difference(&job.expected) {
        bail!(difference);
    }
    let mut limits = named.limits;
    limits.gas = job.limits.gas.unwrap_or(limits.gas);
    limits.memory_bytes = job.limits.memory_bytes.unwrap_or(limits.memory_bytes);
    ensure!(
        named.is_same_in_another_world(&Job { limits, ..job.expected.clone() }),
        "the proof names other limits, another workload or an unknown execution profile"
    );
    let id = proof.slice_id();
    ensure!(job.id.as_ref().is_none_or(|wanted| wanted == id), "the proof has the id `{id}`");
    Ok(())
}

pub fn output(output: &[u8], proof: &SliceProof) -> anyhow::Result<()> {
    let named = proof.output();
    let is_named = output.len() as u64 == named.bytes && Digest::of(output) == named.blake3;
    ensure!(is_named, "the output is not the one that the proof names");
    Ok(())
}

/// Checks that the signer of `proof` certifies the agreement of `quorum` owners on its result.
pub fn certificate(bytes: &[u8], proof: &SliceProof, quorum: u8) -> anyhow::Result<()> {
    let certificate = Certificate::from_bytes(bytes)?;
    let agreeing = certificate.proofs().iter().filter(|it| it.proof.claim() == proof.claim());
    ensure!(
        certificate.signer() == proof.signer() && agreeing.count() >= quorum.into(),
        "the certificate does not show that {quorum} owners agree on this result"
    );
    Ok(())
}
