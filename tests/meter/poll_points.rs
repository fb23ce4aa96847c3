//! A poll point refills exactly if its charge overdraws the grant. That decides between a trap and
//! `out_of_gas`, so old proofs depend on it.

use compute_meter::QUANTUM;

use crate::engines::{CallError, Value, on_all_engines};

#[test]
fn one_missing_unit_ends_a_run_before_its_trap() {
    let divide = "(i32.div_u (i32.const 1) (local.get 0))";
    let leaf = format!("(drop {divide})").repeat(100);
    for body in [
        format!("(loop (drop {divide}))"),
        format!("(drop (loop (result i32) {divide}))"),
        "(call $leaf (local.get 0))".to_owned(),
    ] {
        // The charge at the entry gets the only grant, so the next poll point lacks just one unit.
        let text = format!(
            r#"(module (func $leaf (param i32) {leaf})
                 (func (export "run") (param i32)
                   (drop (i32.div_u (local.get 0) (i32.const 3))) {body}))"#
        );
        let wasm = wat::parse_str(text).unwrap();
        let run = |divisor, gas| on_all_engines(&wasm, "run", &[Value::I32(divisor)], gas).result;
        let gas = run(1, QUANTUM).gas;
        assert_eq!(run(0, gas).outcome, Err(CallError::DivideByZero), "{body}");
        assert_eq!(run(0, gas - 1).outcome, Err(CallError::OutOfGas), "{body}");
    }
}
