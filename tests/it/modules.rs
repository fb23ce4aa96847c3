//! Module store, as its users see it: stored modules can be read, damage is detected, and a full
//! store refuses with a reason.

use std::fs;

use compute_jobs::modules::{Listed, ModuleKey, ModuleRecord, Quota, StoredError, StoredModules};
use compute_sandbox::digest::Digest;
use compute_sandbox::{Admitted, meter};

use crate::support::{Ran, Workplace};

/// Returns a guest that outputs `word`.
pub fn text(word: &str) -> String {
    format!(
        r#"(module (import "compute" "output_write" (func $write (param i32 i32)))
             (memory (export "memory") 1) (data (i32.const 0) "{word}")
             (func (export "run") (result i32) (call $write (i32.const 0) (i32.const {})) (i32.const 0)))"#,
        word.len()
    )
}

fn wasm(word: &str) -> Vec<u8> {
    wat::parse_str(text(word)).unwrap()
}

pub fn digest(word: &str) -> Digest {
    Digest::of(&wasm(word))
}

fn hash(word: &str) -> Digest {
    Digest::of(word.as_bytes())
}

#[test]
fn a_module_is_added_run_exported_and_removed() {
    let here = Workplace::new();
    here.file("one.wat", text("one"));
    here.file("one.wasm", wasm("one"));
    here.file("data", "a slice");
    let one = digest("one");
    here.run("compute module add one.wat --name first").is(0, &format!("{one}  first\n"), "");
    here.run("compute module add one.wasm --name other").is(0, &format!("{one}  other\n"), "");
    let bytes = wasm("one").len();
    here.run("compute module list").is(0, &format!("{one}  {bytes:>9}  first other\n"), "");
    for module in ["first", "other", &one.to_string(), "./one.wat", "one.wasm"] {
        here.node(["compute", "run", "--module", module, "data"]).is(
            0,
            &format!("{}  data\n", hash("one")),
            "",
        );
    }
    let shown = here.run("compute module show first").output();
    for line in
        ["names      first other\n", "kind       compute\n", "imports    compute.output_write\n"]
    {
        assert!(shown.contains(line), "{line}{shown}");
    }
    here.run("compute module export first copy.wasm").is(0, &format!("{one}  copy.wasm\n"), "");
    assert_eq!(fs::read(here.path("copy.wasm")).unwrap(), wasm("one"));

    here.run("compute module remove first").is(
        0,
        &format!("removed the name first of {one}\n"),
        "",
    );
    here.run("compute run --module other data").is(0, &format!("{}  data\n", hash("one")), "");
    here.run("compute module remove other").is(0, &format!("removed {one}\n"), "");
    here.run("compute module list").is(0, "", "");
    let unknown = "error: there is neither a stored module nor a file `other`; `node module \
    list` shows what `node-data/state/modules` has\n";
    here.run("compute run --module other data").is(2, "", unknown);
    let unknown = "error: no module `other` is stored in `node-data/state/modules`; `node \
    module list` shows the stored modules\n";
    for command in ["show", "remove"] {
        here.run(&format!("compute module {command} other")).is(2, "", unknown);
    }
    here.run("compute module export other x.wasm").is(2, "", unknown);
    assert!(!here.path("x.wasm").exists());
}

#[test]
fn a_digest_removes_all_names_of_its_module() {
    let here = Workplace::new();
    here.file("one.wat", text("one"));
    here.run("compute module add one.wat --name first").output();
    here.run("compute module add one.wat --name second").output();
    here.run(&format!("compute module remove {}", digest("one"))).is(
        0,
        &format!("removed {}\n", digest("one")),
        "",
    );
    here.file("two.wat", text("two"));
    here.run("compute module add two.wat").output();
    here.run("compute module list --json")
        .json()
        .iter()
        .for_each(|object| assert_eq!(object["names"], serde_json::json!([])));
}

