//! `lost+found`, and other entries that the user of a command cannot read.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt as _, symlink};

use super::{ends, read, with_files};
use crate::support::{Ran, Workplace, require};

/// Lets permissions apply to root too.
const WITHOUT_PRIVILEGES: &str = "[ $(id -u) != 0 ] || set -- setpriv \
    --bounding-set=-dac_override,-dac_read_search --inh-caps=-dac_override,-dac_read_search \"$@\"";

fn as_user(here: &Workplace, line: &str) -> Ran {
    Ran::of(here.command_after(WITHOUT_PRIVILEGES, line.split(' ')))
}

#[track_caller]
fn succeeds(here: &Workplace, line: &str) {
    let ran = as_user(here, line);
    assert!(ran.code == 0 && !ran.stderr.contains("lost+found"), "{line}: {ran:?}");
}

fn set_mode(here: &Workplace, path: &str, mode: u32) {
    fs::set_permissions(here.path(path), Permissions::from_mode(mode)).unwrap();
}

fn close_directory(here: &Workplace, path: &str) {
    fs::create_dir_all(here.path(path)).unwrap();
    set_mode(here, path, 0);
}

#[test]
fn commands_work_at_the_top_of_a_volume() {
    if !require("setpriv") {
        return;
    }
    let here = with_files("in/a in/sub/b tree/c");
    let bob = Workplace::new().public_key();
    ends(&here, &format!("courier peer add bob {bob} --default"), 0);
    for top in ["in", "in/sub", "tree", "out"] {
        close_directory(&here, &format!("{top}/lost+found"));
    }
    for line in [
        "run copy.wat in --out out",
        "verify copy.wat out in --require-all",
        "compare copy.wat in --expected out --engines wasmi",
        "run copy.wat in/a --root tree --out rooted",
        "proof pack rooted in --module copy.wat --root tree --out all.zip",
        "courier send in",
        "courier send in --incremental",
    ] {
        succeeds(&here, line);
    }
    // Root finds the directory empty, and gets the same tree.
    set_mode(&here, "tree/lost+found", 0o700);
    ends(&here, "verify copy.wat rooted in --root tree --partial", 0);
}

#[test]
fn readable_files_in_lost_and_found_are_inputs() {
    let here = with_files("in/a in/lost+found/b");
    ends(&here, "run copy.wat in --out out", 0);
    assert_eq!(read(&here, "out/b.output"), "in/lost+found/b\n");
    ends(&here, "verify copy.wat out in --require-all", 0);
}

/// Earlier releases have packed an empty `lost+found`, as this archive has it.
#[test]
fn a_proof_of_a_tree_with_lost_and_found_stays_valid() {
    let here = with_files("a tree/.DS_Store");
    fs::create_dir(here.path("tree/lost+found")).unwrap();
    let mut archive = compute_sandbox::ArchiveWriter::new(Vec::new(), 0);
    archive.directory(b"lost+found").unwrap();
    archive.end().unwrap();
    here.file("tree.tar", archive.destination());
    ends(&here, "run copy.wat a --root tree.tar --out out", 0);
    ends(&here, "verify copy.wat out/a.proof a --root tree", 0);
}

#[test]
fn another_unreadable_entry_fails_until_it_is_excluded() {
    if !require("setpriv") {
        return;
    }
    let make_entries: [fn(&Workplace); 3] = [
        |here| close_directory(here, "in/closed"),
        |here| {
            here.file("in/closed", "secret");
            set_mode(here, "in/closed", 0);
        },
        |here| symlink("/nothing/python3", here.path("in/closed")).unwrap(),
    ];
    for make_entry in make_entries {
        let here = with_files("in/a");
        make_entry(&here);
        for line in [
            "run copy.wat in --out out",
            "run copy.wat in --out parts --split 4",
            "verify copy.wat out in --require-all",
            "compare copy.wat copy.wat in --engines wasmi",
            "courier send in",
        ] {
            let ran = as_user(&here, line);
            let is_named = ran.stderr.contains("closed") && ran.stderr.contains("--exclude");
            assert!(ran.code != 0 && is_named, "{line}: {ran:?}");
            succeeds(&here, &format!("{line} --exclude closed"));
        }
    }
}

#[test]
fn exclude_hides_only_unreadable_entries_among_results() {
    if !require("setpriv") {
        return;
    }
    let here = with_files("in/a");
    ends(&here, "run copy.wat in --out out", 0);
    close_directory(&here, "out/closed");
    as_user(&here, "verify copy.wat out in").is_error("--exclude");
    succeeds(&here, "verify copy.wat out in --exclude closed --exclude a.proof");
    as_user(&here, "run copy.wat in --root out").is_error("with --exclude");
    succeeds(&here, "run copy.wat in --root out --exclude closed");
    as_user(&here, "compare copy.wat copy.wat in --root out").is_error("tar --exclude");
}
