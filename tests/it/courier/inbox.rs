//! The inbox directory, in which received bundles appear without a command.

use std::fs::{self, File};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink};
use std::time::{Duration, UNIX_EPOCH};

use compute_base::key::{NodeKey, PublicKey};
use compute_courier::wire::{BundleVersion, Delivery, FileAttributes};
use data_encoding::BASE64;

use super::Side;
use super::save::{archive, deliver, names};
use super::wire::{delivery, head, headers};
use crate::support::node::SERVE;
use crate::support::raw_http::exchange;
use crate::support::{TestNode, wait_until};

const INBOX: &str = "inbox = '../in'";

/// A node with an inbox, and the key of one of its peers.
struct InboxSide {
    side: Side,
    to: PublicKey,
    key: NodeKey,
}

impl InboxSide {
    fn start(settings: &str) -> (Self, TestNode) {
        let side = Side::with(settings);
        let node = side.serve();
        (Self::of_peer(&side, "alice", 5), node)
    }

    fn of_peer(side: &Side, name: &str, seed: u8) -> Self {
        let key = NodeKey::from_secret([seed; 32]);
        side.add_peer(name, &key.public().to_string(), "");
        Self { side: Side { here: side.here.clone() }, to: side.key().parse().unwrap(), key }
    }

    /// `order` is also the id of the receipt.
    fn request(&self, name: &str, order: u8, bundle: &[u8]) -> Vec<u8> {
        let sent = Delivery { receipt: [order; 16].into(), ..delivery(bundle, &self.key, self.to) };
        let (name, order) = (name.parse().unwrap(), order.into());
        let attributes = FileAttributes { modified_ns: Some(0), ..FileAttributes::default() };
        let version = BundleVersion { name, order, newest: order, attributes, increment: None };
        let mut headers = headers(&sent, &self.key);
        headers.push(("courier-version", BASE64.encode(&version.sign(&sent, &self.key))));
        [head(&headers), bundle.to_vec()].concat()
    }

    #[track_caller]
    fn put(&self, node: &TestNode, name: &str, order: u8, bundle: impl AsRef<[u8]>) {
        let request = self.request(name, order, bundle.as_ref());
        assert_eq!(exchange(node.address, &request).unwrap().status(), 201);
    }
}

impl Side {
    /// Returns an empty text for a missing file.
    pub(super) fn text_at(&self, path: &str) -> String {
        fs::read_to_string(self.here.path(path)).unwrap_or_default()
    }

    pub(super) fn names_at(&self, path: &str) -> Vec<String> {
        names(&self.here.path(path))
    }

    pub(super) fn kept_texts(&self, path: &str) -> Vec<String> {
        let copies = self.names_at("in/.kept/alice").into_iter();
        let texts = copies.map(|copy| self.text_at(&format!("in/.kept/alice/{copy}/{path}")));
        let mut texts: Vec<_> = texts.filter(|text| !text.is_empty()).collect();
        texts.sort();
        texts
    }

    fn inbox_problems(&self) -> Vec<String> {
        let lines = self.json("list --received");
        lines.iter().filter_map(|line| Some(line["inbox_problem"].as_str()?.to_owned())).collect()
    }

    #[track_caller]
    pub(super) fn has_inbox_problems(&self, count: usize, text: &str) {
        let problems = self.inbox_problems();
        let found = problems.iter().filter(|problem| problem.contains(text)).count();
        assert_eq!(found, count, "{problems:?}");
    }
}

#[test]
fn the_inbox_and_save_give_files_their_time_and_mode() {
    let (alice, bob) = Side::pair("");
    let serve = bob.here.command_after("umask 022", SERVE.into_iter().chain(["--inbox", "in"]));
    let node = TestNode::spawn(&bob.here, serve);
    alice.add_peer("bob", &bob.key(), &node.url());
    let files = [("run", 0o4755), ("secret", 0o600), ("d/a", 0o644), ("d/e/b", 0o700)];
    for (name, _) in files {
        let file = File::open(alice.here.file(name, name.repeat(100_000))).unwrap();
        file.set_modified(UNIX_EPOCH + Duration::from_secs(1_000)).unwrap();
    }
    let modes = files.into_iter().chain([("d", 0o700), ("d/e", 0o700)]);
    for (name, mode) in modes.clone() {
        fs::set_permissions(alice.here.path(name), fs::Permissions::from_mode(mode)).unwrap();
    }
    for arguments in ["run", "secret --seal --to bob", "d"] {
        let id = deliver(&alice, arguments);
        let mut save = bob.here.command_after("umask 022", ["courier", "save", &id, "saved"]);
        assert!(save.output().unwrap().status.success());
    }
    for directory in ["in/alice", "saved"] {
        for (name, mode) in modes.clone() {
            let path = format!("{directory}/{name}");
            let found = fs::metadata(bob.here.path(&path)).unwrap();
            assert_eq!(found.mode() & 0o7777, mode & 0o777, "{path}");
            assert!(found.is_dir() || found.mtime() == 1_000, "{path}");
            assert!(bob.text_at(&path) == alice.text_at(name), "{path}");
        }
    }
    alice.add_peer("carol", &NodeKey::from_secret([9; 32]).public().to_string(), "");
    deliver(&alice, "d/a --seal=carol --to bob");
    bob.has_inbox_problems(1, "sealed for the key");
    assert_eq!(bob.names_at("in/alice"), ["d", "run", "secret"]);
}

