//! Private files stay private: on a medium, in the inbox, and after `save`.

use std::fs;
use std::path::PathBuf;

use super::Side;
use super::sending::{mode_and_time, set};

fn exported(carrier: &Side, id: &str) -> PathBuf {
    let mut paths = carrier.here.path("stick").read_dir().unwrap().map(|it| it.unwrap().path());
    paths.find(|path| path.to_str().unwrap().ends_with(&format!("{id}.bundle"))).unwrap()
}

#[test]
fn only_a_bundle_with_private_files_is_exported_private() {
    let (carrier, destination) = Side::pair("");
    carrier.add_peer("bob", &destination.key(), "");
    let here = &carrier.here;
    for name in ["open", "secret", "site/a", "mixed/a", "mixed/z/key", "home/own/a"] {
        let is_private = matches!(name, "secret" | "mixed/z/key");
        set(&here.file(name, name), if is_private { 0o600 } else { 0o644 }, 1_000);
    }
    set(&here.path("home/own"), 0o700, 1_000);
    fs::create_dir(here.path("stick")).unwrap();
    let mut expected = Vec::new();
    for (words, mode) in [
        ("open", 0o644),
        ("secret", 0o600),
        ("secret --seal", 0o644),
        ("site", 0o644),
        ("mixed", 0o600),
        ("home", 0o600),
        ("site --incremental", 0o644),
        ("mixed --incremental", 0o600),
        ("home --incremental", 0o600),
    ] {
        expected.push((words, carrier.json(&format!("send {words}")).remove(0), mode));
    }
    assert_eq!(carrier.run("export stick").code, 0);
    for (words, sent, mode) in expected {
        let bundle = exported(&carrier, sent["id"].as_str().unwrap());
        assert_eq!(mode_and_time(&bundle).0, mode, "{words}");
    }
}

#[test]
fn a_private_file_on_standard_input_arrives_private() {
    let (carrier, destination) = Side::pair("");
    carrier.add_peer("bob", &destination.key(), "");
    destination.configure("inbox = '../in'");
    let secret = carrier.here.file("secret", "a secret");
    set(&secret, 0o600, 1_000);
    let [unnamed, named] = ["", "--name key"].map(|words| carrier.send_input(&secret, words));
    let stick = carrier.here.path("stick");
    fs::create_dir(&stick).unwrap();
    carrier.run("export stick").output();
    destination.run(&format!("import {}", stick.display())).output();
    for (id, name) in [(&unnamed, unnamed.as_str()), (&named, "key")] {
        destination.run(&format!("save {id}")).output();
        let published = destination.here.path(format!("in/alice/{name}"));
        for copy in [exported(&carrier, id), published, destination.here.path(name)] {
            assert_eq!(mode_and_time(&copy).0, 0o600, "{}", copy.display());
        }
    }
}
