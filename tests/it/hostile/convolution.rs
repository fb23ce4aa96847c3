//! `conv_f32` with fields at and beyond each limit. `examples/verifier/check.py` compares its
//! results with an independent implementation.

use compute_sandbox::{Execution, Outcome, Trap};

use super::{Everywhere, LIMITS, PRELUDE};

const END: u32 = 65_536;

/// Indices of fields.
const CHANNELS: usize = 0;
const TAPS: usize = 1;
const WEIGHTS: usize = 5;
const OFFSETS: usize = 6;
const INPUT: usize = 7;
const INPUT_LEN: usize = 8;
const OUTPUT: usize = 9;
const OUTPUT_STRIDE: usize = 10;
const ACTIVATION: usize = 11;

/// Two channels of 2 x 3 outputs, from three taps. Address 2000 has the offsets 0, 0 and 4.
const VALID: [u32; 14] = [2, 3, 2, 3, 5, 1_000, 2_000, 3_000, 20, 4_000, 10, 0, 0, 0];

/// Returns a guest whose arguments are the address of the fields, and the fields at 304.
fn guest() -> String {
    format!(
        r#"(module {PRELUDE} (data (i32.const 2008) "\04") (func (export "run") (result i32)
             (drop (call $args_read (i32.const 300) (i64.const 0) (i32.const 60)))
             (call $conv (i32.load (i32.const 300))) (i32.const 0)))"#
    )
}

fn call(guest: &Everywhere<'_>, address: u32, (field, value): (usize, u32)) -> Execution {
    let mut fields = VALID;
    fields[field] = value;
    let args: Vec<u8> = [address].into_iter().chain(fields).flat_map(u32::to_le_bytes).collect();
    guest.run(&args, LIMITS)
}

#[test]
fn a_convolution_checks_each_range_and_rule() {
    let wat = guest();
    let guest = Everywhere::new(&wat);
    let (invalid, outside) = (Outcome::Trap(Trap::Unreachable), Outcome::PointerOutOfRange);
    // A field, its last value that works, and the outcome beyond it.
    for (field, last, outcome) in [
        (CHANNELS, 8, invalid),
        (WEIGHTS, END - 4 * 8, outside),
        (OFFSETS, END - 4 * 3, outside),
        (INPUT, END - 4 * 20, outside),
        (INPUT_LEN, (END - 3_000) / 4, outside),
        (OUTPUT, END - 4 * 16, outside),
        (OUTPUT_STRIDE, (END - 4_000) / 4 - 6, outside),
        (ACTIVATION, 2, invalid),
    ] {
        let outcomes = [last, last + 1].map(|value| call(&guest, 304, (field, value)).outcome);
        assert_eq!(outcomes, [Outcome::Done, outcome], "field {field}");
    }
    for field in 0..=ACTIVATION {
        let is_address = matches!(field, WEIGHTS | OFFSETS | INPUT | OUTPUT | OUTPUT_STRIDE);
        let outcome = call(&guest, 304, (field, u32::MAX)).outcome;
        assert_eq!(outcome, if is_address { outside } else { invalid }, "field {field}");
    }
    // The last tap reads 16 positions from offset 4 on.
    assert_eq!(call(&guest, 304, (INPUT_LEN, 19)).outcome, invalid);
    let outcomes = [END - 56, END - 55].map(|address| call(&guest, address, (TAPS, 3)).outcome);
    assert_eq!(outcomes, [invalid, outside]);
}

#[test]
fn a_convolution_is_charged_by_its_taps_and_its_input() {
    let wat = guest();
    let guest = Everywhere::new(&wat);
    let gas = |change| call(&guest, 304, change).usage.gas;
    let valid = gas((TAPS, 3));
    assert_eq!(gas((TAPS, 4)) - valid, 2 * 16);
    assert_eq!(gas((CHANNELS, 3)) - valid, (3 + 8) * 16);
    assert_eq!(gas((INPUT_LEN, 120)) - valid, 50);
}
