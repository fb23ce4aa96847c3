//! A module in a form that passes can edit. Its only imports are functions.

mod read;
mod write;

use std::borrow::Cow;
use std::collections::HashMap;

use wasm_encoder::{
    CompositeInnerType, CompositeType, ExportKind, FuncType, GlobalType, MemoryType, RefType,
    SubType, TableType, ValType,
};
use wasmparser::Operator;

use super::code::{Code, each_operator, parse_body};
use super::error::{LowerError, check_code};

/// A constant expression, without its `end`. An empty one is the default value of its type.
pub type Initializer<'a> = Vec<Operator<'a>>;

#[derive(Clone, Default)]
pub struct EditedModule<'a> {
    pub types: TypeList,
    /// Module name and name of each imported function.
    pub imports: Vec<(&'a str, &'a str)>,
    /// The type of each function; imported functions come first.
    pub functions: Vec<u32>,
    pub bodies: Vec<Vec<u8>>,
    pub tables: Vec<(TableType, Initializer<'a>)>,
    pub memories: Vec<MemoryType>,
    /// Number of memories at the end of `memories` that a pass has added. Only code of that pass
    /// accesses them, and it stays within their bounds.
    pub own_memories: usize,
    /// The type of each tag.
    pub tags: Vec<u32>,
    pub globals: Vec<(GlobalType, Initializer<'a>)>,
    pub exports: Vec<(&'a str, ExportKind, u32)>,
    pub start: Option<u32>,
    pub elements: Vec<ElementList<'a>>,
    pub data: Vec<(SegmentMode, Cow<'a, [u8]>)>,
    added_names: Vec<(u32, &'static str)>,
    customs: Vec<(&'a str, &'a [u8])>,
}

/// An element segment.
#[derive(Clone)]
pub struct ElementList<'a> {
    pub mode: SegmentMode,
    /// `None` for a list of function indices.
    pub ty: Option<RefType>,
    pub items: Vec<Initializer<'a>>,
}

/// The mode of a segment.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum SegmentMode {
    /// Instantiation copies the segment to the table or memory `target`.
    Active {
        target: u32,
        offset: u32,
    },
    Passive,
    Declared,
}

/// The type section.
#[derive(Clone, Default)]
pub struct TypeList {
    pub all: Vec<SubType>,
    /// Number of types in each recursion group.
    groups: Vec<usize>,
    added: HashMap<FuncType, u32>,
}

impl TypeList {
    /// Returns the function type with this index, which validation has checked.
    pub fn signature(&self, index: u32) -> &FuncType {
        match &self.all[index as usize].composite_type.inner {
            CompositeInnerType::Func(ty) => ty,
            _ => unreachable!("type {index} of a valid module is used as a function type"),
        }
    }

    /// Returns the index of a function type, and adds the type if no pass has added it.
    pub fn function(&mut self, params: &[ValType], results: &[ValType]) -> u32 {
        let ty = FuncType::new(params.iter().copied(), results.iter().copied());
        *self.added.entry(ty).or_insert_with_key(|ty| {
            let inner = CompositeInnerType::Func(ty.clone());
            let composite_type =
                CompositeType { inner, shared: false, descriptor: None, describes: None };
            self.all.push(SubType { is_final: true, supertype_idx: None, composite_type });
            self.groups.push(1);
            self.all.len() as u32 - 1
        })
    }
}

impl<'a> EditedModule<'a> {
    pub fn signature_of(&self, function: u32) -> &FuncType {
        self.types.signature(self.functions[function as usize])
    }

    /// Returns the indices of the functions that have a body.
    pub const fn defined(&self) -> std::ops::Range<u32> {
        self.imports.len() as u32..self.functions.len() as u32
    }

    pub fn body_mut(&mut self, function: u32) -> &mut Vec<u8> {
        &mut self.bodies[function as usize - self.imports.len()]
    }

    /// Adds a function, and returns its index. Profiles and backtraces show `name`.
    pub fn add_function(
        &mut self,
        name: &'static str,
        params: &[ValType],
        results: &[ValType],
        code: Code,
    ) -> u32 {
        self.added_names.push((self.functions.len() as u32, name));
        self.functions.push(self.types.function(params, results));
        self.bodies.push(code.finish());
        self.functions.len() as u32 - 1
    }

    /// Adds a mutable global, and returns its index.
    pub fn add_global(&mut self, val_type: ValType, initial: Initializer<'a>) -> u32 {
        self.globals.push((GlobalType { val_type, mutable: true, shared: false }, initial));
        self.globals.len() as u32 - 1
    }

    /// Adds a table of constant size with these functions, and returns its index. Element 0 is
    /// null, and the functions follow it.
    pub fn add_table(&mut self, functions: &[u32]) -> u32 {
        let (target, minimum) = (self.tables.len() as u32, functions.len() as u64 + 1);
        let (element_type, maximum) = (RefType::FUNCREF, Some(minimum));
        let ty = TableType { element_type, minimum, maximum, table64: false, shared: false };
        self.tables.push((ty, Vec::new()));
        let items = functions.iter().map(|&function_index| Operator::RefFunc { function_index });
        let items = items.map(|item| vec![item]).collect();
        let mode = SegmentMode::Active { target, offset: 1 };
        self.elements.push(ElementList { mode, ty: None, items });
        target
    }

    /// Passes each operator of these functions to `replace`, which writes its replacement, or
    /// returns `false` to keep it.
    pub fn rewrite(
        &mut self,
        functions: std::ops::Range<u32>,
        mut replace: impl FnMut(&mut Code, Operator<'_>) -> Result<bool, LowerError>,
    ) -> Result<(), LowerError> {
        let mut written = 0;
        for function in functions {
            let params = self.signature_of(function).params().len();
            let bytes = self.body_mut(function);
            let body = parse_body(bytes);
            let mut code = Code::with_locals_of(params, &body, |ty| ty)?;
            each_operator(&body, |operator, encoded| {
                if !replace(&mut code, operator)? {
                    code.bytes.extend(encoded);
                }
                check_code(written + code.bytes.len())
            })?;
            written += code.bytes.len();
            *bytes = code.finish();
        }
        Ok(())
    }
}
