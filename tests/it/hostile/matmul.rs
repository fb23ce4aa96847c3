//! Products of matrices: the guest's own against the host's, and sides that no product can have.

use compute_sandbox::{Outcome, Trap};

use super::{LIMITS, PRELUDE, ends, run, run_module};

/// `$fill` writes fractions from -1 to 1 below address 16384, and any bits in some places. `$own`
/// does the same as `$matmul`, and `$own_i8` as `$matmul_i8`, in plain WebAssembly.
const FUNCTIONS: &str = r#"
    (func $fill (local $at i32) (local $noise i32)
      (loop $next
        (local.set $noise
          (i32.add (i32.mul (local.get $noise) (i32.const 1664525)) (i32.const 1013904223)))
        (f32.store (local.get $at)
          (f32.mul (f32.convert_i32_s (local.get $noise)) (f32.const 0x1p-31)))
        (if (i32.eqz (i32.rem_u (local.get $at) (i32.const 1004)))
          (then (i32.store (local.get $at) (local.get $noise))))
        (br_if $next
          (i32.lt_u (local.tee $at (i32.add (local.get $at) (i32.const 4))) (i32.const 16384)))))
    (func $number (param $matrix i32) (param $row i32) (param $columns i32) (param $column i32)
      (result i32)
      (i32.add (local.get $matrix) (i32.shl
        (i32.add (i32.mul (local.get $row) (local.get $columns)) (local.get $column))
        (i32.const 2))))
    (func $own (param $k i32) (param $a i32) (param $mr i32) (param $b i32) (param $nr i32)
      (param $c i32) (local $row i32) (local $column i32) (local $step i32) (local $sum f32)
      (loop $rows
        (local.set $column (i32.const 0))
        (loop $columns
          (local.set $sum (f32.load
            (call $number (local.get $c) (local.get $row) (local.get $nr) (local.get $column))))
          (local.set $step (i32.const 0))
          (loop $steps
            (local.set $sum (f32.add (local.get $sum) (f32.mul
              (f32.load
                (call $number (local.get $a) (local.get $step) (local.get $mr) (local.get $row)))
              (f32.load
                (call $number (local.get $b) (local.get $step) (local.get $nr) (local.get $column))))))
            (br_if $steps (i32.lt_u
              (local.tee $step (i32.add (local.get $step) (i32.const 1))) (local.get $k))))
          (f32.store
            (call $number (local.get $c) (local.get $row) (local.get $nr) (local.get $column))
            (local.get $sum))
          (br_if $columns (i32.lt_u
            (local.tee $column (i32.add (local.get $column) (i32.const 1))) (local.get $nr))))
        (br_if $rows (i32.lt_u
          (local.tee $row (i32.add (local.get $row) (i32.const 1))) (local.get $mr)))))
    (func $own_i8 (param $groups i32) (param $weights i32) (param $scales i32) (param $rows i32)
      (param $vectors i32) (param $vector_scales i32) (param $count i32) (param $products i32)
      (local $vector i32) (local $row i32) (local $group i32) (local $at i32) (local $exact i32)
      (local $left i32) (local $right i32) (local $sum f32)
      (loop $next_vector
        (local.set $row (i32.const 0))
        (loop $next_row
          (local.set $sum (f32.const 0))
          (local.set $group (i32.const 0))
          (loop $next_group
            (local.set $left
              (i32.add (i32.mul (local.get $row) (local.get $groups)) (local.get $group)))
            (local.set $right
              (i32.add (i32.mul (local.get $vector) (local.get $groups)) (local.get $group)))
            (local.set $exact (i32.const 0))
            (local.set $at (i32.const 0))
            (loop $next
              (local.set $exact (i32.add (local.get $exact) (i32.mul
                (i32.load8_s (i32.add (local.get $weights) (i32.add (local.get $at)
                  (i32.shl (local.get $left) (i32.const 6)))))
                (i32.load16_s (i32.add (local.get $vectors) (i32.add
                  (i32.shl (local.get $at) (i32.const 1))
                  (i32.shl (local.get $right) (i32.const 7))))))))
              (br_if $next (i32.lt_u
                (local.tee $at (i32.add (local.get $at) (i32.const 1))) (i32.const 64))))
            (local.set $sum (f32.add (local.get $sum) (f32.mul
              (f32.convert_i32_s (local.get $exact))
              (f32.load (i32.add (local.get $scales) (i32.shl (local.get $left) (i32.const 2)))))))
            (br_if $next_group (i32.lt_u
              (local.tee $group (i32.add (local.get $group) (i32.const 1))) (local.get $groups))))
          (f32.store
            (call $number (local.get $products) (local.get $vector) (local.get $rows) (local.get $row))
            (f32.mul (local.get $sum) (f32.load
              (i32.add (local.get $vector_scales) (i32.shl (local.get $vector) (i32.const 2))))))
          (br_if $next_row (i32.lt_u
            (local.tee $row (i32.add (local.get $row) (i32.const 1))) (local.get $rows))))
        (br_if $next_vector (i32.lt_u
          (local.tee $vector (i32.add (local.get $vector) (i32.const 1))) (local.get $count)))))"#;

