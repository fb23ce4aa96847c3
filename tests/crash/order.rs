//! Order of durability: each acknowledged item is on disk before the acknowledgement. The order of
//! writes, syncs, renames and replies is read from a trace of the node. That stands in for a power
//! failure, which a kill does not simulate.

use std::path::{Path, PathBuf};

use compute_courier::Peer;
use compute_sandbox::digest::Digest;
use rustix::process::{Pid, Signal, kill_process};

use crate::nodes;
use crate::queue_killed::QueueRole;
use crate::role::{self, Role};
use crate::support::node::SERVE;
use crate::support::{TestNode, Workplace, plain_node, require};
use crate::trace::{self, Call};

const BUNDLE: &[u8] = b"a bundle that must survive a power failure";

/// Numbers of bundles before [`BUNDLE`]: it is alone, or the last of a group.
const OTHERS: [u8; 2] = [0, 9];

/// The calls of one run, and the directory of the store that is checked.
struct Run {
    calls: Vec<Call>,
    store: PathBuf,
}

impl Run {
    /// Returns the one call that sends the reply, whose bytes begin with `begins`.
    fn reply(&self, begins: &str) -> &Call {
        let is_reply = |call: &&Call| {
            let is_sent = matches!(&*call.name, "write" | "writev" | "sendto" | "sendmsg");
            is_sent && call.arguments.contains(&format!("\"{begins}"))
        };
        let replies: Vec<&Call> = self.calls.iter().filter(is_reply).collect();
        assert_eq!(replies.len(), 1, "number of replies that begin with {begins}");
        replies[0]
    }

    /// Returns the first sync of `path` that begins after `after`.
    #[track_caller]
    fn synced(&self, path: &Path, after: usize) -> &Call {
        let is_sync = |call: &&Call| call.syncs(path) && call.began > after;
        let found = self.calls.iter().find(is_sync);
        found.unwrap_or_else(|| {
            panic!("`{}` is not synced after line {after} of the trace", path.display())
        })
    }

    #[track_caller]
    fn is_synced(&self, what: &Call, path: &Path, by: &Call) {
        let synced = self.synced(path, what.ended);
        assert!(
            synced.ended < by.began,
            "`{}` is synced after the reply: {what:?}",
            path.display()
        );
    }

    /// Returns the last write to `path` that began before `before`.
    #[track_caller]
    fn written(&self, path: &Path, before: usize) -> &Call {
        let is_write =
            |call: &&Call| call.is_write() && call.file() == Some(path) && call.began < before;
        let found = self.calls.iter().rfind(is_write);
        found.unwrap_or_else(|| panic!("`{}` is not written", path.display()))
    }

    /// Asserts that all writes, and all created names, are on disk when `reply` begins.
    fn all_is_on_disk(&self, reply: &Call) {
        let before: Vec<&Call> =
            self.calls.iter().filter(|call| call.began < reply.began).collect();
        let (mut written, mut named) = (0, 0);
        // A database needs only its log.
        let spare = ["queue/index", "queue.end"].map(|name| self.store.join(name));
        let is_needed = |file: &Path| {
            file.starts_with(&self.store) && !spare.iter().any(|spare| file.starts_with(spare))
        };
        for call in &before {
            if let Some(file) = call.file().filter(|file| call.is_write() && is_needed(file)) {
                self.is_synced(call, file, reply);
                written += 1;
            }
            let made = call.made().filter(|made| is_needed(made));
            // A name that is renamed later need not be durable.
            let lasts = |name: &&Path| {
                !before.iter().any(|other| other.is_rename() && other.paths()[0] == *name)
            };
            if let Some(made) = made.filter(lasts) {
                self.is_synced(call, made.parent().unwrap(), reply);
                named += 1;
            }
        }
        assert!(
            written >= 3 && named >= 5,
            "{written} writes, {named} names: the trace was not parsed correctly"
        );
    }

