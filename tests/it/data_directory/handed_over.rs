//! Keys that somebody else hands over: systemd's credentials, and secrets of Kubernetes.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown, symlink};
use std::path::PathBuf;

use super::as_user;
use crate::full_disk::with_mounts;
use crate::support::node::SERVE;
use crate::support::{Ran, TestNode, Workplace, require, root};

const CONFIG: &str = "[serve]\ntls_certificate = \"tls/tls.crt\"\ntls_key = \"tls/tls.key\"\n";

/// Group of the node's user.
const GROUP: u32 = 54_000;

/// Creates the files of a secret as Kubernetes mounts them: through two links. Returns the path of
/// the key.
fn mount_secret(here: &Workplace) -> PathBuf {
    here.config(CONFIG);
    for (name, vector) in [("tls.crt", "certificate.pem"), ("tls.key", "key.pem")] {
        let content = fs::read(root().join("tests/vectors/tls").join(vector)).unwrap();
        here.file(format!("node-data/tls/..2026/{name}"), content);
        symlink(format!("..data/{name}"), here.path("node-data/tls").join(name)).unwrap();
    }
    symlink("..2026", here.path("node-data/tls/..data")).unwrap();
    here.path("node-data/tls/..2026/tls.key")
}

/// Needs root, whose file it is.
#[test]
fn a_key_of_root_is_used_if_only_a_group_may_read_it() {
    if !require("root") {
        return;
    }
    let here = Workplace::new();
    let key = mount_secret(&here);
    let serve = || as_user(&here, 54_322, GROUP, SERVE);
    chown(here.path("node-data"), Some(54_322), None).unwrap();
    chown(&key, Some(0), Some(GROUP)).unwrap();
    for mode in [0o440, 0o640] {
        fs::set_permissions(&key, Permissions::from_mode(mode)).unwrap();
        assert_eq!(TestNode::spawn(&here, serve()).stop(), 0, "{mode:o}");
    }
    for (mode, expected) in [
        (0o444, "is not private"),
        (0o660, "is not private"),
        (0o400, "it belongs to user 0 and group 54000, and has mode 400"),
    ] {
        fs::set_permissions(&key, Permissions::from_mode(mode)).unwrap();
        let ran = Ran::of(serve());
        assert!(ran.code == 2 && ran.stderr.contains(expected), "{mode:o}: {ran:?}");
    }
}

/// Debian's group `ssl-cert` reads the keys of a machine for several services. PostgreSQL does not
/// start without its access.
#[test]
fn a_key_that_other_services_share_stays_as_it_is() {
    let here = Workplace::new();
    let key = mount_secret(&here);
    for mode in [0o640, 0o440, 0o660] {
        fs::set_permissions(&key, Permissions::from_mode(mode)).unwrap();
        let before = fs::metadata(&key).unwrap();
        assert_eq!(TestNode::start_in(&here).stop(), 0);
        let after = fs::metadata(&key).unwrap();
        let access = |found: &fs::Metadata| (found.mode(), found.uid(), found.gid(), found.ctime());
        assert_eq!(access(&after), access(&before), "{mode:o}");
    }
}

/// Needs root, to have files of another user.
#[test]
fn a_key_of_another_user_is_used_if_its_group_may_read_it() {
    if !require("root") {
        return;
    }
    let here = Workplace::new();
    let key = mount_secret(&here);
    let serve = as_user(&here, 54_322, GROUP, SERVE);
    chown(here.path("node-data"), Some(54_322), None).unwrap();
    chown(&key, Some(54_323), Some(GROUP)).unwrap();
    fs::set_permissions(&key, Permissions::from_mode(0o640)).unwrap();
    assert_eq!(TestNode::spawn(&here, serve).stop(), 0);
}

/// `chmod` cannot change a mounted secret, so the message names what can.
#[test]
fn the_remedy_for_a_read_only_key_is_where_it_comes_from() {
    if !require("user-namespaces") {
        return;
    }
    let here = Workplace::new();
    mount_secret(&here);
    let script = "set -e
        mount -t tmpfs tmpfs node-data/tls/..2026
        cp node-data/tls.crt node-data/tls.key node-data/tls/..2026
        chmod $MODE node-data/tls/..2026/tls.key
        mount -o remount,ro node-data/tls/..2026
        exec $NODE serve --listen 0.0.0.0:0";
    for name in ["tls.crt", "tls.key"] {
        fs::copy(here.path("node-data/tls").join(name), here.path("node-data").join(name)).unwrap();
    }
    for (mode, expected) in [("444", "`defaultMode: 0440`"), ("440", "no token is configured")] {
        let mut command = with_mounts(&here, script);
        let ran = Ran::of({
            command.env("MODE", mode);
            command
        });
        assert!(ran.code == 2 && ran.stderr.contains(expected), "{mode}: {ran:?}");
        assert!(!ran.stderr.contains("chmod"), "{mode}: {ran:?}");
    }
}
