//! `CodeTargets`: the stack frames and the allocator of a module that LLVM has compiled.

use std::collections::BTreeMap;

use wasmparser::{
    FuncType, FunctionBody, Global, KnownCustom, Name, Operator, Parser, Payload, Result, ValType,
};

use crate::sandbox::examine::functions;

/// The names of `malloc` in wasi-libc, Emscripten and Zig, the outermost first.
const MALLOC_NAMES: [&str; 4] =
    ["malloc", "c.malloc.malloc", "emscripten_builtin_malloc", "dlmalloc"];

/// The names of `realloc`, and of a function that shows that its blocks are those of dlmalloc.
const REALLOC_NAMES: [&str; 3] = ["realloc", "emscripten_builtin_realloc", "dlrealloc"];
const DLMALLOC_NAMES: [&str; 2] = ["dlmalloc", "emscripten_builtin_malloc"];

/// LLVM aligns the stack and each frame to so many bytes.
const STACK_ALIGNMENT: i32 = 16;

/// Operators of the longest prologue, after it has read the stack pointer.
const PROLOGUE_OPERATORS: usize = 6;

#[derive(Default)]
pub struct CodeTargets {
    /// The global, if a function has a frame.
    pub stack_pointer: Option<u32>,
    /// The bytes of each frame, by the offset of the operator that begins its prologue.
    pub frames: BTreeMap<u32, i32>,
    /// The index of its body.
    pub malloc: Option<usize>,
    /// The same, if the allocator is dlmalloc. Only its blocks are known to tell their size.
    pub realloc: Option<usize>,
}

impl CodeTargets {
    pub fn of(wasm: &[u8]) -> Result<Self> {
        let mut signatures = Vec::new();
        let mut types: Vec<u32> = Vec::new();
        let mut globals = Vec::new();
        let mut global_names = Vec::new();
        let mut bodies = Vec::new();
        for payload in Parser::new(0).parse_all(wasm) {
            match payload? {
                Payload::TypeSection(all) => {
                    signatures = all.into_iter_err_on_gc_types().collect::<Result<_>>()?;
                }
                Payload::FunctionSection(all) => types = all.into_iter().collect::<Result<_>>()?,
                Payload::GlobalSection(all) => globals = all.into_iter().collect::<Result<_>>()?,
                Payload::CodeSectionEntry(body) => bodies.push(body),
                Payload::CustomSection(section) => {
                    let KnownCustom::Name(names) = section.as_known() else { continue };
                    for names in names.into_iter().map_while(Result::ok) {
                        if let Name::Global(names) = names {
                            global_names.extend(names.into_iter().map_while(Result::ok));
                        }
                    }
                }
                _ => {}
            }
        }
        let names = functions(wasm);
        let body_of = |name: &&str| names.iter().position(|(_, it)| it.as_deref() == Some(name));
        let allocator = |names: &[&str], params: usize| {
            let signature = FuncType::new(vec![ValType::I32; params], [ValType::I32]);
            let body = names.iter().find_map(body_of);
            body.filter(|body| signatures[types[*body] as usize] == signature)
        };
        let malloc = allocator(&MALLOC_NAMES, 1);
        let realloc = allocator(&DLMALLOC_NAMES, 1).and(allocator(&REALLOC_NAMES, 2));

        let named = global_names.iter().find(|it| it.name == "__stack_pointer");
        let unnamed = global_names.iter().all(|it| it.index != 0).then_some(0);
        let candidate = named.map(|it| it.index).or(unnamed);
        let global = candidate.filter(|it| globals.get(*it as usize).is_some_and(is_stack_pointer));
        let mut frames = BTreeMap::new();
        if let Some(global) = global {
            for body in &bodies {
                frames.extend(frame_of(body, global)?);
            }
        }
        Ok(Self { stack_pointer: global.filter(|_| !frames.is_empty()), frames, malloc, realloc })
    }
}

/// The first global of Go begins at 0. Go keeps live data below it.
fn is_stack_pointer(global: &Global<'_>) -> bool {
    let first = global.init_expr.get_operators_reader().read();
    global.ty.mutable && matches!(first, Ok(Operator::I32Const { value }) if is_aligned(value))
}

const fn is_aligned(bytes: i32) -> bool {
    bytes > 0 && bytes % STACK_ALIGNMENT == 0
}

/// Returns the offset of a body's prologue, and the bytes of its frame. A leaf function never sets
/// the stack pointer, so only the subtraction tells of its frame.
fn frame_of(body: &FunctionBody<'_>, stack_pointer: u32) -> Result<Option<(u32, i32)>> {
    use Operator::{GlobalGet, I32Add, I32Const, I32Sub, LocalGet, LocalSet, LocalTee};
    let mut operators = body.get_operators_reader()?.into_iter_with_offsets();
    let offset = loop {
        match operators.next().transpose()? {
            Some((GlobalGet { global_index }, at)) if global_index == stack_pointer => break at,
            Some(_) => {}
            None => return Ok(None),
        }
    };
    let prologue = operators.take(PROLOGUE_OPERATORS).map(|it| Ok(it?.0));
    let bytes = match prologue.collect::<Result<Vec<_>>>()?[..] {
        [I32Const { value }, I32Sub, ..] => value,
        // A frame with a stricter alignment.
        [LocalTee { .. }, I32Const { value }, I32Sub, ..] => value,
        // Code without optimisation.
        [LocalSet { .. }, I32Const { value }, LocalSet { .. }, LocalGet { .. }, _, I32Sub] => value,
        [I32Const { value }, I32Add, ..] => value.wrapping_neg(),
        _ => return Ok(None),
    };
    Ok(is_aligned(bytes).then_some((offset as u32, bytes)))
}
