//! Tests of several adders, their names and their shares. tests/it/modules.rs tests a single adder.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use proptest::prelude::*;

use super::index::OwnedName;
use super::*;

const QUOTA: Quota = Quota { modules_max: 100, bytes_max: 1 << 20 };

fn wasm(module: u8) -> Vec<u8> {
    vec![module; 10]
}

fn digest(module: u8) -> Digest {
    Digest::of(&wasm(module))
}

fn name(text: &str) -> ModuleName {
    text.parse().unwrap()
}

fn open(directory: &Path, quota: Quota) -> StoredModules {
    StoredModules::new(directory.to_owned(), quota)
}

fn record(by: &str) -> ModuleRecord {
    ModuleRecord::new(10, 7, by.to_owned())
}

fn add(
    store: &StoredModules,
    by: &str,
    module: u8,
    named: Option<&str>,
) -> Result<AddedParts, StoredError> {
    let named = named.map(name);
    let claim = named.as_ref().map(|name| NameClaim { name, takes_over: by == "owner" });
    store.add(&digest(module), &wasm(module), &record(by), claim)
}

fn leads_to(store: &StoredModules, named: &str) -> Option<Digest> {
    store.find(&ModuleKey::Name(name(named))).ok()
}

#[test]
fn a_name_belongs_to_the_token_that_assigned_it() {
    let here = tempfile::tempdir().unwrap();
    let store = open(here.path(), QUOTA);
    add(&store, "token a", 1, None).unwrap();
    add(&store, "token b", 1, Some("prod")).unwrap();
    assert!(matches!(add(&store, "token a", 2, Some("prod")), Err(StoredError::NameTaken { .. })));
    assert!(!store.contains(&digest(2)), "an upload with a refused name is not stored");
    assert!(
        matches!(add(&store, "token a", 1, Some("prod")), Err(StoredError::NameTaken { .. })),
        "the first adder of the module does not own the name"
    );
    let moved = add(&store, "token b", 2, Some("prod")).unwrap();
    assert_eq!((moved.renamed, leads_to(&store, "prod")), (Some(digest(1)), Some(digest(2))));
    add(&store, "owner", 3, Some("prod")).unwrap();
    let store = open(here.path(), QUOTA);
    assert_eq!(leads_to(&store, "prod"), Some(digest(3)));
    assert!(matches!(add(&store, "token b", 2, Some("prod")), Err(StoredError::NameTaken { .. })));
}

#[test]
fn a_module_is_removed_with_its_last_adder() {
    let here = tempfile::tempdir().unwrap();
    let store = open(here.path(), QUOTA);
    add(&store, "token a", 1, Some("a")).unwrap();
    add(&store, "token b", 1, Some("b")).unwrap();
    add(&store, "token b", 1, Some("bb")).unwrap();
    let by_digest = ModuleKey::Digest(digest(1));
    for key in [&by_digest, &ModuleKey::Name(name("a")), &ModuleKey::Name(name("b"))] {
        assert!(
            matches!(store.remove(key, Some(&tenant_of("token c"))), Err(StoredError::NotOwner(_))),
            "{key}"
        );
    }
    assert!(!store.remove(&by_digest, Some(&tenant_of("token a"))).unwrap());
    let store = open(here.path(), QUOTA);
    assert_eq!((leads_to(&store, "a"), leads_to(&store, "b")), (None, Some(digest(1))));
    assert_eq!(store.record(&digest(1)).unwrap().added_by, "token b");
    assert!(
        !store.remove(&ModuleKey::Name(name("b")), Some(&tenant_of("token b"))).unwrap(),
        "token b has another name for it"
    );
    assert!(store.remove(&ModuleKey::Name(name("bb")), Some(&tenant_of("token b"))).unwrap());
    assert_eq!(
        (store.page(None, 9).unwrap().modules.len(), store.totals().unwrap()),
        (0, StoredTotals::default())
    );
}