#[test]
fn a_name_can_move_to_another_module() {
    let here = Workplace::new();
    here.file("one.wat", text("one"));
    here.file("two.wat", text("two"));
    here.file("data", "a slice");
    here.run("compute module add one.wat --name word").output();
    let note = format!("note: `word` now names this module, and no longer {}\n", digest("one"));
    here.run("compute module add two.wat --name word").is(
        0,
        &format!("{}  word\n", digest("two")),
        &note,
    );
    here.run("compute run --module word data").is(0, &format!("{}  data\n", hash("two")), "");
    here.run("compute module add two.wat --name word").is(
        0,
        &format!("{}  word\n", digest("two")),
        "",
    );
    let json = here.run("compute module list --json").json();
    let names: Vec<_> = json.iter().map(|object| (&object["digest"], &object["names"])).collect();
    let expected =
        (serde_json::json!([digest("one"), digest("two")]), serde_json::json!([[], ["word"]]));
    let expected: Vec<_> = (0..2).map(|i| (&expected.0[i], &expected.1[i])).collect();
    assert_eq!(names, expected);
}

#[test]
fn a_module_can_come_from_standard_input() {
    let here = Workplace::new();
    for bytes in [text("one").into_bytes(), wasm("one")] {
        let piped = here.file("piped", bytes);
        let mut command = here.command(["compute", "module", "add", "-"]);
        command.stdin(fs::File::open(piped).unwrap());
        Ran::of(command).is(0, &format!("{}  -\n", digest("one")), "");
    }
    let mut export = here.command(["compute", "module", "export", &digest("one").to_string(), "-"]);
    assert_eq!(export.output().unwrap().stdout, wasm("one"));
}

#[test]
fn the_metered_form_of_a_module_is_exported() {
    let here = Workplace::new();
    here.file("one.wat", text("one"));
    here.file("one.wasm", wasm("one"));
    let (one, metered) = (digest("one"), meter::rewrite(&wasm("one")).unwrap());
    for module in ["one.wat", "one.wasm"] {
        let export = format!("compute module export --metered {module} {module}.metered");
        here.run(&export).is(0, &format!("{one}  {module}.metered\n"), "");
        assert_eq!(fs::read(here.path(format!("{module}.metered"))).unwrap(), metered, "{module}");
    }
    assert_eq!(here.run("compute module list").stdout, "");
    here.run("compute module add one.wat --name first").output();
    for module in ["first", &one.to_string()] {
        let mut export = here.command(["compute", "module", "export", "--metered", module, "-"]);
        assert_eq!(export.output().unwrap().stdout, metered, "{module}");
    }

    here.file("bad.wat", "(module)");
    let refused = here.run("compute module export --metered bad.wat x.wasm");
    refused.is_error("[no_memory]");
    let unstored = here.run("compute module export one.wat x.wasm");
    unstored.is_error("`one.wat`");
    assert!(!here.path("x.wasm").exists());
}

#[test]
fn a_refused_module_is_reported_and_not_stored() {
    let here = Workplace::new();
    here.file(
        "bad.wat",
        r#"(module (import "env" "abort" (func)) (memory 1) (func (export "_start")))"#,
    );
    let ran = here.run("compute module add bad.wat");
    assert_eq!((ran.code, &*ran.stdout), (1, ""));
    let codes: Vec<&str> = ran
        .stderr
        .lines()
        .map(|line| line.split_once('[').unwrap().1.split_once(']').unwrap().0)
        .collect();
    assert_eq!(codes, ["unknown_import", "no_memory_export"]);
    assert!(ran.stderr.contains("--use abort="), "{}", ran.stderr);
    here.run("compute module list").is(0, "", "");

    let json = &here.run("compute module check --json bad.wat").stdout;
    let json: serde_json::Value = serde_json::from_str(json).unwrap();
    assert_eq!(
        (&json["admitted"], &json["refusals"][1]["code"]),
        (&false.into(), &"no_memory_export".into())
    );
    assert_eq!(json["refusals"][0]["offset"], 17);
    let checked = here.run("compute module check bad.wat");
    assert_eq!((checked.code, &*checked.stderr), (1, ""));
    assert!(checked.stdout.starts_with(
        "bad.wat: refused, by 2 rules\n  [unknown_import] the module imports `abort`"
    ));
    here.run("compute module check missing.wat").is(
        2,
        "",
        "error: cannot read `missing.wat`: No such file or directory (os error 2)\n",
    );
    here.file("typo.wat", "(module\n  (func (bogus)))");
    let message = "error: cannot use `typo.wat`: the text of the module is not valid: unknown operator or \
    unexpected token at 2:10\n";
    here.run("compute module add typo.wat").is(2, "", message);
    here.run("compute module check typo.wat").is(2, "", message);
}

