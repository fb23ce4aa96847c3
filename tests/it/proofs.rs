//! Stored format of proofs, and their signatures.

mod buyers;
mod forged;
mod json;
mod many;
mod named_guests;
mod packs;
mod repacked;
mod reports;
mod validated;
mod videos;

use std::time::{Duration, SystemTime};

use compute_base::key::NodeKey;
use compute_proof::{
    Agreement, Blob, Certificate, Claim, Job, JobLimits, Observed, OwnersProof, SliceProof,
    profile, profile_of, world_of,
};
use compute_sandbox::digest::Digest;
use compute_sandbox::limits::Usage;
use compute_sandbox::{Outcome, WorldVersion};

use crate::support::{Workplace, fixtures, root, with};

/// Returns the key that signs the golden proofs; it is public.
fn test_key() -> NodeKey {
    NodeKey::from_secret([7; 32])
}

fn claim(outcome: Outcome) -> Claim {
    let job = Job {
        workload: "transcode".to_owned(),
        module: Digest::of(b"module"),
        input: Blob { blake3: Digest::of(b"a slice"), bytes: 7 },
        args: Digest::of(b""),
        world: Default::default(),
        limits: JobLimits { gas: 100, memory_bytes: 65_536, output_bytes: 1000 },
        assets: if outcome.is_done() {
            vec![]
        } else {
            vec![Digest::of(b"one"), Digest::of(b"two")]
        },
        profile: Digest::of(b"profile"),
    };
    let usage = Usage { gas: 77, memory_bytes: 65_536 };
    let execution = with(fixtures::execution(outcome, Digest::of(b"a slice")), |execution| {
        (execution.output, execution.log) = (b"output".to_vec(), b"log".to_vec());
        execution.usage = usage;
    });
    Claim::of("frame-0001".parse().unwrap(), job, &execution)
}

fn proof(outcome: Outcome) -> SliceProof {
    proof_by(outcome, &test_key())
}

fn proof_by(outcome: Outcome, key: &NodeKey) -> SliceProof {
    let started = SystemTime::UNIX_EPOCH + Duration::from_millis(1_795_408_430_428);
    let usage = Usage { gas: 77, memory_bytes: 65_536 };
    let observed =
        Observed::new(started, Duration::from_micros(139), usage, "wasmtime 48 cranelift");
    SliceProof::sign(claim(outcome), observed, key).unwrap()
}

fn vector(name: &str) -> std::path::PathBuf {
    root().join("tests/vectors").join(name)
}

/// Both forms of two proofs. If one of these changes, the format has changed and needs a new
/// version. BLESS=1 writes the files again.
#[test]
fn the_golden_proofs_are_read_and_written_unchanged() {
    for (name, outcome) in [("done", Outcome::Done), ("failed", Outcome::Failed(-3))] {
        let proof = proof(outcome);
        if std::env::var_os("BLESS").is_some() {
            let json = format!("{:#}\n", proof.to_json());
            std::fs::write(vector(&format!("proof-v2-{name}.json")), json).unwrap();
            std::fs::write(vector(&format!("proof-v2-{name}.proof")), proof.to_bytes()).unwrap();
        }
        let bytes = std::fs::read(vector(&format!("proof-v2-{name}.proof"))).unwrap();
        assert_eq!(proof.to_bytes(), bytes, "{name}");
        assert_eq!(SliceProof::from_bytes(&bytes).as_ref(), Ok(&proof), "{name}");
        let json = std::fs::read_to_string(vector(&format!("proof-v2-{name}.json"))).unwrap();
        assert_eq!(format!("{:#}\n", proof.to_json()), json, "{name}");
        assert_eq!(SliceProof::from_json(json.as_bytes()).as_ref(), Ok(&proof), "{name}");
    }
}

/// BLESS=1 writes the file again.
#[test]
fn the_golden_certificate_is_read_and_written_unchanged() {
    let owners_proof = |(owner, secret): (&str, u8)| OwnersProof {
        owner: owner.parse().unwrap(),
        pay: 120,
        proof: proof_by(Outcome::Done, &NodeKey::from_secret([secret; 32])),
    };
    let agreement = Agreement::new([("bob", 2), ("anna", 1)].map(owners_proof).into()).unwrap();
    let certificate = Certificate::sign(agreement, &test_key());
    let file = vector("certificate-v1.certificate");
    if std::env::var_os("BLESS").is_some() {
        std::fs::write(&file, certificate.to_bytes()).unwrap();
    }
    let bytes = std::fs::read(&file).unwrap();
    assert_eq!(certificate.to_bytes(), bytes);
    assert_eq!(Certificate::from_bytes(&bytes), Ok(certificate));
}

