//! Tests of the store of proofs.

use std::time::{Duration, SystemTime};

use compute_base::digest::Digest;
use compute_base::key::NodeKey;
use compute_base::storage::{Database, RecordSchema as _, WriteBatch};
use compute_proof::{Blob, Claim, Job, Observed};
use compute_sandbox::limits::{Limits, Usage};
use compute_sandbox::{Execution, Outcome};

use super::*;

/// Returns a proof of a run that failed.
pub fn proof(id: &SliceId, input: &[u8]) -> SliceProof {
    let digest = Digest::of(b"");
    let job = Job {
        workload: "transcode".to_owned(),
        module: digest,
        input: Blob { blake3: Digest::of(input), bytes: input.len() as u64 },
        world: Default::default(),
        args: digest,
        limits: Limits::DEFAULT.into(),
        assets: vec![],
        profile: digest,
    };
    let usage = Usage::default();
    let execution = Execution {
        outcome: Outcome::Failed(1),
        proof: None,
        output: vec![],
        log: vec![],
        usage,
        has_read: Default::default(),
        trace: None,
    };
    let observed = Observed::new(SystemTime::UNIX_EPOCH, Duration::ZERO, usage, "test");
    SliceProof::sign(
        Claim::of(id.clone(), job, &execution),
        observed,
        &NodeKey::from_secret([1; 32]),
    )
    .unwrap()
}

fn open(path: &Path, proofs_max: u64) -> ProofStore {
    let opened = ProofStore::open(path, proofs_max).unwrap();
    assert_eq!(opened.moved_aside, None);
    opened.store
}

fn count_keys(store: &ProofStore, prefix: u8) -> usize {
    store.database.read(|tree| Ok(tree.starting_with(prefix..prefix + 1).count())).unwrap()
}

/// Returns the newest proofs of a tenant, at most `max`.
fn newest(store: &ProofStore, tenant: &Tenant, max: usize) -> Vec<SliceProof> {
    store.newest(tenant, u64::MAX).take(max).map(|proof| proof.unwrap().1).collect()
}

#[test]
fn the_first_of_two_processes_keeps_an_id() {
    let directory = tempfile::tempdir().unwrap();
    let stores = [(); 2].map(|()| open(&directory.path().join("proofs"), 10));
    let [first, other] = [b"a", b"b"].map(|input| proof(&"id".parse().unwrap(), input));
    let new = [&first, &other].map(|proof| NewProof::from((&Tenant::OWNER, proof)));
    assert_eq!(stores[0].insert_results(&new[..1]).unwrap(), [true]);
    assert_eq!(stores[1].insert_results(&new).unwrap(), [true, false]);
    assert_eq!(newest(&stores[0], &Tenant::OWNER, 9), [first]);
}

/// A store that was written before tenants existed belongs to the owner.
#[test]
fn keys_of_the_owners_proofs_are_plain_ids() {
    let (directory, id) = (tempfile::tempdir().unwrap(), "slice".parse::<SliceId>().unwrap());
    let (path, former) = (directory.path().join("proofs"), proof(&id, b"former"));
    let mut batch = WriteBatch::default();
    batch.insert(b"pslice", [&0_u64.to_be_bytes()[..], &former.to_bytes()].concat());
    batch.insert(b"s\0\0\0\0\0\0\0\0", b"slice");
    batch.insert(b"c", 1_u64.to_be_bytes());
    let database = Database::open(&path, ProofTable::FORMER).unwrap();
    database.flush(database.apply(batch).unwrap()).unwrap();
    drop(database);

    let (store, token) = (open(&path, 2), "a".parse::<Tenant>().unwrap());
    assert_eq!(store.count(&Tenant::OWNER).unwrap() as u64, 1);
    assert_eq!(store.proof(&Tenant::OWNER, &id).unwrap().as_ref(), Some(&former));
    assert_eq!(store.proof(&token, &id).unwrap(), None);
    store.insert(&[(&token, &proof(&id, b"a token's"))]).unwrap();
    assert_eq!(store.proof(&Tenant::OWNER, &id).unwrap(), Some(former), "each has its own");
    store.insert(&[(&token, &proof(&"other".parse().unwrap(), b""))]).unwrap();
    assert_eq!(
        store.proof(&Tenant::OWNER, &id).unwrap(),
        Some(proof(&id, b"former")),
        "the token has most"
    );
    assert_eq!(store.proof(&token, &id).unwrap(), None);
}

