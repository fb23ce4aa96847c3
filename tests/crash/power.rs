//! Loss of power: what the node has acknowledged is on the disk, and not only in the memory of the
//! kernel.
//!
//! The node's files are on a disk image, and many senders wait for its answers. Then no sync may
//! begin, and the node works on until all senders wait. The kernel still writes some cached pages
//! back, as it may at any time. The image is copied, and the node starts on the copy. So a copy has
//! overwritten bytes that were never synced, and lacks appended ones: `sync_file_range(2)` promises
//! no more than that.

use std::fs::File;
use std::io::Write as _;
use std::os::fd::AsRawFd as _;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::process::Command;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::MutexGuard;

use crate::random::Random;
use crate::support::node::SERVE;
use crate::support::{
    Message, TestNode, Workplace, blake3, http, noise, require, wait_for, wait_until,
};
use crate::syncs::Syncs;

/// Losses of the short form. `POWER_LOSSES` sets more.
const LOSSES: u64 = 3;

/// Losses while one node works. Its database grows meanwhile.
const LOSSES_EACH: u64 = 10;

/// Bytes of the disk image, most of which are never written.
const DISK_BYTES: u64 = 256 << 20;

/// Senders of slices, each with a token of its own. At once, the node writes for four requests of
/// one token, or for twelve of several.
const SENDERS: u64 = 32;

/// The longest time between the last sync and the loss.
const UNSYNCED: Duration = Duration::from_secs(1);

/// Time for an answer: most of it, the node may not sync.
const ANSWER: Duration = Duration::from_secs(1_800);

/// The longest slice that the database of tasks holds itself.
const SLICE_BYTES: usize = 16 << 10;

/// Bytes of the arguments of a slice. The database holds them, too.
const ARGUMENT_BYTES: usize = 12_000;

/// Bytes that the kernel writes back, or not, in one piece.
const PIECE_BYTES: u64 = 64 << 10;

/// A mounted disk image. It is unmounted on drop.
struct Disk<'a>(&'a Path);

impl<'a> Disk<'a> {
    fn mount(image: &Path, at: &'a Path) -> Self {
        std::fs::create_dir_all(at).unwrap();
        // Else the file system would sync by itself, every five seconds.
        let options = "loop,commit=86400";
        assert!(run(Command::new("mount").args(["-o", options]).arg(image).arg(at)));
        Self(at)
    }

    fn data_dir(&self) -> String {
        self.0.join("node-data").display().to_string()
    }

    /// Returns the arguments that start a node on this disk.
    fn serve(&self) -> Vec<String> {
        let data_dir = self.data_dir();
        ["--data-dir", &data_dir].into_iter().chain(SERVE).map(str::to_owned).collect()
    }
}

impl Drop for Disk<'_> {
    fn drop(&mut self) {
        // A process that has just ended can use the disk slightly longer.
        wait_until("the disk to be unused", || run(Command::new("umount").arg(self.0)));
    }
}

/// Returns whether the command exists and succeeds.
fn run(command: &mut Command) -> bool {
    command.output().is_ok_and(|output| output.status.success())
}

fn copy_at_rest(image: &Path, copy: &Path) {
    wait_until("a disk at rest", || {
        let copied = Command::new("cp").arg("--sparse=always").arg(image).arg(copy).output();
        copied.is_ok_and(|copied| copied.status.success())
            && run(Command::new("cmp").arg(image).arg(copy))
    });
}

fn can_mount() -> bool {
    ["mount", "loop-devices", "mkfs.ext4"].into_iter().all(require)
}

fn get(node: &TestNode, authorization: &str, path: &str) -> Message {
    node.request(&format!("GET {path}"), &[("authorization", authorization)], b"")
}

/// All that a node has acknowledged.
#[derive(Clone, Default)]
struct Acknowledged {
    /// Authorization and path of each task, and the digest of its slice.
    tasks: Vec<(String, String, String)>,
    /// Authorizations and ids of slices.
    proofs: Vec<(String, String)>,
    /// Ids of receipts.
    receipts: Vec<String>,
}

impl Acknowledged {
    fn count(&self) -> usize {
        self.tasks.len() + self.proofs.len() + self.receipts.len()
    }

