//! Copies of a backup: whole ones, and those that broke off.

use std::fs;
use std::process::Command;

use super::{SERVE, run_with_deadline, used};
use crate::support::{Ran, TestNode, Workplace, root};

const MANIFEST: &str = "0-backup-manifest";
const REMEDY: &str = "fsck --forget manifest";

/// Returns a used node with its backup in `whole`.
fn backed_up() -> Workplace {
    let here = used();
    here.run("backup whole").output();
    here
}

fn shell(here: &Workplace, script: &str) -> String {
    let mut shell = Command::new("sh");
    shell.args(["-c", script]).current_dir(here.path(""));
    Ran::of(shell).output()
}

/// Replaces the node by a copy of its backup.
fn restore(here: &Workplace) {
    shell(here, "rm -rf node-data && cp -a whole node-data");
}

fn files_in(here: &Workplace, directory: &str) -> Vec<String> {
    let listing = shell(here, &format!("find {directory} -type f -printf '%P\\n'"));
    let mut files = Vec::from_iter(listing.lines().map(str::to_owned));
    files.sort();
    files
}

#[track_caller]
fn assert_is_refused(here: &Workplace, file: &str) {
    let before = files_in(here, "node-data");
    let checked = here.run("fsck");
    assert!(checked.code == 1 && checked.stderr.contains(file), "{file}: {checked:?}");
    here.run("key show").is_error(REMEDY);
    assert_eq!(files_in(here, "node-data"), before, "{file}");
}

#[test]
fn each_missing_or_cut_file_of_a_backup_is_noticed() {
    let here = backed_up();
    let files = files_in(&here, "whole");
    assert_eq!(files[0], MANIFEST);
    restore(&here);
    for file in &files {
        let path = here.path("node-data").join(file);
        let bytes = fs::read(&path).unwrap();
        if file != MANIFEST {
            fs::rename(&path, here.path("aside")).unwrap();
            assert_is_refused(&here, file);
            fs::rename(here.path("aside"), &path).unwrap();
        }
        let first_line = bytes.iter().position(|byte| *byte == b'\n').map_or(0, |end| end + 1);
        for length in [first_line, bytes.len() / 2].into_iter().filter(|it| *it < bytes.len()) {
            fs::write(&path, &bytes[..length]).unwrap();
            assert_is_refused(&here, file);
        }
        fs::write(&path, bytes).unwrap();
    }
    here.run("fsck").output();
}

#[test]
fn no_command_works_in_a_copy_that_broke_off() {
    let here = backed_up();
    here.run("key export saved.key").output();
    for lost in ["state/ledger state/node.key state/required", "state config.toml"] {
        restore(&here);
        shell(&here, &format!("cd node-data && rm -r {lost}"));
        for line in [
            SERVE,
            "run --workload transcode parcel",
            "courier send parcel",
            "account list",
            "token new more --permission run --save",
            "remote list",
            "key import saved.key",
            "backup again",
            "fsck --repair",
            "fsck --forget key",
        ] {
            run_with_deadline(&here, line).is_error(REMEDY);
        }
        assert_is_refused(&here, "is missing");
    }
    here.run(REMEDY);
    assert_eq!(TestNode::start_in(&here).stop(), 0);
}

#[test]
fn checks_keep_the_manifest_and_the_first_use_retires_it() {
    let here = backed_up();
    let key = here.public_key();
    restore(&here);
    let has_manifest = || here.path("node-data").join(MANIFEST).exists();
    for line in ["fsck", "doctor --engines wasmi", "backup second", "--data-dir second fsck"] {
        assert_eq!(here.run(line).code, 0, "{line}");
        assert!(has_manifest(), "{line}");
    }
    assert_eq!(files_in(&here, "second"), files_in(&here, "whole"));
    std::thread::scope(|scope| {
        for number in 0..4 {
            let line = format!("account deposit shop 1 --reference r{number}");
            let here = &here;
            scope.spawn(move || assert_eq!(here.run(&line).code, 0));
        }
    });
    assert!(!has_manifest());
    assert_eq!(here.public_key(), key);
    for line in ["fsck", "backup third", "--data-dir third fsck"] {
        here.run(line).output();
    }
}

#[test]
fn an_operator_may_prepare_a_backup_for_its_first_start() {
    let here = Workplace::new();
    here.config("[serve]\ntls_certificate = \"a b.pem\"\ntls_key = \"key.pem\"\n");
    for (name, vector) in [("a b.pem", "certificate.pem"), ("key.pem", "key.pem")] {
        let content = fs::read(root().join("tests/vectors/tls").join(vector)).unwrap();
        here.file(format!("node-data/{name}"), content);
    }
    let key = here.public_key();
    here.run("key export saved.key").output();
    here.run("backup whole").output();
    for (script, line) in [
        ("echo '# shorter' > config.toml", "key show"),
        ("echo '# longer' >> config.toml && echo new > 'a b.pem'", "key show"),
        ("rm state/node.key", "key import saved.key"),
        ("rm config.toml", "fsck --forget config"),
    ] {
        restore(&here);
        shell(&here, &format!("cd node-data && {script}"));
        here.run(line).output();
        assert_eq!(here.public_key(), key, "{script}");
    }
    restore(&here);
    fs::remove_file(here.path("node-data/a b.pem")).unwrap();
    assert_is_refused(&here, "a b.pem");
}

#[test]
fn a_damaged_manifest_is_refused() {
    let here = Workplace::new();
    here.public_key();
    let title = "compute-host backup manifest v1";
    for text in [
        String::new(),
        "compute-host backup manifest v2\nend\n".to_owned(),
        format!("{title}\nstate/lock\nend\n"),
        format!("{title}\nstate/lock 99999999999999999999\nend\n"),
        format!("{title}\nstate/lock 0\nstate/lock 0\nend\n"),
        format!("{title}\nend\nstate/lock 0\n"),
    ] {
        here.file(format!("node-data/{MANIFEST}"), text);
        assert_is_refused(&here, MANIFEST);
    }
    here.file(format!("node-data/{MANIFEST}"), format!("{title}\n%00%ff/%zz any\nend\n"));
    here.run("key show").is_error("cannot read");
    here.file(format!("node-data/{MANIFEST}"), format!("{title}\nstate/%6cock 0\nend\n"));
    here.run("key show").output();
}
