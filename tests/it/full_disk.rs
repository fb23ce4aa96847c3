//! A small disk that fills while the node serves, and is emptied again: no acknowledged work is
//! lost, new work is refused with a reason, and the node recovers by itself.

mod parts;

use std::fs::{self, OpenOptions};
use std::io::Write as _;
use std::path::PathBuf;
use std::process::Command;
use std::time::SystemTime;

use compute_base::key::{Keyring, NodeKey, PublicKey};

use crate::courier::wire;
use crate::modules::{digest, text};
use crate::support::fixtures::returning;
use crate::support::{
    Message, Ran, TestNode, Workplace, noise, precompiled_node, require, wait_for, wait_until,
};

/// A guest that runs for a while, and outputs more bytes than may be free on the full disk.
const SLOW: &str = r#"(module (import "compute" "output_write" (func $write (param i32 i32)))
    (memory (export "memory") 1)
    (func (export "run") (result i32) (local i32)
    (loop (br_if 0 (i32.lt_u
        (local.tee 0 (i32.add (local.get 0) (i32.const 1))) (i32.const 400000000))))
    (call $write (i32.const 0) (i32.const 9000)) (i32.const 0)))"#;

/// A node whose data is on a disk of 24 MiB.
struct SmallNode(TestNode);

impl SmallNode {
    fn start() -> Self {
        Self::start_on("size=24m", "true")
    }

    /// Starts a node on a disk with these options, after the shell command `prepare`.
    fn start_on(options: &str, prepare: &str) -> Self {
        let here = Workplace::new();
        fs::create_dir(here.path("disk")).unwrap();
        let script = format!(
            "mount -t tmpfs -o {options} tmpfs disk && mkdir disk/data && {prepare} \
            && printf '[compute]\\njobs = 1\\n' > disk/data/config.toml \
            && exec $NODE serve --listen 127.0.0.1:0 --data-dir disk/data"
        );
        Self(TestNode::spawn(&here, with_mounts(&here, &script)))
    }

    /// Returns a path on the disk, as seen from outside of the node's mount namespace.
    fn path(&self, name: &str) -> PathBuf {
        let inside = self.0.here.path("disk").join(name);
        PathBuf::from(format!("/proc/{}/root{}", self.0.child.id(), inside.display()))
    }

    /// Fills the disk to its last byte.
    fn fill(&self) {
        self.fill_disk_of("filler");
    }

    fn fill_disk_of(&self, file: &str) {
        let mut file = OpenOptions::new().append(true).create(true).open(self.path(file)).unwrap();
        while file.write_all(&[1; 4096]).is_ok() {}
    }

    fn empty(&self) {
        fs::remove_file(self.path("filler")).unwrap();
    }

    /// Runs the command line of the node's owner, which sends the command to the node.
    fn run(&self, line: &str) -> Ran {
        let data = self.path("data");
        let words = line.split(' ').map(str::to_owned);
        self.0.here.node(words.chain(["--data-dir".to_owned(), data.to_str().unwrap().to_owned()]))
    }

    fn key(&self) -> PublicKey {
        Keyring::new(self.path("data/state")).node_key(SystemTime::now()).unwrap().0.public()
    }

    /// Runs a slice, or submits a task.
    fn post_slice(&self, query: &str, headers: &[(&str, &str)], slice: &[u8]) -> Message {
        self.0.request(&format!("POST /v1/slices?{query}"), headers, slice)
    }
}

/// Builds a command of a shell that can mount file systems. `$NODE` is the node.
pub fn with_mounts(here: &Workplace, script: &str) -> Command {
    let mut command = Command::new("unshare");
    command.args(["--map-root-user", "--mount", "sh", "-c", script]).current_dir(here.path(""));
    command
        .env("NODE", precompiled_node())
        .env_remove("RUST_BACKTRACE")
        .env_remove("NODE_DATA_DIR");
    command
}

/// Header of a request for a task.
const LATER: (&str, &str) = ("prefer", "respond-async");

/// Result of a request or of a command: a status, and a code if it is a refusal.
#[derive(Debug)]
struct Answer {
    status: u16,
    code: String,
    /// Whether the answer says when to retry. A command's owner needs no such hint.
    has_retry_after: bool,
}

impl From<Message> for Answer {
    fn from(response: Message) -> Self {
        let has_retry_after = response.headers.contains_key("retry-after");
        Self { status: response.status(), code: response.code(), has_retry_after }
    }
}

/// Result of a command, as the status and code of the service.
impl From<Ran> for Answer {
    fn from(ran: Ran) -> Self {
        let is_full = ran.stderr.contains("No space left on device");
        let code = if is_full { "no_space".to_owned() } else { ran.stderr };
        Self { status: if ran.code == 0 { 200 } else { 507 }, code, has_retry_after: true }
    }
}

