;; A plugin for Extism. `count_vowels` outputs the number of vowels in its input.
(module
  (import "extism:host/env" "input_length" (func $input_length (result i64)))
  (import "extism:host/env" "input_load_u8" (func $input_byte (param i64) (result i32)))
  (import "extism:host/env" "alloc" (func $alloc (param i64) (result i64)))
  (import "extism:host/env" "store_u8" (func $store (param i64 i32)))
  (import "extism:host/env" "output_set" (func $output_set (param i64 i64)))
  (memory (export "memory") 1)
  ;; Each vowel has a 1 at the address of its code.
  (data (i32.const 65) "\01\00\00\00\01\00\00\00\01\00\00\00\00\00\01\00\00\00\00\00\01")
  (data (i32.const 97) "\01\00\00\00\01\00\00\00\01\00\00\00\00\00\01\00\00\00\00\00\01")

  ;; Writes the digits of `$number` at `$block`, and returns how many they are.
  (func $write_digits (param $block i64) (param $number i32) (result i64) (local $before i64)
    (if (i32.ge_u (local.get $number) (i32.const 10)) (then
      (local.set $before
        (call $write_digits (local.get $block) (i32.div_u (local.get $number) (i32.const 10))))))
    (call $store (i64.add (local.get $block) (local.get $before))
      (i32.add (i32.const 48) (i32.rem_u (local.get $number) (i32.const 10))))
    (i64.add (local.get $before) (i64.const 1)))

  (func (export "count_vowels") (local $at i64) (local $count i32) (local $block i64)
    (loop $next
      (if (i64.lt_u (local.get $at) (call $input_length)) (then
        (local.set $count
          (i32.add (local.get $count) (i32.load8_u (call $input_byte (local.get $at)))))
        (local.set $at (i64.add (local.get $at) (i64.const 1)))
        (br $next))))
    (local.set $block (call $alloc (i64.const 10)))
    (call $output_set (local.get $block) (call $write_digits (local.get $block) (local.get $count)))))
