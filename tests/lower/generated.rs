//! Random modules from wasm-smith, seeded. `LOWER_SEEDS=5000` tries more.

use arbitrary::Unstructured;
use compute_lower::{LowerError, lower};
use wasm_smith::Config;
use wasmparser::{ExternalKind, FuncType, Parser, Payload, ValType, Validator};

use crate::engines::{CallError, CallResult, Form, Kind, Machine, Value, on_a_deep_stack};
use crate::scripts::ENGINES;
use crate::start_export;

/// Turns of loops and calls after which a module traps.
const FUEL: u32 = 1_000;

fn seeds() -> std::ops::Range<u64> {
    0..std::env::var("LOWER_SEEDS").map_or(50, |count| count.parse().unwrap())
}

/// Returns the settings for all proposals but relaxed SIMD, on which wasmtime may differ.
fn all_proposals() -> Config {
    Config {
        relaxed_simd_enabled: false,
        export_everything: true,
        limit_arrays_in_const_exprs: true,
        max_imports: 0,
        min_types: 4,
        max_types: 20,
        min_funcs: 3,
        max_funcs: 8,
        max_globals: 8,
        max_tags: 3,
        max_instructions: 300,
        max_data_segments: 3,
        max_element_segments: 3,
        max_elements: 6,
        min_memories: 1,
        max_memories: 3,
        max_memory32_bytes: 4 << 16,
        max_memory64_bytes: 4 << 16,
        memory_max_size_required: true,
        max_tables: 3,
        max_table_elements: 50,
        table_max_size_required: true,
        ..Config::default()
    }
}

fn generate(config: &Config, seed: u64) -> Vec<u8> {
    let mut bytes = vec![0; 16 << 10];
    blake3::Hasher::new().update(&seed.to_le_bytes()).finalize_xof().fill(&mut bytes);
    let mut module =
        wasm_smith::Module::new(config.clone(), &mut Unstructured::new(&bytes)).unwrap();
    module.ensure_termination(FUEL).unwrap();
    module.to_bytes()
}

/// A host's view of a module: the result of each call, and then its globals and memories.
#[derive(Debug, PartialEq)]
struct Seen {
    calls: Vec<CallResult>,
    globals: Vec<Option<Value>>,
    memories: Vec<Vec<u8>>,
}

/// Runs the start function of `wasm`, and then each exported function whose parameters are numbers.
/// Returns `None` if the module cannot be instantiated.
fn run(wasm: &[u8], kind: Kind, form: Form) -> Option<Seen> {
    let (wasm, _) = start_export::with_start_exported(wasm);
    let types =
        Validator::new_with_features(compute_lower::features()).validate_all(&wasm).unwrap();
    let mut exports: Vec<_> = Parser::new(0)
        .parse_all(&wasm)
        .filter_map(
            |payload| if let Ok(Payload::ExportSection(it)) = payload { Some(it) } else { None },
        )
        .flat_map(|exports| exports.into_iter().flatten())
        .collect();
    exports.sort_by_key(|export| export.name != start_export::EXPORT);
    let of_kind = |wanted| exports.iter().filter(move |export| export.kind == wanted);
    let mut machine = Machine::new(kind, form);
    let instance = match machine.instantiate(&wasm) {
        Err(CallError::MemoryOutOfBounds | CallError::TableOutOfBounds) => return None,
        instance => instance.unwrap(),
    };
    let mut calls = Vec::new();
    for export in of_kind(ExternalKind::Func) {
        let ty = types[types.as_ref().core_function_at(export.index)].unwrap_func();
        calls.push(machine.invoke(instance, export.name, &arguments(ty)));
        // The heap is not complete after a trap in the start function.
        if export.name == start_export::EXPORT && calls[0].outcome.is_err() {
            break;
        }
    }
    let globals = of_kind(ExternalKind::Global).map(|it| machine.global(instance, it.name));
    let globals = globals.collect();
    let memories = of_kind(ExternalKind::Memory).flat_map(|it| machine.memory(instance, it.name));
    Some(Seen { calls, globals, memories: memories.collect() })
}

/// Returns zeros. In a lowered module, each is also null.
fn arguments(ty: &FuncType) -> Vec<Value> {
    let zero = |ty: &ValType| match ty {
        ValType::I32 => Value::I32(0),
        ValType::I64 => Value::I64(0),
        ValType::F32 => Value::F32(0),
        ValType::F64 => Value::F64(0),
        ValType::V128 => Value::V128(0),
        ValType::Ref(_) => Value::Null,
    };
    ty.params().iter().map(zero).collect()
}

/// This build of wasmtime has no collector and no threads, so it is no reference for them.
#[test]
fn lowered_modules_do_what_wasmtime_does_with_the_original() {
    let config = Config {
        gc_enabled: false,
        reference_types_enabled: false,
        exceptions_enabled: false,
        threads_enabled: false,
        canonicalize_nans: true,
        max_tables: 1,
        ..all_proposals()
    };
    let mut returned = 0;
    for seed in seeds() {
        let wasm = generate(&config, seed);
        let Some(lowered) = lower(&wasm).unwrap() else { continue };
        let [plain, lowered] = [(wasm, Form::Plain), (lowered, Form::Metered)]
            .map(|(wasm, form)| on_a_deep_stack(|| run(&wasm, Kind::Cranelift, form)));
        assert_eq!(plain.is_some(), lowered.is_some(), "seed {seed}");
        let Some((plain, lowered)) = plain.zip(lowered) else { continue };
        let outcomes = |seen: &Seen| Vec::from_iter(seen.calls.iter().map(|it| it.outcome.clone()));
        assert_eq!(outcomes(&lowered), outcomes(&plain), "seed {seed}");
        assert_eq!(lowered.globals, plain.globals, "seed {seed}");
        // A merged memory may have unused pages between its regions.
        let mut pages = lowered.memories[0].chunks(1 << 16);
        let mut expected = plain.memories.iter().flat_map(|memory| memory.chunks(1 << 16));
        assert!(expected.all(|page| pages.any(|found| found == page)), "seed {seed}: memory");
        returned += plain.calls.iter().filter(|call| call.outcome.is_ok()).count();
    }
    assert!(returned >= seeds().count() / 2, "only {returned} calls returned");
}

#[test]
fn engines_agree_on_lowered_modules() {
    let config = Config { relaxed_simd_enabled: true, ..all_proposals() };
    let mut returned = 0;
    for seed in seeds() {
        let lowered = match lower(&generate(&config, seed)) {
            Ok(Some(lowered)) => lowered,
            Ok(None) | Err(LowerError::Pages { .. }) => continue,
            Err(error) => panic!("seed {seed}: {error}"),
        };
        let engines = ENGINES.into_iter();
        let mut all = engines.map(|kind| on_a_deep_stack(|| run(&lowered, kind, Form::Metered)));
        let first = all.next().unwrap();
        assert!(all.all(|other| other == first), "seed {seed}");
        returned += first.iter().flat_map(|it| &it.calls).filter(|it| it.outcome.is_ok()).count();
    }
    assert!(returned >= seeds().count() / 2, "only {returned} calls returned");
}
