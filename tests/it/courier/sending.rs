//! `courier send`: several files, exclusions, attributes, and files that change.

use std::fs::{self, File, Permissions};
use std::io::{Seek as _, SeekFrom};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink};
use std::os::unix::net::UnixListener;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, UNIX_EPOCH};

use rustix::mm::{MapFlags, ProtFlags, mmap};

use super::{Side, pair};
use crate::support::{Ran, wait_until};

pub fn set(path: &Path, mode: u32, seconds: u64) {
    File::open(path).unwrap().set_modified(UNIX_EPOCH + Duration::from_secs(seconds)).unwrap();
    fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
}

pub fn mode_and_time(path: &Path) -> (u32, i64) {
    let metadata = path.metadata().unwrap();
    (metadata.mode() & 0o777, metadata.mtime())
}

/// The high bits of both counters of [`mapped_writer`].
const COUNTER_MARK: u64 = 0xc0_ffee_face << 24;

/// Returns a function that counts at the start and then at the end of a file. The memory map
/// changes no metadata.
pub fn mapped_writer(path: &Path) -> impl Fn(u64) + Copy + use<> {
    let file = File::options().read(true).write(true).open(path).unwrap();
    let bytes = file.metadata().unwrap().len() as usize;
    let access = ProtFlags::READ | ProtFlags::WRITE;
    // SAFETY: the map is aligned, is never removed, and has no other reference.
    let words: &'static [AtomicU64] = unsafe {
        let start = mmap(std::ptr::null_mut(), bytes, access, MapFlags::SHARED, file, 0).unwrap();
        std::slice::from_raw_parts(start.cast(), bytes / 8)
    };
    let counters = [&words[0], &words[words.len() - 1]];
    counters.iter().for_each(|counter| counter.store(COUNTER_MARK, Ordering::SeqCst));
    move |_| counters.iter().for_each(|counter| _ = counter.fetch_add(1, Ordering::SeqCst))
}

/// Returns the number of stored copies of such a file. Each must be a state that the file has had.
fn untorn_copies(path: &Path) -> usize {
    if path.is_dir() {
        return path.read_dir().unwrap().map(|entry| untorn_copies(&entry.unwrap().path())).sum();
    }
    let bytes = fs::read(path).unwrap();
    let words = bytes.as_chunks().0.iter().map(|word| u64::from_ne_bytes(*word));
    let [start, end] = Vec::from_iter(words.filter(|word| word ^ COUNTER_MARK < 1 << 24))[..]
    else {
        return 0;
    };
    assert!(start == end || start == end + 1, "{} is torn", path.display());
    1
}

/// Sends during changes until that is refused. Returns how often it was accepted before, because
/// the writer had no processor.
pub fn accepted_until_refused(change: impl Fn(u64), send: impl Fn() -> Ran + Sync) -> usize {
    let mut accepted = 0;
    std::thread::scope(|scope| {
        let sender = scope.spawn(|| {
            wait_until("a refusal", || {
                let ran = send();
                match ran.code {
                    0 => accepted += 1,
                    _ => ran.is_error("changed while it was read"),
                }
                ran.code != 0
            });
        });
        for number in (0..).take_while(|_| !sender.is_finished()) {
            change(number);
            std::thread::sleep(Duration::from_micros(20));
        }
    });
    accepted
}

/// Returns a key of each printed object, separated by spaces.
fn column(ran: &Ran, key: &str) -> String {
    ran.json().iter().map(|it| it[key].as_str().unwrap()).collect::<Vec<_>>().join(" ")
}

#[test]
fn only_the_second_of_two_words_is_a_sender() {
    let side = Side::new();
    for name in ["p", "q", "ä"] {
        side.here.file(name, "equal");
    }
    let ran = side.run("send p r --json");
    assert_eq!([column(&ran, "file"), column(&ran, "sender")], ["p", "r"]);
    for (options, files) in
        [("--files", "p q"), ("--sender q", "p q"), ("", "p ä"), ("", "q p ä ./p")]
    {
        let ran = side.run(&format!("send {options} {files} --json"));
        assert_eq!((ran.code, &*column(&ran, "file"), &*ran.stderr), (0, files, ""));
    }
}