    /// Checks the steps from a submission, whose reply is `reply`, into the queue; `has_file` if
    /// the slice is stored in a file.
    fn check_queue(&self, reply: &Call, has_file: bool) {
        let (database, files) = (self.store.join("queue/log-1"), self.store.join("files"));
        let inserted = self.written(&database, reply.began);
        let committed = self.synced(&database, inserted.ended);
        assert!(committed.ended < reply.began, "the record is on disk before the reply");
        let is_named = |call: &&Call| {
            call.is_rename() && call.made().is_some_and(|made| made.starts_with(&files))
        };
        let renamed: Vec<&Call> = self.calls.iter().filter(is_named).collect();
        assert_eq!(renamed.len(), usize::from(has_file));
        for renamed in renamed {
            let staged = renamed.paths()[0];
            let synced = self.synced(staged, self.written(staged, renamed.began).ended);
            assert!(
                synced.ended < renamed.began,
                "the bytes are on disk before the file has its name"
            );
            let named = self.synced(&files, renamed.ended);
            assert!(
                named.ended < inserted.began,
                "the name is on disk before the database has the record"
            );
        }
    }

    /// Checks the steps of the bundle into `files`.
    fn check_bundle(&self, files: &str, reply: &Call) {
        let digest = Digest::of(BUNDLE).to_string();
        let shard = self.store.join(files).join(&digest[..2]);
        let bundle = shard.join(format!("{digest}.bundle"));
        let renamed =
            self.calls.iter().find(|call| call.is_rename() && call.made() == Some(&bundle));
        let renamed = renamed.expect("the bundle gets its name");
        let staged =
            self.synced(renamed.paths()[0], self.written(renamed.paths()[0], renamed.began).ended);
        assert!(staged.ended < renamed.began, "the bundle is on disk before it has its name");
        let named = self.synced(&shard, renamed.ended);
        let sidecar = shard.join(format!("{digest}.receipts"));
        let listed = self.synced(&sidecar, self.written(&sidecar, reply.began).ended);
        let (log, end) = (self.store.join("queue/log-1"), self.store.join("queue.end"));
        let inserted = self.written(&log, reply.began);
        assert!(
            listed.ended < inserted.began,
            "the sidecar is on disk before the database has the record"
        );
        let committed = self.synced(&log, inserted.ended);
        let confirmed = self.written(&end, reply.began);
        assert!(committed.ended < confirmed.began, "the confirmed end is never ahead of the log");
        for (what, step) in [("its name", named), ("the record", committed)] {
            assert!(step.ended < reply.began, "{what} is on disk before the reply");
        }
    }
}

fn can_trace() -> bool {
    require("strace") && require("ptrace")
}

/// Returns a directory for a node, with the path that the kernel reports for it.
fn directory() -> (Workplace, PathBuf) {
    let here = Workplace::new();
    let path = here.path("").canonicalize().unwrap();
    (here, path)
}

#[test]
fn a_receipt_id_is_printed_after_its_bundle_is_on_disk() {
    if can_trace() {
        OTHERS.into_iter().for_each(check_send);
    }
}

fn check_send(others: u8) {
    let (here, path) = directory();
    let (data, file, log) = (path.join("node-data"), path.join("bundle"), path.join("log"));
    std::fs::write(&file, BUNDLE).unwrap();
    let mut send = trace::traced(&log, plain_node());
    send.args(["compute", "courier", "send", "--files"]);
    send.args((0..others).map(|number| here.file(number.to_string(), [number])));
    send.arg(&file).arg("--data-dir").arg(&data);
    let sent = send.output().unwrap();
    assert!(sent.status.success(), "{}", String::from_utf8_lossy(&sent.stderr));
    let ids = String::from_utf8(sent.stdout).unwrap();
    let calls = trace::calls(&std::fs::read_to_string(&log).unwrap());
    let run = Run { calls, store: data.join("state/courier") };
    let reply = run.reply(ids.lines().next().unwrap());
    run.check_bundle("bundles", reply);
    run.all_is_on_disk(reply);
}

#[test]
fn a_delivery_is_acknowledged_after_it_is_on_disk() {
    if can_trace() {
        OTHERS.into_iter().for_each(check_delivery);
    }
}

