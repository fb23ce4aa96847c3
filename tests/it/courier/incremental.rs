//! A folder that is sent again and again: `send --incremental`.

mod pruning;
mod lost_inbox;
mod groups;
mod sending;
mod databases;

use std::fs::{self, File};
use std::io::Write as _;
use std::os::unix::fs::{FileExt as _, symlink};
use std::os::unix::net::UnixListener;
use std::process::Command;
use std::time::Duration;

use rustix::fs::inotify;

use super::Side;
use super::proxy::{Fault, Proxy, answer};
use super::sending::{mapped_writer, mode_and_time, set};
use crate::support::{Ran, TestNode, noise, wait_until};

const COPY: &str = "in/alice/field";

/// `alice` sends her folder `field` to the inbox of `bob`.
struct FolderPair {
    alice: Side,
    bob: Side,
    node: TestNode,
}

impl FolderPair {
    fn new(settings: &str) -> Self {
        let (alice, bob) = Side::pair(settings);
        bob.configure(&format!("inbox = '../in'\n{settings}"));
        let node = bob.serve();
        alice.add_peer("bob", &bob.key(), &node.url());
        Self { alice, bob, node }
    }

    fn write(&self, path: &str, content: impl AsRef<[u8]>) {
        self.alice.here.file(format!("field/{path}"), content);
    }

    fn rename(&self, from: &str, to: &str) {
        fs::rename(self.alice.here.path(from), self.alice.here.path(to)).unwrap();
    }

    /// Returns the id of the last increment, and the bytes of all.
    #[track_caller]
    fn deliver(&self, options: &str) -> (String, u64) {
        let sent = self.alice.run(&format!("send field --incremental --json {options}"));
        assert_eq!(sent.code, 0, "{sent:?}");
        let flushed = self.alice.run("flush");
        assert_eq!((flushed.code, &*flushed.stderr), (0, ""));
        let sent = sent.json();
        let bytes = sent.iter().map(|it| it["bytes"].as_u64().unwrap()).sum();
        (sent[sent.len() - 1]["id"].as_str().unwrap().to_owned(), bytes)
    }

    #[track_caller]
    fn is_equal(&self, here: &str, there: &str) {
        let mut diff = Command::new("diff");
        diff.arg("-rq").args([self.alice.here.path(here), self.bob.here.path(there)]);
        Ran::of(diff).output();
    }

    /// The first exchange finds a loss, and no flush succeeds before the second.
    #[track_caller]
    fn repair(&self) -> u64 {
        self.alice.succeeds("send field --incremental");
        for _ in 0..2 {
            let ran = self.alice.run("flush");
            assert!(ran.code == 1 && ran.stderr.contains("send it again"), "{ran:?}");
        }
        self.deliver("").1
    }
}

impl Side {
    /// Unlike `output`, this allows notes.
    #[track_caller]
    fn succeeds(&self, line: &str) {
        let ran = self.run(line);
        assert!(ran.code == 0 && !ran.stderr.contains("warning"), "{ran:?}");
    }
}

/// Calls `change` again and again during `work`.
fn during<T: Send>(mut change: impl FnMut(u64), work: impl FnOnce() -> T + Send) -> T {
    std::thread::scope(|scope| {
        let worker = scope.spawn(work);
        for number in (0..).take_while(|_| !worker.is_finished()) {
            change(number);
            std::thread::sleep(Duration::from_micros(100));
        }
        worker.join().unwrap()
    })
}