#[test]
fn an_import_fills_the_inbox_from_when_it_is_named() {
    let (alice, bob) = Side::pair("");
    alice.add_peer("bob", &bob.key(), "");
    fs::create_dir(alice.here.path("stick")).unwrap();
    let carry = |name: &str| {
        alice.here.file(name, name);
        alice.run(&format!("send {name}")).output();
        assert_eq!(alice.run("export stick").code, 0);
        bob.run(&format!("import {}", alice.here.path("stick").display()))
    };
    carry("before");
    bob.configure(INBOX);
    let obstacle = bob.here.file("in", "");
    let ran = carry("waits");
    assert!(ran.code == 1 && ran.stderr.contains("not in the inbox"), "{ran:?}");
    fs::remove_file(obstacle).unwrap();
    carry("after");
    assert_eq!(bob.names_at("in/alice"), ["after", "waits"]);
}

#[test]
fn only_the_newest_version_takes_the_name() {
    let (bob, node) = InboxSide::start(INBOX);
    std::thread::scope(|scope| {
        for order in [3, 9, 5, 2, 12, 7, 11, 4] {
            let (bob, node) = (&bob, &node);
            scope.spawn(move || bob.put(node, "a", order, order.to_string()));
        }
    });
    bob.put(&node, "a", 1, "1");
    assert_eq!(bob.side.text_at("in/alice/a"), "12");
    bob.side.has_inbox_problems(0, "");
    assert!(bob.side.run("save 0101").stderr.contains("superseded"));
    bob.side.run("save 0c0c --force").output();
}

#[test]
fn the_inbox_keeps_all_that_it_replaces() {
    let (bob, node) = InboxSide::start(INBOX);
    let long = "n".repeat(255);
    bob.put(&node, &long, 1, "one");
    bob.side.here.file(format!("in/alice/{long}"), "own");
    for (order, text) in [(2, "two"), (3, "one"), (4, "one")] {
        bob.put(&node, &long, order, text);
    }
    assert_eq!(bob.side.kept_texts(&long), ["own", "two"]);

    bob.put(&node, "x", 5, "file");
    bob.put(&node, "x/", 6, archive(&[(b'0', "x/a", "first")]));
    bob.side.here.file("in/alice/x/b", "own");
    bob.put(&node, "x/", 7, archive(&[(b'0', "x/a", "first")]));
    assert_eq!(bob.side.names_at("in/alice/x"), ["a"]);
    for (order, name) in (8..).zip(["x", ".kept", ".staging", ".node-a"]) {
        bob.put(&node, name, order, "COURSEAL");
        assert_eq!(bob.side.text_at(&format!("in/alice/{name}")), "COURSEAL");
    }
    let kept = ["x", "x/a", "x/b"].map(|path| bob.side.kept_texts(path).join(" "));
    assert_eq!(kept, ["file", "first first", "own"]);
}

#[test]
fn a_start_completes_the_inbox_and_brings_nothing_back() {
    let (bob, node) = InboxSide::start(INBOX);
    bob.put(&node, "removed", 1, "one");
    fs::remove_file(bob.side.here.path("in/alice/removed")).unwrap();
    // The lock stops the node between storing and publishing.
    let staging = File::open(bob.side.here.path("in/.staging")).unwrap();
    staging.lock().unwrap();
    let (address, request) = (node.address, bob.request("late", 2, b"two"));
    let carrier = std::thread::spawn(move || exchange(address, &request).map(drop));
    wait_until("the bundle to be stored", || bob.side.received().len() == 2);
    // This command returns when all earlier changes are on disk.
    bob.side.send(b"flush", "bob");
    assert!(!carrier.is_finished());
    drop(node);
    staging.unlock().unwrap();
    bob.side.here.file("in/.staging/.node-left/late", "t");
    let _node = bob.side.serve();
    wait_until("the bundle to be published", || bob.side.inbox_problems().is_empty());
    assert_eq!(bob.side.names_at("in/alice"), ["late"]);
    assert!(bob.side.names_at("in/.staging").is_empty());
}

