//! Relaxed SIMD as plain SIMD, with the results of the standard's deterministic profile. Engines
//! differ on these operators, even in their deterministic modes, so none may reach an engine.

use wasm_encoder::ValType::V128;
use wasmparser::Operator;

use super::code::Code;
use super::error::LowerError;
use super::module::EditedModule;

pub fn lower(module: &mut EditedModule<'_>) -> Result<(), LowerError> {
    module.rewrite(module.defined(), |code, operator| Ok(replace(code, &operator)))
}

fn replace(code: &mut Code, operator: &Operator<'_>) -> bool {
    use Operator::*;
    match operator {
        I8x16RelaxedSwizzle => _ = code.sink().i8x16_swizzle(),
        I32x4RelaxedTruncF32x4S => _ = code.sink().i32x4_trunc_sat_f32x4_s(),
        I32x4RelaxedTruncF32x4U => _ = code.sink().i32x4_trunc_sat_f32x4_u(),
        I32x4RelaxedTruncF64x2SZero => _ = code.sink().i32x4_trunc_sat_f64x2_s_zero(),
        I32x4RelaxedTruncF64x2UZero => _ = code.sink().i32x4_trunc_sat_f64x2_u_zero(),
        I8x16RelaxedLaneselect
        | I16x8RelaxedLaneselect
        | I32x4RelaxedLaneselect
        | I64x2RelaxedLaneselect => _ = code.sink().v128_bitselect(),
        F32x4RelaxedMin => _ = code.sink().f32x4_min(),
        F32x4RelaxedMax => _ = code.sink().f32x4_max(),
        F64x2RelaxedMin => _ = code.sink().f64x2_min(),
        F64x2RelaxedMax => _ = code.sink().f64x2_max(),
        I16x8RelaxedQ15mulrS => _ = code.sink().i16x8_q15mulr_sat_s(),
        // The product is rounded before the addition.
        F32x4RelaxedMadd => {
            let [addend] = code.pop([V128]);
            code.sink().f32x4_mul().local_get(addend).f32x4_add();
        }
        F64x2RelaxedMadd => {
            let [addend] = code.pop([V128]);
            code.sink().f64x2_mul().local_get(addend).f64x2_add();
        }
        F32x4RelaxedNmadd => {
            let [addend] = code.pop([V128]);
            code.sink().f32x4_neg().f32x4_mul().local_get(addend).f32x4_add();
        }
        F64x2RelaxedNmadd => {
            let [addend] = code.pop([V128]);
            code.sink().f64x2_neg().f64x2_mul().local_get(addend).f64x2_add();
        }
        I16x8RelaxedDotI8x16I7x16S => {
            let factors = code.pop([V128; 2]);
            dot(code, &factors);
        }
        I32x4RelaxedDotI8x16I7x16AddS => {
            let [left, right, addend] = code.pop([V128; 3]);
            dot(code, &[left, right]);
            code.sink().i32x4_extadd_pairwise_i16x8_s().local_get(addend).i32x4_add();
        }
        _ => return false,
    }
    true
}

/// Pushes the saturated sums of adjacent products of signed bytes.
fn dot(code: &mut Code, factors: &[u32]) {
    code.push(factors).i16x8_extmul_low_i8x16_s().i32x4_extadd_pairwise_i16x8_s();
    code.push(factors).i16x8_extmul_high_i8x16_s().i32x4_extadd_pairwise_i16x8_s();
    code.sink().i16x8_narrow_i32x4_s();
}
