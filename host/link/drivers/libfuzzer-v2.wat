;; The driver for libFuzzer's entry point. Proofs name the linked module, so it must never change.
;;
;; The input is at a multiple of 16, like a block from `new[]`. Before it are 160 bytes:
;;
;;   0    `argc`, `argv`, its two entries, and the name `target`
;;   32   the first and the last 32 bytes of the input, before the test
;;   96   the same, after the test
(module
  (import "library" "memory" (memory 0))
  (import "library" "_initialize" (func $constructors))
  (import "library" "LLVMFuzzerTestOneInput" (func $test (param i32 i32) (result i32)))
  (import "optional" "LLVMFuzzerInitialize" (func $initialize (param i32 i32) (result i32)))
  (import "optional" "malloc" (func $malloc (param i32) (result i32)))
  (import "compute" "input_len" (func $input_len (result i64)))
  (import "compute" "input_read" (func $input_read (param i32 i64 i32) (result i32)))
  (import "compute" "log" (func $log (param i32 i32)))

  (data $no_room "the target has no room for the input; let its memory grow, or raise --memory")
  (data $exited "the fuzz target exited")
  (data $overwritten "the fuzz target has overwritten its constant input")

  (func $driver.initialize (export "_initialize")
    (call $constructors))

  (func $driver.exit (export "wasi_snapshot_preview1#proc_exit") (param i32)
    (memory.init $exited (i32.const 0) (i32.const 0) (i32.const 22))
    (call $log (i32.const 0) (i32.const 22))
    (unreachable))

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

  ;; Copies both ends of the input, because libFuzzer compares only those.
  (func $driver.copy_ends (param $to i32) (param $input i32) (param $bytes i32)
    (local $part i32)
    (local.set $part
      (select (local.get $bytes) (i32.const 32) (i32.lt_u (local.get $bytes) (i32.const 32))))
    (memory.fill (local.get $to) (i32.const 0) (i32.const 64))
    (memory.copy (local.get $to) (local.get $input) (local.get $part))
    (memory.copy (i32.add (local.get $to) (i32.const 32))
      (i32.add (local.get $input) (i32.sub (local.get $bytes) (local.get $part)))
      (local.get $part)))

  (func $driver.check_input (param $block i32) (param $bytes i32)
    (local $at i32) (local $changes i64)
    (call $driver.copy_ends (i32.add (local.get $block) (i32.const 96))
      (i32.add (local.get $block) (i32.const 160)) (local.get $bytes))
    (loop $words
      (local.set $changes (i64.or (local.get $changes)
        (i64.xor (i64.load offset=32 (i32.add (local.get $block) (local.get $at)))
          (i64.load offset=96 (i32.add (local.get $block) (local.get $at))))))
      (local.set $at (i32.add (local.get $at) (i32.const 8)))
      (br_if $words (i32.lt_u (local.get $at) (i32.const 64))))
    (if (i64.eqz (local.get $changes)) (then (return)))
    (memory.init $overwritten (i32.const 0) (i32.const 0) (i32.const 50))
    (call $log (i32.const 0) (i32.const 50))
    (unreachable))

  (func $driver.run (export "run") (result i32)
    (local $bytes i32) (local $block i32) (local $input i32) (local $result i32)
    (if (i64.lt_u (call $input_len) (i64.const 0xf000_0000))
      (then
        (local.set $bytes (i32.wrap_i64 (call $input_len)))
        (local.set $block (call $driver.allocate (i32.add (local.get $bytes) (i32.const 175))))))
    (if (i32.eqz (local.get $block))
      (then
        (memory.init $no_room (i32.const 0) (i32.const 0) (i32.const 76))
        (call $log (i32.const 0) (i32.const 76))
        (return (i32.const 2))))
    (local.set $block (i32.and (i32.add (local.get $block) (i32.const 15)) (i32.const -16)))
    (local.set $input (i32.add (local.get $block) (i32.const 160)))

    (i32.store (local.get $block) (i32.const 1))
    (i32.store offset=4 (local.get $block) (i32.add (local.get $block) (i32.const 8)))
    (i32.store offset=8 (local.get $block) (i32.add (local.get $block) (i32.const 16)))
    (i32.store offset=12 (local.get $block) (i32.const 0))
    (i64.store offset=16 (local.get $block) (i64.const 0x7465_6772_6174))
    (drop (call $initialize (local.get $block) (i32.add (local.get $block) (i32.const 4))))

    (drop (call $input_read (local.get $input) (i64.const 0) (local.get $bytes)))
    (call $driver.copy_ends
      (i32.add (local.get $block) (i32.const 32)) (local.get $input) (local.get $bytes))
    (local.set $result (call $test (local.get $input) (local.get $bytes)))
    (call $driver.check_input (local.get $block) (local.get $bytes))
    ;; A target rejects an input with -1.
    (i32.eq (local.get $result) (i32.const -1))))
