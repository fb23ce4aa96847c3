//! A poll point refills exactly if its charge overdraws the grant. That decides between a trap and
//! `out_of_gas`, so old proofs depend on it.

use compute_meter::QUANTUM;

use crate::engines::{CallError, Value, on_all_engines};

#[test]
fn one_missing_unit_ends_a_run_before_its_trap() {
    let divide = "(i32.div_u (i32.const 1) (local.get 0))";
    for body in [
        format!("(loop (drop {divide}))"),
        format!("(drop (loop (result i32) {divide}))"),
        format!("(drop {divide})").repeat(100),
    ] {
        let wasm = wat::parse_str(format!(r#"(module (func (export "run") (param i32) {body}))"#));
        let wasm = wasm.unwrap();
        let run = |divisor, gas| on_all_engines(&wasm, "run", &[Value::I32(divisor)], gas).result;
        let gas = run(1, QUANTUM).gas;
        assert_eq!(run(0, gas).outcome, Err(CallError::DivideByZero), "{body}");
        assert_eq!(run(0, gas - 1).outcome, Err(CallError::OutOfGas), "{body}");
    }
}