    /// Asserts that a node on this disk starts, and has everything.
    fn is_on(&self, here: &Workplace, disk: &Disk<'_>) {
        let node = TestNode::spawn(here, here.command(disk.serve()));
        for (authorization, task, digest) in &self.tasks {
            let id = wait_for("the task to end", || {
                let status = get(&node, authorization, task);
                assert_eq!(status.status(), 200, "{task}: {}", status.text());
                status.json()["slice_id"].as_str().map(str::to_owned)
            });
            let proof = get(&node, authorization, &format!("/v1/proofs/{id}")).json();
            assert_eq!(proof["proof"], *digest, "{task}");
        }
        for (authorization, id) in &self.proofs {
            let proof = get(&node, authorization, &format!("/v1/proofs/{id}"));
            assert_eq!(proof.status(), 200, "the proof of {id}");
        }
        let list = format!("compute courier list --json --data-dir {}", disk.data_dir());
        let listed = here.run(&list).stdout;
        for id in &self.receipts {
            assert!(listed.contains(id), "the receipt {id} is lost");
        }
    }
}

/// A node whose syncs can be held back.
struct Victim<'a> {
    here: &'a Workplace,
    disk: &'a Disk<'a>,
    node: TestNode,
    syncs: Syncs,
    /// Header of each sender.
    authorizations: Vec<String>,
    next: AtomicU64,
    acknowledged: Mutex<Acknowledged>,
}

impl<'a> Victim<'a> {
    fn start(here: &'a Workplace, disk: &'a Disk<'a>) -> Self {
        let (mut authorizations, mut config) = (Vec::new(), String::new());
        for number in 0..SENDERS {
            let made = here.run(&format!("token new sender-{number} --permission run")).output();
            let (secret, lines) = made.split_once("\n\n").unwrap();
            authorizations.push(format!("Bearer {secret}"));
            config += lines;
        }
        std::fs::create_dir(disk.data_dir()).unwrap();
        let mut file = File::create(disk.0.join("node-data/config.toml")).unwrap();
        file.write_all(config.as_bytes()).and_then(|()| file.sync_all()).unwrap();
        let start = || TestNode::spawn(here, here.command(disk.serve()));
        let (syncs, node) = Syncs::of(start).expect("seccomp can notify this process");
        let (next, acknowledged) = (AtomicU64::new(0), Mutex::default());
        Self { here, disk, node, syncs, authorizations, next, acknowledged }
    }

    /// Submits tasks, and between them runs slices.
    fn send_slices(&self, authorization: &str) {
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        let slice = noise(number, SLICE_BYTES);
        let is_task = !number.is_multiple_of(4);
        let mut headers = vec![("authorization", authorization)];
        headers.extend(is_task.then_some(("prefer", "respond-async")));
        let argument = "x".repeat(ARGUMENT_BYTES);
        let line = format!("POST /v1/slices?workload=transcode&arg={argument}");
        let answer = http::request_within(ANSWER, self.node.address, &line, &headers, &slice);
        assert!(matches!(answer.status(), 200 | 202), "{}", answer.text());
        let mut acknowledged = self.acknowledged.lock().unwrap();
        if is_task {
            let task = answer.task_path();
            acknowledged.tasks.push((authorization.to_owned(), task, blake3(slice)));
        } else {
            let id = answer.json()["slice_id"].as_str().unwrap().to_owned();
            acknowledged.proofs.push((authorization.to_owned(), id));
        }
    }

    fn send_bundle(&self) {
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        let bundle = self.here.file(format!("bundle-{number}"), noise(number, 1_000));
        let data_dir = self.disk.data_dir();
        let send = ["compute", "courier", "send", bundle.to_str().unwrap(), "alice"];
        let sent = self.here.node(send.into_iter().chain(["--data-dir", &data_dir])).output();
        self.acknowledged.lock().unwrap().receipts.push(sent.trim_end().to_owned());
    }

