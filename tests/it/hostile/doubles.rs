//! `matmul_f64` with arguments at and beyond each limit. `examples/verifier/check.py` compares its
//! results with an independent implementation.

use compute_sandbox::{Execution, Outcome, Trap};

use super::{Everywhere, LIMITS, PRELUDE};

const END: u32 = 65_536;

/// Indices of arguments.
const K: usize = 0;
const A: usize = 1;
const ROWS: usize = 2;
const B: usize = 3;
const COLUMNS: usize = 4;
const C: usize = 5;
const STRIDE: usize = 6;

const VALID: [u32; 7] = [2, 1_000, 3, 1_000, 3, 2_000, 4];

/// Returns a guest that has the numbers from 1 to 6 at 1000, passes its arguments with an alpha
/// of -2, and writes 11 numbers of C.
fn guest() -> String {
    let store = |at| format!("(f64.store (i32.const {}) (f64.const {at}))", 992 + 8 * at);
    let numbers: String = (1..=6).map(store).collect();
    let load = |at| format!("(i32.load (i32.const {}))", 4 * at);
    let arguments: String = (K..=STRIDE).map(load).collect();
    format!(
        r#"(module {PRELUDE} (func (export "run") (result i32) {numbers}
             (drop (call $args_read (i32.const 0) (i64.const 0) (i32.const 28)))
             (call $matmul_f64 {arguments} (i64.reinterpret_f64 (f64.const -2)))
             (call $output_write {} (i32.const 88)) (i32.const 0)))"#,
        load(C)
    )
}

fn call(guest: &Everywhere<'_>, changes: &[(usize, u32)]) -> Execution {
    let mut arguments = VALID;
    for &(index, value) in changes {
        arguments[index] = value;
    }
    guest.run(arguments.map(u32::to_le_bytes).as_flattened(), LIMITS)
}

#[test]
fn a_product_of_doubles_checks_each_range_and_rule() {
    let wat = guest();
    let guest = Everywhere::new(&wat);
    let outcome = |changes: &[_]| call(&guest, changes).outcome;
    let invalid = Outcome::Trap(Trap::Unreachable);
    for (index, stride) in [(K, 4), (ROWS, 4), (COLUMNS, 200)] {
        let outcomes =
            [0, 1, 128, 129, u32::MAX].map(|size| outcome(&[(index, size), (STRIDE, stride)]));
        assert_eq!(outcomes, [invalid, Outcome::Done, Outcome::Done, invalid, Outcome::OutOfGas]);
    }
    let outside = Outcome::PointerOutOfRange;
    for (index, last) in [(A, END - 48), (B, END - 48), (C, END - 88), (STRIDE, (END - 2_024) / 16)]
    {
        let outcomes = [last, last + 1, 1 << 29, u32::MAX].map(|value| outcome(&[(index, value)]));
        assert_eq!(outcomes, [Outcome::Done, outside, outside, outside], "argument {index}");
    }
    assert_eq!([2, 3].map(|stride| outcome(&[(STRIDE, stride)])), [invalid, Outcome::Done]);
}

#[test]
fn a_product_of_doubles_may_overwrite_its_factors() {
    let wat = guest();
    // The rows of A and the columns of B are (1, 3), (2, 4) and (5, 6).
    let expected = [1 - 20, 2 - 28, 3 - 46, 4, 5 - 28, 6 - 40, -68, 0, -46, -68, -122];
    let expected = expected.map(|number| f64::from(number).to_le_bytes());
    assert_eq!(call(&Everywhere::new(&wat), &[(C, 1_000)]).output, expected.as_flattened());
}

#[test]
fn a_product_of_doubles_is_charged_by_whole_registers() {
    let wat = guest();
    let guest = Everywhere::new(&wat);
    let gas = |index, value| call(&guest, &[(index, value), (STRIDE, 9)]).usage.gas;
    let valid = gas(K, 2);
    assert_eq!(gas(K, 3) - valid, 2 * 3 * 8);
    assert_eq!(gas(ROWS, 4) - valid, 12 * 8);
    assert_eq!([8, 9].map(|columns| gas(COLUMNS, columns) - valid), [0, 12 * 3 * 8]);
}