#[test]
fn a_batch_stores_the_same_as_single_inserts() {
    let directory = tempfile::tempdir().unwrap();
    let id = |number: usize| (number % 200).to_string().parse::<SliceId>().unwrap();
    let proofs: Vec<SliceProof> =
        (0..300).map(|number| proof(&id(number), &number.to_le_bytes())).collect();
    let pairs: Vec<(&Tenant, &SliceProof)> =
        proofs.iter().map(|proof| (&Tenant::OWNER, proof)).collect();
    for max in [1, 3, 100, 199, 200, 5_000] {
        let kept = |name: &str, at_once: usize| {
            let path = directory.path().join(format!("{name}-{max}"));
            let store = open(&path, max);
            pairs.chunks(at_once).for_each(|batch| store.insert(batch).unwrap());
            let recent = newest(&store, &Tenant::OWNER, usize::MAX);
            (recent, store.count(&Tenant::OWNER).unwrap() as u64)
        };
        let (all, one_by_one) = (kept("all", proofs.len()), kept("one", 1));
        assert_eq!(all.1, max.min(200));
        assert!(all == one_by_one && all.0[0] == proofs[299], "of {max}");
    }
    let store = open(&directory.path().join("none"), 1);
    store.insert::<NewProof<'_>>(&[]).unwrap();
}

#[test]
fn recent_returns_the_newest_proofs_of_one_tenant() {
    let directory = tempfile::tempdir().unwrap();
    let store = open(&directory.path().join("proofs"), 10);
    let (a, ab) = ("a".parse::<Tenant>().unwrap(), "ab".parse::<Tenant>().unwrap());
    let recent = |tenant: &Tenant, max: usize| -> Vec<String> {
        newest(&store, tenant, max).iter().map(|proof| proof.slice_id().to_string()).collect()
    };
    for (tenant, id) in
        [(&a, "1"), (&Tenant::OWNER, "2"), (&ab, "3"), (&a, "4"), (&Tenant::OWNER, "a"), (&a, "1")]
    {
        store.insert(&[(tenant, &proof(&id.parse().unwrap(), b""))]).unwrap();
    }
    assert_eq!(recent(&a, 10), ["1", "4"], "a proof that is inserted again is the newest");
    assert_eq!(recent(&ab, 10), ["3"]);
    assert_eq!(recent(&Tenant::OWNER, 10), ["a", "2"]);
    assert_eq!((recent(&a, 1), recent(&a, 0)), (vec!["1".to_owned()], vec![]));
}

/// Store in the format from before eviction by tenant: one sequence of numbers for all tenants,
/// and a count that is no longer used.
#[test]
fn a_flood_evicts_only_its_tenants_proofs() {
    let directory = tempfile::tempdir().unwrap();
    let (path, flood) = (directory.path().join("proofs"), "flood".parse::<Tenant>().unwrap());
    let id = |number: usize| number.to_string().parse::<SliceId>().unwrap();
    let tenants = [Tenant::OWNER, "a".parse().unwrap(), "b".parse().unwrap()];
    {
        let store = open(&path, 40);
        let modest: Vec<_> = tenants
            .iter()
            .flat_map(|tenant| (0..10).map(move |number| (tenant, proof(&id(number), b""))))
            .collect();
        store
            .insert(&modest.iter().map(|(tenant, proof)| (*tenant, proof)).collect::<Vec<_>>())
            .unwrap();
    }
    for at_once in [1, 7, 300] {
        let store = open(&path, 40);
        let proofs: Vec<_> = (0..300).map(|number| proof(&id(number), b"")).collect();
        let pairs: Vec<_> = proofs.iter().map(|proof| (&flood, proof)).collect();
        pairs.chunks(at_once).for_each(|batch| store.insert(batch).unwrap());
        for tenant in &tenants {
            assert_eq!(newest(&store, tenant, 100).len(), 10, "{tenant:?}, {at_once} at once");
        }
        let kept = newest(&store, &flood, 100);
        assert_eq!((kept.len(), kept[0] == proofs[299], kept[9] == proofs[290]), (10, true, true));
    }
}

