//! The sender of increments: files as they are on real machines.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::time::Duration;

use super::{COPY, FolderPair, Side};
use crate::courier::sending::mapped_writer;
use crate::full_disk::with_mounts;
use crate::support::{Ran, noise, require};

const SEND: &str = "$NODE courier send field --incremental";

/// Returns a carrier whose destination `bob` has no address.
fn carrier() -> Side {
    let (alice, bob) = Side::pair("");
    alice.add_peer("bob", &bob.key(), "");
    alice
}

#[test]
fn a_write_through_a_memory_map_is_sent() {
    let pair = FolderPair::new("");
    let memory = tempfile::tempdir_in("/dev/shm").unwrap();
    // The first files are synced alone, and the others with their file system.
    for (folder, count) in [(pair.alice.here.path("field"), 40), (memory.path().join("field"), 1)] {
        fs::create_dir(&folder).unwrap();
        let paths = Vec::from_iter((0..count).map(|number| folder.join(number.to_string())));
        paths.iter().for_each(|path| fs::write(path, [0; 16]).unwrap());
        let writers = Vec::from_iter(paths.iter().map(|path| mapped_writer(path)));
        for number in 0..2 {
            writers.iter().for_each(|write| write(number));
            // A stamp counts only after a tick of the clock.
            std::thread::sleep(Duration::from_millis(30));
            pair.alice
                .succeeds(&format!("send {} --incremental --merge --delete", folder.display()));
        }
        // The receiver syncs the same file system, so it must get nothing earlier.
        pair.alice.run("flush").output();
        pair.is_equal(folder.to_str().unwrap(), COPY);
    }
}

#[test]
fn delete_refuses_a_drive_that_is_not_mounted() {
    if !require("user-namespaces") {
        return;
    }
    for point in ["field", "field/drive"] {
        let alice = carrier();
        fs::create_dir_all(alice.here.path(point)).unwrap();
        let run = |script: &str| Ran::of(with_mounts(&alice.here, script));
        let mounted =
            format!("mount -t tmpfs none {point} && echo 1 >{point}/a && {SEND} --delete");
        // Each mount has another id, as a drive may have after a boot.
        for _ in 0..2 {
            assert_eq!(run(&mounted).code, 0);
        }
        alice.here.file(format!("{point}/.DS_Store"), "");
        for (options, is_refused) in [("--delete", true), ("", false), ("--delete", true)] {
            let ran = run(&format!("{SEND} {options}"));
            assert_eq!(ran.stderr.contains("mount its drive"), is_refused, "{ran:?}");
            assert!((ran.code != 0) == is_refused && !ran.stderr.contains("deleted"), "{ran:?}");
        }
        for change in [format!("touch {point}/b"), format!("rm {point}/b")] {
            let ran = run(&format!("{change} && {SEND} --delete"));
            assert!(ran.code == 0 && ran.stderr.contains("1 deleted"), "{ran:?}");
        }
    }
}

#[test]
fn flush_and_export_warn_of_an_unfinished_send() {
    let pair = FolderPair::new("");
    pair.write("a", noise(1, 200_000));
    let export = format!("export {}", pair.alice.here.path("stick").display());
    fs::create_dir(pair.alice.here.path("stick")).unwrap();
    for remedy in ["send field --incremental", "send field"] {
        pair.alice.configure("destination = 'bob'\nbundle_bytes_max = 40000\npending_max = 2");
        pair.write("a", noise(remedy.len() as u64, 200_000));
        assert_ne!(pair.alice.run("send field --incremental").code, 0);
        for command in [&export, "flush", "flush"] {
            let ran = pair.alice.run(command);
            assert!(ran.stderr.contains("/field` to `bob` has not finished"), "{ran:?}");
            assert_eq!(ran.code, 0, "{ran:?}");
        }
        pair.alice.configure("destination = 'bob'");
        pair.alice.succeeds(remedy);
        pair.alice.succeeds("flush");
        pair.is_equal("field", COPY);
    }
}

#[test]
fn the_error_of_an_unreadable_entry_names_exclude() {
    if !require("user-namespaces") {
        return;
    }
    let alice = carrier();
    alice.here.file("field/directory/a", "1");
    alice.here.file("field/file", "2");
    let set_modes = |mode| {
        for path in ["field/directory", "field/file"] {
            fs::set_permissions(alice.here.path(path), Permissions::from_mode(mode)).unwrap();
        }
    };
    set_modes(0);
    // Without its capabilities, root cannot read them either.
    let send = format!("setpriv --bounding-set -all {SEND}");
    let ran = Ran::of(with_mounts(&alice.here, &send));
    let excluded =
        Ran::of(with_mounts(&alice.here, &format!("{send} --exclude directory --exclude file")));
    set_modes(0o700);
    assert_eq!((ran.code, ran.stderr.matches("with --exclude").count()), (1, 2), "{ran:?}");
    assert_eq!(excluded.code, 0, "{excluded:?}");
}