/// Runs a guest on each engine, and returns the two halves of its output.
fn halves(body: &str) -> (Vec<u8>, Vec<u8>) {
    let run = format!("(func (export \"run\") (result i32) {body} (i32.const 0))");
    let execution = run_module(&format!("(module {PRELUDE} {FUNCTIONS} {run})"), LIMITS);
    assert_eq!(execution.outcome, Outcome::Done, "{body}");
    let (first, second) = execution.output.split_at(execution.output.len() / 2);
    (first.to_vec(), second.to_vec())
}

#[test]
fn the_host_multiplies_like_the_guest_itself() {
    let mut nans = 0;
    for (k, mr, nr) in [(1, 1, 1), (48, 8, 32), (300, 3, 5), (60, 13, 17), (60, 16, 15)] {
        let sums = 4 * mr * nr;
        // A result of the host that the guest writes has at most 1,000 bytes.
        let shown = sums.min(500);
        let product = |name: &str, c: u32| {
            format!(
                "(call ${name} (i32.const {k}) (i32.const 3) (i32.const {mr}) (i32.const 7001) \
                 (i32.const {nr}) (i32.const {c}))"
            )
        };
        let (host, own) = halves(&format!(
            "(call $fill) (memory.copy (i32.const 20000) (i32.const 9999) (i32.const {sums}))
             (memory.copy (i32.const 40000) (i32.const 9999) (i32.const {sums})) {} {}
             (call $output_write (i32.const 20000) (i32.const {shown}))
             (call $output_write (i32.const 40000) (i32.const {shown}))",
            product("matmul", 20_000),
            product("own", 40_000)
        ));
        assert_eq!(host, own, "{k} {mr} {nr}");
        nans += host.chunks(4).filter(|sum| *sum == 0x7fc0_0000_u32.to_le_bytes()).count();
    }
    assert!(nans > 0, "no sum is a NaN");
}

/// The host reads all three matrices before it writes one.
#[test]
fn matrices_that_overlap_act_like_copies() {
    let product = |a: u32, b: u32, c: u32| {
        format!(
            "(call $matmul (i32.const 20) (i32.const {a}) (i32.const 8) (i32.const {b}) \
             (i32.const 8) (i32.const {c}))"
        )
    };
    let (overlapping, apart) = halves(&format!(
        "(call $fill) (memory.copy (i32.const 20000) (i32.const 4) (i32.const 3000))
         (memory.copy (i32.const 40000) (i32.const 84) (i32.const 256)) {} {}
         (call $output_write (i32.const 84) (i32.const 256))
         (call $output_write (i32.const 40000) (i32.const 256))",
        product(4, 54, 84),
        product(20_000, 20_050, 40_000)
    ));
    assert_eq!(overlapping, apart);
}

#[test]
fn a_product_is_charged_by_its_multiplications() {
    let gas = |call: &str| run(&format!("{call} (i32.const 0)")).usage.gas;
    let arguments = "(i32.const 100) (i32.const 0) (i32.const 8) (i32.const 0) (i32.const 20)";
    let price = gas(&format!("(call $matmul {arguments} (i32.const 0))")) - gas("");
    assert!((0..10).contains(&(price - (64 + 101 * 8 * 32))), "{price}");
}

