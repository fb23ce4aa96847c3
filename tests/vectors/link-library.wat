;; A plugin for Extism that is a fuzz target too. `shout` turns letters into capitals.
(module
  (import "extism:host/env" "input_length" (func $length (result i64)))
  (import "extism:host/env" "input_load_u8" (func $load (param i64) (result i32)))
  (import "extism:host/env" "alloc" (func $alloc (param i64) (result i64)))
  (import "extism:host/env" "store_u8" (func $store (param i64 i32)))
  (import "extism:host/env" "output_set" (func $output (param i64 i64)))
  (import "extism:host/env" "error_set" (func $error (param i64)))
  (import "extism:host/user" "lookup" (func $lookup))
  (import "wasi_snapshot_preview1" "sched_yield" (func (result i32)))
  (memory (export "mem") 1)
  (global $mask (mut i32) (i32.const 0))

  (func (export "_initialize") (global.set $mask (i32.const 95)))

  (func $capitals (result i64) (local $block i64) (local $at i64)
    (local.set $block (call $alloc (call $length)))
    (block $done
      (loop $next
        (br_if $done (i64.eq (local.get $at) (call $length)))
        (call $store (i64.add (local.get $block) (local.get $at))
          (i32.and (call $load (local.get $at)) (global.get $mask)))
        (local.set $at (i64.add (local.get $at) (i64.const 1)))
        (br $next)))
    (local.get $block))

  (func (export "shout") (call $output (call $capitals) (call $length)))
  (func (export "fail") (result i32) (call $error (call $capitals)) (i32.const 7))
  (func (export "ask") (call $lookup))

  ;; Rejects the empty input, and traps on one that begins with `#`.
  (func (export "LLVMFuzzerTestOneInput") (param $data i32) (param $bytes i32) (result i32)
    (if (i32.eqz (local.get $bytes)) (then (return (i32.const -1))))
    (if (i32.eq (i32.load8_u (local.get $data)) (i32.const 35)) (then unreachable))
    (i32.const 0)))
