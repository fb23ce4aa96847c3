//! Inner loops, which have their refill behind them and more labels around them.

use compute_meter::QUANTUM;

use crate::engines::{Value, on_all_engines};

/// Makes some iterations, and leaves the loop in one of several ways. The result says where it
/// went.
const WAYS: &str = r#"(module
  (func (export "run") (param $iterations i32) (param $way i32) (result i32)
    (block $far
      (block $near
        (loop $iteration
          (br_if $iteration (local.tee $iterations (i32.sub (local.get $iterations) (i32.const 1))))
          (if (i32.eq (local.get $way) (i32.const 3)) (then (return (i32.const 40))))
          (if (i32.eq (local.get $way) (i32.const 4)) (then (br $near)))
          (br_if $far (i32.eq (local.get $way) (i32.const 5)))
          (block $inside (br_table $inside $near $far $near (local.get $way))))
        (return (i32.const 10)))
      (return (i32.const 20)))
    (i32.const 30)))"#;

/// Returns the result and the gas, which all engines must agree on.
fn run(iterations: u64, way: u32) -> (Vec<Value>, u64) {
    let (wasm, arguments) =
        (wat::parse_str(WAYS).unwrap(), [iterations as u32, way].map(Value::I32));
    let result = on_all_engines(&wasm, "run", &arguments, 100 * QUANTUM).result;
    (result.values().to_vec(), result.gas)
}

#[test]
fn each_branch_out_of_a_loop_reaches_its_block() {
    for (way, place) in (0..).zip([10, 20, 30, 40, 20, 30, 20]) {
        assert_eq!(run(3, way).0, [Value::I32(place)], "way {way}");
    }
}

#[test]
fn an_iteration_that_begins_again_is_charged_once() {
    let gas = |iterations| run(iterations, 0).1;
    let (first, each) = (gas(1), gas(2) - gas(1));
    assert!(each > 2, "the long run must need several refills");
    assert_eq!(gas(1 + QUANTUM), first + each * QUANTUM);
}
