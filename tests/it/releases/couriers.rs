//! The couriers of each release go on. In each archive, a laptop has pending bundles for an office,
//! whose listener it has pinned.

use std::fs;
use std::process::Command;

use serde_json::Value;

use super::{printed, written_by};
use crate::support::{TestNode, Workplace, reserve_port, wait_until};

/// Starts the office on a free port, and gives the laptop that address.
fn start_office(here: &Workplace, former_address: &str, options: &[&str]) -> TestNode {
    let address = format!("127.0.0.1:{}", reserve_port());
    let peers = here.path("laptop/state/courier/peers");
    let text = fs::read_to_string(&peers).unwrap();
    here.file(peers, text.replace(former_address, &address));
    let mut serve = here.command(["--data-dir", "office", "serve", "--listen", "127.0.0.1:0"]);
    serve.args(["--courier-listen", &address]).args(options);
    TestNode::spawn(here, serve)
}

fn are_equal_folders(here: &Workplace, sent: &str, received: &str) -> bool {
    let mut diff = Command::new("diff");
    diff.args(["--recursive", "--no-dereference", sent, received]).current_dir(here.path(""));
    diff.output().unwrap().status.success()
}

/// The office has pruned its bundles, and has a conflict in its inbox. An increment is pending.
#[test]
fn the_couriers_of_b6c19bde_go_on() {
    let here = written_by("b6c19bde-courier");
    let office = start_office(&here, "127.0.0.1:8221", &["--inbox", "Inbox"]);
    assert!(printed(&here, "--data-dir office courier list --received").contains("conflict"));
    printed(&here, "--data-dir laptop courier flush");
    wait_until("the folder", || are_equal_folders(&here, "field", "Inbox/laptop/field"));

    assert_eq!(office.stop(), 0);
    printed(&here, "--data-dir laptop fsck");
    printed(&here, "--data-dir office fsck");
}

/// The office has pruned one increment. Another one is on a stick, and a third is pending.
#[test]
fn the_couriers_of_b22c2adf_go_on() {
    let here = written_by("b22c2adf-courier");
    let laptop = |line: &str| printed(&here, &format!("--data-dir laptop courier {line}"));
    let office = |line: &str| printed(&here, &format!("--data-dir office courier {line}"));
    let total = |key: &str| {
        let rewards: Value = serde_json::from_str(&laptop("rewards --json")).unwrap();
        rewards[key].as_u64().unwrap()
    };
    let deliver = |folder: &str| {
        laptop("flush");
        wait_until(folder, || are_equal_folders(&here, folder, &format!("Inbox/laptop/{folder}")));
    };
    assert_eq!(total("credit"), 23);

    office("import stick");
    assert!(are_equal_folders(&here, "third", "Inbox/laptop/field"));
    laptop("import stick");

    let node = start_office(&here, "127.0.0.1:8211", &[]);
    deliver("field");
    fs::create_dir(here.path("saved")).unwrap();
    office("save b0e62358f06d54698211f76ba7b8ee6d saved");
    assert!(are_equal_folders(&here, "first", "saved/field"));

    // The catalog still knows the photo of 12,000 bytes, so its copy takes almost none.
    let former_bytes = total("bytes");
    fs::copy(here.path("field/photos/b.jpg"), here.path("field/photos/d.jpg")).unwrap();
    here.file("old/b.txt", "more\n");
    for folder in ["field", "old"] {
        laptop(&format!("send {folder} --incremental --merge"));
        deliver(folder);
    }
    let sent_bytes = total("bytes") - former_bytes;
    assert!(sent_bytes < 6000, "{sent_bytes}");

    assert_eq!(node.stop(), 0);
    printed(&here, "--data-dir laptop fsck");
    printed(&here, "--data-dir office fsck");
}

#[test]
fn the_couriers_of_240f7211_go_on() {
    let here = written_by("240f7211-courier");
    let _office = start_office(&here, "127.0.0.1:7947", &["--inbox", "Inbox"]);

    let laptop = |line: &str| printed(&here, &format!("--data-dir laptop courier {line}"));
    assert!(laptop("rewards --json").contains("\"credit\":28,"));
    laptop("flush");
    for file in ["report.csv", "sealed.txt", "survey/notes.txt", "survey/logs/b.log"] {
        let sent = fs::read(here.path(file)).unwrap();
        let received = here.path("Inbox/laptop").join(file);
        wait_until(file, || fs::read(&received).is_ok_and(|bytes| bytes == sent));
    }
    laptop("fsck");
}

/// The laptop has exported `report.csv`. Without the signed version, which 0.5.0 has added, the
/// stick has the files of each earlier release.
#[test]
fn a_stick_with_a_signed_name_alone_is_imported() {
    let here = written_by("b6c19bde-stick");
    let files = || fs::read_dir(here.path("stick")).unwrap().map(|entry| entry.unwrap().path());
    let file = |extension: &str| files().find(|it| it.extension().unwrap() == extension).unwrap();
    let import = |node: &str| here.run(&format!("--data-dir {node} courier import stick"));
    fs::remove_file(file("version")).unwrap();
    let signed = fs::read(file("name")).unwrap();
    // The magic, the version, the length, the name and the signature.
    for at in [0, 8, 10, 11, signed.len() - 1] {
        let mut flipped = signed.clone();
        flipped[at] ^= 1;
        fs::write(file("name"), flipped).unwrap();
        assert!(import("office").stderr.contains("is damaged"), "byte {at}");
    }
    fs::write(file("name"), signed).unwrap();
    assert_eq!(import("office").code, 0);
    assert_eq!(fs::read(here.path("Inbox/laptop/report.csv")).unwrap(), b"day,total\n");

    let ran = import("laptop");
    assert!(ran.code == 1 && ran.stderr.contains("has not confirmed"), "{ran:?}");
    assert!(printed(&here, "--data-dir laptop courier rewards --json").contains("\"credit\":1,"));
    assert_eq!(files().count(), 0);
}
