//! `LinkSide`: the library or the driver, with the types of its imports and exports.

use std::collections::HashMap;
use std::fmt;

use wasmparser::types::{EntityType, Types};
use wasmparser::{
    Export, ExternalKind, FuncType, FunctionBody, GlobalType, Import, MemoryType, Operator, Parser,
    TableType, TypeRef, ValType, ValidPayload, Validator,
};

use super::error::LibraryError;
use crate::core_module::CoreModule;
use crate::error::quoted;

pub struct LinkSide<'a> {
    pub name: &'static str,
    pub module: CoreModule<'a>,
    types: Types,
    exports: HashMap<&'a str, Export<'a>>,
}

/// The type of an import or an export.
#[derive(Clone, PartialEq, Eq)]
pub enum ItemType {
    Function(FuncType),
    Tag(FuncType),
    Global(GlobalType),
    Memory(MemoryType),
    Table(TableType),
}

impl<'a> LinkSide<'a> {
    pub fn read(name: &'static str, wasm: &'a [u8]) -> Result<Self, LibraryError> {
        let types = Self::validate(name, wasm)?;
        let module = CoreModule::parse(wasm).map_err(LibraryError::of_stop(name))?;
        let exports = module.exports.iter().map(|export| (export.name, *export)).collect();
        Ok(Self { name, module, types, exports })
    }

    pub fn validate(side: &'static str, wasm: &[u8]) -> Result<Types, LibraryError> {
        let features = compute_lower::features();
        let (mut validator, mut parser) = (Validator::new_with_features(features), Parser::new(0));
        parser.set_features(features);
        let mut allocations = Default::default();
        let validate = || {
            for payload in parser.parse_all(wasm) {
                match validator.payload(&payload?)? {
                    ValidPayload::Func(function, body) => {
                        let mut function = function.into_validator(allocations);
                        function.validate(&body)?;
                        allocations = function.into_allocations();
                    }
                    ValidPayload::End(types) => return Ok(types),
                    ValidPayload::Ok | ValidPayload::Parser(_) => {}
                }
            }
            unreachable!("the parser ends with the module, or with an error")
        };
        validate().map_err(|error: wasmparser::Error| LibraryError::Invalid {
            side,
            message: quoted(&error.to_string()),
        })
    }

    pub fn export(&self, name: &str) -> Option<Export<'a>> {
        self.exports.get(name).copied()
    }

    /// Returns the memory that is exported as `memory`, or else the first one, as an export.
    pub fn memory(&self) -> Option<Export<'a>> {
        let is_imported = self.module.imports.iter().any(|it| matches!(it.ty, TypeRef::Memory(_)));
        let first = Export { name: "memory", kind: ExternalKind::Memory, index: 0 };
        let named = self.export(first.name).filter(|it| it.kind == first.kind);
        named.or((is_imported || !self.module.memories.is_empty()).then_some(first))
    }

    /// Returns the index of a defined function, by its name in the name section.
    pub fn function_named(&self, name: &str) -> Option<u32> {
        let naming = self.module.function_names.iter().find(|naming| naming.name == name)?;
        self.body_of(naming.index).map(|_| naming.index)
    }

    /// Returns whether a function has no instruction but its `end`.
    pub fn does_nothing(&self, function: u32) -> bool {
        let operators = self.body_of(function).and_then(|body| body.get_operators_reader().ok());
        operators.is_some_and(|mut operators| matches!(operators.read(), Ok(Operator::End)))
    }

    fn body_of(&self, function: u32) -> Option<&FunctionBody<'a>> {
        let imported = self.types.as_ref().function_count() as usize - self.module.bodies.len();
        self.module.bodies.get((function as usize).checked_sub(imported)?)
    }

    /// Returns the names of the exported functions, in their order.
    pub fn functions(&self) -> impl Iterator<Item = &'a str> {
        self.module.exports.iter().filter(|it| it.kind == ExternalKind::Func).map(|it| it.name)
    }

    pub fn type_of_import(&self, import: &Import<'_>) -> ItemType {
        self.item_type(self.types.as_ref().entity_type_from_import(import))
    }

    pub fn type_of_export(&self, export: Export<'_>) -> ItemType {
        self.item_type(self.types.as_ref().entity_type_from_export(&export))
    }

    fn item_type(&self, ty: Option<EntityType>) -> ItemType {
        match ty.expect("the validator has checked the index") {
            EntityType::Func(id) | EntityType::FuncExact(id) => {
                ItemType::Function(self.types[id].unwrap_func().clone())
            }
            EntityType::Tag(id) => ItemType::Tag(self.types[id].unwrap_func().clone()),
            EntityType::Global(ty) => ItemType::Global(ty),
            EntityType::Memory(ty) => ItemType::Memory(ty),
            EntityType::Table(ty) => ItemType::Table(ty),
        }
    }
}

impl ItemType {
    /// Returns whether an import of this type can be `found`. A maximum does not count.
    pub fn admits(&self, found: &Self) -> bool {
        match (self, found) {
            (Self::Memory(wanted), Self::Memory(found)) => {
                wanted.memory64 == found.memory64 && wanted.initial <= found.initial
            }
            (Self::Table(wanted), Self::Table(found)) => {
                wanted.element_type == found.element_type && wanted.initial <= found.initial
            }
            _ => self == found,
        }
    }

    /// Does the same for the import `invoke`. A function without a result counts as returning 0.
    pub fn can_invoke(&self, found: &Self) -> bool {
        let (Self::Function(wanted), Self::Function(found)) = (self, found) else { return false };
        let lacks_code = wanted.results() == [ValType::I32] && found.results().is_empty();
        wanted.params() == found.params() && (wanted.results() == found.results() || lacks_code)
    }
}

/// Writes the type in the text format.
impl fmt::Display for ItemType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Function(ty) => ty.fmt(f),
            Self::Tag(ty) => write!(f, "(tag {ty})"),
            Self::Global(ty) if ty.mutable => write!(f, "(global (mut {}))", ty.content_type),
            Self::Global(ty) => write!(f, "(global {})", ty.content_type),
            Self::Memory(ty) if ty.memory64 => write!(f, "(memory i64 {})", ty.initial),
            Self::Memory(ty) => write!(f, "(memory {})", ty.initial),
            Self::Table(ty) => write!(f, "(table {} {})", ty.initial, ty.element_type),
        }
    }
}
