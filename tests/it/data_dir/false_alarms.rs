//! Checks of a whole data directory report no damage, whoever runs them, and wherever.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use super::{flip_middle, listing, used};
use crate::data_directory::as_user;
use crate::full_disk::with_mounts;
use crate::support::{Ran, Workplace, require};

#[test]
fn root_checks_the_node_of_another_user() {
    if !require("root") {
        return;
    }
    let here = used();
    let key = Workplace::new().public_key();
    here.run(&format!("key trust add bob {key}")).output();
    here.run(&format!("courier peer add bob {key} --default")).output();
    let mut chown = Command::new("chown");
    chown.args(["-R", "54321:54321"]).arg(here.path("node-data"));
    Ran::of(chown).output();
    let before = listing(&here, "%p %U %s %C@\n");
    for line in ["fsck", "doctor --engines wasmi", "backup copy"] {
        let ran = here.run(line);
        assert!(ran.code == 0 && !ran.stderr.contains("problem"), "{line}: {ran:?}");
    }
    assert_eq!(listing(&here, "%p %U %s %C@\n"), before);
    for line in ["fsck", "doctor"] {
        Ran::of(as_user(&here, 54_322, 54_322, [line])).is_error("as user 54321");
    }
    let refused = here.run("courier send parcel --seal");
    refused.is_error("as user 54321");
    assert!(!refused.stderr.contains("chown"), "{refused:?}");

    let key = here.path("node-data/state/node.key");
    fs::set_permissions(key, Permissions::from_mode(0o644)).unwrap();
    let ran = here.run("fsck");
    assert!(ran.code == 1 && ran.stderr.contains("chmod"), "{ran:?}");
}

#[test]
fn a_missing_tmpdir_leaves_stores_unchecked() {
    let here = used();
    let run = |line: &str| Ran::of(here.command_after("export TMPDIR=none", line.split(' ')));
    for line in ["fsck --json", "backup copy --json"] {
        let ran = run(line);
        ran.is_error("TMPDIR");
        let [problems, unchecked] =
            ["problems", "unchecked"].map(|key| ran.json()[0][key].as_array().unwrap().len());
        assert_eq!((problems, unchecked), (0, 2), "the proofs need no copy: {ran:?}");
    }
    here.run("--data-dir copy fsck").output();
    flip_middle(&here, "proofs/log-1");
    assert_eq!(run("fsck").code, 1);
}

/// The space ends while the log is copied, while the index is built, or not at all.
#[test]
fn a_full_tmpdir_is_no_damage() {
    if !require("user-namespaces") {
        return;
    }
    let here = used();
    fs::create_dir(here.path("tmp")).unwrap();
    let options = ["size=4k", "size=8k", "size=16k", "size=64k", "nr_inodes=4", "size=16m"];
    let codes = options.map(|options| {
        let script = format!("mount -t tmpfs -o {options} tmpfs tmp && TMPDIR=tmp $NODE fsck");
        let ran = Ran::of(with_mounts(&here, &script));
        assert!(ran.code == 0 || ran.code == 2 && ran.stderr.contains("TMPDIR"), "{ran:?}");
        ran.code
    });
    assert!(matches!(codes, [2, .., 2, 0]), "{codes:?}");
}
