//! One fault of the disk loses nothing: a scenario runs once for each of its reads, writes, syncs
//! and renames, with that call failing. The small size takes a seeded sample.

mod disk;
mod scenario;

use std::fmt::Debug;
use std::fs;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};

use parking_lot::Mutex;

use self::disk::{Fault, FaultPoint, FaultyDisk};
use self::scenario::{Scenario, copy_of, try_start};
use crate::random::Random;
use crate::support::{TestNode, Workplace, size, wait_until};

/// Trials mostly wait for a store to reopen.
const TRIALS_AT_ONCE: usize = 6;

const BLOCK_BYTES: usize = 4 << 10;

/// Runs `trial` on all cases or a sample. `SWEEP` selects the cases whose description has its text.
fn sweep<T: Debug + Send>(mut cases: Vec<T>, sample: usize, trial: impl Fn(&T) + Sync) {
    let wanted = std::env::var("SWEEP").unwrap_or_default();
    cases.retain(|case| format!("{case:?}").contains(&wanted));
    let mut random = Random(1);
    cases.sort_by_cached_key(|_| random.below(u64::MAX));
    println!("there are {} cases", cases.len());
    cases.truncate(size(sample, usize::MAX));
    let (count, cases, failed) = (cases.len(), Mutex::new(cases), Mutex::new(Vec::new()));
    let work = || {
        for case in std::iter::from_fn(|| cases.lock().pop()) {
            if catch_unwind(AssertUnwindSafe(|| trial(&case))).is_err() {
                eprintln!("failed: {case:?}");
                failed.lock().push(case);
            }
        }
    };
    std::thread::scope(|scope| (0..TRIALS_AT_ONCE).for_each(|_| drop(scope.spawn(work))));
    assert!(failed.lock().is_empty(), "of {count}, these have failed: {:#?}", failed.lock());
    println!("{count} cases have passed");
}

fn sweep_calls(fault: Fault, sample: usize, is_chosen: fn(&FaultPoint) -> bool) {
    let (scenario, disk) = (Scenario::new(), FaultyDisk::default());
    let expected = scenario.play(&disk).restart_and_check();
    let points: Vec<_> = disk.calls().into_iter().filter(is_chosen).collect();
    assert!(format!("{:?}", disk.calls()).contains("/proofs/log-2"), "the proofs are compacted");
    let missed = Mutex::new(0);
    sweep(points, sample, |point| {
        let disk = FaultyDisk::with(fault, point.clone());
        assert_eq!(scenario.play(&disk).restart_and_check(), expected);
        *missed.lock() += u32::from(!disk.calls().contains(point));
    });
    println!("{} of these calls did not come again", missed.lock());
}

#[test]
fn a_failed_call_loses_nothing() {
    sweep_calls(Fault::Error(libc::EIO), 18, |_| true);
}

#[test]
fn a_write_to_a_full_disk_loses_nothing() {
    sweep_calls(Fault::Error(libc::ENOSPC), 3, |point| point.call == "write");
}

#[test]
fn a_kill_at_a_sync_or_rename_loses_nothing() {
    sweep_calls(Fault::Kill, 3, |point| matches!(point.call, "sync" | "rename"));
}

#[test]
fn a_false_read_keeps_no_file_from_the_inbox() {
    for options in ["", " --incremental", " --incremental --seal"] {
        let deliver = |disk: &FaultyDisk| {
            let (sender, receiver) = (Workplace::new(), Workplace::new());
            receiver.config("courier.inbox = 'inbox'");
            receiver.run(&format!("courier peer add carol {}", sender.public_key())).output();
            let node = disk.under(|| TestNode::start_in(&receiver));
            sender
                .run(&format!("courier peer add dora {} {}", receiver.public_key(), node.url()))
                .output();
            sender.file("field/notes", "text");
            assert_eq!(sender.run(&format!("courier send field --to dora{options}")).code, 0);
            let flushed = sender.run("courier flush");
            // The header of a sealed bundle is read before the acknowledgement.
            if options.contains("--seal") && flushed.stderr.contains("storage_failed") {
                assert!(flushed.stdout.contains("1 pending"), "{flushed:?}");
                return;
            }
            assert!(flushed.stdout.contains("1 forwarded"), "{flushed:?}");
            wait_until("the file", || receiver.path("node-data/inbox/carol/field/notes").exists());
        };
        let disk = FaultyDisk::default();
        deliver(&disk);
        let mut reads = disk.calls();
        reads.retain(|point| point.call == "read" && point.file.contains("/received/"));
        assert!(!reads.is_empty(), "{:?}", disk.calls());
        sweep(reads, 6, |point| deliver(&FaultyDisk::with(Fault::Nothing, point.clone())));
    }
}

/// Returns one byte of each block of each file below `path`: the middle one of those in use.
fn blocks_of(state: &Path, path: PathBuf) -> Vec<(PathBuf, usize)> {
    if let Ok(entries) = fs::read_dir(state.join(&path)) {
        let mut names: Vec<_> = entries.map(|entry| entry.unwrap().file_name()).collect();
        names.retain(|name| name != "node.sock");
        names.sort();
        return names.iter().flat_map(|name| blocks_of(state, path.join(name))).collect();
    }
    let bytes = fs::read(state.join(&path)).unwrap();
    let middle = |block: &[u8]| block.iter().rposition(|byte| *byte != 0).unwrap_or(0) / 2;
    let blocks = bytes.chunks(BLOCK_BYTES).enumerate();
    blocks.map(|(number, block)| (path.clone(), number * BLOCK_BYTES + middle(block))).collect()
}

#[test]
fn a_flipped_bit_is_harmless_or_named() {
    let scenario = Scenario::new();
    let played = scenario.play(&FaultyDisk::default());
    let expected = played.check(try_start(&copy_of(&played.here)).unwrap());
    let state = played.here.path("node-data/state");
    let mut blocks = blocks_of(&state, PathBuf::new());
    // People edit these lists, so they have no checksums.
    blocks.retain(|(file, _)| !file.ends_with("peers") && !file.ends_with("trusted"));
    if size(true, false) {
        blocks.dedup_by(|(one, _), (other, _)| one == other);
    }
    sweep(blocks, 12, |(file, at)| {
        let (here, name) = (copy_of(&played.here), file.to_str().unwrap());
        let mut bytes = fs::read(state.join(file)).unwrap();
        bytes[*at] ^= 1 << (at % 8);
        here.file(format!("node-data/state/{name}"), bytes);
        let checked = here.run("fsck");
        let is_of_database = name.starts_with("proofs") || name.contains("/queue");
        let is_named = checked.code == 1 && checked.stderr.contains(name);
        if name == "ledger" {
            assert!(is_named && try_start(&here).is_none(), "{checked:?}");
        } else if is_of_database || !is_named {
            assert_eq!(played.check(try_start(&here).unwrap()), expected);
            assert_eq!(here.run("fsck").code, 0);
        }
    });
}