#[test]
fn only_changes_travel_and_each_day_can_be_saved() {
    for seal in ["", "--seal"] {
        let pair = FolderPair::new("bundle_bytes_max = 300000");
        let (log, mut days) = (noise(1, 700_000), Vec::new());
        let mut day = |bytes_max: u64| {
            let (id, bytes) = pair.deliver(&format!("--delete {seal}"));
            assert!(bytes <= bytes_max, "day {}: {bytes}", days.len());
            pair.is_equal("field", COPY);
            let mut copy = Command::new("cp");
            copy.args(["-a", "field", &id]).current_dir(pair.alice.here.path(""));
            Ran::of(copy).output();
            days.push(id);
        };
        pair.write("log", &log[..690_000]);
        pair.write("photos/a\n b", noise(2, 200_000));
        pair.write("text", "a line\n".repeat(50_000));
        pair.write("empty", "");
        symlink("../log", pair.alice.here.path("field/photos/link")).unwrap();
        day(900_000);
        day(200);
        pair.write("log", &log);
        day(80_000);
        pair.rename("field/photos", "field/sorted");
        set(&pair.alice.here.path("field/text"), 0o700, 1_000);
        day(1_000);
        pair.write("log", [&log[..300_000], b"inserted", &log[300_000..]].concat());
        pair.rename("field/log", "field/log.1");
        pair.rename("field/sorted", "field/log");
        fs::remove_file(pair.alice.here.path("field/log/link")).unwrap();
        day(140_000);
        assert_eq!(mode_and_time(&pair.bob.here.path(COPY).join("text")), (0o700, 1_000));
        assert_eq!(pair.bob.names_at("in/.kept/alice").len(), 1, "the file that a folder replaced");
        for id in days {
            pair.bob.succeeds(&format!("save {id} {id}"));
            pair.is_equal(&id, &format!("{id}/field"));
        }
        pair.bob.run("fsck").output();
    }
}

#[test]
fn the_receiver_loses_no_edit_and_no_photo() {
    let pair = FolderPair::new("");
    let there = |name: &str| format!("{COPY}/{name}");
    let photo = |n: u8| {
        format!("the header that all photos of one camera have {}", format!("{n},").repeat(99))
    };
    for name in ["edited", "grown", "moved", "wiped", "excluded"] {
        pair.write(name, "day 1\n");
    }
    pair.write("IMG", photo(1));
    pair.deliver("");
    pair.bob.here.file(there("edited"), "mine");
    fs::remove_file(pair.bob.here.path(there("moved"))).unwrap();
    pair.rename("field/wiped", "wiped");
    pair.write("edited", "day 1\nday 2\n");
    pair.write("grown", "day 1\nday 2\n");
    pair.write("IMG", photo(2));
    pair.deliver("");
    assert_eq!(pair.bob.names_at(COPY), ["IMG", "edited", "excluded", "grown", "wiped"]);
    let kept = |name: &str| pair.bob.kept_texts(&format!("field/{name}")).concat();
    assert_eq!(["edited", "grown", "IMG"].map(kept), ["mine", "", &photo(1)]);
    let conflicts = || pair.node.count("courier_inbox_conflicts_total");
    assert_eq!(conflicts(), 1, "a reused name is no conflict");
    let listed = &pair.bob.json("list --received")[1]["conflicts"];
    let path = listed["first"].as_str().unwrap();
    assert_eq!(pair.bob.text_at(&format!("in/{path}")), "mine");
    assert!(pair.bob.run("list --received").stdout.contains("(conflict: your edit is now `.kept/"));
    wait_until("the log", || pair.node.has_logged(path));
    assert!(pair.node.get("/courier").text().contains("Conflict: your edit is now"));

    pair.bob.here.file(there("wiped"), "mine too");
    pair.deliver("--delete --again --exclude excluded");
    pair.is_equal("field", COPY);
    assert_eq!(conflicts(), 2);
    pair.bob.succeeds("prune --older-than 0s --versions");
    assert_eq!(["edited", "wiped", "IMG"].map(kept), ["mine", "mine too", &photo(1)]);
}

#[test]
fn only_a_changed_file_is_read_again() {
    let pair = FolderPair::new("");
    let file = pair.alice.here.file("field/a", "1");
    set(&file, 0o644, 1_000);
    let watch = inotify::init(inotify::CreateFlags::NONBLOCK).unwrap();
    inotify::add_watch(&watch, &file, inotify::WatchFlags::OPEN).unwrap();
    // The times of a new file count only after a tick of the clock.
    wait_until("a send that does not open it", || {
        pair.deliver("");
        rustix::io::read(&watch, &mut [0; 1024]).is_err()
    });
    pair.write("a", "2");
    set(&file, 0o644, 1_000);
    pair.deliver("");
    pair.is_equal("field", COPY);
}