#[test]
fn lowered_limits_apply_to_stored_modules() {
    let here = Workplace::new();
    here.file("one.wat", text("one"));
    here.file("data", "a slice");
    here.run("compute module add one.wat --name first").output();
    fs::write(here.path("node-data/config.toml"), "[gate]\nimports = 0\n").unwrap();
    here.run("compute run --module first data").is(
        2,
        "",
        "error: node-data/config.toml:2: `gate.imports` is 0; it must be from 1 to 128\n",
    );
    fs::write(here.path("node-data/config.toml"), "[gate]\nname_bytes = 11\n").unwrap();
    let ran = here.run("compute run --module first data");
    let refused = "error: cannot run `first`: the stored module is no longer admitted: \
                   the module has 12 bytes in one name; at most 11 are admitted";
    assert!(ran.code == 2 && ran.stderr.starts_with(refused), "{}", ran.stderr);
    assert_eq!(here.run("compute module check one.wat").code, 1);
    assert_eq!(here.run("compute module add one.wat").code, 1);
}

/// Creates a store through the library.
fn store(here: &Workplace, quota: Quota) -> StoredModules {
    StoredModules::new(here.path("modules"), quota)
}

const LARGE_QUOTA: Quota = Quota { modules_max: 100_000, bytes_max: 1 << 30 };

fn record(wasm: &[u8]) -> ModuleRecord {
    ModuleRecord::new(wasm.len() as u64, 1, "a test".to_owned())
}

/// Returns whether the module is new.
fn add(store: &StoredModules, word: &str) -> Result<bool, StoredError> {
    Ok(store.add(&digest(word), &wasm(word), &record(&wasm(word)), None)?.is_new)
}

#[test]
fn adding_a_damaged_module_again_repairs_it() {
    let here = Workplace::new();
    let store = store(&here, LARGE_QUOTA);
    let one = digest("one");
    let paths =
        [here.path(format!("modules/{one}.wasm")), here.path(format!("modules/{one}.json"))];
    for path in &paths {
        for damaged in [None, Some(&b""[..]), Some(b"{}"), Some(&[0; 1 << 20])] {
            assert!(add(&store, "one").unwrap(), "a damaged or missing module is new");
            assert!(!add(&store, "one").unwrap());
            assert_eq!(store.read(&one).unwrap(), wasm("one"));
            match damaged {
                Some(bytes) => fs::write(path, bytes).unwrap(),
                None => fs::remove_file(path).unwrap(),
            }
            let error = store.read(&one).unwrap_err().to_string();
            assert!(error.contains(&one.to_string()), "{error}");
        }
    }
    assert!(add(&store, "one").unwrap());
    let mut changed = wasm("one");
    *changed.last_mut().unwrap() ^= 1;
    fs::write(&paths[0], changed).unwrap();
    let error = store.read(&one).unwrap_err();
    assert!(
        matches!(&error, StoredError::Damaged { .. }) && error.to_string().contains("add it again"),
        "{error}"
    );
}

#[test]
fn a_damaged_module_can_be_repaired_in_a_full_store() {
    let here = Workplace::new();
    let store = store(&here, Quota { modules_max: 1, bytes_max: wasm("one").len() as u64 });
    for extension in ["wasm", "json"] {
        add(&store, "one").unwrap();
        fs::write(here.path(format!("modules/{}.{extension}", digest("one"))), "damaged").unwrap();
        assert!(add(&store, "one").unwrap());
        assert!(matches!(add(&store, "two"), Err(StoredError::TooMany { count: 1, .. })));
    }
}

#[test]
fn a_damaged_record_hides_no_other_module() {
    let here = Workplace::new();
    for word in ["one", "two"] {
        here.file(format!("{word}.wat"), text(word));
        here.run(&format!("compute module add {word}.wat --name {word}")).output();
    }
    let damaged = here.file(format!("node-data/state/modules/{}.json", digest("one")), "{}");
    let ran = here.run("compute module list");
    assert_eq!((ran.code, ran.stdout.lines().count()), (2, 1));
    assert!(ran.stdout.starts_with(&digest("two").to_string()));
    let message = format!(
        "error: `{}` is damaged; remove the module `{}`, and add it again\n",
        damaged.strip_prefix(here.path("")).unwrap().display(),
        digest("one")
    );
    assert_eq!(ran.stderr, message);
    here.run("compute module remove one").is(0, &format!("removed {}\n", digest("one")), "");
    assert_eq!(here.run("compute module list").output().lines().count(), 1);
}

