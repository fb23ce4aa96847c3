use compute_sandbox::isolation::CodeFile;
use compute_sandbox::{CodeTier, Compiler};

use super::*;
use crate::job::{Workload, WorkloadGuest};

struct CodeFixture {
    directory: tempfile::TempDir,
    code: Vec<u8>,
}

impl CodeFixture {
    fn new() -> Self {
        let WorkloadGuest::Admitted(module) = Workload::Transcode.module() else { unreachable!() };
        let code = Compiler::in_process().unwrap().compile(module).unwrap();
        Self { directory: tempfile::tempdir().unwrap(), code }
    }

    fn files(&self, secret: u8, files_max: u64) -> CompiledCode {
        let bytes = self.code.len() as u64 + MAC_BYTES as u64;
        CompiledCode::new(
            self.directory.path().to_owned(),
            MacKey::new([secret; 32]),
            files_max * bytes,
        )
    }

    /// Returns those of the named files that exist.
    fn existing(&self, names: &[Digest]) -> Vec<Digest> {
        let exists = |name: &&Digest| path_in(self.directory.path(), name).exists();
        names.iter().filter(exists).copied().collect()
    }
}

#[test]
fn one_process_at_a_time_compiles_a_module() {
    let fixture = CodeFixture::new();
    let files = fixture.files(1, 10);
    let claim = files.claim(&name("a"));
    assert!(claim.is_some() && files.claim(&name("a")).is_none());
    assert!(files.claim(&name("b")).is_some(), "another module");
    drop(claim);
    assert!(files.claim(&name("a")).is_some());
}

#[test]
fn a_compilation_is_attempted_again_only_after_a_pause() {
    let fixture = CodeFixture::new();
    let attempt = |text, pause| fixture.files(1, 10).begin_attempt(&name(text), pause);
    assert!(attempt("a", Duration::MAX));
    assert!(!attempt("a", Duration::MAX));
    assert!(attempt("b", Duration::MAX), "another module");
    assert!(attempt("a", Duration::ZERO));
}

fn name(text: &str) -> Digest {
    Digest::of(text.as_bytes())
}

/// Returns whether a stored program is still loaded after `damage`.
fn loads_after(damage: impl FnOnce(&Path)) -> bool {
    let fixture = CodeFixture::new();
    let files = fixture.files(1, 10);
    files.store(&name("a"), &fixture.code, &Tenant::OWNER);
    damage(&files.path(&name("a")));
    let loaded = files.read(&name("a"), &Tenant::OWNER).is_some();
    files.store(&name("a"), &fixture.code, &Tenant::OWNER);
    assert!(files.read(&name("a"), &Tenant::OWNER).is_some(), "the damaged file is replaced");
    loaded
}

#[test]
fn only_code_that_this_node_stored_is_loaded() {
    assert!(loads_after(|_| {}));
    assert!(!loads_after(|path| fs::remove_file(path).unwrap()));
    assert!(!loads_after(|path| fs::write(path, b"").unwrap()));
    for at in [0, MAC_BYTES, MAC_BYTES + 5000] {
        assert!(!loads_after(|path| {
            let mut bytes = fs::read(path).unwrap();
            bytes[at] ^= 1;
            fs::write(path, bytes).unwrap();
        }));
    }
    assert!(!loads_after(|path| {
        let bytes = fs::read(path).unwrap();
        fs::write(path, &bytes[..bytes.len() - 1]).unwrap();
    }));
}

#[test]
fn code_with_another_name_or_mac_is_not_loaded() {
    let fixture = CodeFixture::new();
    let files = fixture.files(1, 10);
    files.store(&name("a"), &fixture.code, &Tenant::OWNER);
    fs::copy(files.path(&name("a")), files.path(&name("b"))).unwrap();
    assert!(files.read(&name("b"), &Tenant::OWNER).is_none(), "the file has another name");
    assert!(
        fixture.files(2, 10).read(&name("a"), &Tenant::OWNER).is_none(),
        "the file has the MAC of another node"
    );
}

#[test]
fn the_least_recently_used_code_is_evicted_first() {
    let fixture = CodeFixture::new();
    let names: Vec<Digest> = ["a", "b", "c", "d", "e"].into_iter().map(name).collect();
    let files = fixture.files(1, 3);
    for name in &names[..3] {
        files.store(name, &fixture.code, &Tenant::OWNER);
    }
    assert_eq!(fixture.existing(&names), names[..3]);
    files.read(&names[0], &Tenant::OWNER).unwrap();
    files.store(&names[3], &fixture.code, &Tenant::OWNER);
    assert_eq!(fixture.existing(&names), [names[0], names[2], names[3]]);

    let files = fixture.files(1, 3);
    files.read(&names[0], &Tenant::OWNER).unwrap();
    files.store(&names[4], &fixture.code, &Tenant::OWNER);
    assert_eq!(fixture.existing(&names), [names[0], names[3], names[4]]);

    // The limit is below what exists.
    let files = fixture.files(1, 1);
    files.store(&names[1], &fixture.code, &Tenant::OWNER);
    assert_eq!(fixture.existing(&names), [names[1]]);
}

