//! Proof store: durability and eviction.

use compute_jobs::job::{SliceId, Tenant};
use compute_proof::SliceProof;
use compute_runner::ProofStore;
use compute_sandbox::Outcome;
use compute_sandbox::digest::Digest;

use crate::support::{Workplace, fixtures};

fn slice_id(i: u64) -> SliceId {
    format!("slice-{i}").parse().unwrap()
}

fn proof(id: SliceId, slice: &[u8]) -> SliceProof {
    let execution = fixtures::execution(Outcome::Done, Digest::of(slice));
    fixtures::proof(id, fixtures::job(slice), &execution)
}

fn open(here: &Workplace, proofs_max: u64) -> ProofStore {
    let opened = ProofStore::open(&here.path("proofs"), proofs_max).unwrap();
    assert_eq!(opened.moved_aside, None);
    opened.store
}

/// Returns which of the first `count` slices have a proof.
fn stored(store: &ProofStore, count: u64) -> Vec<u64> {
    (0..count).filter(|i| store.proof(&Tenant::OWNER, &slice_id(*i)).unwrap().is_some()).collect()
}

#[test]
fn a_proof_is_stored_across_a_restart() {
    let here = Workplace::new();
    let proof = proof(slice_id(1), b"one");
    open(&here, 10).insert(&[(&Tenant::OWNER, &proof)]).unwrap();
    assert_eq!(open(&here, 10).proof(&Tenant::OWNER, &slice_id(1)).unwrap(), Some(proof));
    assert_eq!(open(&here, 10).proof(&Tenant::OWNER, &slice_id(2)).unwrap(), None);
}

#[test]
fn two_processes_share_a_store() {
    let here = Workplace::new();
    let store = open(&here, 10);
    store.insert(&[(&Tenant::OWNER, &proof(slice_id(1), b"one"))]).unwrap();
    let other = open(&here, 10);
    other.insert(&[(&Tenant::OWNER, &proof(slice_id(2), b"two"))]).unwrap();
    assert_eq!([stored(&store, 3), stored(&other, 3)], [[1, 2]; 2]);
}

#[test]
fn the_oldest_proof_is_evicted_first() {
    let here = Workplace::new();
    let store = open(&here, 5);
    for i in 0..8 {
        store.insert(&[(&Tenant::OWNER, &proof(slice_id(i), b"x"))]).unwrap();
    }
    assert_eq!(stored(&store, 8), [3, 4, 5, 6, 7]);
    store.insert(&[(&Tenant::OWNER, &proof(slice_id(3), b"again"))]).unwrap();
    assert_eq!(stored(&store, 8), [3, 4, 5, 6, 7], "a replaced proof evicts none");
    store.insert(&[(&Tenant::OWNER, &proof(slice_id(0), b"x"))]).unwrap();
    assert_eq!(stored(&store, 8), [0, 3, 5, 6, 7], "3 was replaced after 4");
    drop(store);
    let store = open(&here, 5);
    store.insert(&[(&Tenant::OWNER, &proof(slice_id(1), b"x"))]).unwrap();
    assert_eq!(stored(&store, 8), [0, 1, 3, 6, 7], "eviction after a restart");
    drop(store);
    let store = open(&here, 2);
    store.insert(&[(&Tenant::OWNER, &proof(slice_id(2), b"x"))]).unwrap();
    assert_eq!(stored(&store, 8), [1, 2], "the next insert enforces a lower limit");
}

#[test]
fn a_proof_is_found_by_its_tenant_only() {
    let here = Workplace::new();
    let tenants =
        [Tenant::OWNER, "a".parse().unwrap(), "ab".parse().unwrap(), "slice-1".parse().unwrap()];
    let proofs = [b"0", b"1", b"2", b"3"].map(|input| proof(slice_id(1), input));
    for at in 0..tenants.len() {
        let store = open(&here, 4);
        store.insert(&[(&tenants[at], &proofs[at])]).unwrap();
        for (other, tenant) in tenants.iter().enumerate() {
            let expected = (other <= at).then(|| proofs[other].clone());
            assert_eq!(store.proof(tenant, &slice_id(1)).unwrap(), expected, "{tenant:?}");
        }
    }
}

#[test]
fn concurrent_inserts_are_all_stored() {
    let here = Workplace::new();
    let store = open(&here, 1000);
    std::thread::scope(|scope| {
        for thread in 0..8 {
            let store = &store;
            scope.spawn(move || {
                (0..20).for_each(|i| {
                    store
                        .insert(&[(&Tenant::OWNER, &proof(slice_id(thread * 20 + i), b"x"))])
                        .unwrap()
                })
            });
        }
    });
    drop(store);
    assert_eq!(stored(&open(&here, 1000), 160).len(), 160);
}

/// A printed proof survives a crash: the process is killed, without a final flush.
#[test]
fn a_kill_loses_no_printed_proof() {
    use std::io::{BufRead as _, BufReader};
    let here = Workplace::new();
    for i in 0..200 {
        here.file(format!("in/transcode-{i:03}.slice"), i.to_string());
    }
    for round in 0..5 {
        let mut node = here.command([
            "compute",
            "run",
            "--no-cache",
            "--data-dir",
            &format!("data-{round}"),
            "in",
        ]);
        let mut node = node.stdout(std::process::Stdio::piped()).spawn().unwrap();
        let mut stdout = BufReader::new(node.stdout.take().unwrap());
        let mut printed = Vec::new();
        for _ in 0..=round * 30 {
            let mut line = String::new();
            stdout.read_line(&mut line).unwrap();
            printed.push(line.split_once("  ").unwrap().1.trim_end().to_owned());
        }
        node.kill().unwrap();
        node.wait().unwrap();
        let again = here.run(&format!("compute run --json --data-dir data-{round} in"));
        assert_eq!((again.code, &*again.stderr), (0, ""));
        for object in again.json() {
            if printed.iter().any(|file| object["file"] == **file) {
                assert_eq!(object["source"], "store", "{}", object["file"]);
            }
        }
    }
}
