//! The module that is rewritten: its types, functions and globals, and everything that the meter
//! adds.

use std::collections::HashMap;

use wasm_encoder::{BranchHint, ValType};
use wasmparser::{CompositeInnerType, FuncType, GlobalType, SubType};

use super::added_functions::{Helper, Helpers, LocalTypes};
use super::bulk::Bulk;
use super::data::JoinedData;
use super::error::MeterError;
use super::start::StartFindings;
use super::whole_state::StateFindings;

/// Facts about the whole module that its bodies need, and everything that the meter adds.
#[derive(Default)]
pub struct Meter {
    pub types: Vec<SubType>,
    /// The type of each function; imported functions come first.
    pub functions: Vec<u32>,
    pub imported_functions: u32,
    /// Imported globals come first.
    pub globals: Vec<GlobalType>,
    pub bodies: u32,
    /// Whether the module counts gas by function, for a profile.
    pub counts: bool,
    /// Types that the meter adds to those of the module, in the order of their indices.
    pub added_types: Vec<(Vec<ValType>, Vec<ValType>)>,
    pub added_type_indices: HashMap<(Vec<ValType>, Vec<ValType>), u32>,
    pub helpers: Helpers,
    /// For each function, whether calls of it can be deep.
    pub deep: Vec<bool>,
    pub start: StartFindings,
    pub state: StateFindings,
    /// `None` if the module keeps its own data segments.
    pub data: Option<JoinedData>,
    /// Number of operators that lookahead has read, in addition to the pass over each body.
    pub steps: u64,
    /// Branch hints of each body, for rarely executed branches.
    pub hints: Vec<Vec<BranchHint>>,
    /// The origins of each body's code, if a backtrace needs them.
    pub origins: Option<Vec<Vec<CodeOrigin>>>,
}

/// The operator that a stretch of metered code stands for.
#[doc(hidden)]
pub struct CodeOrigin {
    /// Bytes from the start of the stretch to the end of its metered body.
    pub bytes_to_end: u32,
    /// Offset of the operator in the meter's input.
    pub offset: u32,
    /// The shape of the value that the stretch makes canonical at its end, or 0.
    pub canonical_shape: u8,
}

impl Meter {
    /// Returns the index in the metered module of a function. The meter's import follows those of
    /// the module, and precedes the functions with a body.
    pub const fn function_at(&self, function: u32) -> u32 {
        if function < self.imported_functions { function } else { function + 1 }
    }

    /// Returns the global that counts the gas of this body. The two indices after the last body
    /// count for the fill and copy helpers.
    pub fn counter(&self, body: u32) -> Option<u32> {
        self.counts.then_some(self.globals.len() as u32 + body)
    }

    /// Returns the index of the imported function `refill`.
    pub const fn refill(&self) -> u32 {
        self.imported_functions
    }

    /// Returns the parameters and results of the function type with index `ty`.
    pub fn signature(&self, ty: u32) -> Result<&FuncType, MeterError> {
        match self.types.get(ty as usize).map(|ty| &ty.composite_type.inner) {
            Some(CompositeInnerType::Func(ty)) => Ok(ty),
            _ => Err(MeterError::Unsupported("a type that is not a function type")),
        }
    }

    /// Returns the index of a function type that the meter's code needs, and adds it if it is new.
    pub fn added_type(&mut self, params: Vec<ValType>, results: Vec<ValType>) -> u32 {
        let next = (self.types.len() + self.added_types.len()) as u32;
        let ty = (params, results);
        *self.added_type_indices.entry(ty).or_insert_with_key(|ty| {
            self.added_types.push(ty.clone());
            next
        })
    }

    /// Returns whether calls of `function` can be deep (see [`super::calls`]).
    pub fn is_deep(&self, function: u32) -> bool {
        self.deep.get(function as usize).copied().unwrap_or(true)
    }

    /// Returns the index of the function that preserves these locals across a refill. Returns
    /// `None` if the module has too many of them.
    pub fn local_preserver(&mut self, locals: LocalTypes) -> Option<u32> {
        let index = self.helpers.index(Helper::PreserveLocals(locals))?;
        Some(self.helper_at(index))
    }

    /// Returns the index of the function that fills or copies memory in pieces.
    pub fn memory_mover(&mut self, bulk: Bulk) -> u32 {
        let index = self.helpers.index(Helper::Move(bulk)).unwrap_or_default();
        self.helper_at(index)
    }

    /// Returns the function index of a helper. Helpers follow the module's own functions.
    fn helper_at(&self, index: u32) -> u32 {
        self.function_at(self.functions.len() as u32 + index)
    }
}

pub fn val_type(ty: wasmparser::ValType) -> ValType {
    match ty {
        wasmparser::ValType::I32 => ValType::I32,
        wasmparser::ValType::I64 => ValType::I64,
        wasmparser::ValType::F32 => ValType::F32,
        wasmparser::ValType::F64 => ValType::F64,
        wasmparser::ValType::V128 => ValType::V128,
        wasmparser::ValType::Ref(ty) if ty.is_extern_ref() => ValType::EXTERNREF,
        wasmparser::ValType::Ref(_) => ValType::FUNCREF,
    }
}
