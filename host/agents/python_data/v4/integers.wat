;; The checks that version 4 adds to those of `../integers.wat`, whose functions it imports.
(module
  (import "python" "exact" (func $exact (param i32 f64 f64) (result f64)))
  (import "python" "check" (func $check (param f64)))
  (memory 0)

  ;; `reduce` and `accumulate` in 32 bits, as in `cumsum(counts, out=counts)`. `$check_loop` skips
  ;; them, because each result is the next first operand.
  (func $check_fold (param $operands i32) (param $dimensions i32) (param $strides i32)
    (param $operation i32) (local $result f64) (local $b i32) (local $left i32)
    (local.set $left (i32.load (local.get $dimensions)))
    (if (i32.or (i32.le_s (local.get $left) (i32.const 1))
        (i32.ne (i32.load offset=8 (local.get $operands))
          (i32.add (i32.load (local.get $operands)) (i32.load (local.get $strides)))))
      (then (return)))
    (local.set $result (f64.convert_i32_s (i32.load (i32.load (local.get $operands)))))
    (local.set $b (i32.load offset=4 (local.get $operands)))
    (loop $elements
      (call $check (local.tee $result (call $exact (local.get $operation)
        (local.get $result) (f64.convert_i32_s (i32.load (local.get $b))))))
      (local.set $b (i32.add (local.get $b) (i32.load offset=4 (local.get $strides))))
      (br_if $elements (local.tee $left (i32.sub (local.get $left) (i32.const 1))))))

  ;; Replaces the loop of `add.at`, `subtract.at` or `multiply.at`. The operands are the array, the
  ;; indices and the values. The length of the array follows their strides.
  (func $apply_at (param $operands i32) (param $dimensions i32) (param $strides i32)
    (param $operation i32) (local $done i32) (local $index i32) (local $at i32)
    (local $a i32) (local $b i32)
    (loop $elements
      (if (i32.ge_s (local.get $done) (i32.load (local.get $dimensions))) (then (return)))
      (local.set $index (i32.load (i32.add (i32.load offset=4 (local.get $operands))
        (i32.mul (local.get $done) (i32.load offset=4 (local.get $strides))))))
      (if (i32.lt_s (local.get $index) (i32.const 0)) (then
        (local.set $index (i32.add (local.get $index) (i32.load offset=12 (local.get $strides))))))
      (local.set $at (i32.add (i32.load (local.get $operands))
        (i32.mul (local.get $index) (i32.load (local.get $strides)))))
      (local.set $a (i32.load (local.get $at)))
      (local.set $b (i32.load (i32.add (i32.load offset=8 (local.get $operands))
        (i32.mul (local.get $done) (i32.load offset=8 (local.get $strides))))))
      (call $check (call $exact (local.get $operation)
        (f64.convert_i32_s (local.get $a)) (f64.convert_i32_s (local.get $b))))
      (i32.store (local.get $at) (select
        (i32.mul (local.get $a) (local.get $b))
        (select (i32.sub (local.get $a) (local.get $b)) (i32.add (local.get $a) (local.get $b))
          (local.get $operation))
        (i32.eq (local.get $operation) (i32.const 2))))
      (local.set $done (i32.add (local.get $done) (i32.const 1)))
      (br $elements))))
