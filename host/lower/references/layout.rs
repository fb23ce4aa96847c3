//! Layout of the heap's memory.
//!
//! A reference is an `i32`: 0 for null, an odd number for an `i31`, and otherwise the address of an
//! object. The first 256 bytes belong to the runtime, and the first 128 of them stay 0. So null
//! reads as an object without a type, and as an empty array.
//!
//! | object    | 0          | 4    | 8      | 12       |
//! |-----------|------------|------|--------|----------|
//! | struct    | descriptor | size | fields |          |
//! | exception | descriptor | size | values |          |
//! | array     | descriptor | size | length | elements |
//! | function  | descriptor | slot |        |          |
//!
//! A descriptor has four numbers: the size of a struct or 0, the logarithm of an element's size,
//! the address of a list with the offsets of references that ends with 0, and whether the elements
//! are references. Descriptors are in the preorder of the subtype forest, so the subtypes of each
//! type are one range of addresses.

use std::collections::HashMap;
use std::ops::Range;

use wasm_encoder::{
    CompositeInnerType, FuncType, InstructionSink, MemArg, StorageType, SubType, ValType,
};
use wasmparser::types::TypesRef;

use crate::module::EditedModule;

pub const SLOT: u32 = 4;
pub const LENGTH: u32 = 8;
pub const ELEMENTS: u32 = 12;
const FIELDS: u32 = 8;

const DESCRIPTORS: u32 = 256;
const DESCRIPTOR_BYTES: u32 = 16;

/// Alignment of objects.
const ALIGNMENT: u32 = 8;

/// Returns the type of a value in the lowered module.
pub const fn lowered(ty: ValType) -> ValType {
    if let ValType::Ref(_) = ty { ValType::I32 } else { ty }
}

/// Returns a function type in the lowered module.
pub fn lowered_signature(ty: &FuncType) -> FuncType {
    let all = |types: &[ValType]| types.iter().copied().map(lowered).collect::<Vec<_>>();
    FuncType::new(all(ty.params()), all(ty.results()))
}

/// A field of a struct, or the first element of an array.
#[derive(Clone, Copy)]
pub struct HeapField {
    pub ty: StorageType,
    pub offset: u32,
}

impl HeapField {
    /// Returns the `i32` at this offset.
    pub const fn word(offset: u32) -> Self {
        Self { ty: StorageType::Val(ValType::I32), offset }
    }

    pub fn value_type(self) -> ValType {
        lowered(self.ty.unpack())
    }

    /// Returns the logarithm of its size in bytes.
    pub const fn shift(self) -> i32 {
        match self.ty {
            StorageType::I8 => 0,
            StorageType::I16 => 1,
            StorageType::Val(ValType::I32 | ValType::F32 | ValType::Ref(_)) => 2,
            StorageType::Val(ValType::I64 | ValType::F64) => 3,
            StorageType::Val(ValType::V128) => 4,
        }
    }

    const fn is_reference(self) -> bool {
        matches!(self.ty, StorageType::Val(ValType::Ref(_)))
    }

    const fn memarg(self, memory_index: u32) -> MemArg {
        MemArg { offset: self.offset as u64, align: 0, memory_index }
    }

    /// Replaces the address on the operand stack with the field's value, extended with zeros.
    pub fn load(self, sink: &mut InstructionSink<'_>, memory: u32) {
        let at = self.memarg(memory);
        match self.ty {
            StorageType::I8 => sink.i32_load8_u(at),
            StorageType::I16 => sink.i32_load16_u(at),
            StorageType::Val(ValType::I32 | ValType::Ref(_)) => sink.i32_load(at),
            StorageType::Val(ValType::I64) => sink.i64_load(at),
            StorageType::Val(ValType::F32) => sink.f32_load(at),
            StorageType::Val(ValType::F64) => sink.f64_load(at),
            StorageType::Val(ValType::V128) => sink.v128_load(at),
        };
    }

    /// Extends the sign of the packed value on the operand stack.
    pub fn extend_sign(self, sink: &mut InstructionSink<'_>) {
        if self.ty == StorageType::I8 {
            sink.i32_extend8_s()
        } else {
            sink.i32_extend16_s()
        };
    }

    /// Pops an address and a value, and stores the value.
    pub fn store(self, sink: &mut InstructionSink<'_>, memory: u32) {
        let at = self.memarg(memory);
        match self.ty {
            StorageType::I8 => sink.i32_store8(at),
            StorageType::I16 => sink.i32_store16(at),
            StorageType::Val(ValType::I32 | ValType::Ref(_)) => sink.i32_store(at),
            StorageType::Val(ValType::I64) => sink.i64_store(at),
            StorageType::Val(ValType::F32) => sink.f32_store(at),
            StorageType::Val(ValType::F64) => sink.f64_store(at),
            StorageType::Val(ValType::V128) => sink.v128_store(at),
        };
    }
}

/// Layout of the objects of one type or tag.
#[derive(Clone, Default)]
pub struct ObjectLayout {
    /// Addresses of the descriptors of this type, which is the first, and of its subtypes.
    pub descriptors: Range<u32>,
    /// The fields of a struct; or the first element of an array.
    pub fields: Vec<HeapField>,
    /// Bytes of a struct; 0 for an array.
    pub size: u32,
}

