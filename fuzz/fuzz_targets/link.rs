//! Fuzz target: the linker refuses a component, or makes a valid module of it. The bytes are tried
//! as a component, and as the seed of a random module inside a command.
#![no_main]

use arbitrary::Unstructured;
use compute_link::link;
use libfuzzer_sys::fuzz_target;
use wasmparser::{Validator, WasmFeatures};

fuzz_target!(|bytes: &[u8]| {
    check(bytes);
    let config = wasm_smith::Config {
        max_imports: 0,
        gc_enabled: false,
        memory64_enabled: false,
        custom_page_sizes_enabled: false,
        wide_arithmetic_enabled: false,
        ..wasm_smith::Config::default()
    };
    if let Ok(module) = wasm_smith::Module::new(config, &mut Unstructured::new(bytes)) {
        check(&command_with(&module.to_bytes()));
    }
});

fn check(component: &[u8]) {
    if let Ok(module) = link(component) {
        Validator::new_with_features(WasmFeatures::all()).validate_all(&module).unwrap();
    }
}

/// Returns a command that instantiates `module` after one with a start function.
fn command_with(module: &[u8]) -> Vec<u8> {
    let text = r#"(component
        (core module $main (func (export "run") (result i32) (i32.const 0)) (func) (start 1))
        (core instance $main (instantiate $main))
        (func $run (result (result)) (canon lift (core func $main "run")))
        (instance $run (export "run" (func $run)))
        (export "wasi:cli/run@0.2.0" (instance $run)))"#;
    let mut component = wat::parse_str(text).unwrap();
    // A section with the module, and one that instantiates it without arguments.
    for (id, content) in [(1, module), (2, &[1, 0, 1, 0])] {
        component.push(id);
        wasm_encoder::Encode::encode(content, &mut component);
    }
    component
}
