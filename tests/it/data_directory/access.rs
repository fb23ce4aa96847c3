//! Access of others to the state: of the group of a mounted volume, and of a former user.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown};
use std::path::{Path, PathBuf};
use std::process::Command;

use super::as_user;
use crate::support::{Ran, TestNode, Workplace, require};

/// Opens a volume to its group, as Kubernetes does at each mount for a pod with `fsGroup`.
fn mount_for_group(volume: &Path) {
    let script = "chmod -R g+rwX \"$0\" && find \"$0\" -type d -exec chmod g+s {} +";
    assert!(Command::new("sh").args(["-c", script]).arg(volume).status().unwrap().success());
}

/// Returns the directory if others have access, and all paths below it that others can change. New
/// files of a store have the access that the umask leaves, in a closed directory.
fn open_to_others(directory: &Path) -> Vec<PathBuf> {
    fn changeable(directory: &Path) -> Vec<PathBuf> {
        let entries = fs::read_dir(directory).unwrap().flatten();
        let below = entries.flat_map(|entry| {
            let inner = if entry.file_type().unwrap().is_dir() {
                changeable(&entry.path())
            } else {
                vec![]
            };
            inner.into_iter().chain([entry.path()])
        });
        below.filter(|path| fs::metadata(path).unwrap().mode() & 0o022 != 0).collect()
    }
    let is_open = fs::metadata(directory).unwrap().mode() & 0o077 != 0;
    is_open.then(|| directory.to_owned()).into_iter().chain(changeable(directory)).collect()
}

fn set_mode(path: &Path, mode: u32) {
    fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
}

#[test]
fn a_volume_that_each_mount_opens_to_a_group_is_closed() {
    const WARNING: &str = "`node-data/state` had mode 2770, and is private now; if you do not trust \
    everybody who had access, replace the node's key with `node key rotate`";
    let here = Workplace::new();
    here.file("transcode.slice", "a slice");
    let output = here.run("compute run --out proofs transcode.slice").output();
    let data = here.path("node-data");
    let key = here.run("key show").output();
    for (command, expected) in [
        ("compute run transcode.slice", &output),
        ("key show", &key),
        ("compute courier peer list", &String::new()),
    ] {
        let secret = fs::read(data.join("state/cache.key")).unwrap();
        mount_for_group(&data);
        here.run(command).is(0, expected, &format!("warning: {WARNING}\n"));
        assert_eq!(open_to_others(&data.join("state")), Vec::<PathBuf>::new());
        assert_eq!(here.run(command).stderr, "", "said once");
        let now = fs::read(data.join("state/cache.key"));
        assert!(now.is_ok_and(|now| now != secret), "the group may know the secret of the cache");
    }
    mount_for_group(&data);
    // This address needs a token, so the node ends when it has opened its data.
    let ran = here.run("serve --listen 0.0.0.0:0");
    assert_eq!(ran.stderr.matches(WARNING).count(), 1, "{ran:?}");
    mount_for_group(&data);
    let node = TestNode::start_in(&here);
    assert_eq!(open_to_others(&data.join("state")), Vec::<PathBuf>::new());
    assert_eq!(node.stop(), 0);
}

/// A key that everybody could read may have been copied, and a state that everybody could write may
/// have been changed. That is for the owner to judge.
#[test]
fn what_everybody_could_use_is_refused() {
    let here = Workplace::new();
    here.file("transcode.slice", "a slice");
    here.run("compute run transcode.slice").output();
    let (state, key) = (here.path("node-data/state"), here.path("node-data/state/node.key"));
    set_mode(&state, 0o755);
    set_mode(&key, 0o644);
    let ran = here.run("compute run transcode.slice");
    ran.is_error("node.key` must be accessible to this");
    set_mode(&key, 0o600);
    here.run("compute run transcode.slice").output();
    set_mode(&state, 0o777);
    let ran = here.run("compute run transcode.slice");
    ran.is_error("state` must be accessible to this");
}

/// Many programs have a directory of this name.
#[test]
fn the_state_of_another_program_stays_as_it_is() {
    let here = Workplace::new();
    here.file("transcode.slice", "a slice");
    let state = here.path("app/state");
    let file = here.file("app/state/terraform.tfstate", "{}");
    let cache = here.path("app/cache");
    fs::create_dir(&cache).unwrap();
    for path in [&state, &file, &cache] {
        set_mode(path, 0o750);
    }
    let ran = here.run("--data-dir app compute run transcode.slice");
    let why = "`app/state/terraform.tfstate` belongs to another program; choose another with";
    ran.is_error(why);
    for path in [&state, &file, &cache] {
        assert_eq!(fs::metadata(path).unwrap().mode() & 0o777, 0o750, "{}", path.display());
    }
}

/// A member of the group can leave a file that stays under its control. Needs root.
#[test]
fn a_file_that_another_user_left_in_an_open_state_is_refused() {
    if !require("root") {
        return;
    }
    let here = Workplace::new();
    here.file("transcode.slice", "a slice");
    here.run("compute run transcode.slice").output();
    let state = here.path("node-data/state");
    let left = here.file("node-data/state/modules/names/left", "");
    chown(&left, Some(54_321), None).unwrap();
    here.run("compute run transcode.slice").output();
    set_mode(&state, 0o770);
    for _ in 0..2 {
        let ran = here.run("compute run transcode.slice");
        let named = ran.stderr.contains("names/left`") && ran.stderr.contains("to user 54321");
        assert!(ran.code == 2 && named, "{ran:?}");
    }
    chown(&left, Some(0), None).unwrap();
    here.run("compute run transcode.slice").output();
}

/// Needs root, to have files of two users.
#[test]
fn the_owner_of_a_restored_directory_is_named() {
    const FORMER: u32 = 54_321;
    if !require("root") {
        return;
    }
    let here = Workplace::new();
    here.file("transcode.slice", "a slice");
    for foreign in ["node-data", "node-data/state"] {
        let node = as_user(&here, 54_322, 54_322, ["key", "show"]);
        let _ = fs::remove_dir_all(here.path("node-data"));
        here.file("node-data/state/lock", "");
        set_mode(&here.path(foreign), 0o700);
        chown(here.path(foreign), Some(FORMER), Some(FORMER)).unwrap();
        let ran = Ran::of(node);
        let remedy = format!("`chown -R 54322 {foreign}`");
        assert!(ran.code == 2 && ran.stderr.contains(&remedy), "{foreign}: {ran:?}");
        assert!(!ran.stderr.contains("--data-dir"), "another directory is another node: {ran:?}");
    }
}