/// Kind of request that writes to disk, and its refusal on a full disk.
struct Writer {
    what: &'static str,
    write: fn(&SmallNode, u64) -> Answer,
    refusal: (u16, &'static str),
}

const fn writer(what: &'static str, write: fn(&SmallNode, u64) -> Answer) -> Writer {
    Writer { what, write, refusal: (507, "no_space") }
}

const WRITERS: [Writer; 8] = [
    writer("a proof", |node, n| node.post_slice("workload=transcode", &[], &noise(n, 100)).into()),
    writer("a slice in the spool", |node, n| {
        node.post_slice("workload=transcode", &[], &noise(n, 2_000_000)).into()
    }),
    writer("a task", |node, n| {
        node.post_slice("workload=transcode", &[LATER], &noise(n, 100)).into()
    }),
    writer("a task with its slice in a file", |node, n| {
        node.post_slice("workload=transcode", &[LATER], &noise(n, 100_000)).into()
    }),
    writer("a module with a name", |node, n| {
        let path = format!("/v1/modules?name=module-{n}");
        node.0.post(&path, returning(n).as_bytes()).into()
    }),
    writer("an offer of a price", |node, n| {
        let offer = format!(r#"{{"price": {n}, "lane": "transcode"}}"#);
        let json = [("content-type", "application/json")];
        node.0.request("POST /v1/prices", &json, offer.as_bytes()).into()
    }),
    Writer {
        what: "a bundle that is received",
        write: |node, n| {
            let (bundle, carrier) = (noise(n, 100_000), carrier());
            let delivery = wire::delivery(&bundle, &carrier, node.key());
            wire::deliver(node.0.address, &bundle, &delivery, &carrier).into()
        },
        // A carrier learns about the disk only that it should retry.
        refusal: (503, "storage_failed"),
    },
    writer("a rotation of the key", |node, _| {
        let before = node.key();
        let answer = Answer::from(node.run("key rotate"));
        assert_eq!(node.key() != before, answer.status == 200, "{answer:?}");
        answer
    }),
];

/// Returns the key of a node from which the small node accepts bundles.
fn carrier() -> NodeKey {
    NodeKey::from_secret([9; 32])
}

#[test]
fn a_full_disk_loses_no_acknowledged_work() {
    if !require("user-namespaces") {
        return;
    }
    let node = SmallNode::start();
    node.0.add_module("slow", SLOW);
    node.run(&format!("compute courier peer add carrier {}", carrier().public())).output();
    for (at, Writer { what, write, .. }) in (1..).zip(WRITERS) {
        let answer = write(&node, at);
        assert!(answer.status < 300, "{what}: {answer:?}");
    }
    assert_eq!(node.0.get("/v1/proofs/known").status(), 404);
    assert_eq!(node.post_slice("workload=transcode&id=known", &[], b"known").status(), 200);

    // These tasks end while nothing can be written.
    let submit = |n| node.0.submit(&[], &format!("module=slow&id=slow-{n}"), &noise(n, 50));
    let tasks: Vec<String> = (0..8).map(submit).collect();
    node.fill();
    node.0.get("/readyz").is_error(503, "not_ready");
    let status = node.0.get("/status").text();
    assert!(status.contains("not ready") && status.contains("too little free space"), "{status}");
    let health = node.run("health");
    assert_eq!((health.code, &*health.stderr), (1, ""));
    assert!(
        health.stdout.starts_with("not ready: these stores cannot be written now: "),
        "{health:?}"
    );
    for (at, Writer { what, write, refusal }) in (100..).zip(WRITERS) {
        // An attempt that gave up may have freed some bytes.
        node.fill();
        let refused = write(&node, at);
        assert_eq!((refused.status, &*refused.code), refusal, "{what}: {refused:?}");
        assert!(refused.has_retry_after, "{what}: {refused:?}");
    }
    assert_eq!(node.0.get("/healthz").status(), 200);
    assert_eq!(node.0.get("/v1/proofs/known").status(), 200, "a full disk can be read");
    let fails = |line: &String| line.contains("accepts no writes now") && !line.contains("`disk`");
    wait_until("a store to fail", || node.0.log().iter().any(fails));
    // An alert needs the metrics most while a store fails.
    let ready = |store: &str| node.0.series(&[], &format!("node_store_ready{{store=\"{store}\"}}"));
    assert_eq!(ready("disk"), Some(0.0));
    assert!(node.0.series(&[], "node_disk_free_bytes{directory=\"state\"}").unwrap() < 1e5);

    node.empty();
    wait_until("the node to be ready again", || node.0.get("/readyz").status() == 200);
    assert_eq!(["proofs", "queue", "courier", "disk"].map(ready), [Some(1.0); 4]);
    for (at, Writer { what, write, .. }) in (200..).zip(WRITERS) {
        let answer = wait_for(what, || Some(write(&node, at)).filter(|answer| answer.status < 500));
        assert!(answer.status < 300, "{what}: {answer:?}");
    }
    for path in &tasks {
        let status = node.0.finished_task(&[], path);
        assert_eq!(status["state"], "done", "{status}");
    }
    assert!(node.0.has_logged("reopened the store"));
    assert_eq!(node.0.get("/v1/proofs/known").status(), 200);
    assert_eq!(node.0.stop(), 0);
}

/// Native code can be compiled again. If the disk has no space for it, a run succeeds and leaves no
/// partial file. The next run stores the code.
#[test]
fn code_that_does_not_fit_on_the_disk_is_compiled_again() {
    if !require("user-namespaces") {
        return;
    }
    let here = Workplace::new();
    fs::create_dir(here.path("small")).unwrap();
    here.file("data", "a slice");
    let work =
        "(local.set 0 (i32.mul (local.get 0) (i32.add (local.get 0) (i32.const 77))))".repeat(100);
    let functions = format!("(func (param i32) (result i32) {work} (local.get 0))").repeat(600);
    here.file(
        "large.wat",
        format!(
            r#"(module (memory (export "memory") 1)
                (func (export "run") (result i32) (i32.const 0)) {functions})"#
        ),
    );
    // Half of the code's length is free: enough to open the stores.
    let script = "set -e
        mount -t tmpfs -o size=64m tmpfs small
        mkdir -m 700 small/data
        printf '[modules]\\ntiering = false\\n' > small/data/config.toml
        run() { $NODE compute run --no-cache --data-dir small/data --module large data; }
        $NODE compute module add --data-dir small/data large.wat --name large
        du -b small/data/cache/*.code | cut -f1 > bytes
        rm small/data/cache/*.code
        head -c 100m /dev/zero > small/filler 2> /dev/null || true
        truncate -s -$(( $(cat bytes) / 2 )) small/filler
        run > full.out
        find small/data/cache -type f > full.left
        rm small/filler
        run > after.out
        du -b small/data/cache/*.code | cut -f1 > again";
    let ran = Ran::of(with_mounts(&here, script));
    let read = |name: &str| fs::read_to_string(here.path(name)).unwrap();
    assert_eq!(ran.code, 0, "a mount namespace is needed: {ran:?}");
    assert!(read("bytes").trim().parse::<u64>().unwrap() > 400_000, "{}", read("bytes"));
    assert_eq!((read("full.out"), &*read("full.left")), (read("after.out"), ""));
    assert_eq!(read("again"), read("bytes"));
}

#[test]
fn a_full_disk_stores_no_partial_module() {
    if !require("user-namespaces") {
        return;
    }
    let here = Workplace::new();
    fs::create_dir(here.path("small")).unwrap();
    here.file("one.wat", text("one"));
    here.file("two.wat", text("two"));
    here.file("data", "a slice");
    let script = "mount -t tmpfs -o size=1m tmpfs small || exit 77
        $NODE compute module add --data-dir small/data one.wat --name one || exit 78
        head -c 2m /dev/zero > small/filler 2>/dev/null
        $NODE compute module add --data-dir small/data two.wat --name two > full.out 2> full.err; echo $? > full.code
        rm small/filler
        ls small/data/state/modules small/data/state/modules/names > left
        $NODE compute module list --data-dir small/data > after.out 2> after.err; echo $? > after.code
        $NODE compute run --data-dir small/data --module two data > gone.out 2> gone.err; echo $? > gone.code
        $NODE compute module add --data-dir small/data two.wat --name two > again.out 2> again.err; echo $? > again.code";
    let ran = Ran::of(with_mounts(&here, script));
    assert_eq!(ran.code, 0, "a mount namespace is needed: {ran:?}");
    let read = |name: &str| fs::read_to_string(here.path(name)).unwrap();
    assert_eq!((&*read("full.code"), &*read("full.out")), ("2\n", ""), "{}", read("full.err"));
    let reasons = ["No space left on device", "`store.reserve_bytes`"];
    let has_reason = reasons.iter().any(|reason| read("full.err").contains(reason));
    assert!(has_reason, "{}", read("full.err"));
    assert!(!read("left").contains(".new-") && !read("left").contains("two"), "{}", read("left"));
    assert_eq!((&*read("after.code"), &*read("after.err")), ("0\n", ""));
    assert!(
        read("after.out").starts_with(&digest("one").to_string())
            && read("after.out").lines().count() == 1
    );
    assert_eq!(
        (&*read("gone.code"), &*read("again.code")),
        ("2\n", "0\n"),
        "{}",
        read("again.err")
    );
}
