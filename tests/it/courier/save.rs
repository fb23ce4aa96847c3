//! Received bundles that are saved as files and folders.

use std::fs;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::Path;

use super::names::{deliver_named, receiver};
use super::wire::delivery;
use super::{Side, pair};
use crate::support::noise;

/// Delivers a file or folder, and returns the id of its bundle.
#[track_caller]
pub fn deliver(carrier: &Side, file: &str) -> String {
    let sent = carrier.run(&format!("send {file} alice"));
    assert_eq!(sent.code, 0, "{sent:?}");
    assert_eq!(carrier.run("flush").code, 0);
    sent.stdout.trim_end().to_owned()
}

/// Returns the names in a directory, without the node's data.
pub fn names(directory: &Path) -> Vec<String> {
    let entries = fs::read_dir(directory).unwrap();
    let names = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
    let mut names: Vec<String> = names.filter(|name| name != "node-data").collect();
    names.sort();
    names
}

#[test]
fn a_received_bundle_is_saved_under_its_name() {
    let (carrier, destination, node) = pair();
    let photo = noise(1, 300_000);
    carrier.here.file("photo.jpg", &photo);
    let id = deliver(&carrier, "photo.jpg");
    let saved = destination.run(&format!("save {}", &id[..8])).output();
    assert_eq!(saved, "photo.jpg\n");
    assert!(fs::read(destination.here.path("photo.jpg")).unwrap() == photo);
    assert_eq!(destination.run(&format!("save {id}")).output(), saved);

    destination.here.file("photo.jpg", "mine");
    let ran = destination.run(&format!("save {id}"));
    ran.is_error("--force");
    assert_eq!(fs::read(destination.here.path("photo.jpg")).unwrap(), b"mine");
    assert_eq!(node.stop(), 0);
    destination.run(&format!("save {id} --force")).output();
    assert!(fs::read(destination.here.path("photo.jpg")).unwrap() == photo);

    fs::create_dir(destination.here.path("to")).unwrap();
    let ran = destination.run(&format!("save {id} to --json"));
    let line = &ran.json()[0];
    assert_eq!((&line["id"], &line["path"]), (&id.as_str().into(), &"to/photo.jpg".into()));
    assert_eq!(line["bytes"], 300_000);
    let saved = destination.run(&format!("save {id} new/folder")).output();
    assert_eq!(saved, "new/folder/photo.jpg\n");
    assert_eq!(
        names(&destination.here.path("")),
        ["new", "photo.jpg", "to"],
        "nothing else is left"
    );
}

#[test]
fn a_bundle_without_a_name_is_saved_under_its_id() {
    let (carrier, destination, _node) = pair();
    let id = carrier.send_input(&carrier.here.file("file", "bundle"), "");
    carrier.run("flush").output();
    assert_eq!(destination.run(&format!("save {id}")).output(), format!("{id}\n"));
    assert_eq!(fs::read(destination.here.path(&id)).unwrap(), b"bundle");
    destination.run(&format!("drop {id}")).output();
    for id in [&*id, "00"] {
        let ran = destination.run(&format!("save {id}"));
        ran.is_error("no received bundle");
    }
}

#[test]
fn a_damaged_bundle_is_not_saved() {
    let (carrier, destination, _node) = pair();
    carrier.here.file("photo.jpg", noise(1, 1_000));
    let id = deliver(&carrier, "photo.jpg");
    fs::write(&destination.files("received", "bundle")[0], noise(2, 1_000)).unwrap();
    let ran = destination.run(&format!("save {id}"));
    ran.is_error("damaged");
    assert_eq!(names(&destination.here.path("")), Vec::<String>::new());
}

#[test]
fn a_folder_arrives_as_a_folder() {
    let (carrier, destination, _node) = pair();
    let long = format!("photos/{}/{}", "d".repeat(120), "f".repeat(200));
    carrier.here.file("photos/2026/a.jpg", noise(1, 300_000));
    carrier.here.file("photos/run.sh", "true");
    carrier.here.file(&long, "long");
    fs::create_dir(carrier.here.path("photos/empty")).unwrap();
    let script = carrier.here.path("photos/run.sh");
    fs::set_permissions(script, fs::Permissions::from_mode(0o700)).unwrap();
    symlink("../run.sh", carrier.here.path("photos/2026/link")).unwrap();
    let id = deliver(&carrier, "photos");
    assert_eq!(deliver(&carrier, "photos/."), id, "an unchanged folder is the same bundle");
    assert_eq!(destination.json("list --received")[0]["name"], "photos/");
    assert_eq!(destination.run(&format!("save {id}")).output(), "photos\n");
    let saved = |name: &str| destination.here.path("photos").join(name);
    assert!(fs::read(saved("2026/a.jpg")).unwrap() == noise(1, 300_000));
    assert_eq!(fs::read(destination.here.path(&long)).unwrap(), b"long");
    assert_eq!(fs::read(saved("2026/link")).unwrap(), b"true");
    assert!(saved("empty").is_dir());
    let mode = |name: &str| fs::metadata(saved(name)).unwrap().permissions().mode() & 0o100;
    assert_eq!((mode("run.sh"), mode("2026/a.jpg")), (0o100, 0));
    let modified = |path| fs::metadata(path).unwrap().modified().unwrap();
    let sent = modified(carrier.here.path("photos/run.sh"));
    assert!(sent.duration_since(modified(saved("run.sh"))).unwrap().as_secs() < 1);
    assert_eq!(destination.run(&format!("save {id}")).output(), "photos\n");
    fs::write(saved("run.sh"), "mine").unwrap();
    for options in ["", "--force"] {
        let ran = destination.run(&format!("save {id} {options}"));
        ran.is_error("`photos` exists");
    }
    assert_eq!(names(&destination.here.path("")), ["photos"]);
}

