//! A function body that is being written, with the locals that a pass adds.

use std::collections::HashMap;

use wasm_encoder::reencode::{Reencode, RoundtripReencoder};
use wasm_encoder::{Encode as _, Function, InstructionSink, ValType};
use wasmparser::{BinaryReader, FunctionBody, Operator};

use super::error::LowerError;

pub struct Code {
    pub bytes: Vec<u8>,
    locals: Vec<(u32, ValType)>,
    next_local: u32,
    /// The scratch locals of each type. They hold no value from one operator to the next.
    scratch: HashMap<ValType, Vec<u32>>,
}

impl Code {
    /// Begins the body of a function with so many parameters.
    pub fn new(params: usize) -> Self {
        let next_local = params as u32;
        Self { bytes: Vec::new(), locals: Vec::new(), next_local, scratch: HashMap::new() }
    }

    /// Begins a body with the locals of `body`, each with its type in `types`.
    pub fn with_locals_of(
        params: usize,
        body: &FunctionBody<'_>,
        types: impl Fn(ValType) -> ValType,
    ) -> Result<Self, LowerError> {
        let mut code = Self::new(params);
        for declared in body.get_locals_reader()? {
            let (count, ty) = declared?;
            code.locals.push((count, types(RoundtripReencoder.val_type(ty)?)));
            code.next_local += count;
        }
        Ok(code)
    }

    pub fn sink(&mut self) -> InstructionSink<'_> {
        InstructionSink::new(&mut self.bytes)
    }

    pub fn operator(&mut self, operator: Operator<'_>) -> Result<(), LowerError> {
        RoundtripReencoder.instruction(operator)?.encode(&mut self.bytes);
        Ok(())
    }

    /// Adds a local.
    pub fn local(&mut self, ty: ValType) -> u32 {
        self.locals.push((1, ty));
        self.next_local += 1;
        self.next_local - 1
    }

    /// Moves the top operands, which have these types, to scratch locals. Returns the locals.
    pub fn pop_all(&mut self, types: &[ValType]) -> Vec<u32> {
        let mut used: HashMap<ValType, usize> = HashMap::new();
        let mut locals = Vec::with_capacity(types.len());
        for ty in types {
            let nth = *used.entry(*ty).and_modify(|nth| *nth += 1).or_default();
            if self.scratch.entry(*ty).or_default().len() == nth {
                let local = self.local(*ty);
                self.scratch.entry(*ty).or_default().push(local);
            }
            locals.push(self.scratch[ty][nth]);
        }
        locals.iter().rev().for_each(|local| _ = self.sink().local_set(*local));
        locals
    }

    /// Does [`Code::pop_all`] for a fixed number of operands.
    pub fn pop<const N: usize>(&mut self, types: [ValType; N]) -> [u32; N] {
        let locals = self.pop_all(&types);
        std::array::from_fn(|index| locals[index])
    }

    /// Pushes the values of `locals`.
    pub fn push(&mut self, locals: &[u32]) -> InstructionSink<'_> {
        locals.iter().for_each(|local| _ = self.sink().local_get(*local));
        self.sink()
    }

    /// Puts the code that `write` emits before all other code.
    pub fn prepend(&mut self, write: impl FnOnce(&mut Self)) {
        let rest = std::mem::take(&mut self.bytes);
        write(self);
        self.bytes.extend(rest);
    }

    /// Returns the encoded body. The code must have its last `end`.
    pub fn finish(self) -> Vec<u8> {
        let mut function = Function::new(self.locals);
        function.raw(self.bytes);
        function.into_raw_body()
    }
}

/// Returns a reader for the result of [`Code::finish`].
pub fn parse_body(bytes: &[u8]) -> FunctionBody<'_> {
    FunctionBody::new(BinaryReader::new(bytes, 0))
}

/// Calls `visit` with each operator of `body`, and its encoding.
pub fn each_operator<'a>(
    body: &FunctionBody<'a>,
    mut visit: impl FnMut(Operator<'a>, &'a [u8]) -> Result<(), LowerError>,
) -> Result<(), LowerError> {
    let (bytes, base) = (body.as_bytes(), body.range().start);
    let mut reader = body.get_operators_reader()?;
    while !reader.eof() {
        let (operator, start) = reader.read_with_offset()?;
        visit(operator, &bytes[start - base..reader.original_position() - base])?;
    }
    Ok(())
}

/// Returns the constant operator for the default value of `ty`.
pub fn zero(ty: ValType) -> wasm_encoder::Instruction<'static> {
    use wasm_encoder::Instruction;
    match ty {
        ValType::I32 => Instruction::I32Const(0),
        ValType::I64 => Instruction::I64Const(0),
        ValType::F32 => Instruction::F32Const(0.0.into()),
        ValType::F64 => Instruction::F64Const(0.0.into()),
        ValType::V128 => Instruction::V128Const(0),
        ValType::Ref(ty) => Instruction::RefNull(ty.heap_type),
    }
}