#[test]
fn the_node_owner_can_remove_any_module() {
    let here = tempfile::tempdir().unwrap();
    let store = open(here.path(), QUOTA);
    for by in ["token a", "token b"] {
        add(&store, by, 1, Some(&by[6..])).unwrap();
    }
    assert!(store.remove(&ModuleKey::Digest(digest(1)), None).unwrap());
    assert_eq!((leads_to(&store, "a"), leads_to(&store, "b")), (None, None));
}

#[test]
fn one_token_cannot_fill_the_store() {
    let here = tempfile::tempdir().unwrap();
    let quota = [Quota { modules_max: 20, ..QUOTA }, Quota { bytes_max: 200, ..QUOTA }];
    for (quota, directory) in quota.into_iter().zip(["count", "bytes"]) {
        let store = open(&here.path().join(directory), quota);
        let fill = |store: &StoredModules, by: &str, from: u8| -> usize {
            (from..from + 60).take_while(|module| add(store, by, *module, None).is_ok()).count()
        };
        assert_eq!(fill(&store, "token a", 0), 18, "nine tenths");
        let store = open(&here.path().join(directory), quota);
        assert_eq!(fill(&store, "token a", 100), 0, "also after a restart");
        assert_eq!((fill(&store, "token b", 60), fill(&store, "owner", 180)), (1, 1));
        assert!(store.remove(&ModuleKey::Digest(digest(0)), Some(&tenant_of("token a"))).unwrap());
        assert_eq!(fill(&store, "owner", 100), 1, "the space of a removed module is free at once");
    }
}

/// A directory in the format of version 1: a record has one adder, and a name has none.
#[test]
fn modules_and_names_of_version_1_are_read() {
    let here = tempfile::tempdir().unwrap();
    fs::create_dir_all(here.path().join("names")).unwrap();
    for (module, by) in [(1, "token a"), (2, "user 1000")] {
        let record =
            r#"{"version":1,"bytes":10,"kind":"compute","added_unix_ms":7,"added_by":"BY"}"#
                .replace("BY", by);
        fs::write(here.path().join(format!("{}.json", digest(module))), record).unwrap();
        fs::write(here.path().join(format!("{}.wasm", digest(module))), wasm(module)).unwrap();
        fs::write(
            here.path().join(format!("names/name-{module}")),
            format!("{}\n", digest(module)),
        )
        .unwrap();
    }
    fs::write(here.path().join("names/dangling"), format!("{}\n", digest(3))).unwrap();
    let store = open(here.path(), QUOTA);
    assert_eq!(store.totals().unwrap(), StoredTotals { modules: 2, bytes: 20 });
    for module in [1, 2] {
        assert_eq!(leads_to(&store, &format!("name-{module}")), Some(digest(module)));
        assert_eq!(store.read(&digest(module)).unwrap(), wasm(module));
        assert_eq!(store.names_of(&digest(module)).unwrap(), [name(&format!("name-{module}"))]);
        let refused = add(&store, "token b", 4, Some(&format!("name-{module}")));
        assert!(matches!(refused, Err(StoredError::NameTaken { .. })));
    }
    add(&store, "token b", 4, Some("dangling")).unwrap();
    add(&store, "token a", 4, Some("name-1")).unwrap();
    add(&store, "owner", 4, Some("name-2")).unwrap();
    assert!(store.remove(&ModuleKey::Digest(digest(1)), Some(&tenant_of("token a"))).unwrap());
}

#[derive(Clone, Debug)]
enum Step {
    Add { by: usize, module: u8, named: Option<usize> },
    Remove { by: usize, module: u8 },
    RemoveName { by: usize, named: usize },
    Restart,
}

const ADDERS: [&str; 4] = ["owner", "token a", "token b", "token c"];
const NAMES: [&str; 3] = ["x", "y", "z"];

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let (by, module, named) = (0..ADDERS.len(), 0..4_u8, 0..NAMES.len());
    let step = prop_oneof![
        4 => (by.clone(), module.clone(), prop::option::of(named.clone()))
            .prop_map(|(by, module, named)| Step::Add { by, module, named }),
        2 => (by.clone(), module).prop_map(|(by, module)| Step::Remove { by, module }),
        2 => (by, named).prop_map(|(by, named)| Step::RemoveName { by, named }),
        1 => Just(Step::Restart),
    ];
    prop::collection::vec(step, 0..30)
}

