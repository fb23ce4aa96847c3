;; The library has no allocator, and its memory has the name `mem`.
(module
  (import "library" "memory" (memory 0))
  (import "library" "xxh64" (func $hash (param i32 i32 i64) (result i64)))
  (import "compute" "input_len" (func $input_len (result i64)))
  (import "compute" "input_read" (func $input_read (param i32 i64 i32) (result i32)))
  (import "compute" "output_write" (func $output_write (param i32 i32)))
  (func (export "run") (result i32) (local $bytes i32)
    (local.set $bytes (i32.wrap_i64 (call $input_len)))
    (drop (memory.grow (i32.shr_u (local.get $bytes) (i32.const 16))))
    (drop (call $input_read (i32.const 0) (i64.const 0) (local.get $bytes)))
    (i64.store (i32.const 0) (call $hash (i32.const 0) (local.get $bytes) (i64.const 0)))
    (call $output_write (i32.const 0) (i32.const 8))
    (i32.const 0)))
