;; Writes a prefix, its arguments and its input. `kinds.py` fills in the prefix.
(module
  (import "compute" "args_read" (func $args (param i32 i64 i32) (result i32)))
  (import "compute" "input_read" (func $input (param i32 i64 i32) (result i32)))
  (import "compute" "output_write" (func $write (param i32 i32)))
  (memory (export "memory") 1)
  (data (i32.const 0) "{text}")
  (func (export "run") (result i32)
    (call $write (i32.const 0) (i32.const {length}))
    (call $write (i32.const 0) (call $args (i32.const 0) (i64.const 0) (i32.const 4096)))
    (call $write (i32.const 0) (call $input (i32.const 0) (i64.const 0) (i32.const 4096)))
    (i32.const 0)))
