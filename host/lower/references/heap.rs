//! The heap of one module, and the code for single references: checks, casts and structs.

use std::collections::HashMap;
use std::ops::Range;

use wasm_encoder::ValType::I32;
use wasm_encoder::{BlockType, InstructionSink};
use wasmparser::{AbstractHeapType, HeapType, Operator};

use super::layout::{HeapField, HeapLayout, ObjectLayout};
use super::runtime::HeapRuntime;
use crate::code::Code;

/// Whether an operand can be null, according to its type.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Nullness {
    Nullable,
    NonNull,
}

impl Nullness {
    pub const fn of(ty: wasmparser::RefType) -> Self {
        if ty.is_nullable() { Self::Nullable } else { Self::NonNull }
    }
}

/// A table, as an array in a global.
#[derive(Clone, Copy)]
pub struct HeapTable {
    pub global: u32,
    /// Elements up to which it can grow.
    pub maximum: u32,
}

pub struct ModuleHeap {
    pub runtime: HeapRuntime,
    pub layout: HeapLayout,
    /// The first words of the heap's memory. Function objects are appended.
    pub words: Vec<u32>,
    /// The type of each function in the original module.
    pub function_types: Vec<u32>,
    /// The functions in the runtime's table, from element 1 on.
    pub slots: Vec<u32>,
    pub function_objects: HashMap<u32, i32>,
    pub tables: Vec<HeapTable>,
    /// The global with the array of each element segment, which is null once it is dropped.
    pub segments: Vec<u32>,
    /// The global with the exception that was thrown last.
    pub thrown: u32,
}

impl ModuleHeap {
    /// Writes the replacement of an operator on a reference or a struct. Returns `false` for other
    /// operators. `object` describes the operand that the operator reads or writes.
    pub fn object(&mut self, code: &mut Code, operator: &Operator<'_>, object: Nullness) -> bool {
        use Operator::*;
        let heap = self.runtime.heap;
        match *operator {
            RefNull { .. } => _ = code.sink().i32_const(0),
            RefFunc { function_index } => _ = code.sink().i32_const(self.function(function_index)),
            RefIsNull => _ = code.sink().i32_eqz(),
            RefEq => _ = code.sink().i32_eq(),
            RefAsNonNull => self.check_top(code, object),
            // The host has no objects, so each external reference is an internal one.
            AnyConvertExtern | ExternConvertAny => {}
            TypedSelect { .. } => _ = code.sink().select(),
            RefI31 => _ = code.sink().i32_const(1).i32_shl().i32_const(1).i32_or(),
            I31GetS | I31GetU => {
                self.check_top(code, object);
                let mut sink = code.sink();
                sink.i32_const(1);
                if matches!(operator, I31GetS) {
                    sink.i32_shr_s()
                } else {
                    sink.i32_shr_u()
                };
            }
            RefTestNonNull { hty } => self.test(code, hty, Nullness::NonNull),
            RefTestNullable { hty } => self.test(code, hty, Nullness::Nullable),
            RefCastNonNull { hty } => self.cast(code, hty, Nullness::NonNull),
            RefCastNullable { hty } => self.cast(code, hty, Nullness::Nullable),
            StructNew { struct_type_index: ty } => self.new_struct(code, self.layout_of(ty)),
            StructNewDefault { struct_type_index: ty } => {
                let layout = self.layout_of(ty);
                self.allocate(&mut code.sink(), layout);
                let [new] = code.pop([I32]);
                if let Some(first) = layout.fields.first() {
                    let (start, bytes) = (first.offset as i32, (layout.size - first.offset) as i32);
                    code.push(&[new]).i32_const(start).i32_add();
                    code.sink().i32_const(0).i32_const(bytes).memory_fill(heap);
                }
                code.push(&[new]);
            }
            StructGet { struct_type_index: ty, field_index }
            | StructGetU { struct_type_index: ty, field_index }
            | StructGetS { struct_type_index: ty, field_index } => {
                let field = self.layout_of(ty).fields[field_index as usize];
                self.check_top(code, object);
                field.load(&mut code.sink(), heap);
                if matches!(operator, StructGetS { .. }) {
                    field.extend_sign(&mut code.sink());
                }
            }
            StructSet { struct_type_index: ty, field_index } => {
                let field = self.layout_of(ty).fields[field_index as usize];
                if object == Nullness::Nullable {
                    let operands = code.pop([I32, field.value_type()]);
                    self.trap_if(code.push(&operands[..1]).i32_eqz());
                    code.push(&operands);
                }
                field.store(&mut code.sink(), heap);
            }
            _ => return false,
        }
        true
    }

