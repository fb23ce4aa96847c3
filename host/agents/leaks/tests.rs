use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use tempfile::TempDir;

use super::*;
use crate::listing::Lister;
use compute_write_back::GuestView as _;

fn set_mode(path: &Path, mode: u32) {
    fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
}

fn directory_with(paths: &str) -> TempDir {
    let top = tempfile::tempdir().unwrap();
    for path in paths.split(' ') {
        fs::create_dir_all(top.path().join(path).parent().unwrap()).unwrap();
        fs::write(top.path().join(path), "").unwrap();
        from_top(path).for_each(|it| set_mode(&top.path().join(it), 0o755));
    }
    top
}

fn list(top: &Path, rules: &FileRules) -> FileListing {
    Lister { top, is_of_node: &|_| false, rules }.list().unwrap()
}

#[test]
fn patterns_limit_what_code_sees_and_changes() {
    let work = directory_with("a b keys/c out/a out/d.pem out/public.pem");
    let top = work.path();
    let absolute = format!("{}/b", top.display());
    let excluded = ["./a", &absolute, "keys/", "*.pem", "!public.pem", "typo"].map(String::from);
    let rules = FileRules::new(top, &excluded, &[FileRules::ALL.into(), "!out/".into()]).unwrap();
    let listing = list(top, &rules);
    assert_eq!(Vec::from_iter(listing.entries.keys()), ["out/", "out/a", "out/public.pem"]);
    assert!(listing.forbids("out/keys/public.pem").unwrap().contains("--exclude"));
    assert!(listing.forbids("new/file").unwrap().contains("--read-only"));
    assert_eq!(listing.forbids("out/new/file"), None);
    assert!(matches!(&rules.unmatched(top)[..], [one] if one.contains("`typo`")));
    for invalid in ["", "!", "#a", "[a", "../a", "~/a", "a\nb"] {
        assert!(FileRules::new(top, &[invalid.into()], &[]).is_err(), "{invalid}");
    }
}

#[test]
fn a_remote_is_refused_each_sensitive_file() {
    let root = directory_with(".git/info/exclude w/a w/b w/c w/s/a w/s/c w/own/d");
    for (file, rules) in
        [(".gitignore", "a"), (".git/info/exclude", "/w/b"), ("w/s/.gitignore", "c\n!a")]
    {
        fs::write(root.path().join(file), rules).unwrap();
    }
    let top = root.path().join("w");
    set_mode(&top.join("own"), 0o700);
    let rules = FileRules::default();
    let check =
        |access| LeakWatch::start(&top, &rules, access, |_| ()).unwrap().check(&list(&top, &rules));
    let refusal = check(SensitiveAccess::Refused).err().unwrap().to_string();
    assert!(refusal.contains("ignores (`a`, `b`, `s/c`) and private files (`own/d`)"), "{refusal}");
    assert!(check(SensitiveAccess::Allowed).is_ok());
}

#[test]
fn git_ignores_a_new_an_old_and_a_recreated_journal() {
    for work in ["a", ".session/files/a"].map(directory_with) {
        let is_ignored = || fs::read(work.path().join(".session/.gitignore")).unwrap() == b"*\n";
        let journal = Journal::create(work.path()).unwrap();
        assert!(is_ignored());
        fs::remove_dir_all(work.path().join(".session")).unwrap();
        journal.lock().unwrap();
        assert!(is_ignored());
    }
}