    /// Holds all syncs back, and copies the disk. Returns what was acknowledged before. No sync
    /// begins until the guard is dropped.
    fn lose_power(
        &self,
        image: &Path,
        copy: &Path,
        control: &str,
        random: &mut Random,
    ) -> (Acknowledged, MutexGuard<'_, ()>) {
        let before = self.acknowledged.lock().unwrap().count();
        let more = 10 + random.below(200) as usize;
        wait_until("answers of the node", || {
            self.acknowledged.lock().unwrap().count() >= before + more
        });
        let held = self.syncs.hold();
        let acknowledged = self.acknowledged.lock().unwrap().clone();
        std::thread::sleep(UNSYNCED.mul_f64(random.below(100) as f64 / 100.0));
        write_back(&self.disk.0.join("node-data/state"), random);
        // The control: nobody waits until this file is on the disk. A file that replaces another
        // one is written at once.
        std::fs::write(self.disk.0.join(control), "x").unwrap();
        copy_at_rest(image, copy);
        (acknowledged, held)
    }
}

/// Ends the senders when it is dropped, also by a panic.
struct End<'a>(&'a AtomicBool);

impl Drop for End<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Writes some cached pages of all files to the disk, without the journal of the file system.
fn write_back(directory: &Path, random: &mut Random) {
    for entry in std::fs::read_dir(directory).unwrap().flatten() {
        let (path, kind) = (entry.path(), entry.file_type().unwrap());
        if kind.is_dir() {
            write_back(&path, random);
        } else if let Some(file) = kind.is_file().then(|| File::open(&path).ok()).flatten() {
            for piece in 0..file.metadata().unwrap().len().div_ceil(PIECE_BYTES) {
                if random.below(4) == 0 {
                    continue;
                }
                // SAFETY: the call has integers only, and the file is open.
                let written = unsafe {
                    libc::syscall(
                        libc::SYS_sync_file_range,
                        file.as_raw_fd(),
                        piece * PIECE_BYTES,
                        PIECE_BYTES,
                        libc::SYNC_FILE_RANGE_WRITE | libc::SYNC_FILE_RANGE_WAIT_AFTER,
                    )
                };
                assert_eq!(written, 0, "{}", std::io::Error::last_os_error());
            }
        }
    }
}

/// Cuts the power `losses` times while one node works. Returns how often something was lost.
fn lost(losses: u64, random: &mut Random) -> u64 {
    let here = Workplace::new();
    let (image, copy) = (here.sparse("disk", DISK_BYTES), here.path("copy"));
    let (before, after) = (here.path("before"), here.path("after"));
    assert!(run(Command::new("mkfs.ext4").arg("-qF").arg(&image)));
    let disk = Disk::mount(&image, &before);
    let victim = Victim::start(&here, &disk);
    let is_over = AtomicBool::new(false);
    let until_over = |send: &dyn Fn()| {
        while !is_over.load(Ordering::Relaxed) {
            send();
        }
    };
    let mut lost = 0;
    std::thread::scope(|scope| {
        let _end = End(&is_over);
        for authorization in &victim.authorizations {
            scope.spawn(|| until_over(&|| victim.send_slices(authorization)));
        }
        scope.spawn(|| until_over(&|| victim.send_bundle()));
        for loss in 0..losses {
            let control = format!("not-synced-{loss}");
            let (acknowledged, held) = victim.lose_power(&image, &copy, &control, random);
            let check = || {
                let disk = Disk::mount(&copy, &after);
                let control = std::fs::read(after.join(&control)).unwrap_or_default();
                assert!(control.is_empty(), "the copy has more than the disk had");
                acknowledged.is_on(&here, &disk);
            };
            lost += u64::from(catch_unwind(AssertUnwindSafe(check)).is_err());
            drop(held);
        }
    });
    lost
}

#[test]
fn acknowledged_records_survive_a_loss_of_power() {
    if !can_mount() {
        return;
    }
    let losses = std::env::var("POWER_LOSSES").map_or(LOSSES, |text| text.parse().unwrap());
    let (mut random, mut all) = (Random(losses), 0);
    for first in (0..losses).step_by(LOSSES_EACH as usize) {
        all += lost(LOSSES_EACH.min(losses - first), &mut random);
        println!("{all} lost of {}", losses.min(first + LOSSES_EACH));
    }
    assert_eq!(all, 0, "losses of power, of {losses}, that lost something");
}
