;; A guest for `check.py` that calls `matmul_f64` with many shapes and special numbers.
(module
  (import "compute" "matmul_f64" (func $matmul (param i32 i32 i32 i32 i32 i32 i32 i64)))
  (import "compute" "output_write" (func $write (param i32 i32)))
  (memory (export "memory") 1)
  (func (export "run") (result i32)
    (local $at i32) (local $noise i64) (local $rows i32)
    ;; Fractions from -1 to 1 at odd addresses. Those of C, from 8193 on, are denormal.
    (loop $fill
      (local.set $noise
        (i64.add (i64.mul (local.get $noise) (i64.const 6364136223846793005)) (i64.const 1)))
      (f64.store offset=1 (local.get $at)
        (f64.mul (f64.mul (f64.convert_i64_s (local.get $noise)) (f64.const 0x1p-63))
          (select (f64.const 1) (f64.const 1e-310) (i32.lt_u (local.get $at) (i32.const 8192)))))
      (br_if $fill
        (i32.lt_u (local.tee $at (i32.add (local.get $at) (i32.const 8))) (i32.const 65528))))
    (f64.store (i32.const 2401) (f64.const -nan:0x12345))
    (f64.store (i32.const 6401) (f64.const inf))
    ;; Tiles of 1 x 35 to 34 x 2, which overlap.
    (local.set $rows (i32.const 1))
    (loop $tile
      (call $matmul (i32.const 11)
        (i32.const 1) (local.get $rows)
        (i32.const 4001) (i32.sub (i32.const 36) (local.get $rows))
        (i32.add (i32.const 8193) (i32.mul (local.get $rows) (i32.const 800)))
        (i32.const 37) (i64.reinterpret_f64 (f64.const -0.3)))
      (br_if $tile
        (i32.le_u (local.tee $rows (i32.add (local.get $rows) (i32.const 3))) (i32.const 34))))
    ;; Denormal sums, which replace their factors.
    (call $matmul (i32.const 9) (i32.const 1) (i32.const 5) (i32.const 48001) (i32.const 19)
      (i32.const 48001) (i32.const 19) (i64.reinterpret_f64 (f64.const 1.7)))
    (call $write (i32.const 8193) (i32.const 40960))
    (i32.const 0)))
