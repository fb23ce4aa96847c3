//! Long assets, which workers map: shared, read-only, and never the cause of a wrong result.

use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use compute_sandbox::digest::{Digest, HashThreads};
use compute_sandbox::isolation::{Isolation, PoolLimits, WorkerPool};
use compute_sandbox::limits::Limits;
use compute_sandbox::mapped::{MAPPED_BYTES_MIN, map_users, read_whole};
use compute_sandbox::{Asset, Input, InputError, Invocation, Program, Sandbox, SandboxError};
use tempfile::TempDir;

use super::{Lab, link_to_node, processes_of};
use crate::support::{Workplace, plain_node, wait_until};

/// Reads its input, and then outputs the last four bytes of its asset.
const TAIL: &str = r#"(module
    (import "compute" "input_read" (func $input (param i32 i64 i32) (result i32)))
    (import "compute" "asset_len" (func $len (param i32) (result i64)))
    (import "compute" "asset_read" (func $asset (param i32 i32 i64 i32) (result i32)))
    (import "compute" "output_write" (func $write (param i32 i32)))
    (memory (export "memory") 1)
    (func (export "run") (result i32)
      (drop (call $input (i32.const 0) (i64.const 0) (i32.const 1)))
      (call $write (i32.const 0) (call $asset (i32.const 0) (i32.const 0)
        (i64.sub (call $len (i32.const 0)) (i64.const 4)) (i32.const 4)))
      (i32.const 0)))"#;

/// An input that calls a function while the guest waits for it.
struct Interlude(Option<Box<dyn FnOnce() + Send>>);

impl Input for Interlude {
    fn len(&self) -> u64 {
        100_000
    }

    fn digest(&self) -> Digest {
        Digest::of(b"")
    }

    fn read(&mut self, _: u64, _: &mut [u8]) -> Result<(), InputError> {
        self.0.take().into_iter().for_each(|interlude| interlude());
        Ok(())
    }
}

/// Creates a long file that ends with `tail`. It is on a disk, which `/tmp` may not be.
fn weights(tail: &[u8; 4]) -> (TempDir, PathBuf) {
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let path = directory.path().join("weights");
    File::create(&path).unwrap().write_all_at(tail, MAPPED_BYTES_MIN).unwrap();
    (directory, path)
}

fn open(path: &Path) -> Asset {
    map_users(File::open(path).unwrap(), path, &HashThreads::new(2)).unwrap()
}

fn writable(path: &Path) -> File {
    File::options().write(true).open(path).unwrap()
}

fn tail_after(
    lab: &Lab,
    program: &Program,
    asset: &Asset,
    interlude: impl FnOnce() + Send + 'static,
) -> Result<Vec<u8>, SandboxError> {
    let run = Invocation::new(Box::new(Interlude(Some(Box::new(interlude)))), Limits::DEFAULT);
    let run = Invocation { assets: [asset.clone()].into(), ..run };
    Ok(lab.sandbox.run(program, run)?.output)
}

#[test]
fn two_workers_map_one_file_and_cannot_write_to_it() {
    let here = Workplace::new();
    let node = link_to_node(&here);
    let lab = Arc::new(Lab::new(&node, Isolation::Tenant));
    let [_, program] = lab.programs(TAIL);
    let (_directory, path) = weights(b"tail");
    let asset = open(&path);
    assert_eq!(asset.digest(), Digest::of(&fs::read(&path).unwrap()));
    // Other runs wait for the first one, which might leave a snapshot.
    assert_eq!(tail_after(&lab, &program, &asset, || ()).unwrap(), b"tail");
    let inner = (lab.clone(), program.clone(), asset.clone());
    let second =
        move || assert_eq!(tail_after(&inner.0, &inner.1, &inner.2, || ()).unwrap(), b"tail");
    assert_eq!(tail_after(&lab, &program, &asset, second).unwrap(), b"tail");
    assert_eq!(lab.pool.counts().idle, 2);
    // Only root can read the maps of a worker.
    if crate::support::require("root") {
        let maps = processes_of(&node).into_iter().map(|process| {
            fs::read_to_string(format!("/proc/{}/smaps", process.as_raw_nonzero())).unwrap()
        });
        let flags = maps.filter_map(|maps| {
            let (_, map) = maps.split_once(path.to_str().unwrap())?;
            Some(map.lines().find(|line| line.starts_with("VmFlags:"))?.to_owned())
        });
        let may_write: Vec<bool> = flags.map(|flags| flags.contains(" mw ")).collect();
        assert_eq!(may_write, [false; 2]);
    }
}