#[test]
fn the_code_of_one_token_does_not_evict_anothers() {
    let fixture = CodeFixture::new();
    let [mallory, bob]: [Tenant; 2] = ["mallory", "bob"].map(|name| name.parse().unwrap());
    let of = |owner: &str| -> Vec<Digest> {
        (0..20).map(|number| name(&format!("{owner} {number}"))).collect()
    };
    let (own, flood) = (of("bob"), of("mallory"));
    let files = fixture.files(1, 10);
    let store = |names: &[Digest], tenant: &Tenant| {
        names.iter().for_each(|name| files.store(name, &fixture.code, tenant))
    };
    store(&own[..3], &bob);
    store(&flood, &mallory);
    assert_eq!(fixture.existing(&own), own[..3]);
    assert_eq!(fixture.existing(&flood), flood[13..], "mallory loses its oldest files");
    // A use by another tenant, before or after, changes nothing.
    files.read(&own[0], &mallory).unwrap();
    files.read(&flood[19], &bob).unwrap();
    store(&flood[..13], &mallory);
    assert_eq!(fixture.existing(&own), own[..3]);
    assert!(fixture.existing(&flood).contains(&flood[19]));
    // No tenant has more than its share permanently.
    store(&own, &bob);
    assert_eq!((fixture.existing(&own).len(), fixture.existing(&flood).len()), (5, 5));
}

#[test]
fn after_a_restart_code_counts_for_its_next_user() {
    let fixture = CodeFixture::new();
    let [mallory, bob]: [Tenant; 2] = ["mallory", "bob"].map(|name| name.parse().unwrap());
    let all: Vec<Digest> = (0..20).map(|number| name(&format!("{number}"))).collect();
    let files = fixture.files(1, 6);
    all[..6].iter().for_each(|name| files.store(name, &fixture.code, &mallory));
    let files = fixture.files(1, 6);
    files.store(&all[6], &fixture.code, &mallory);
    files.read(&all[1], &bob).unwrap();
    all[7..].iter().for_each(|name| files.store(name, &fixture.code, &mallory));
    // Files that no tenant has used since have one owner's share.
    assert_eq!(fixture.existing(&all), [&all[1..2], &all[4..6], &all[17..]].concat());
}

#[test]
fn files_of_an_interrupted_write_are_removed() {
    let fixture = CodeFixture::new();
    let left = fixture.directory.path().join(format!("{TEMPORARY}abc"));
    fs::write(&left, b"half").unwrap();
    fixture.files(1, 3).store(&name("a"), &fixture.code, &Tenant::OWNER);
    assert!(left.exists(), "another process may still write it");
    let long_ago = SystemTime::now() - 2 * code_files::ABANDONED_AFTER;
    File::open(&left).unwrap().set_modified(long_ago).unwrap();
    fixture.files(1, 3).store(&name("a"), &fixture.code, &Tenant::OWNER);
    assert!(!left.exists());
}

#[test]
fn verifiers_get_what_runs_leave_of_one_budget() {
    let fixture = CodeFixture::new();
    let names = ["a", "b", "c"].map(name);
    let of_runs = fixture.files(1, 3);
    let of_verifiers = fixture.files(1, 3).for_verifiers();
    let verifiers_have = || names.map(|name| of_verifiers.path(&name).exists());
    of_runs.store(&names[0], &fixture.code, &Tenant::OWNER);
    names.iter().for_each(|name| of_verifiers.store(name, &fixture.code, &Tenant::OWNER));
    assert_eq!(verifiers_have(), [false, true, true]);
    of_runs.store(&names[1], &fixture.code, &Tenant::OWNER);
    assert_eq!(verifiers_have(), [false, false, true]);
    assert_eq!(fixture.existing(&names), names[..2]);
}

#[test]
fn code_that_another_process_pruned_displaces_none() {
    let fixture = CodeFixture::new();
    let [old, pruned, new] = ["a", "b", "c"].map(name);
    let files = fixture.files(1, 2);
    files.store(&old, &fixture.code, &Tenant::OWNER);
    files.store(&pruned, &fixture.code, &Tenant::OWNER);
    assert!(code_files::remove(&files.path(&pruned)).unwrap());
    files.store(&new, &fixture.code, &Tenant::OWNER);
    assert_eq!(fixture.existing(&[old, pruned, new]), [old, new]);
}

#[test]
fn long_code_is_mapped_only_while_it_is_unchanged() {
    let top = tempfile::tempdir().unwrap();
    let files = CompiledCode::new(top.path().into(), MacKey::new([1; 32]), u64::MAX);
    let (name, owner) = (Digest::of(b"long"), &Tenant::OWNER);
    files.store(&name, &vec![7; MAPPED_BYTES_MIN as usize], owner);
    let Some((file, stamp)) = files.map(&name, owner) else {
        let file = files.open(&name).unwrap();
        return assert!(!FileStamp::of(&file).unwrap().will_show_writes(&file));
    };
    let code = CodeFile::in_place(file, stamp, CodeTier::Optimised);
    assert!(files.map(&name, owner).is_some() && files.read(&name, owner).is_some());
    assert!(!code_files::remove(&files.path(&name)).unwrap(), "mapped code stays");
    code.check().expect("a use is no change");

    let writer = OpenOptions::new().write(true).open(files.path(&name)).unwrap();
    let time = writer.metadata().unwrap().modified().unwrap();
    writer.write_all_at(b"x", 5).and_then(|()| writer.set_modified(time)).unwrap();
    drop(writer);
    assert!(code.check().is_err() && files.map(&name, owner).is_none());
}