#[test]
fn a_sender_that_may_be_a_file_or_a_peer_is_refused() {
    let (side, carol) = (Side::with("destination = \"bob\""), Side::new().key());
    side.add_peer("bob", &Side::new().key(), "");
    side.add_peer("carol", &carol, "");
    side.here.file("node-data/state/remotes/studio.json", "");
    for name in ["a", "b", "in/a"] {
        side.here.file(name, name);
    }
    let peers = format!("carol Carol carol: me@carol:in @CAROL carol/ bob,carol {carol}");
    for (words, remedy) in [
        ("b in ./b in/", "--files"),
        (&peers, "--to carol"),
        ("bob: me@host:in host:7701", "--to PEER"),
        ("studio", "--on studio"),
        ("b.cvs *.txt in/missing -", "does not exist"),
    ] {
        for word in words.split(' ') {
            let ran = side.run(&format!("send a {word}"));
            ran.is_error(remedy);
            ran.is_error(format!("`--sender {word}`"));
        }
    }
    side.run("send in b --incremental").is_error("--files");
    assert_eq!(side.ids("").len(), 0);
    for words in ["alice", "alice@example.org", "bob", "carol --to bob", "--sender b"] {
        let ran = side.run(&format!("send a {words} --json"));
        assert_eq!((ran.code, &*column(&ran, "to"), &*ran.stderr), (0, "bob", ""), "{words}");
    }
}

#[test]
fn a_wrong_argument_is_refused_before_anything_is_sent() {
    let side = Side::new();
    for name in ["a", "b", "in/a", "in/b/c"] {
        side.here.file(name, name);
    }
    for (words, reason) in [
        ("missing", "`missing`"),
        ("in/a", "both arrive as `a`"),
        ("in/b", "both arrive as `b`"),
        ("--name c", "--name names one file"),
        ("-", "sent alone"),
        ("--exclude [z-a]", "cannot use `--exclude"),
        ("--exclude #a", "a comment"),
        ("--exclude *", "leaves no file"),
        ("--to nobody", "sent 0 of 2 files"),
    ] {
        side.run(&format!("send --files a b {words}")).is_error(reason);
    }
    assert_eq!(side.ids("").len(), 0);
}

#[test]
fn an_exclusion_from_outside_of_the_folder_is_refused() {
    let side = Side::new();
    for name in ["site/.env", "app/app/cache"] {
        side.here.file(name, name);
    }
    let absolute = side.here.path("site").canonicalize().unwrap().join(".env");
    for pattern in ["site/.env", "./site/.env", "./.env", absolute.to_str().unwrap()] {
        for folder in ["site", "./site/"] {
            side.run(&format!("send {folder} --exclude {pattern}")).is_error("`--exclude /.env`");
        }
    }
    assert_eq!(side.ids("").len(), 0);
    for words in ["site --exclude /.env", "app --exclude app/cache"] {
        let ran = side.run(&format!("send {words}"));
        assert!(ran.code == 0 && ran.stderr.contains("excluded 1 file"), "{ran:?}");
    }
}

#[test]
fn the_advice_of_send_fits_the_situation() {
    let side = Side::new();
    side.here.file("a", "a");
    let note = side.run("send a").stderr;
    assert!(note.contains("peer add") && !note.contains("peer default"), "{note}");
    side.add_peer("bob", &Side::new().key(), "");
    assert!(side.run("send a").stderr.contains("peer default NAME"));
    for line in ["send . --name here --to bob", "send . --name here --to bob --incremental"] {
        let ran = side.run(line);
        assert!(ran.code != 0 && ran.stderr.contains("leave it out with --exclude"), "{ran:?}");
        assert_eq!(side.run(&format!("{line} --exclude node-data")).code, 0);
    }
}

#[test]
fn a_failed_file_is_named_and_the_others_are_sent() {
    let side = Side::with("bundle_bytes_max = 1000");
    let names: Vec<_> = (0..80).map(|number| number.to_string()).collect();
    names.iter().for_each(|name| drop(side.here.file(name, "equal")));
    side.here.sparse("1", 8 << 20);
    let send = || {
        let words = ["courier", "send"].into_iter().chain(names.iter().map(String::as_str));
        let ran = Ran::of(side.here.command_after("ulimit -n 64", words));
        ran.is_error("cannot send `1`: the bundle has more than 1000 bytes");
        ran.is_error("sent 79 of 80 files; not sent: `1`\n");
        ran.is_error("`5` and 74 more: the bundle of");
        assert_eq!((ran.stdout.lines().count(), side.ids("").len()), (79, 79));
        ran.stdout
    };
    let ids = send();
    let _node = side.serve();
    assert_eq!(send(), ids);
}