/// Removes as one of the [`ADDERS`]. A refusal is no error here.
fn remove(store: &StoredModules, by: usize, key: &ModuleKey) {
    let _ = store.remove(key, (by != 0).then(|| tenant_of(ADDERS[by])).as_ref());
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, ..ProptestConfig::default() })]

    /// A token's names and modules stay unchanged, whatever others do, until the token or the
    /// node's owner changes them. The index in memory always equals the files.
    #[test]
    fn no_token_changes_the_modules_of_another(steps in steps()) {
        let here = tempfile::tempdir().unwrap();
        let mut store = open(here.path(), QUOTA);
        for step in steps {
            let owned = |store: &StoredModules| -> BTreeMap<String, (Tenant, Digest)> {
                let find = |index: &ModuleIndex| NAMES.map(|of| index.named(&name(of)).cloned());
                let owned = store.read_index(find).unwrap();
                let pair = |(name, owned): (&&str, Option<OwnedName>)| {
                    owned.map(|owned| ((*name).to_owned(), (owned.by, owned.digest)))
                };
                NAMES.iter().zip(owned).filter_map(pair).collect()
            };
            let adders = |store: &StoredModules| -> Vec<(Tenant, Digest)> {
                let pairs = |listed: Listed| {
                    let record = listed.record.unwrap();
                    let tenants: Vec<Tenant> = record.adders().map(|by| tenant_of(by)).collect();
                    tenants.into_iter().map(move |tenant| (tenant, listed.digest))
                };
                store.page(None, 99).unwrap().modules.into_iter().flat_map(pairs).collect()
            };
            let (names, modules) = (owned(&store), adders(&store));
            let by = match &step {
                Step::Add { by, module, named } => {
                    let _ = add(&store, ADDERS[*by], *module, named.map(|named| NAMES[named]));
                    Some(*by)
                }
                Step::Remove { by, module } => {
                    remove(&store, *by, &ModuleKey::Digest(digest(*module)));
                    Some(*by)
                }
                Step::RemoveName { by, named } => {
                    remove(&store, *by, &ModuleKey::Name(name(NAMES[*named])));
                    Some(*by)
                }
                Step::Restart => {
                    store = open(here.path(), QUOTA);
                    None
                }
            };
            if by == Some(0) {
                continue;
            }
            let is_others = |tenant: &Tenant| by.is_none_or(|by| *tenant != tenant_of(ADDERS[by]));
            let (names_now, modules_now) = (owned(&store), adders(&store));
            for (name, owned) in names.iter().filter(|(_, (tenant, _))| is_others(tenant)) {
                prop_assert_eq!(names_now.get(name), Some(owned), "{:?}", step);
            }
            for module in modules.iter().filter(|(tenant, _)| is_others(tenant)) {
                prop_assert!(modules_now.contains(module), "{:?}", step);
            }
            let again = open(here.path(), QUOTA);
            prop_assert_eq!((owned(&again), adders(&again)), (names_now, modules_now));
            prop_assert_eq!(again.totals().unwrap(), store.totals().unwrap());
        }
    }
}

#[test]
fn the_names_of_runs_cost_one_scan_for_each_change() {
    let parent = tempfile::tempdir().unwrap();
    let (directory, away) = (parent.path().join("modules"), parent.path().join("away"));
    let store = open(&directory, QUOTA).shared();
    for newest in 0..4 {
        add(&store, "owner", newest, Some(&format!("name-{newest}"))).unwrap();
        assert_eq!(store.name_of(&digest(9)).unwrap(), None);
        fs::rename(&directory, &away).unwrap();
        for module in 0..=newest {
            assert_eq!(store.name_of(&digest(module)).unwrap(), Some(format!("name-{module}")));
        }
        fs::rename(&away, &directory).unwrap();
    }
}
