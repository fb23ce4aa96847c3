//! Claims and proofs, and the samples that other tests of this crate use.

use super::*;

pub fn claim(outcome: Outcome, proof: Option<Digest>) -> Claim {
    let blob = Blob { blake3: Digest::of(b"x"), bytes: 1 };
    let job = Job {
        workload: "transcode".to_owned(),
        module: Digest::of(b"module"),
        input: blob,
        args: Digest::of(b""),
        world: Default::default(),
        limits: JobLimits { gas: 1, memory_bytes: 1 << 16, output_bytes: 3 },
        assets: vec![Digest::of(b"a"), Digest::of(b"b")],
        profile: profile().digest(),
    };
    Claim { slice_id: "frame-1".parse().unwrap(), job, outcome, proof, output: blob, gas: 1 }
}

fn signed(claim: Claim) -> SliceProof {
    signed_by(claim, &NodeKey::from_secret([1; 32]))
}

pub fn signed_by(claim: Claim, key: &NodeKey) -> SliceProof {
    let observed =
        Observed { started_unix_ms: 4, duration_us: 5, memory_bytes: 0, engine: "e".to_owned() };
    SliceProof::sign_unchecked(claim, observed, key)
}

#[test]
fn a_proof_has_at_most_as_many_assets_as_a_job() {
    let with = |count: usize| {
        let mut claim = claim(Outcome::Failed(1), None);
        claim.job.assets = vec![Digest::of(b"a"); count];
        signed(claim)
    };
    let (most, more) = (with(ASSETS_MAX), with(ASSETS_MAX + 1));
    assert_eq!(SliceProof::from_bytes(&most.to_bytes()).as_ref(), Ok(&most));
    assert_eq!(SliceProof::from_json(format!("{:#}", most.to_json()).as_bytes()), Ok(most));
    assert!(matches!(SliceProof::from_bytes(&more.to_bytes()), Err(DecodeError::Damaged(_))));
}

#[test]
fn each_field_of_a_claim_changes_its_digest() {
    let claim = claim(Outcome::Failed(1), None);
    type Change = fn(&mut Claim);
    let changes: [Change; 22] = [
        |claim| claim.slice_id = "frame-2".parse().unwrap(),
        |claim| claim.job.workload.push('x'),
        |claim| claim.job.module = Digest::of(b"y"),
        |claim| claim.job.input.blake3 = Digest::of(b"y"),
        |claim| claim.job.input.bytes += 1,
        |claim| claim.job.args = Digest::of(b"y"),
        |claim| claim.job.world.environment = Digest::of(b"y"),
        |claim| claim.job.world.time_unix_ms += 1,
        |claim| claim.job.world.seed = Some(0),
        |claim| claim.job.world.input_name.push('x'),
        |claim| claim.job.world.asset_names.push("x".to_owned()),
        |claim| claim.job.world.output = "file:x".to_owned(),
        |claim| claim.job.limits.gas += 1,
        |claim| claim.job.limits.memory_bytes += 1,
        |claim| claim.job.limits.output_bytes += 1,
        |claim| claim.job.assets.reverse(),
        |claim| claim.job.profile = Digest::of(b"y"),
        |claim| claim.outcome = Outcome::Failed(2),
        |claim| claim.proof = Some(Digest::of(b"y")),
        |claim| claim.output.blake3 = Digest::of(b"y"),
        |claim| claim.output.bytes += 1,
        |claim| claim.gas += 1,
    ];
    for (i, change) in changes.into_iter().enumerate() {
        let mut other = claim.clone();
        change(&mut other);
        assert_ne!(other.digest(), claim.digest(), "change {i}");
        assert_eq!(other.job.digest() == claim.job.digest(), other.job == claim.job, "change {i}");
    }
}

/// A claim has a proof hash only if the run is done. The hash is the digest that the guest
/// committed, or else the output's digest.
#[test]
fn only_a_claim_of_a_done_run_has_a_proof_hash() {
    let claim = claim(Outcome::Done, None);
    let of = |outcome, proof| {
        let usage = Usage { gas: 9, memory_bytes: 0 };
        let execution = Execution {
            outcome,
            proof,
            output: b"out".to_vec(),
            log: vec![],
            usage,
            has_read: Default::default(),
            trace: None,
        };
        Claim::of(claim.slice_id.clone(), claim.job.clone(), &execution)
    };
    let committed = Digest::of(b"committed");
    assert_eq!(of(Outcome::Done, Some(committed)).proof(), Some(committed));
    assert_eq!(of(Outcome::Done, None).proof(), Some(Digest::of(b"out")));
    assert_eq!(of(Outcome::OutputLimit, Some(committed)).proof(), None);
    assert_eq!(of(Outcome::Done, None).gas(), 9);
}