#[test]
fn a_mapped_file_counts_as_kept_only_once_it_is_an_orphan() {
    let sandbox = Sandbox::new(1).unwrap();
    let pool = WorkerPool::new(plain_node(), sandbox.settings_digest(), Isolation::Tenant)
        .within(PoolLimits { kept_bytes_max: 1_000, ..PoolLimits::DEFAULT });
    let lab = Lab { sandbox, pool: Arc::new(pool) };
    let [_, program] = lab.programs(TAIL);
    let ((_named, named), (_copied, copied)) = (weights(b"name"), weights(b"copy"));
    // A file with a writer is copied.
    let _writer = writable(&copied);
    for (path, tail, idle) in [(&named, b"name", 1), (&named, b"name", 1), (&copied, b"copy", 2)] {
        assert_eq!(tail_after(&lab, &program, &open(path), || ()).unwrap(), tail);
        assert_eq!(lab.pool.counts().idle, idle);
    }
    wait_until("the end of the only worker that has the copy", || lab.pool.counts().idle == 1);
}

#[test]
fn an_asset_that_changes_during_its_run_is_an_error() {
    let lab = Lab::new(plain_node(), Isolation::Tenant);
    let [_, program] = lab.programs(TAIL);
    let overwrite: fn(File) = |file| {
        let modified = file.metadata().unwrap().modified().unwrap();
        file.write_all_at(b"evil", MAPPED_BYTES_MIN).unwrap();
        file.set_modified(modified).unwrap();
    };
    for change in [overwrite, |file| file.set_len(1).unwrap()] {
        let (_directory, path) = weights(b"tail");
        let (asset, changed) = (open(&path), path.clone());
        let error = tail_after(&lab, &program, &asset, move || change(writable(&changed)));
        let error = error.unwrap_err();
        assert_eq!(error.code(), "asset_changed");
        assert!(error.to_string().contains(path.to_str().unwrap()), "{error}");
        assert!(read_whole(&asset).is_err());
    }
    assert_eq!((lab.pool.counts().died, lab.pool.counts().idle), (0, 0));
}

#[test]
fn a_worker_whose_file_has_changed_gets_no_further_run() {
    let lab = Lab::new(plain_node(), Isolation::Tenant);
    let [_, program] = lab.programs(TAIL);
    let [first, second] = [b"tail"; 2].map(weights);
    for (_, path) in [&first, &second] {
        assert_eq!(tail_after(&lab, &program, &open(path), || ()).unwrap(), b"tail");
        writable(path).write_all_at(b"evil", MAPPED_BYTES_MIN).unwrap();
    }
}

#[test]
fn a_guest_reads_a_copy_where_a_change_could_do_harm() {
    let lab = Lab::new(plain_node(), Isolation::Tenant);
    let [in_host, in_worker] = lab.programs(TAIL);
    for (program, has_writer) in [(in_host, false), (in_worker, true)] {
        let (_directory, path) = weights(b"tail");
        let _writer = has_writer.then(|| writable(&path));
        let asset = open(&path);
        let truncate = move || writable(&path).set_len(1).unwrap();
        assert_eq!(tail_after(&lab, &program, &asset, truncate).unwrap(), b"tail");
    }
}

#[test]
fn a_snapshot_of_a_changed_file_serves_no_run() {
    let lab = Arc::new(Lab::new(plain_node(), Isolation::Tenant));
    let initialize = r#"(func (export "_initialize") (local $i i32)
        (loop $work (local.set $i (i32.add (local.get $i) (i32.const 1)))
          (br_if $work (i32.lt_u (local.get $i) (i32.const 1000000)))))"#;
    let [_, program] = lab.programs(&TAIL.replace("(memory", &format!("{initialize} (memory")));
    let [(_first, prepared), (_second, equal)] = [b"tail"; 2].map(weights);
    let (asset, inner) = (open(&prepared), (lab.clone(), program.clone()));
    // Both runs begin while the worker that has prepared the snapshot still holds it.
    let others = move || {
        let ((lab, program), equal) = (inner, open(&equal));
        let overwrite = move || writable(&prepared).write_all_at(b"evil", 0).unwrap();
        let error = tail_after(&lab, &program, &equal, overwrite).unwrap_err();
        assert_eq!((error.code(), lab.pool.counts().restored), ("asset_changed", 1));
        assert_eq!(tail_after(&lab, &program, &equal, || ()).unwrap(), b"tail");
        assert_eq!(lab.pool.counts().restored, 1);
    };
    assert_eq!(tail_after(&lab, &program, &asset, others).unwrap_err().code(), "asset_changed");
}