#[test]
fn a_lost_record_costs_one_proof_and_leaves_nothing_of_it() {
    let proofs = ["a", "b", "c", "new"].map(|id| proof(&id.parse().unwrap(), b""));
    let mut counts = HashSet::new();
    for at in (0..).step_by(45) {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("proofs");
        let store = open(&path, 10);
        for proof in &proofs[..3] {
            store.insert(&[NewProof { log: b"secret", ..(&Tenant::OWNER, proof).into() }]).unwrap();
        }
        store.database.purge().unwrap();
        drop(store);
        let mut log = std::fs::read(path.join("log-2")).unwrap();
        let Some(byte) = log.get_mut(at) else { break };
        *byte ^= 1;
        std::fs::write(path.join("log-2"), log).unwrap();
        std::fs::remove_dir_all(path.join("index")).unwrap();

        let store = open(&path, 10);
        store.insert(&[(&Tenant::OWNER, &proofs[3])]).unwrap();
        assert_eq!(store.log(&Tenant::OWNER, &proofs[3]).unwrap(), b"", "byte {at}");
        let count = count_keys(&store, keys::PROOF);
        assert_eq!(
            (newest(&store, &Tenant::OWNER, 9).len(), count_keys(&store, NAME)),
            (count, count)
        );
        counts.insert(count);
    }
    assert_eq!(counts, [3, 4].into());
}

#[test]
fn a_log_is_stored_and_evicted_with_its_proof() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("proofs");
    let proofs = ["a", "b", "c", "d"].map(|id| proof(&id.parse().unwrap(), b""));
    let token: Tenant = "token".parse().unwrap();
    let insert = |store: &ProofStore, tenant: &Tenant, proof: &SliceProof, log: &[u8]| {
        let new = NewProof { log, ..NewProof::from((tenant, proof)) };
        store.insert(&[new]).unwrap();
    };
    let log = |store: &ProofStore, tenant: &Tenant, at: usize| {
        store.log(tenant, &proofs[at]).unwrap().len()
    };
    let keys = |store: &ProofStore| [keys::LOG_LENGTH, LOG].map(|prefix| count_keys(store, prefix));
    let mut store = open(&path, 3);
    insert(&store, &Tenant::OWNER, &proofs[0], &[b'x'; 2_000]);
    insert(&store, &Tenant::OWNER, &proofs[0], b"a shorter log replaces it");
    insert(&store, &token, &proofs[1], &[b'y'; 1_000]);
    assert_eq!(keys(&store), [2, 2]);
    store.logs_bytes_max = 1_500;
    insert(&store, &token, &proofs[2], &[b'z'; 1_000]);
    let lengths = |store: &ProofStore| {
        [log(store, &Tenant::OWNER, 0), log(store, &token, 1), log(store, &token, 2)]
    };
    assert_eq!(lengths(&store), [25, 0, 1_000], "the tenant with most loses its oldest log");
    assert!(store.proof(&token, proofs[1].slice_id()).unwrap().is_some(), "its proof stays");
    // A compacted log has its records in another order.
    store.database.purge().unwrap();
    std::fs::remove_dir_all(path.join("index")).unwrap();
    let store = open(&path, 3);
    let totals = store.database.read(|tree| usage::LOGS.totals(tree)).unwrap();
    assert_eq!(totals, [(vec![], 25), (b"token".to_vec(), 1_000)]);
    assert_eq!(lengths(&store), [25, 0, 1_000]);
    let is_partial = |at: usize| store.stored_log(&token, &proofs[at]).unwrap().is_partial;
    assert_eq!([1, 2, 3].map(is_partial), [true, false, false]);
    insert(&store, &token, &proofs[3], b"");
    insert(&store, &token, &proofs[1], b"");
    assert_eq!(lengths(&store), [25, 0, 0], "the proof was evicted");
    assert_eq!(keys(&store), [1, 1]);
}