fn check_delivery(others: u8) {
    let (here, path) = directory();
    let (data, log) = (path.join("node-data"), path.join("log"));
    let public_key = here.public_key().parse().unwrap();
    let mut serve = trace::traced(&log, plain_node());
    serve.args(SERVE).arg("--data-dir").arg(&data);
    let mut node = TestNode::spawn(&here, serve);
    // The running node adds the peer, because the courier's directory must not exist before the
    // start.
    let carol = nodes::key(nodes::CARRIER).public();
    here.run(&format!("compute courier peer add carol {carol}")).output();
    let carrier = nodes::open(&path.join("carrier"), nodes::CARRIER);
    for bundle in (0..others).map(|number| vec![number]).chain([BUNDLE.to_vec()]) {
        let mut sending = carrier.begin_send(nodes::sender(), None, None).unwrap();
        sending.write(&bundle).unwrap();
        sending.finish().unwrap();
    }
    let address = Some(node.url().parse().unwrap());
    let peer = Peer { name: nodes::name(), public_key, address };
    let summary = nodes::flush(&nodes::runtime(), &carrier, nodes::http(), &peer, |_| {});
    let traced = std::fs::read_to_string(&log).unwrap();
    let process: i32 = traced.split_whitespace().next().unwrap().parse().unwrap();
    kill_process(Pid::from_raw(process).unwrap(), Signal::TERM).unwrap();
    assert_eq!(node.exit_code(), 0);
    assert_eq!((summary.forwarded, summary.failures), (1 + u64::from(others), 0), "{summary:?}");
    let calls = trace::calls(&std::fs::read_to_string(&log).unwrap());
    let run = Run { calls, store: data.join("state/courier") };
    let reply = run.reply(match others {
        0 => "HTTP/1.1 201 Created",
        _ => r"HTTP/1.1 200 OK\r\ncontent-type: application/vnd.compute-host.group",
    });
    run.check_bundle("received", reply);
    run.all_is_on_disk(reply);
}

/// Lines with which a queue reports that a slice is accepted, and that it has ended.
const TASK: &str = r"\ntask ";
const ENDED: &str = r"\nended ";

#[test]
fn a_task_id_is_returned_after_the_task_is_on_disk() {
    if !can_trace() {
        return;
    }
    // The first is stored in the database, the second in a file.
    for number in [0, 5] {
        let (_here, directory) = directory();
        let run =
            queue_run(QueueRole { directory, submit: vec![number], tasks: Vec::new(), kill: None });
        let reply = run.reply(TASK);
        run.check_queue(reply, number == 5);
        run.all_is_on_disk(reply);
    }
}

#[test]
fn a_task_ends_after_its_output_is_on_disk() {
    if !can_trace() {
        return;
    }
    // The first output is stored in the database, the second in a file.
    for number in [0, 5] {
        let (_here, directory) = directory();
        let role = QueueRole { directory, submit: vec![number], tasks: Vec::new(), kill: None };
        let printed = role::start(&Role::Queue(role.clone())).wait_with_output().unwrap();
        let printed = String::from_utf8(printed.stdout).unwrap();
        let id =
            printed.lines().find_map(|line| line.strip_prefix("task ")?.split(' ').next()).unwrap();
        let run =
            queue_run(QueueRole { submit: Vec::new(), tasks: vec![id.parse().unwrap()], ..role });
        run.check_queue(run.reply(ENDED), number == 5);
    }
}

/// Traces a process with a queue until it ends.
fn queue_run(role: QueueRole) -> Run {
    let (log, accepted) = (role.directory.join("log"), role.directory.join("accepted"));
    let mut traced = trace::traced(&log, role::program());
    let ran = role::prepare(&mut traced, &Role::Queue(role)).output().unwrap();
    assert!(ran.status.success(), "{}", String::from_utf8_lossy(&ran.stderr));
    Run { calls: trace::calls(&std::fs::read_to_string(&log).unwrap()), store: accepted }
}