#[test]
fn incomplete_files_of_a_crash_are_removed() {
    let here = Workplace::new();
    here.file(format!("modules/{}.wasm", digest("half")), wasm("half"));
    here.file("modules/.new-abc", "half");
    here.file("modules/names/.new-abc", "half");
    here.file("modules/notes.txt", "not ours");
    let store = store(&here, Quota { modules_max: 1, bytes_max: wasm("one").len() as u64 });
    assert_eq!(store.page(None, 9).unwrap().modules.len(), 0);
    assert!(add(&store, "one").unwrap(), "incomplete files use no quota");
    let mut left: Vec<_> = fs::read_dir(here.path("modules"))
        .unwrap()
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .collect();
    left.sort();
    let mut expected = vec![format!("{}.json", digest("one")), format!("{}.wasm", digest("one"))];
    expected.extend(["names".to_owned(), "notes.txt".to_owned()]);
    expected.sort();
    assert_eq!(left, expected);
}

#[test]
fn a_full_module_store_refuses_until_one_is_removed() {
    let here = Workplace::new();
    let bytes = wasm("one").len() as u64;
    let two = store(&here, Quota { modules_max: 2, bytes_max: 1 << 20 });
    add(&two, "one").unwrap();
    add(&two, "two").unwrap();
    assert!(!add(&two, "one").unwrap(), "a stored module needs no space");
    let error = add(&two, "six").unwrap_err();
    assert!(
        matches!(error, StoredError::TooMany { count: 2, max: 2 })
            && error.to_string().contains("modules.modules_max")
    );
    two.remove(&ModuleKey::Digest(digest("one")), None).unwrap();
    add(&two, "six").unwrap();
    drop(two);
    let full = store(&here, Quota { modules_max: 10, bytes_max: 3 * bytes - 1 });
    let error = add(&full, "one").unwrap_err();
    assert!(
        matches!(error, StoredError::TooLarge { .. })
            && error.to_string().contains("modules.bytes_max"),
        "{error}"
    );
    assert!(!full.contains(&digest("one")));
}

#[test]
fn ten_thousand_modules_can_be_stored() {
    // In memory: each module is flushed to disk twice, and a disk is slow.
    let here = tempfile::tempdir_in("/dev/shm").unwrap();
    let store = StoredModules::new(here.path().to_owned(), LARGE_QUOTA);
    let store = &store;
    let add = move |i: u32| {
        let admitted = Admitted::new(wasm(&format!("{i:08}"))).unwrap();
        store
            .add(&admitted.digest(), admitted.wasm(), &record(admitted.wasm()), None)
            .unwrap()
            .is_new
    };
    for i in 0..10_000 {
        assert!(add(i));
    }
    std::thread::scope(|scope| {
        for thread in 0..32 {
            scope.spawn(move || {
                for i in 0..20 {
                    assert!(add(20_000 + 20 * thread + i));
                    // Modules that other threads add as well.
                    add(30_000 + i);
                }
            });
        }
    });
    let listed = store.page(None, usize::MAX).unwrap().modules;
    assert_eq!(listed.len(), 10_000 + 32 * 20 + 20);
    for Listed { digest, .. } in listed.iter().step_by(97) {
        assert_eq!(Digest::of(&store.read(digest).unwrap()), *digest);
    }
}

#[test]
fn concurrent_commands_can_add_modules() {
    let here = Workplace::new();
    let words = ["one", "two", "six", "ten"];
    let children = words.map(|word| {
        let file = here.file(format!("{word}.wat"), text(word));
        let mut command = here.command(["compute", "module", "add", "--name", word]);
        command.arg(file).stdout(std::process::Stdio::null()).stderr(std::process::Stdio::null());
        command.spawn().unwrap()
    });
    assert!(children.into_iter().all(|mut child| child.wait().unwrap().success()));
    assert_eq!(here.run("compute module list").output().lines().count(), 4);
}

#[test]
fn a_module_for_javascript_gets_one_hint() {
    let here = Workplace::new();
    let import = |number| format!(r#"(import "./a_bg.js" "__wbg_{number}" (func))"#);
    let imports: String = (0..42).map(import).collect();
    here.file("a.wat", format!(r#"(module {imports} (memory (export "memory") 1))"#));
    for line in ["module check a.wat", "module add a.wat", "run a.wat a.wat"] {
        let ran = here.run(line);
        assert_eq!((ran.stdout + &ran.stderr).matches("`wasm32-wasip1`").count(), 1, "{line}");
    }
}
