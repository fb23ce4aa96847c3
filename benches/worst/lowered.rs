//! The time of a unit of gas in the code that stands for the operators of WebAssembly 3.0.

use super::lab::Guests;

const FIELDS: &str = r#"
    (type $cell (sub (struct (field (mut (ref null $cell))) (field i32))))
    (type $more (sub $cell (struct (field (mut (ref null $cell))) (field i32) (field i64))))
    (type $bytes (array (mut i8)))
    (type $step (func (param i32)))
    (tag $pair (param i64 f64))
    (memory (export "memory") 1)
    (memory $wide i64 400)
    (table $table 1 anyref)
    (elem declare func $down)
    (func $down (type $step)
      (br_if 0 (i32.eqz (local.get 0)))
      (return_call_ref $step (i32.sub (local.get 0) (i32.const 1)) (ref.func $down)))"#;

/// Each is the body of an endless loop. `$turn` counts its turns.
const KERNELS: [(&str, &str); 12] = [
    ("tail calls", "(call $down (i32.const 1000))"),
    (
        "relaxed multiply-add of denormals",
        "(v128.store (i32.const 0) (f32x4.relaxed_madd
           (v128.const i32x4 1 1 1 1) (v128.const f32x4 3 3 3 3) (v128.load (i32.const 16))))",
    ),
    ("a 64-bit address in a second memory", "(i64.store $wide (i64.const 8) (i64.const 1))"),
    (
        "growth that moves another memory",
        "(if (i32.lt_u (local.get $turn) (i32.const 8000))
           (then (drop (memory.grow (i32.const 1)))))",
    ),
    ("growth that fails", "(drop (memory.grow $wide (i64.const 60000)))"),
    (
        "an exception with values",
        "(block $caught (try_table (catch_all $caught) (throw $pair (i64.const 1) (f64.const 2))))",
    ),
    ("small garbage", "(drop (struct.new_default $more))"),
    ("empty arrays", "(drop (array.new_default $bytes (i32.const 0)))"),
    ("large garbage", "(drop (array.new $bytes (i32.const 1) (i32.const 3000000)))"),
    ("a list that lives", "(local.set $list (struct.new $cell (local.get $list) (i32.const 0)))"),
    (
        "a list with gaps",
        "(local.set $list (struct.new $cell (local.get $list) (i32.const 0)))
         (drop (array.new_default $bytes (i32.and (local.get $turn) (i32.const 255))))",
    ),
    (
        "casts of a table's element",
        "(table.set $table (i32.const 0)
           (ref.cast (ref null $more) (table.get $table (i32.const 0))))",
    ),
];

pub fn measure(is_timed: bool) {
    let lab = Guests::new();
    println!("\n{:<70} {:>8}", "lowered code", "ns/gas");
    // A test tries some.
    for (name, code) in KERNELS.into_iter().step_by(if is_timed { 1 } else { 6 }) {
        let module = format!(
            r#"(module {FIELDS}
                 (func (export "run") (result i32) (local $turn i32) (local $list (ref null $cell))
                   (loop $again {code}
                     (local.set $turn (i32.add (local.get $turn) (i32.const 1)))
                     (br $again))
                   (i32.const 0)))"#
        );
        let ns = lab.measured(&module).unwrap_or_else(|| panic!("{name} does not run"));
        println!("  {name:<68} {ns:>8.2}");
    }
}