#[test]
fn the_golden_proof_has_its_golden_text() {
    let here = Workplace::new();
    let shown = std::fs::read_to_string(vector("proof-v2-done.txt")).unwrap();
    for form in ["proof-v2-done.proof", "proof-v2-done.json"] {
        let proof = vector(form);
        here.node(["compute".as_ref(), "proof".as_ref(), "show".as_ref(), proof.as_os_str()])
            .is(0, &shown, "");
    }
}

/// All nodes of this version run by the same rules; other rules are another profile.
#[test]
fn the_execution_profiles_are_the_golden_ones() {
    for world in WorldVersion::ALL {
        let file = match world {
            WorldVersion::V3 => vector("execution-profile.json"),
            _ => vector(&format!("execution-profile-world-v{}.json", world.number())),
        };
        let now = format!("{:#}\n", profile_of(world).to_json());
        if std::env::var_os("BLESS").is_some() {
            std::fs::write(&file, &now).unwrap();
        }
        assert_eq!(
            now,
            std::fs::read_to_string(file).unwrap(),
            "other rules are another profile; BLESS=1 writes the file again"
        );
        assert_eq!(world_of(&profile_of(world).digest()), Some(world));
    }
    assert_eq!(world_of(&Digest::of(b"other rules")), None);

    let here = Workplace::new();
    here.file("transcode.slice", "a slice");
    let line = here.run("compute run --json transcode.slice").json().remove(0);
    assert_eq!(line["job"]["profile"], serde_json::json!(profile().digest()), "profile of a run");
}

#[test]
fn observations_are_not_part_of_the_claim() {
    let (one, claim) = (proof(Outcome::Done), claim(Outcome::Done));
    let observed =
        Observed::new(SystemTime::UNIX_EPOCH, Duration::ZERO, Usage::default(), "another engine");
    let other = SliceProof::sign(claim, observed, &NodeKey::from_secret([8; 32])).unwrap();
    assert_eq!(one.claim_digest(), other.claim_digest());
    assert_ne!(one.to_bytes(), other.to_bytes());
}

#[test]
fn a_stored_proof_keeps_its_signature_after_a_rotation() {
    let here = Workplace::new();
    here.file("transcode.slice", "a slice");
    here.run("compute run --out first transcode.slice").output();
    here.run("key rotate").output();
    here.run("compute run --out second transcode.slice").output();
    let read =
        |directory| std::fs::read(here.path(directory).join("transcode.slice.proof")).unwrap();
    assert_eq!(read("first"), read("second"));
    here.run("compute run --out third --no-cache transcode.slice").output();
    let [first, third] =
        ["first", "third"].map(|directory| SliceProof::from_bytes(&read(directory)).unwrap());
    assert_eq!(first.claim(), third.claim());
    assert_ne!(first.signer(), third.signer());
}

#[test]
fn files_that_are_no_proof_are_named() {
    let here = Workplace::new();
    here.file("transcode.slice", "a slice");
    here.run("compute run --out . transcode.slice").output();
    let proof = std::fs::read(here.path("transcode.slice.proof")).unwrap();
    let mut later = proof.clone();
    later[8] = 9;
    here.file("text", "no proof");
    here.file("unsigned", [&later[..8], &[0], &later[9..]].concat());
    here.file("later", later);
    here.file("short", &proof[..proof.len() - 1]);
    here.sparse("huge", 1 << 40);
    here.file("large", [&b"SLCPROOF"[..], &[0; 65_529]].concat());
    let is_refused = |name: &str, why: &str| {
        let message = format!("error: cannot read proof `{name}`: {why}\n");
        here.run(&format!("compute proof show {name}")).is(2, "", &message);
    };
    is_refused("missing", "No such file or directory (os error 2)");
    is_refused(
        "text",
        "not a slice proof: it does not begin with `SLCPROOF`, nor with `{` as its JSON format does",
    );
    is_refused(
        "later",
        "a slice proof of version 9; this node reads version 2; run the slice again to get a new \
        proof",
    );
    is_refused(
        "unsigned",
        "a slice proof of version 0; this node reads version 2; run the slice again to get a new \
        proof",
    );
    is_refused("short", "a damaged slice proof: its checksum does not match its content");
    is_refused("huge", "it has more than 524288 bytes");
    is_refused("large", "a slice proof of 65537 bytes; at most 65536 are allowed");
}