impl ObjectLayout {
    pub const fn descriptor(&self) -> i32 {
        self.descriptors.start as i32
    }

    fn of_struct(types: impl Iterator<Item = StorageType>) -> Self {
        let (mut fields, mut end) = (Vec::new(), FIELDS);
        for ty in types {
            let field = HeapField { ty, offset: end };
            end += 1 << field.shift();
            fields.push(field);
        }
        Self { fields, size: end.next_multiple_of(ALIGNMENT), ..Self::default() }
    }

    fn of_array(ty: StorageType) -> Self {
        Self { fields: vec![HeapField { ty, offset: ELEMENTS }], ..Self::default() }
    }

    fn of(ty: &SubType) -> Self {
        match &ty.composite_type.inner {
            CompositeInnerType::Struct(ty) => {
                Self::of_struct(ty.fields.iter().map(|field| field.element_type))
            }
            CompositeInnerType::Array(ty) => Self::of_array(ty.0.element_type),
            CompositeInnerType::Func(_) | CompositeInnerType::Cont(_) => Self::default(),
        }
    }
}

/// Layouts of all objects of a module.
pub struct HeapLayout {
    pub types: Vec<ObjectLayout>,
    pub tags: Vec<ObjectLayout>,
    /// The arrays that stand for tables and element segments.
    pub table: ObjectLayout,
    /// Descriptors of all structs, and of all arrays, which follow them.
    pub structs: Range<u32>,
    pub arrays: Range<u32>,
}

impl HeapLayout {
    /// Lays out the types of `module`. `validated` tells which of them are equivalent.
    pub fn of(module: &EditedModule<'_>, validated: TypesRef<'_>) -> Self {
        let all = &module.types.all;
        let mut firsts = HashMap::new();
        let first_equivalent =
            |index| *firsts.entry(validated.core_type_at_in_module(index as u32)).or_insert(index);
        let canonical: Vec<usize> = (0..all.len()).map(first_equivalent).collect();
        let distinct = || (0..all.len()).filter(|index| canonical[*index] == *index);
        let parent = |index: usize| all[index].supertype_idx.map(|it| canonical[it as usize]);
        // A supertype precedes its subtypes.
        let mut spans = vec![DESCRIPTOR_BYTES; all.len()];
        for index in distinct().rev() {
            if let Some(parent) = parent(index) {
                spans[parent] += spans[index];
            }
        }
        let mut types: Vec<ObjectLayout> = all.iter().map(ObjectLayout::of).collect();
        let (mut next, mut next_below) = (DESCRIPTORS, vec![0; all.len()]);
        let [structs, arrays, _] = [0, 1, 2].map(|wanted| {
            let start = next;
            for index in distinct().filter(|index| kind(&all[*index]) == wanted) {
                let next = parent(index).map_or(&mut next, |parent| &mut next_below[parent]);
                types[index].descriptors = take(next, spans[index]);
                next_below[index] = types[index].descriptors.start + DESCRIPTOR_BYTES;
            }
            start..next
        });
        for (index, first) in canonical.iter().enumerate() {
            types[index].descriptors = types[*first].descriptors.clone();
        }
        let mut placed =
            |layout| ObjectLayout { descriptors: take(&mut next, DESCRIPTOR_BYTES), ..layout };
        let values =
            |ty| module.types.signature(ty).params().iter().map(|ty| StorageType::Val(*ty));
        let tags = module.tags.iter().map(|ty| placed(ObjectLayout::of_struct(values(*ty))));
        let tags = tags.collect();
        let table = placed(ObjectLayout::of_array(StorageType::Val(ValType::FUNCREF)));
        Self { types, tags, table, structs, arrays }
    }

    /// Returns the first words of the heap's memory: those of the runtime, the descriptors, and
    /// their lists.
    pub fn words(&self) -> Vec<u32> {
        let mut words = vec![0; self.table.descriptors.end as usize / 4];
        for layout in self.types.iter().chain(&self.tags).chain([&self.table]) {
            let descriptor = match (layout.size, layout.fields.first()) {
                (0, None) => continue,
                (0, Some(element)) => [0, element.shift() as u32, 0, element.is_reference().into()],
                (size, _) => {
                    let list = 4 * words.len() as u32;
                    let references = layout.fields.iter().filter(|field| field.is_reference());
                    words.extend(references.map(|field| field.offset).chain([0]));
                    [size, 0, list, 0]
                }
            };
            words[layout.descriptors.start as usize / 4..][..4].copy_from_slice(&descriptor);
        }
        words.resize(words.len().next_multiple_of(ALIGNMENT as usize / 4), 0);
        words
    }
}

/// Returns the rank of a type's kind in the order of descriptors.
const fn kind(ty: &SubType) -> u8 {
    match ty.composite_type.inner {
        CompositeInnerType::Struct(_) => 0,
        CompositeInnerType::Array(_) => 1,
        CompositeInnerType::Func(_) | CompositeInnerType::Cont(_) => 2,
    }
}

/// Returns the next so many bytes, and advances `next` beyond them.
const fn take(next: &mut u32, bytes: u32) -> Range<u32> {
    *next += bytes;
    *next - bytes..*next
}
