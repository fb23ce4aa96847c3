//! Fuzz target: the linker refuses a component, or makes a valid module of it. The bytes are tried
//! as a component, as a change of one for WASI 0.3, as the seed of a random module inside a command,
//! and as the seed of a library and of its driver.
#![no_main]

use std::sync::LazyLock;

use arbitrary::Unstructured;
use compute_link::library::{DrivenLibrary, LinkerVersion, UsualDriver};
use compute_link::link;
use libfuzzer_sys::fuzz_target;
use wasmparser::{Validator, WasmFeatures};

fuzz_target!(|bytes: &[u8]| {
    check(bytes);
    check(&changed_events(bytes));
    let config = wasm_smith::Config {
        max_imports: 0,
        gc_enabled: false,
        memory64_enabled: false,
        custom_page_sizes_enabled: false,
        wide_arithmetic_enabled: false,
        ..wasm_smith::Config::default()
    };
    if let Ok(module) = wasm_smith::Module::new(config.clone(), &mut Unstructured::new(bytes)) {
        for version in ["0.2.0", "0.3.0"] {
            check(&command_with(&module.to_bytes(), version));
        }
    }
    check_library(bytes, &DRIVERS[0]);
    let _ = check_pair(bytes, config);
});

/// Returns a component with async built-ins, in which the first bytes have replaced up to three.
fn changed_events(bytes: &[u8]) -> Vec<u8> {
    static EVENTS: LazyLock<Vec<u8>> = LazyLock::new(|| {
        wat::parse_str(include_str!("../../tests/vectors/link-v3-events.wat")).unwrap()
    });
    let mut component = EVENTS.clone();
    for [low, high, byte] in bytes.as_chunks().0.iter().take(3) {
        component[usize::from(u16::from_le_bytes([*low, *high])) % EVENTS.len()] = *byte;
    }
    component
}

static DRIVERS: LazyLock<[Vec<u8>; 2]> = LazyLock::new(|| {
    [UsualDriver::Extism, UsualDriver::LibFuzzer]
        .map(|it| wat::parse_str(it.text(LinkerVersion::LATEST)).unwrap())
});

/// The items that a random library and a random driver can share. Each side has both lists.
const ITEMS: [(&str, &str); 6] = [
    ("invoke", "(func (result i32))"),
    ("LLVMFuzzerTestOneInput", "(func (param i32 i32) (result i32))"),
    ("_initialize", "(func)"),
    ("memory", "(memory 1)"),
    ("table", "(table 1 funcref)"),
    ("global", "(global i32)"),
];

fn check_pair(bytes: &[u8], config: wasm_smith::Config) -> arbitrary::Result<()> {
    let mut seed = Unstructured::new(bytes);
    let mut side = |from: &str, run: &str| -> arbitrary::Result<Vec<u8>> {
        let import = |(name, item)| format!(r#"(import "{from}" "{name}" {item})"#);
        let export = |(name, item): (&str, &str)| {
            let (kind, rest) = item.split_at(item.find([' ', ')']).unwrap());
            let body = match kind {
                "(func" => "unreachable",
                "(global" => "(i32.const 0)",
                _ => "",
            };
            format!(r#"{kind} (export "{name}"){} {body})"#, &rest[..rest.len() - 1])
        };
        let module = |fields: String| wat::parse_str(format!("(module {fields})")).ok();
        let config = wasm_smith::Config {
            available_imports: module(ITEMS.map(import).concat()),
            exports: module(ITEMS.map(export).concat() + run),
            max_imports: ITEMS.len(),
            max_memories: 3,
            max_tables: 3,
            ..config.clone()
        };
        Ok(wasm_smith::Module::new(config, &mut seed)?.to_bytes())
    };
    let library = side("env", "")?;
    let driver = side("library", r#"(func (export "run") (result i32) unreachable)"#)?;
    DRIVERS.iter().chain([&driver]).for_each(|driver| check_library(&library, driver));
    Ok(())
}

fn check_library(library: &[u8], driver: &[u8]) {
    let Ok(both) = DrivenLibrary::read(library, driver) else { return };
    for module in [None, Some("invoke")]
        .into_iter()
        .filter_map(|it| both.link(LinkerVersion::LATEST, it).ok())
    {
        Validator::new_with_features(WasmFeatures::all()).validate_all(&module).unwrap();
    }
}

fn check(component: &[u8]) {
    if let Ok(module) = link(component) {
        Validator::new_with_features(WasmFeatures::all()).validate_all(&module).unwrap();
    }
}

/// Returns a command that instantiates `module` after one with a start function.
fn command_with(module: &[u8], version: &str) -> Vec<u8> {
    let text = r#"(component
        (core module $main (func (export "run") (result i32) (i32.const 0)) (func) (start 1))
        (core instance $main (instantiate $main))
        (func $run (result (result)) (canon lift (core func $main "run")))
        (instance $run (export "run" (func $run)))
        (export "wasi:cli/run@VERSION" (instance $run)))"#;
    let mut component = wat::parse_str(text.replace("VERSION", version)).unwrap();
    // A section with the module, and one that instantiates it without arguments.
    for (id, content) in [(1, module), (2, &[1, 0, 1, 0])] {
        component.push(id);
        wasm_encoder::Encode::encode(content, &mut component);
    }
    component
}
