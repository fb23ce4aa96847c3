;; The deterministic profile rounds the product, and saturates the dot product.
(module
  (func (export "madd") (param v128 v128) (result v128)
    (f32x4.relaxed_madd (local.get 0) (local.get 0) (local.get 1)))
  (func (export "dot") (param v128) (result v128)
    (i16x8.relaxed_dot_i8x16_i7x16_s (local.get 0) (local.get 0))))

(assert_return (invoke "madd" (v128.const f32x4 4097 0 0 0) (v128.const f32x4 -16785408 0 0 1))
  (v128.const f32x4 0 0 0 1))
(assert_return (invoke "dot" (v128.const i8x16 -128 -128 -1 2 0 0 0 0 0 0 0 0 0 0 3 4))
  (v128.const i16x8 32767 5 0 0 0 0 0 25))
