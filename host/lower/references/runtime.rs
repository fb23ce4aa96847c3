//! Links the code of the heap, `runtime.wat`, into a module.

use std::convert::Infallible;

use wasm_encoder::Encode as _;
use wasm_encoder::reencode::{Error, Reencode};

use crate::code::{Code, each_operator, parse_body};
use crate::error::LowerError;
use crate::module::EditedModule;

/// `BLESS=1 cargo test --test lower` assembles it.
const RUNTIME: &[u8] = include_bytes!("runtime.wasm");

const NAME: &str = "<heap>";

/// Indices of the runtime's parts in the module. `runtime.wat` describes each.
#[derive(Clone, Copy)]
pub struct HeapRuntime {
    pub stack: u32,
    pub heap: u32,
    pub stack_top: u32,
    pub stack_end: u32,
    pub may_collect: u32,
    /// The runtime's import, whose body the caller must write.
    pub mark_globals: u32,
    pub mark: u32,
    pub open: u32,
    pub grow_stack: u32,
    pub allocate: u32,
    pub array: u32,
    pub repeat: u32,
    pub array_range: u32,
    pub table_range: u32,
    pub data_end: u32,
    pub callee: u32,
}

/// The index of the runtime's table. The module has no other.
pub const FUNCTIONS: u32 = 0;

impl HeapRuntime {
    /// Appends the runtime's functions, globals and memories to those of `module`.
    pub fn link(module: &mut EditedModule<'_>) -> Result<Self, LowerError> {
        let runtime = EditedModule::read(RUNTIME)?;
        let types = (0..runtime.types.all.len() as u32).map(|ty| runtime.types.signature(ty));
        let mut shift = IndexShift {
            types: types.map(|ty| module.types.function(ty.params(), ty.results())).collect(),
            functions: module.functions.len() as u32,
            globals: module.globals.len() as u32,
            memories: module.memories.len() as u32,
        };
        module.add_function(NAME, &[], &[], Code::new(0));
        for (function, body) in runtime.defined().zip(&runtime.bodies) {
            let (ty, body) = (runtime.signature_of(function), parse_body(body));
            let mut code = Code::with_locals_of(ty.params().len(), &body, |ty| ty)?;
            each_operator(&body, |operator, _| {
                shift.instruction(operator)?.encode(&mut code.bytes);
                Ok(())
            })?;
            module.add_function(NAME, ty.params(), ty.results(), code);
        }
        module.globals.extend(runtime.globals);
        module.own_memories = runtime.memories.len();
        module.memories.extend(runtime.memories);
        let exported = |name| {
            let export = runtime.exports.iter().find(|(exported, ..)| *exported == name);
            export.expect("the runtime exports each of these names").2
        };
        let global = |name| shift.globals + exported(name);
        let function = |name| shift.functions + exported(name);
        Ok(Self {
            stack: shift.memories,
            heap: shift.memories + 1,
            stack_top: global("stack_top"),
            stack_end: global("stack_end"),
            may_collect: global("may_collect"),
            mark_globals: shift.functions,
            mark: function("mark"),
            open: function("open"),
            grow_stack: function("grow_stack"),
            allocate: function("allocate"),
            array: function("array"),
            repeat: function("repeat"),
            array_range: function("array_range"),
            table_range: function("table_range"),
            data_end: function("data_end"),
            callee: function("callee"),
        })
    }
}

/// Maps the runtime's indices to those of the module.
struct IndexShift {
    types: Vec<u32>,
    functions: u32,
    globals: u32,
    memories: u32,
}

impl Reencode for IndexShift {
    type Error = Infallible;

    fn type_index(&mut self, ty: u32) -> Result<u32, Error> {
        Ok(self.types[ty as usize])
    }

    fn function_index(&mut self, function: u32) -> Result<u32, Error> {
        Ok(self.functions + function)
    }

    fn global_index(&mut self, global: u32) -> Result<u32, Error> {
        Ok(self.globals + global)
    }

    fn memory_index(&mut self, memory: u32) -> Result<u32, Error> {
        Ok(self.memories + memory)
    }
}
