//! Calls of programs that were written for earlier releases (docs/aliases.md).

#![allow(deprecated)]

use std::sync::Arc;
use std::time::SystemTime;

use compute_host::base::binary::Binary;
use compute_host::digest::Digest;
use compute_host::key::commands::{KeyAnswer, KeyRequest};
use compute_host::key::{self, Keyring, Signer};
use compute_host::modules::commands::{LISTED_MAX, ModuleAnswer, ModuleRequest, execute, list};
use compute_host::modules::{ModuleKey, Modules, Quota, StoredModules};
use compute_host::sandbox::{EngineKind, GateLimits, MeterFor, Sandbox};
use compute_host::verify::{DiffSide, GuestModule, GuestReader, NamedGuest};

use crate::support::{Workplace, plain_node};

const PROGRAM: &str = r#"(module (memory (export "memory") 1) (func (export "_start")))"#;

fn store(here: &Workplace) -> StoredModules {
    StoredModules::new(here.path("modules"), Quota { modules_max: 10, bytes_max: 1 << 20 })
}

#[test]
fn a_program_of_0_3_0_rotates_and_imports_a_key() {
    let now = SystemTime::now();
    let folders = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let [keyring, empty] = folders.each_ref().map(|folder| Keyring::new(folder.path().into()));
    let signer = Signer::new(keyring.node_key(now).unwrap().0);
    let former = signer.public();
    let rotated = key::commands::execute(&keyring, Some(&signer), KeyRequest::Rotate, now);
    let public_key = signer.public();
    assert_eq!(rotated.unwrap(), KeyAnswer::Rotated { public_key, former });

    let file = folders[1].path().join("backup");
    keyring.export(&file, now).unwrap();
    let imported = key::commands::execute(&empty, None, KeyRequest::Import { file }, now);
    assert_eq!(imported.unwrap(), KeyAnswer::Imported { public_key });
}

#[test]
fn a_program_of_0_3_0_adds_lists_and_removes_modules() {
    let here = Workplace::new();
    let sandbox = Arc::new(Sandbox::new(1).unwrap());
    let modules = Modules::in_process(sandbox).unwrap().with_store(store(&here));
    let stored = modules.store().unwrap();
    let add = |name: &str, wat: &str, now_ms| {
        let wasm = Binary(wat.into());
        let request = ModuleRequest::Add { wasm, name: name.parse().ok(), by: "me".into() };
        execute(&modules, request, now_ms).unwrap()
    };
    assert!(matches!(add("empty", "(module)", 1), ModuleAnswer::Refused(_)));
    add("old", &PROGRAM.replace('1', "2"), 2);
    let added = add("new", PROGRAM, 3);
    let ModuleAnswer::Added { digest, is_new: true, .. } = added else { panic!("{added:?}") };

    let listed = execute(&modules, ModuleRequest::List { after: None }, 4).unwrap();
    assert_eq!(listed, list(stored, None).unwrap());
    assert!(matches!(listed, ModuleAnswer::Listed { modules, next: None } if modules.len() == 2));
    assert_eq!(stored.newest(LISTED_MAX).unwrap()[0].digest, digest);

    let module: ModuleKey = "new".parse().unwrap();
    assert_eq!(modules.find(&module).unwrap(), digest);
    let removal = ModuleRequest::Remove { module };
    let removed = execute(&modules, removal.clone(), 5).unwrap();
    assert_eq!(removed, ModuleAnswer::Removed { digest, module_removed: true });
    assert!(execute(&modules, removal, 6).is_err());
}

#[test]
fn the_changelog_fixes_each_use_of_a_module_field() {
    let here = Workplace::new();
    let reader =
        GuestReader::new(plain_node().as_ref(), store(&here), GateLimits::DEFAULT).unwrap();
    let bytes: Arc<[u8]> = reader.meter(MeterFor::Runs, PROGRAM.into()).unwrap().metered;

    let side = DiffSide { engine: EngineKind::Pulley, module: GuestModule::from_metered(&bytes) };
    let digest = Digest::of(PROGRAM.as_bytes());
    let built = NamedGuest { name: "a".into(), digest, module: GuestModule::from_metered(&bytes) };
    let read = reader.guest("a", PROGRAM.into()).unwrap();
    for module in [side.module, built.module, read.module] {
        assert_eq!(module.metered().unwrap(), bytes);
    }
}