#[test]
fn the_inbox_follows_no_link_and_retries() {
    let (bob, node) = InboxSide::start(INBOX);
    let path = |name| bob.side.here.path(name);
    bob.side.here.file("out/a", "outside");
    symlink("../out", path("in/alice")).unwrap();
    bob.put(&node, "a", 1, "one");
    assert!(bob.side.run("list --received").output().contains("is a link"));
    wait_until("the log line", || node.has_logged("is a link"));
    fs::remove_file(path("in/alice")).unwrap();
    wait_until("the retry", || bob.side.text_at("in/alice/a") == "one");

    symlink("../out", path("in/.kept")).unwrap();
    symlink("../../out/a", path("in/alice/b")).unwrap();
    bob.put(&node, "b", 2, "two");
    bob.side.has_inbox_problems(1, "`.kept` in the inbox is a link");
    fs::remove_file(path("in/.kept")).unwrap();
    symlink("../../out", path("in/alice/x")).unwrap();
    bob.put(&node, "x/", 3, archive(&[(b'0', "x/a", "three")]));
    bob.put(&node, "y/", 4, archive(&[(b'0', "y/a", "a"), (b'0', "y/../../../../out/b", "b")]));
    bob.put(&node, "b", 5, "five");
    bob.side.has_inbox_problems(1, "cannot be unpacked");
    assert_eq!(bob.side.names_at("in/alice"), ["a", "b", "x"]);
    let texts = ["in/alice/b", "in/alice/x/a", "out/a"].map(|path| bob.side.text_at(path));
    assert_eq!(texts, ["five", "three", "outside"]);
    assert_eq!(bob.side.names_at("out"), ["a"]);
}

#[test]
fn no_peer_reaches_the_files_of_a_node_through_the_inbox() {
    let (bob, node) = InboxSide::start("inbox = '..'");
    InboxSide::of_peer(&bob.side, "node-data", 6).put(&node, "price_board.new", 1, "a");
    bob.side.here.file("alice/x/file", "");
    assert_eq!(bob.side.here.run("key export alice/x/key").code, 0);
    bob.put(&node, "x", 2, "a");
    bob.put(&node, "y", 3, "a");
    bob.side.has_inbox_problems(2, "of a node");
    assert_eq!(bob.side.text_at("alice/y"), "a");
    assert_eq!(node.stop(), 0);
    for inbox in ["node-data", "node-data/state/in"] {
        let serve = SERVE.into_iter().chain(["--inbox", inbox]);
        bob.side.here.node(serve).is_error("belongs to a node's data");
    }
    bob.side.configure("inbox = 'in'");
    bob.put(&bob.side.serve(), "z", 4, "a");
    assert_eq!(bob.side.text_at("node-data/in/alice/z"), "a");
}

#[test]
fn a_peer_fills_only_its_share_of_the_inbox() {
    // Both limits leave one peer nine entries.
    for (key, limit) in [("received_max", 10), ("received_bytes_max", 10 * 4_096)] {
        let (bob, node) = InboxSide::start(&format!("{INBOX}\n{key} = {limit}"));
        let paths: Vec<_> = (0..9).map(|number| format!("x/{number}")).collect();
        let entries: Vec<_> = paths.iter().map(|path| (b'0', path.as_str(), "")).collect();
        bob.put(&node, "x/", 9, archive(&entries));
        bob.side.has_inbox_problems(1, key);
        bob.side.run("drop 0909").output();
        let node = node.restart();
        for order in 1..=5 {
            bob.put(&node, "a", order, (order % 2).to_string());
        }
        bob.put(&node, "b", 6, "1");
        let node = node.restart();
        bob.put(&node, "c", 7, "1");
        bob.side.has_inbox_problems(2, key);
        assert_eq!(bob.side.names_at("in/alice"), ["a"]);
        fs::remove_dir_all(bob.side.here.path("in/.kept")).unwrap();
        wait_until("the retry", || bob.side.names_at("in/alice") == ["a", "b", "c"]);
    }
}

#[test]
fn a_waiting_version_yields_to_one_from_the_peers_next_key() {
    let (bob, node) = InboxSide::start(&format!("{INBOX}\nreceived_max = 5"));
    let entries = ["x/a", "x/b", "x/c", "x/d"].map(|path| (b'0', path, ""));
    bob.put(&node, "x/", 1, archive(&entries));
    bob.side.run("peer remove alice").output();
    InboxSide::of_peer(&bob.side, "alice", 6).put(&node, "x", 2, "new");
    bob.side.configure(INBOX);
    let _node = node.restart();
    wait_until("the retry", || bob.side.inbox_problems().is_empty());
    assert_eq!(bob.side.text_at("in/alice/x"), "new");
}