    pub fn layout_of(&self, ty: u32) -> &ObjectLayout {
        &self.layout.types[ty as usize]
    }

    /// Returns the reference to a function: the address of a static object.
    pub fn function(&mut self, function: u32) -> i32 {
        *self.function_objects.entry(function).or_insert_with(|| {
            let layout = &self.layout.types[self.function_types[function as usize] as usize];
            let address = 4 * self.words.len() as i32;
            self.slots.push(function);
            self.words.extend([layout.descriptors.start, self.slots.len() as u32]);
            address
        })
    }

    /// Pops a condition. If it is not 0, traps as an access beyond the memory does.
    pub fn trap_if(&self, sink: &mut InstructionSink<'_>) {
        HeapField::word(u32::MAX).load(sink.if_(BlockType::Empty).i32_const(0), self.runtime.heap);
        sink.unreachable().end();
    }

    /// Traps if the top operand is null.
    pub fn check_top(&self, code: &mut Code, operand: Nullness) {
        if operand == Nullness::Nullable {
            let [top] = code.pop([I32]);
            self.trap_if(code.push(&[top, top]).i32_eqz());
        }
    }

    fn allocate(&self, sink: &mut InstructionSink<'_>, layout: &ObjectLayout) {
        sink.i32_const(layout.descriptor())
            .i32_const(layout.size as i32)
            .call(self.runtime.allocate);
    }

    /// Replaces the values of the fields on the operand stack with a new struct or exception.
    pub fn new_struct(&self, code: &mut Code, layout: &ObjectLayout) {
        self.allocate(&mut code.sink(), layout);
        self.initialize(code, &layout.fields);
    }

    /// Pops values and a new object, stores the values in `fields`, and pushes the object.
    pub fn initialize(&self, code: &mut Code, fields: &[HeapField]) {
        let types: Vec<_> = fields.iter().map(|field| field.value_type()).chain([I32]).collect();
        let operands = code.pop_all(&types);
        let new = operands[fields.len()];
        for (field, value) in fields.iter().zip(operands) {
            field.store(&mut code.push(&[new, value]), self.runtime.heap);
        }
        code.push(&[new]);
    }

    fn cast(&self, code: &mut Code, ty: HeapType, nullness: Nullness) {
        let [reference] = code.pop([I32]);
        code.push(&[reference, reference]);
        self.test(code, ty, nullness);
        code.sink().i32_eqz().if_(BlockType::Empty).unreachable().end();
    }

    /// Replaces the reference on the operand stack with whether it has this type.
    pub fn test(&self, code: &mut Code, ty: HeapType, nullness: Nullness) {
        use AbstractHeapType::{Any, Array, Eq, Exn, Extern, Func, I31, Struct};
        let [reference] = code.pop([I32]);
        let sink = &mut code.sink();
        let is_i31 = |sink: &mut InstructionSink<'_>| {
            sink.local_get(reference).i32_const(1).i32_and();
        };
        // An `i31` reads the descriptor of null.
        let is_among = |sink: &mut InstructionSink<'_>, descriptors: Range<u32>| {
            is_i31(sink.i32_const(0).local_get(reference));
            HeapField::word(0).load(sink.select(), self.runtime.heap);
            sink.i32_const(descriptors.start as i32).i32_sub();
            sink.i32_const(descriptors.len() as i32).i32_lt_u();
        };
        let HeapLayout { structs, arrays, .. } = &self.layout;
        match ty {
            HeapType::Concrete(index) | HeapType::Exact(index) => {
                let index = index.as_module_index().expect("operators name types by index");
                is_among(sink, self.layout_of(index).descriptors.clone());
            }
            HeapType::Abstract { ty: Any | Func | Extern | Exn, .. } => {
                sink.local_get(reference).i32_const(0).i32_ne();
            }
            HeapType::Abstract { ty: Eq, .. } => {
                is_among(sink, structs.start..arrays.end);
                is_i31(sink);
                sink.i32_or();
            }
            HeapType::Abstract { ty: I31, .. } => is_i31(sink),
            HeapType::Abstract { ty: Struct, .. } => is_among(sink, structs.clone()),
            HeapType::Abstract { ty: Array, .. } => is_among(sink, arrays.clone()),
            // The bottom types have only null.
            HeapType::Abstract { .. } => _ = sink.i32_const(0),
        }
        if nullness == Nullness::Nullable {
            sink.local_get(reference).i32_eqz().i32_or();
        }
    }
}
