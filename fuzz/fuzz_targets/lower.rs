//! Fuzz target: the lowering refuses a module, or makes one that the meter takes. Bytes that do not
//! start like a module are the choices for a generator of valid modules.
#![no_main]

use arbitrary::Unstructured;
use compute_lower::{LowerError, features, lower};
use compute_sandbox::meter;
use libfuzzer_sys::fuzz_target;
use wasm_smith::{Config, Module};
use wasmparser::Validator;

fuzz_target!(|bytes: &[u8]| {
    if bytes.starts_with(b"\0asm") {
        check(bytes);
    } else if let Ok(module) = Module::new(all_proposals(), &mut Unstructured::new(bytes)) {
        check(&module.to_bytes());
    }
});

fn check(wasm: &[u8]) {
    match lower(wasm) {
        Ok(None) => {}
        Ok(Some(lowered)) => {
            let plain = meter::lower(&lowered).expect("the meter lowers the rest");
            Validator::new_with_features(meter::features())
                .validate_all(plain.as_deref().unwrap_or(&lowered))
                .expect("the lowered module is valid without the proposals");
            assert!(lower(wasm).unwrap() == Some(lowered), "the lowering is deterministic");
        }
        Err(LowerError::Invalid(error)) => {
            let is_valid = Validator::new_with_features(features()).validate_all(wasm).is_ok();
            assert!(!is_valid, "a valid module is called invalid: {error}");
        }
        Err(_) => {}
    }
}

fn all_proposals() -> Config {
    Config {
        max_imports: 0,
        max_memories: 3,
        max_memory32_bytes: 4 << 16,
        max_memory64_bytes: 4 << 16,
        max_tables: 3,
        wide_arithmetic_enabled: false,
        ..Config::default()
    }
}
