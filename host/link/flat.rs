//! Parameters and results of core functions in the adapter's memory, so that the adapter can handle
//! functions of any type. Each value has 64 bits, of which the unused ones are 0.

use wasm_encoder::{BlockType, FuncType, InstructionSink, MemArg, ValType};

/// The address of the first value.
#[derive(Clone, Copy)]
pub struct FlatValues(pub u32);

impl FlatValues {
    fn place(self, index: u32) -> MemArg {
        MemArg { offset: (self.0 + 8 * index).into(), align: 0, memory_index: 0 }
    }

    /// Stores the value that `push` leaves.
    pub fn store(
        self,
        code: &mut InstructionSink<'_>,
        index: u32,
        ty: ValType,
        push: impl FnOnce(&mut InstructionSink<'_>),
    ) {
        push(code.i32_const(0));
        match ty {
            ValType::I32 => code.i64_extend_i32_u(),
            ValType::F32 => code.i32_reinterpret_f32().i64_extend_i32_u(),
            ValType::F64 => code.i64_reinterpret_f64(),
            _ => code,
        }
        .i64_store(self.place(index));
    }

    pub fn load(self, code: &mut InstructionSink<'_>, index: u32, ty: ValType) {
        let (code, place) = (code.i32_const(0), self.place(index));
        match ty {
            ValType::I32 => code.i32_load(place),
            ValType::F32 => code.f32_load(place),
            ValType::F64 => code.f64_load(place),
            _ => code.i64_load(place),
        };
    }

    /// Writes a body that calls the one of `functions` whose index is its parameter.
    pub fn dispatch(self, code: &mut InstructionSink<'_>, functions: &[(u32, FuncType)]) {
        for (function, ty) in functions {
            let call = |code: &mut InstructionSink<'_>| {
                (0..).zip(ty.params()).for_each(|(index, ty)| self.load(code, index, *ty));
                code.call(*function);
            };
            code.local_get(0).i32_const(function.cast_signed()).i32_eq().if_(BlockType::Empty);
            match ty.results() {
                [result] => self.store(code, 0, *result, call),
                _ => call(code),
            }
            code.return_().end();
        }
        code.unreachable();
    }
}
