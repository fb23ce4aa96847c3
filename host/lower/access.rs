//! Operators that access memory at an address: loads, stores and atomic operators.

use wasm_encoder::ValType::{self, F32, F64, I32, I64, V128};
use wasmparser::{MemArg, Operator};

/// The access of one operator.
pub struct MemoryAccess<'a> {
    pub memarg: &'a mut MemArg,
    /// Name of the operator's visitor function, such as `visit_i64_atomic_rmw8_add_u`.
    name: &'static str,
}

/// Returns the first immediate if it is called `memarg`. Takes the name of each immediate twice:
/// as a binding, and to compare it.
macro_rules! memarg {
    ($binding:ident memarg $($others:ident)*) => {
        Some($binding)
    };
    ($($others:ident)*) => {
        None
    };
}

macro_rules! memory_access {
    ($(
        @$proposal:ident $op:ident $({ $($arg:ident: $argty:ty),* })?
        => $visit:ident ($($ann:tt)*)
    )*) => {
        /// Returns the access of `operator`, if it has one.
        #[allow(unused_variables, reason = "only one kind of immediate matters")]
        pub fn memory_access<'a>(operator: &'a mut Operator<'_>) -> Option<MemoryAccess<'a>> {
            let (memarg, name) = match operator {
                $(Operator::$op $({ $($arg),* })? => {
                    (memarg!($($($arg $arg)*)?), stringify!($visit))
                })*
                _ => return None,
            };
            Some(MemoryAccess { memarg: memarg?, name })
        }
    };
}
wasmparser::for_each_operator!(memory_access);

impl MemoryAccess<'_> {
    /// Returns the number of bytes that the operator reads or writes.
    pub const fn bytes(&self) -> u64 {
        1 << self.memarg.max_align
    }

    /// Returns the types of the operands, of which the first is the address.
    pub fn operands(&self, address: ValType) -> Vec<ValType> {
        let value = match self.name.split('_').nth(1) {
            Some("i64") => I64,
            Some("f32") => F32,
            Some("f64") => F64,
            Some("v128") => V128,
            _ => I32,
        };
        let has = |word| self.name.contains(word);
        match () {
            () if has("wait32") => vec![address, I32, I64],
            () if has("wait64") => vec![address, I64, I64],
            () if has("cmpxchg") => vec![address, value, value],
            () if has("store") || has("lane") || has("rmw") || has("notify") => {
                vec![address, value]
            }
            () => vec![address],
        }
    }
}
