//! Snapshots on disk. A run from one must equal a run that calls `_initialize`.

use std::fs;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::Arc;

use compute_jobs::modules::CompiledCode;
use compute_sandbox::digest::MacKey;
use compute_sandbox::isolation::{Isolation, WorkerPool};
use compute_sandbox::{
    ArchiveWriter, Asset, Invocation, JobInput, ROOT_TREE, Sandbox, WorldSettings,
};

use super::Lab;
use super::snapshots::{numbered_run, observe, reactor};
use crate::support::{noise, plain_node};

/// Reads eight bytes of the root tree's file, which stays open, and a random byte.
const READ: &str =
    "(drop (call $fd_read (i32.const 4) (i32.const 2048) (i32.const 1) (i32.const 0)))
    (drop (call $random_get (i32.const 8) (i32.const 1)))";
const OPEN: &str =
    "(drop (call $path_open (i32.const 3) (i32.const 0) (i32.const 1040) (i32.const 8)
    (i32.const 0) (i64.const 2) (i64.const 0) (i32.const 0) (i32.const 0)))";

/// Runs a job in a new pool, as a new command does. Returns whether it began from a snapshot.
fn is_restored(cache: &Path, key: u8, slice: u64, edit: impl Fn(&mut Invocation)) -> bool {
    let store =
        CompiledCode::new(cache.to_owned(), MacKey::new([key; 32]), 1 << 30).for_snapshots();
    let sandbox = Sandbox::new(1).unwrap();
    let pool = WorkerPool::new(plain_node(), sandbox.settings_digest(), Isolation::Tenant);
    let lab = Lab { sandbox, pool: Arc::new(pool.with_snapshots(Arc::new(store))) };
    let [host, worker] = lab.programs(&reactor(&format!("{OPEN} {READ}"), READ));
    let mut tree = ArchiveWriter::new(Vec::new(), 0);
    tree.file(b"tmp/file", &noise(1, 64)).unwrap();
    tree.file(b"large", &vec![0; 16 << 20]).unwrap();
    let root = Asset::new(std::mem::take(tree.destination())).named(ROOT_TREE);
    let settings = WorldSettings { seed: Some(1), ..WorldSettings::default() };
    let invocation = || {
        let mut run =
            Invocation { assets: [root.clone()].into(), ..numbered_run(slice, &settings) };
        edit(&mut run);
        run
    };
    assert_eq!(observe(&lab, &worker, invocation()), observe(&lab, &host, invocation()));
    lab.pool.counts().restored == 1
}

#[test]
fn a_later_process_begins_from_the_owners_stored_snapshot() {
    let cache = tempfile::tempdir().unwrap();
    assert!(!is_restored(cache.path(), 1, 0, |_| ()));
    assert!(is_restored(cache.path(), 1, 1, |_| ()));
    assert!(!is_restored(cache.path(), 1, 1, |run| run.may_use_snapshot = false));
    assert!(!is_restored(cache.path(), 1, 1, |run| run.args = b"other"[..].into()));
    assert!(!is_restored(cache.path(), 1, 1, |run| run.tenant = "token".into()));
    assert_eq!(fs::read_dir(cache.path().join("snapshots")).unwrap().count(), 2);
}

#[test]
fn a_changed_or_foreign_snapshot_is_replaced() {
    let cache = tempfile::tempdir().unwrap();
    assert!(!is_restored(cache.path(), 1, 0, |_| ()));
    let stored = fs::read_dir(cache.path().join("snapshots")).unwrap().next().unwrap().unwrap();
    let file = fs::OpenOptions::new().write(true).open(stored.path()).unwrap();
    file.write_all_at(b"evil", 5_000).unwrap();
    assert!(!is_restored(cache.path(), 1, 1, |_| ()));
    assert!(is_restored(cache.path(), 1, 2, |_| ()));
    assert!(!is_restored(cache.path(), 2, 3, |_| ()));
}

#[test]
fn all_names_of_inputs_share_one_stored_snapshot() {
    let cache = tempfile::tempdir().unwrap();
    for (slice, name) in (0..).zip(["a.csv", "b.csv", "c.csv"]) {
        let named = |run: &mut Invocation| {
            Arc::make_mut(&mut run.world.settings).input = JobInput::with_alias(name);
        };
        assert_eq!(is_restored(cache.path(), 1, slice, named), slice > 0);
    }
    assert_eq!(fs::read_dir(cache.path().join("snapshots")).unwrap().count(), 1);
}