#[test]
fn each_file_is_judged_alone() {
    let pair = FolderPair::new("");
    let path = |name: &str| pair.alice.here.path(format!("field/{name}"));
    pair.write("photo", "fine");
    pair.write("._photo", "metadata");
    fs::copy(pair.alice.state().join("node.key"), path("key")).unwrap();
    symlink("/etc", path("link")).unwrap();
    let _socket = UnixListener::bind(path("socket")).unwrap();
    let ran = pair.alice.run("send field --incremental");
    assert_eq!((ran.code, ran.stderr.matches("` is not sent: ").count()), (1, 3), "{ran:?}");
    assert!(ran.stderr.contains("excluded 1 file or folder that systems add"), "{ran:?}");
    pair.alice.run("flush").output();
    assert_eq!(pair.bob.names_at(COPY), ["photo"]);

    // The writer may get no processor during a reading.
    pair.write("db", noise(1, 4 << 20));
    let torn = || {
        set(&path("db"), 0o644, 1_000);
        let ran = pair.alice.run("send field --incremental --json");
        let is_torn = ran.stderr.contains("`field/db` is not sent: it changed while");
        assert!(!is_torn || ran.json()[0]["bytes"].as_u64() < Some(200), "{ran:?}");
        is_torn
    };
    during(mapped_writer(&path("db")), || wait_until("a torn file", torn));
}

#[test]
fn a_file_appears_when_the_receiver_has_removed_its_obstacle() {
    let pair = FolderPair::new("");
    let obstacle = format!("{COPY}/notes");
    pair.bob.here.file(&obstacle, fs::read(pair.bob.state().join("node.key")).unwrap());
    pair.write("notes", "text");
    pair.alice.succeeds("send field --incremental");
    let ran = pair.alice.run("flush");
    assert!(ran.stderr.contains("not up to date"), "{ran:?}");
    let obstacle = pair.bob.here.path(obstacle);
    fs::remove_file(&obstacle).unwrap();
    wait_until("a retry", || obstacle.exists());
    pair.is_equal("field", COPY);
}

#[test]
fn an_edit_in_a_replaced_directory_is_a_conflict() {
    let pair = FolderPair::new("");
    pair.write("notes/edited", "day 1");
    pair.write("notes/other", "day 1");
    pair.deliver("");
    pair.bob.here.file(format!("{COPY}/notes/edited"), "mine");
    pair.rename("field/notes", "notes");
    pair.write("notes", "a file");
    pair.deliver("");
    let listed = &pair.bob.json("list --received")[1]["conflicts"];
    assert_eq!(listed["count"], 1);
    assert_eq!(pair.bob.text_at(&format!("in/{}", listed["first"].as_str().unwrap())), "mine");
}

#[test]
fn a_deleted_file_is_kept_if_its_stored_copy_is_damaged() {
    let pair = FolderPair::new("");
    pair.write("photo", "the only one");
    pair.deliver("");
    let stored = File::options().write(true).open(&pair.bob.received()[0]).unwrap();
    stored.write_all_at(b"?", 12).unwrap();
    pair.rename("field/photo", "photo");
    pair.deliver("--delete");
    assert_eq!(pair.bob.kept_texts("field/photo"), ["the only one"]);
}

#[test]
fn a_growing_log_arrives_as_a_beginning_of_itself() {
    let pair = FolderPair::new("");
    let path = pair.alice.here.file("field/log", noise(1, 2 << 20));
    let mut log = File::options().append(true).open(&path).unwrap();
    for (words, copy) in
        [("field", "field/log"), ("field --incremental", "field/log"), ("field/log", "log")]
    {
        let before = path.metadata().unwrap().len() as usize;
        let has_grown = || pair.alice.run(&format!("send {words}")).stderr.contains("log`: grew");
        during(|number| writeln!(log, "{number}").unwrap(), || wait_until("growth", has_grown));
        pair.alice.run("flush").output();
        let copy = fs::read(pair.bob.here.path(format!("in/alice/{copy}"))).unwrap();
        assert!(copy.len() >= before && fs::read(&path).unwrap().starts_with(&copy), "{words}");
    }
}

