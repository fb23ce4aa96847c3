//! References and exception values as addresses in a heap with a garbage collector.
//!
//! The collectors of engines differ in how much fits a heap, and no gas pays for them. This one is
//! code of the module, so the heap is full at the same allocation on every engine.
//!
//! 1. Each reference becomes an `i32`, and each table an array in the heap.
//! 2. The runtime adds two memories, the shadow stack and the heap, which a later pass merges.
//! 3. Each body keeps its references on the shadow stack, and the start function fills the globals.

mod layout;
mod runtime;
mod heap;
mod arrays;
mod roots;
mod control;
mod body;
mod start;

use std::collections::HashMap;

use wasm_encoder::ValType::I32;
use wasm_encoder::{ExportKind, TableType};
use wasmparser::{Parser, ValidPayload, Validator};

use self::body::BodyContext;
use self::heap::{HeapTable, ModuleHeap};
use self::layout::{HeapLayout, lowered_signature};
use self::runtime::HeapRuntime;
use self::start::StartWriter;
use super::code::Code;
use super::error::LowerError;
use super::module::{EditedModule, SegmentMode};

/// Elements up to which a table can grow: the same as for a table of the engine.
const TABLE_GROWTH_MAX: u64 = 10_000;

pub fn lower(module: &mut EditedModule<'_>) -> Result<(), LowerError> {
    let wasm = module.write()?;
    let mut validator = Validator::new_with_features(crate::features());
    let (mut bodies, mut layout) = (Vec::new(), None);
    for payload in Parser::new(0).parse_all(&wasm) {
        match validator.payload(&payload?)? {
            ValidPayload::Func(function, body) => bodies.push((function, body)),
            ValidPayload::End(types) => layout = Some(HeapLayout::of(module, types.as_ref())),
            ValidPayload::Ok | ValidPayload::Parser(_) => {}
        }
    }
    let layout = layout.expect("a valid module has an end");

    let original_types = std::mem::take(&mut module.types);
    let function_types = module.functions.clone();
    for ty in &mut module.functions {
        let lowered = lowered_signature(original_types.signature(*ty));
        *ty = module.types.function(lowered.params(), lowered.results());
    }
    let globals = 0..module.globals.len() as u32;
    let holds_reference = |global: &u32| module.globals[*global as usize].0.val_type.is_reference();
    let mut roots: Vec<u32> = globals.clone().filter(holds_reference).collect();
    let tables = std::mem::take(&mut module.tables);
    let segments = std::mem::take(&mut module.elements);
    module.exports.retain(|(_, kind, _)| !matches!(kind, ExportKind::Table | ExportKind::Tag));

    let runtime = HeapRuntime::link(module)?;
    let mut add_root = || *roots.push_mut(module.add_global(I32, Vec::new()));
    let maximum = |ty: &TableType| {
        ty.maximum.unwrap_or(u64::MAX).min(ty.minimum.max(TABLE_GROWTH_MAX)) as u32
    };
    let table = |(ty, _): &(_, _)| HeapTable { global: add_root(), maximum: maximum(ty) };
    let mut heap = ModuleHeap {
        tables: tables.iter().map(table).collect(),
        segments: segments.iter().map(|_| add_root()).collect(),
        thrown: add_root(),
        words: layout.words(),
        slots: vec![runtime.mark_globals],
        function_objects: HashMap::new(),
        runtime,
        layout,
        function_types,
    };

    let mut context = BodyContext {
        heap: &mut heap,
        original_types: &original_types,
        types: &mut module.types,
        imports: module.imports.len() as u32,
        throws: false,
        written: 0,
    };
    for ((function, body), lowered) in bodies.into_iter().zip(&mut module.bodies) {
        *lowered = context.lower(function.into_validator(Default::default()), &body)?;
    }
    module.tags = Vec::from_iter(context.throws.then(|| module.types.function(&[], &[])));

    let arrays: Vec<u32> = heap.tables.iter().map(|table| table.global).collect();
    let mut start = StartWriter::new(module, &mut heap);
    globals.into_iter().try_for_each(|global| start.global(global))?;
    for (global, (ty, initial)) in arrays.into_iter().zip(&tables) {
        start.table(global, ty, initial)?;
    }
    (0..).zip(&segments).try_for_each(|(index, list)| start.segment(index, list))?;
    start.finish();
    add_statics(module, &heap, &roots);
    Ok(())
}

/// Adds the parts that are known only after all code: the static objects, the table of functions,
/// and the function that marks the globals in `roots`.
fn add_statics(module: &mut EditedModule<'_>, heap: &ModuleHeap, roots: &[u32]) {
    let bytes: Vec<u8> = heap.words.iter().flat_map(|word| word.to_le_bytes()).collect();
    module.memories[heap.runtime.heap as usize].minimum = bytes.len() as u64 / 65_536 + 1;
    module.data.push((SegmentMode::Active { target: heap.runtime.heap, offset: 0 }, bytes.into()));
    module.add_table(&heap.slots);
    let mut code = Code::new(0);
    roots.iter().for_each(|root| _ = code.sink().global_get(*root).call(heap.runtime.mark));
    code.sink().end();
    *module.body_mut(heap.runtime.mark_globals) = code.finish();
}
