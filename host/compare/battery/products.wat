;; Products of matrices, which each processor computes with its own vectors.
(module
  (import "compute" "matmul_tile_f32" (func $matmul (param i32 i32 i32 i32 i32 i32)))
  (import "compute" "output_write" (func $write (param i32 i32)))
  (memory (export "memory") 1)
  (func (export "run") (result i32)
    (local $at i32) (local $noise i32) (local $side i32)
    ;; Fractions from -1 to 1, and any bits in every 251st place.
    (loop $fill
      (local.set $noise
        (i32.add (i32.mul (local.get $noise) (i32.const 1664525)) (i32.const 1013904223)))
      (f32.store (local.get $at)
        (f32.mul (f32.convert_i32_s (local.get $noise)) (f32.const 0x1p-31)))
      (if (i32.eqz (i32.rem_u (local.get $at) (i32.const 1004)))
        (then (i32.store (local.get $at) (local.get $noise))))
      (br_if $fill
        (i32.lt_u (local.tee $at (i32.add (local.get $at) (i32.const 4))) (i32.const 65536))))
    ;; Tiles of 1 x 64 to 64 x 1, which overlap, at all kinds of addresses.
    (local.set $side (i32.const 1))
    (loop $tile
      (call $matmul (i32.const 99)
        (i32.mul (local.get $side) (i32.const 13)) (local.get $side)
        (i32.mul (local.get $side) (i32.const 101)) (i32.sub (i32.const 65) (local.get $side))
        (i32.add (i32.const 32768) (i32.mul (local.get $side) (i32.const 97))))
      (br_if $tile
        (i32.le_u (local.tee $side (i32.add (local.get $side) (i32.const 1))) (i32.const 64))))
    (call $write (i32.const 32768) (i32.const 24576))
    (i32.const 0)))
