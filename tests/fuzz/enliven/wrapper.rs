//! Wrapper of a host function. It calls the function with valid pointers, lengths and offsets.
//! Modules that are not rewritten test the refusal of the values that wasm-smith generates.

use wasm_encoder::Function;
use wasmparser::ValType;

use super::Enliven;

const POINTER_MASK: i32 = 0x7ff;

/// Mask of lengths for the output and the log, which are short.
const SHORT_MASK: i32 = 0x1f;

/// Mask of offsets and lengths in the input. Their sum is still within the input.
const OFFSET_MASK: i64 = 0x3ff;

/// Mask of the rows and columns of a matrix, of which there is at least one.
const DIMENSION_MASK: i32 = 0x3f;

pub fn wrapper(pass: &Enliven, import: u32) -> Function {
    let mut function = Function::new([]);
    let mut sink = function.instructions();
    let name = pass.imports[import as usize].as_str();
    // A run may commit once, and `run` does.
    let stands_for = if name == "proof_commit" { "blake3_finish" } else { name };
    for (at, ty) in pass.signature(import).params().iter().enumerate() {
        sink.local_get(at as u32);
        match (ty, stands_for, at) {
            (_, "matmul_f64", 0 | 2 | 4) => {
                sink.i32_const(SHORT_MASK).i32_and().i32_const(1).i32_or()
            }
            // The stride is at least the number of columns, and alpha has any bits.
            (_, "matmul_f64", 6) => {
                sink.i32_const(DIMENSION_MASK).i32_and().i32_const(SHORT_MASK).i32_or()
            }
            (_, "matmul_f64", 7) => &mut sink,
            (ValType::I64, ..) => sink.i64_const(OFFSET_MASK).i64_and(),
            (_, "asset_len" | "asset_read", 0) => sink.i32_const(0).i32_and(),
            (_, "output_write" | "log", 1) => sink.i32_const(SHORT_MASK).i32_and(),
            (_, "matmul_tile_f32", 0) => sink.i32_const(SHORT_MASK).i32_and(),
            (_, "matmul_i8", 0) => sink.i32_const(0).i32_and().i32_const(1).i32_or(),
            (_, "matmul_tile_f32", 2 | 4) | (_, "matmul_i8", 3 | 6) => {
                sink.i32_const(DIMENSION_MASK).i32_and().i32_const(1).i32_or()
            }
            _ => sink.i32_const(POINTER_MASK).i32_and(),
        };
    }
    let callee =
        pass.imports.iter().position(|import| import == stands_for).expect("all are imported");
    sink.call(callee as u32).end();
    function
}
