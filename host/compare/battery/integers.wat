;; Products of integers, which each processor computes with its own vectors.
(module
  (import "compute" "matmul_i8"
    (func $matmul (param i32 i32 i32 i32 i32 i32 i32 i32)))
  (import "compute" "output_write" (func $write (param i32 i32)))
  (memory (export "memory") 1)
  (func (export "run") (result i32)
    (local $at i32) (local $noise i32) (local $count i32)
    ;; Any bits, which are weights and numbers; and from 49152 on fractions from -1 to 1.
    (loop $fill
      (local.set $noise
        (i32.add (i32.mul (local.get $noise) (i32.const 1664525)) (i32.const 1013904223)))
      (i32.store (local.get $at) (local.get $noise))
      (br_if $fill
        (i32.lt_u (local.tee $at (i32.add (local.get $at) (i32.const 4))) (i32.const 49152))))
    (loop $scale
      (local.set $noise
        (i32.add (i32.mul (local.get $noise) (i32.const 1664525)) (i32.const 1013904223)))
      (f32.store (local.get $at)
        (f32.mul (f32.convert_i32_s (local.get $noise)) (f32.const 0x1p-31)))
      (br_if $scale
        (i32.lt_u (local.tee $at (i32.add (local.get $at) (i32.const 4))) (i32.const 65536))))
    ;; 9 groups, 17 rows, and from 1 to 32 vectors, which overlap. Products replace old factors.
    (local.set $count (i32.const 1))
    (loop $product
      (call $matmul (i32.const 9)
        (i32.mul (local.get $count) (i32.const 101)) (i32.const 49152) (i32.const 17)
        (i32.mul (local.get $count) (i32.const 13)) (i32.const 60000) (local.get $count)
        (i32.add (i32.const 40960) (i32.mul (local.get $count) (i32.const 97))))
      (br_if $product
        (i32.le_u (local.tee $count (i32.add (local.get $count) (i32.const 1))) (i32.const 32))))
    (call $write (i32.const 40960) (i32.const 8192))
    (i32.const 0)))