#[test]
fn no_courier_command_replaces_the_key_of_a_node() {
    let (carrier, destination, _node) = pair();
    carrier.here.file("backup", "a bundle");
    let id = deliver(&carrier, "backup");
    for (side, line, path) in [
        (&destination, format!("save {id} --force"), "backup"),
        (&carrier, format!("ack export {id} key"), "key"),
    ] {
        assert_eq!(side.here.run(&format!("key export {path}")).code, 0);
        let key = fs::read(side.here.path(path)).unwrap();
        side.run(&line).is_error(format!("`{path}`"));
        assert!(fs::read(side.here.path(path)).unwrap() == key, "{line}");
    }
}

#[test]
fn a_folder_that_cannot_arrive_whole_is_not_sent() {
    let side = Side::with("bundle_bytes_max = 1000");
    for (folder, target) in [("up", "../up"), ("root", "/etc/passwd"), ("back", "a/../..")] {
        side.here.file(format!("{folder}/file"), "content");
        symlink(target, side.here.path(format!("{folder}/link"))).unwrap();
    }
    side.here.file("large/file", [0; 1001]);
    std::os::unix::net::UnixListener::bind({
        side.here.file("socket/file", "content");
        side.here.path("socket/socket")
    })
    .unwrap();
    for (folder, reason) in [
        ("up", "outside of the folder"),
        ("root", "outside of the folder"),
        ("back", "outside of the folder"),
        ("large", "courier.bundle_bytes_max"),
        ("socket", "neither a file nor a folder nor a link"),
    ] {
        let ran = side.run(&format!("send {folder} alice"));
        ran.is_error(reason);
    }
    assert_eq!((side.ids("").len(), side.files("bundles", "").len()), (0, 0));
    let ran = Side::with("").run("send . alice");
    ran.is_error("never enters a bundle");
}

/// An entry of an archive: its type, its path, and its target or content.
type TarLine<'a> = (u8, &'a str, &'a str);

pub fn archive(entries: &[TarLine<'_>]) -> Vec<u8> {
    let mut archive = Vec::new();
    for (kind, path, text) in entries {
        let mut header = [0; 512];
        header[..path.len()].copy_from_slice(path.as_bytes());
        header[100..107].copy_from_slice(b"0000644");
        let size = if *kind == b'2' { 0 } else { text.len() };
        header[124..135].copy_from_slice(format!("{size:011o}").as_bytes());
        header[136..147].copy_from_slice(b"00000000000");
        header[156] = *kind;
        if *kind == b'2' {
            header[157..][..text.len()].copy_from_slice(text.as_bytes());
        }
        header[148..156].fill(b' ');
        let sum: u32 = header.iter().map(|byte| u32::from(*byte)).sum();
        header[148..155].copy_from_slice(format!("{sum:06o}\0").as_bytes());
        archive.extend(header);
        if size > 0 {
            archive.extend(text.as_bytes());
            archive.resize(archive.len().next_multiple_of(512), 0);
        }
    }
    archive.extend([0; 1024]);
    archive
}

#[test]
fn a_hostile_folder_writes_nothing_outside() {
    let (side, node, key) = receiver();
    let to = side.key().parse().unwrap();
    let save = |bundle: &[u8]| {
        let sent = delivery(bundle, &key, to);
        assert_eq!(deliver_named(&node, bundle, &sent, &key, "x/").status(), 201);
        side.run(&format!("save {}", sent.receipt))
    };
    let cases: &[(&str, &[TarLine<'_>])] = &[
        ("a path up", &[(b'0', "x/../../out", "a")]),
        ("an absolute path", &[(b'0', "/tmp/out", "a")]),
        ("another folder", &[(b'0', "out", "a")]),
        ("a link up", &[(b'2', "x/l", "..")]),
        ("an absolute link", &[(b'2', "x/l", "/tmp")]),
        ("a link without a target", &[(b'2', "x/l", "")]),
        ("a file behind a link", &[(b'2', "x/l", "d"), (b'0', "x/l/out", "a")]),
        ("a link behind a link", &[(b'2', "x/l", "."), (b'2', "x/l/m", "..")]),
        (
            "a link down and up",
            &[(b'5', "x/d", ""), (b'2', "x/d/l", ".."), (b'2', "x/m", "d/l/../..")],
        ),
        ("a file without its folder", &[(b'0', "x/d/a", "a")]),
        ("a file twice", &[(b'0', "x/a", "a"), (b'0', "x/a", "b")]),
        ("another name of a file", &[(b'1', "x/a", "x/b")]),
        ("a device", &[(b'3', "x/a", "")]),
        ("a sparse file", &[(b'S', "x/a", "a")]),
        ("a long path", &[(b'L', "x", &"x/".repeat(3_000)), (b'0', "x/a", "a")]),
    ];
    let no_archive = ("no archive", vec![b'x'; 2_000]);
    let cases = cases.iter().map(|(what, entries)| (*what, archive(entries)));
    for (what, bundle) in cases.chain([no_archive]) {
        let ran = save(&bundle);
        assert!(ran.code == 2 && ran.stderr.contains("cannot be unpacked"), "{what}: {ran:?}");
        assert_eq!(names(&side.here.path("")), Vec::<String>::new(), "{what}");
    }
    let valid =
        [(b'5', "x/", ""), (b'2', "x/l", "d/a"), (b'5', "x/d/", ""), (b'0', "x/d/a", "content")];
    assert_eq!(save(&archive(&valid)).output(), "x\n");
    assert_eq!(fs::read(side.here.path("x/l")).unwrap(), b"content");
}
