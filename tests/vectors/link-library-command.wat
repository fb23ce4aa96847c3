;; A WASI command that is a plugin for Extism and a fuzz target too. It hides its constructor.
(module
  (import "extism:host/env" "input_offset" (func $input (result i64)))
  (import "extism:host/env" "input_length" (func $length (result i64)))
  (import "extism:host/env" "output_set" (func $output (param i64 i64)))
  (import "extism:host/env" "log_info" (func $log (param i64)))
  (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "proc_exit" (func $exit (param i32)))
  (memory (export "memory") 1)
  (data (i32.const 0) "\08\00\00\00\08\00\00\00printed\n")
  (global $constructed (mut i32) (i32.const 0))

  (func $__wasm_call_ctors
    (global.set $constructed (i32.add (global.get $constructed) (i32.const 1))))

  ;; Prints a line, logs its input, and has that as its output. Exits with 3 for 3 bytes.
  (func (export "_start") (local $bytes i64)
    (call $__wasm_call_ctors)
    (drop (call $write (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 16)))
    (call $output (call $input) (local.tee $bytes (call $length)))
    (call $log (call $input))
    (call $exit (select (i32.const 3) (i32.const 0) (i64.eq (local.get $bytes) (i64.const 3)))))

  ;; Traps without its constructor, or for an unaligned input. Exits if the input begins with `X`,
  ;; and changes the last byte if it begins with `W`.
  (func (export "LLVMFuzzerTestOneInput") (param $data i32) (param $bytes i32) (result i32)
    (if (i32.ne (global.get $constructed) (i32.const 1)) (then unreachable))
    (if (i32.and (local.get $data) (i32.const 15)) (then unreachable))
    (if (i32.eqz (local.get $bytes)) (then (return (i32.const 0))))
    (if (i32.eq (i32.load8_u (local.get $data)) (i32.const 88)) (then (call $exit (i32.const 0))))
    (if (i32.eq (i32.load8_u (local.get $data)) (i32.const 87))
      (then
        (i32.store8 (i32.add (local.get $data) (i32.sub (local.get $bytes) (i32.const 1)))
          (i32.const 0))))
    (i32.const 0)))
