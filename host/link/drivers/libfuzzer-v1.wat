;; The driver for libFuzzer's entry point. Proofs name the linked module, so it must never change.
(module
  (import "library" "memory" (memory 0))
  (import "library" "LLVMFuzzerTestOneInput" (func $test (param i32 i32) (result i32)))
  (import "optional" "LLVMFuzzerInitialize" (func $initialize (param i32 i32) (result i32)))
  (import "optional" "malloc" (func $malloc (param i32) (result i32)))
  (import "compute" "input_len" (func $input_len (result i64)))
  (import "compute" "input_read" (func $input_read (param i32 i64 i32) (result i32)))
  (import "compute" "log" (func $log (param i32 i32)))

  (data $no_room "the target has no room for the input; let its memory grow, or raise --memory\n")

  ;; Returns 0 if there is no room. An allocator may assume that it owns all pages, so the driver
  ;; adds pages only without one. The block is then at their end, where a read beyond it traps.
  (func $driver.allocate (param $bytes i32) (result i32)
    (local $block i32)
    (if (local.tee $block (call $malloc (local.get $bytes)))
      (then (return (local.get $block))))
    (if (i32.lt_s
          (memory.grow (i32.add (i32.shr_u (local.get $bytes) (i32.const 16)) (i32.const 1)))
          (i32.const 0))
      (then (return (i32.const 0))))
    (i32.sub (i32.shl (memory.size) (i32.const 16)) (local.get $bytes)))

  (func $driver.run (export "run") (result i32)
    (local $bytes i32) (local $block i32) (local $input i32)
    (if (i64.lt_u (call $input_len) (i64.const 0xf000_0000))
      (then
        (local.set $bytes (i32.wrap_i64 (call $input_len)))
        (local.set $block (call $driver.allocate (i32.add (local.get $bytes) (i32.const 32))))))
    (if (i32.eqz (local.get $block))
      (then
        (memory.init $no_room (i32.const 0) (i32.const 0) (i32.const 77))
        (call $log (i32.const 0) (i32.const 77))
        (return (i32.const 2))))
    (local.set $input (i32.add (local.get $block) (i32.const 32)))

    ;; Before the input are `argc`, `argv`, its two entries, and the name `target`.
    (local.set $block (i32.and (i32.add (local.get $block) (i32.const 3)) (i32.const -4)))
    (i32.store (local.get $block) (i32.const 1))
    (i32.store offset=4 (local.get $block) (i32.add (local.get $block) (i32.const 8)))
    (i32.store offset=8 (local.get $block) (i32.add (local.get $block) (i32.const 16)))
    (i32.store offset=12 (local.get $block) (i32.const 0))
    (i64.store offset=16 (local.get $block) (i64.const 0x7465_6772_6174))
    (drop (call $initialize (local.get $block) (i32.add (local.get $block) (i32.const 4))))

    (drop (call $input_read (local.get $input) (i64.const 0) (local.get $bytes)))
    ;; A target rejects an input with -1.
    (i32.eq (call $test (local.get $input) (local.get $bytes)) (i32.const -1))))