#[test]
fn an_increment_has_one_source_and_one_destination() {
    let pair = FolderPair::new("");
    pair.write("a", "1");
    pair.alice.here.file("other/field/b", "2");
    let (id, _) = pair.deliver("");
    for (words, reason) in [
        ("other/field", "continue that one with --merge"),
        ("field/a", "takes folders"),
        ("field --seal=carol", "directly to its destination"),
        ("field --on studio --to bob", "cannot be used with"),
    ] {
        pair.alice.run(&format!("send --incremental {words}")).is_error(reason);
    }
    pair.bob.run(&format!("onward {id} --to alice")).is_error("is an increment");
    let saved = pair.node.get(&format!("/courier/received/{}/{id}", pair.alice.key()));
    assert!(saved.status() >= 400 && saved.text().contains("courier save"), "{}", saved.text());

    // A whole folder replaces the copy, so the next increment lists all files again.
    assert!(pair.alice.run("send other/field").stderr.contains("--incremental sends only"));
    pair.alice.run("flush").output();
    assert_eq!(pair.bob.names_at(COPY), ["b"]);
    pair.alice.run("send field --incremental").is_error("--merge");
    pair.deliver("--merge");
    assert_eq!(pair.bob.names_at(COPY), ["a", "b"]);

    // A whole folder can overtake an increment, whose files are then kept.
    pair.write("c", "3");
    pair.alice.succeeds("send field --incremental");
    pair.alice.succeeds("send other/field");
    let stick = pair.alice.here.path("other");
    pair.alice.run(&format!("export {}", stick.display()));
    pair.bob.succeeds(&format!("import {}", stick.display()));
    assert_eq!([pair.bob.names_at(COPY), pair.bob.kept_texts("field/c")], [["b"], ["3"]]);
}

#[test]
fn increments_from_a_time_without_an_inbox_reach_it() {
    let (alice, bob) = Side::pair("");
    alice.add_peer("bob", &bob.key(), "http://127.0.0.1:1");
    let stick = alice.here.path("stick").display().to_string();
    fs::create_dir(&stick).unwrap();
    for (day, has_inbox) in [(1, false), (2, true), (3, false), (3, true)] {
        bob.configure(if has_inbox { "inbox = '../in'" } else { "" });
        alice.here.file(format!("field/{day}"), "new");
        alice.here.file("field/log", "line\n".repeat(day));
        alice.succeeds("send field --incremental");
        for (side, verb) in [(&alice, "export"), (&bob, "import"), (&alice, "import")] {
            side.succeeds(&format!("{verb} {stick}"));
        }
        let pruned = bob.run("prune --older-than 0s --dry-run");
        assert_eq!(pruned.stderr.contains("names no `courier.inbox`"), !has_inbox);
    }
    assert_eq!(bob.names_at(COPY), ["1", "2", "3", "log"]);
    assert_eq!(bob.text_at(&format!("{COPY}/log")).lines().count(), 3);
    assert!(!bob.here.path("in/.kept").exists());
}

#[test]
fn sending_again_renews_or_supersedes_a_dead_receipt() {
    let pair = FolderPair::new("");
    let send = |words: &str| pair.alice.succeeds(&format!("send {words}"));
    for (words, next) in [("field/a", "1"), ("field --incremental", "2"), ("field/a --name b", "2")]
    {
        pair.write("a", "1");
        send(&format!("{words} --expires 300ms"));
        std::thread::sleep(Duration::from_millis(300));
        assert_eq!(pair.alice.run("flush").code, 1);
        pair.write("a", next);
        send(words);
        for receipt in pair.alice.json("list") {
            let [from, to] = ["created_ms", "expires_ms"].map(|key| receipt[key].as_u64().unwrap());
            assert_eq!((to - from + 3_600_000) / 86_400_000, 365);
        }
        pair.alice.run("flush").output();
    }
    assert_eq!(pair.alice.ids("--dead").len(), 1);
}

#[test]
fn only_a_signed_report_settles_an_increment() {
    let pair = FolderPair::new("");
    let proxy = Proxy::between(&pair.alice, &pair.bob, &pair.node);
    pair.write("a", "1");
    pair.alice.succeeds("send field --incremental");
    let of_0_5 = Fault::Answer(answer("422 Unprocessable", "", br#"{"code":"malformed"}"#));
    let of_0_4 = Fault::Change(|reply| answer("201 Created", "", &reply.body));
    let forged =
        Fault::Change(|reply| answer("201 Created", "courier-status: AAAA\r\n", &reply.body));
    for (fault, reason) in
        [(of_0_5, "older than 0.7.0"), (of_0_4, "older than 0.7.0"), (forged, "its status")]
    {
        proxy.set(fault);
        let ran = pair.alice.run("flush --retry-for 0s");
        assert!(ran.code == 1 && ran.stderr.contains(reason), "{ran:?}");
    }
    proxy.set(Fault::None);
    // An unchanged folder adds no receipt to a waiting one, and earns once.
    let credits = [(); 3].map(|()| (pair.deliver(""), pair.alice.credit()).1);
    assert_eq!(credits, [(1, 1), (2, 2), (2, 3)]);
}