#[test]
fn a_side_that_no_tile_has_ends_the_run() {
    let ends = |k: i64, mr: i64, nr: i64, outcome: Outcome| {
        let call = format!(
            "(call $matmul (i32.const {k}) (i32.const 0) (i32.const {mr}) (i32.const 0) \
             (i32.const {nr}) (i32.const 0)) (i32.const 0)"
        );
        ends("a product", &call, outcome);
    };
    let refused = Outcome::Trap(Trap::Unreachable);
    ends(1, 64, 64, Outcome::Done);
    ends(0, 1, 1, Outcome::Done);
    for (mr, nr) in [(0, 1), (1, 0), (0, 0), (65, 1), (1, 65), (0, -1)] {
        ends(0, mr, nr, refused);
    }
    // The price and the ranges come before that check.
    ends(1000, 65, 1, Outcome::PointerOutOfRange);
    for (k, mr, nr) in [(-1, 1, 1), (1, -1, 1), (1, 1, -1), (-1, -1, -1)] {
        ends(k, mr, nr, Outcome::OutOfGas);
    }
}

/// Returns a call of `$name` with a product's sides, and the address of its result.
fn integers(name: &str, [groups, rows, count]: [u32; 3], products: u32) -> String {
    format!(
        "(call ${name} (i32.const {groups}) (i32.const 3) (i32.const 2000) (i32.const {rows}) \
         (i32.const 7001) (i32.const 12000) (i32.const {count}) (i32.const {products}))"
    )
}

#[test]
fn the_host_multiplies_integers_like_the_guest_itself() {
    let mut nans = 0;
    for sides @ [_, rows, count] in [[1, 1, 1], [3, 33, 1], [2, 17, 9], [9, 16, 8], [8, 16, 3]] {
        let shown = (4 * rows * count).min(500);
        let (host, own) = halves(&format!(
            "(call $fill) (f32.store (i32.const 2000) (f32.const nan)) {} {}
             (call $output_write (i32.const 20001) (i32.const {shown}))
             (call $output_write (i32.const 40000) (i32.const {shown}))",
            integers("matmul_i8", sides, 20_001),
            integers("own_i8", sides, 40_000)
        ));
        assert_eq!(host, own, "{sides:?}");
        nans += host.chunks(4).filter(|it| *it == 0x7fc0_0000_u32.to_le_bytes()).count();
    }
    assert!(nans > 0, "no product is a NaN");
}

/// The host reads everything before it writes a product.
#[test]
fn integer_products_may_replace_their_factors() {
    let sides = [2, 17, 3];
    let (overlapping, apart) = halves(&format!(
        "(call $fill) {} {}
         (call $output_write (i32.const 7001) (i32.const 204))
         (call $output_write (i32.const 40000) (i32.const 204))",
        integers("matmul_i8", sides, 40_000),
        integers("matmul_i8", sides, 7_001)
    ));
    assert_eq!(overlapping, apart);
}

#[test]
fn integer_products_are_charged_by_their_groups() {
    let gas = |call: &str| run(&format!("{call} (i32.const 0)")).usage.gas;
    let price = gas(&integers("matmul_i8", [5, 20, 7], 0)) - gas("");
    assert!((0..10).contains(&(price - (64 + 6 * 32 * (8 + 4 * 7)))), "{price}");
}

#[test]
fn sides_that_no_integer_product_has_end_the_run() {
    let ends = |sides: [u32; 3], outcome: Outcome| {
        let call = integers("matmul_i8", sides, 0);
        ends("a product of integers", &format!("{call} (i32.const 0)"), outcome);
    };
    ends([1, 1, 64], Outcome::Done);
    for sides in [[0, 1, 1], [1, 0, 1], [1, 1, 0], [1, 1, 65], [0, 0, 0]] {
        ends(sides, Outcome::Trap(Trap::Unreachable));
    }
    // The price and the ranges come before that check.
    ends([1025, 1, 1], Outcome::PointerOutOfRange);
    for sides in [[u32::MAX, 1, 1], [1, u32::MAX, 1], [1, 1, u32::MAX], [u32::MAX; 3]] {
        ends(sides, Outcome::OutOfGas);
    }
}