#[test]
fn files_arrive_with_their_modes_and_without_exclusions() {
    let (carrier, destination, _node) = pair();
    let (here, there) = (&carrier.here, &destination.here);
    for name in ["run", "x.log", "in/a.log", "in/keep.log", "in/out/a", "in/own/out", "secret"] {
        set(&here.file(name, name), if name == "run" { 0o750 } else { 0o640 }, 1_000);
    }
    set(&here.path("in/own"), 0o750, 1_000);
    UnixListener::bind(here.path("in/socket.log")).unwrap();
    symlink("../run", here.path("in/link.log")).unwrap();
    symlink("in", here.path("site")).unwrap();
    let patterns = "--exclude *.log --exclude !keep.log --exclude /out --exclude *.bak";
    let ran = carrier.run(&format!("send run x.log site {patterns}"));
    assert!(ran.code == 0 && ran.stderr.contains("excluded 5 files"), "{ran:?}");
    assert!(ran.stderr.contains("*.bak` matches") && ran.stderr.matches("warning").count() == 1);
    let ids = ran.stdout + carrier.run("send secret --seal").output().as_str();
    carrier.run("flush").output();
    ids.lines().for_each(|id| drop(destination.run(&format!("save {id}")).output()));
    for name in ["secret", "site/keep.log", "site/own/out"] {
        assert_eq!(mode_and_time(&there.path(name)), (0o600, 1_000), "{name}");
    }
    assert_eq!(mode_and_time(&there.path("run")), (0o700, 1_000));
    assert_eq!(mode_and_time(&there.path("site/own")).0, 0o700);
    assert_eq!((ids.lines().count(), there.path("site").read_dir().unwrap().count()), (3, 2));

    // The sealed file is a version of its name, so the unsealed one after it is no repeat.
    carrier.run("send run --seal").output();
    assert_eq!(carrier.json("send run")[0]["was"], "new");
}

#[test]
fn times_before_1970_arrive_in_a_folder() {
    let (carrier, destination, _node) = pair();
    let times = [1, 86_400, 1_500_000_000];
    for seconds in times {
        let file = File::open(carrier.here.file(format!("in/{seconds}"), "old")).unwrap();
        file.set_modified(UNIX_EPOCH - Duration::from_secs(seconds)).unwrap();
    }
    let id = carrier.run("send in").output();
    carrier.run("flush").output();
    destination.run(&format!("save {id}")).output();
    for seconds in times {
        let (_, time) = mode_and_time(&destination.here.path(format!("in/{seconds}")));
        assert_eq!(time, -seconds.cast_signed());
    }
}

#[test]
fn a_folder_with_other_times_is_a_repeat() {
    let side = Side::new();
    let was = |option: &str| column(&side.run(&format!("send in --json {option}")), "was");
    let (file, link) = (side.here.file("in/a", "one"), side.here.path("in/link"));
    set(&file, 0o644, 1_000);
    assert_eq!(was(""), "new");
    set(&file, 0o644, 2_000);
    assert_eq!([was(""), was("--again")], ["pending", "new"]);
    let changes: [&dyn Fn(); 5] = [
        &|| set(&file, 0o600, 2_000),
        &|| fs::write(&file, "two").unwrap(),
        &|| fs::rename(&file, side.here.path("in/b")).unwrap(),
        &|| symlink("a", &link).unwrap(),
        &|| fs::remove_file(&link).and_then(|()| symlink("b", &link)).unwrap(),
    ];
    for change in changes {
        change();
        assert_eq!(was(""), "new");
    }
    side.run("fsck").output();
}

#[test]
fn a_file_that_changes_gets_no_receipt() {
    let side = Side::with("destination = \"bob\"");
    side.add_peer("bob", &Side::new().key(), "");
    let file = side.here.file("in/db", vec![0; 1 << 20]);
    let send = |words: &str| {
        let words = ["courier", "send", "--again"].into_iter().chain(words.split(' '));
        let mut command = side.here.command(words);
        command.stdin(File::open(&file).unwrap());
        Ran::of(command)
    };
    let (writer, mut accepted) = (mapped_writer(&file), 0);
    for words in ["in/db", "in", "in/db --seal", "- --name db"] {
        accepted += accepted_until_refused(writer, || send(words));
    }
    let entry = |number: u64| side.here.path(format!("in/{number}"));
    fs::write(entry(0), "").unwrap();
    let rename = |number| fs::rename(entry(number), entry(number + 1)).unwrap();
    accepted += accepted_until_refused(rename, || send("in"));
    let _node = side.serve();
    accepted += accepted_until_refused(writer, || send("in/db"));
    wait_until("the upload to be discarded", || side.staged().is_empty());
    assert_eq!(side.ids("").len(), accepted);
    assert_eq!([send("in/db").code, send("in").code], [0, 0]);
    assert!(untorn_copies(&side.store().join("bundles")) >= 2);
}

#[test]
fn redirected_input_is_sent_from_its_offset() {
    let side = Side::new();
    let mut stdin = File::open(side.here.file("table", "head\nrows")).unwrap();
    stdin.seek(SeekFrom::Start(5)).unwrap();
    let mut command = side.here.command(["courier", "send", "-"]);
    command.stdin(stdin);
    Ran::of(command).output();
    assert_eq!(fs::read(&side.files("bundles", "bundle")[0]).unwrap(), b"rows");
}
