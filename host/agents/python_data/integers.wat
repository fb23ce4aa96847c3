;; The checks that integers.rs adds to numpy. Each computes the exact result as a double.
;;
;; A loop of numpy gets three arrays: the address of each operand, the dimensions, and the strides.
(module
  (import "python" "PyErr_SetInterruptEx" (func $PyErr_SetInterruptEx (param i32) (result i32)))
  (import "python" "npy_set_floatstatus_invalid" (func $npy_set_floatstatus_invalid))
  (import "python" "pow" (func $pow (param f64 f64) (result f64)))
  (memory 0)

  ;; `node_runtime/integers.py` handles this signal.
  (func $signal (drop (call $PyErr_SetInterruptEx (i32.const 63))))

  (func $overflows (param $value f64) (result i32)
    (f64.gt (f64.abs (f64.add (local.get $value) (f64.const 0.5))) (f64.const 0x1p31)))

  (func $check (param $value f64)
    (if (call $overflows (local.get $value)) (then (call $signal))))

  (func $exact (param $operation i32) (param $a f64) (param $b f64) (result f64)
    (block $square (block $shift (block $power (block $multiply (block $subtract (block $add
      (br_table $add $subtract $multiply $power $shift $square (local.get $operation)))
      (return (f64.add (local.get $a) (local.get $b))))
      (return (f64.sub (local.get $a) (local.get $b))))
      (return (f64.mul (local.get $a) (local.get $b))))
      (return (call $pow (local.get $a) (local.get $b))))
      (return (f64.mul (local.get $a) (call $pow (f64.const 2) (local.get $b)))))
    (f64.mul (local.get $a) (local.get $a)))

  (func $multiply (param $a i32) (param $b i32) (result i32)
    (call $check (f64.mul (f64.convert_i32_s (local.get $a)) (f64.convert_i32_s (local.get $b))))
    (i32.mul (local.get $a) (local.get $b)))

  (func $shift (param $a i32) (param $b i32) (result i32)
    (call $check (call $exact (i32.const 4)
      (f64.convert_i32_s (local.get $a)) (f64.convert_i32_s (local.get $b))))
    (i32.shl (local.get $a) (local.get $b)))

  ;; An elementwise loop. Reductions use int64, unless the code asks for another type.
  (func $check_loop (param $operands i32) (param $dimensions i32) (param $strides i32)
    (param $operation i32) (local $a i32) (local $b i32) (local $left i32)
    (local.set $a (i32.load (local.get $operands)))
    (local.set $b (i32.load offset=4 (local.get $operands)))
    (local.set $left (i32.load (local.get $dimensions)))
    (block $done
      (if (i32.ne (local.get $operation) (i32.const 5)) (then
        ;; In `reduce` and `accumulate`, each result is the next first operand.
        (br_if $done (i32.and
          (i32.gt_s (local.get $left) (i32.const 1))
          (i32.eq (i32.load offset=8 (local.get $operands))
            (i32.add (local.get $a) (i32.load (local.get $strides))))))))
      (loop $elements
        (br_if $done (i32.le_s (local.get $left) (i32.const 0)))
        (if (call $overflows (call $exact (local.get $operation)
            (f64.convert_i32_s (i32.load (local.get $a)))
            (f64.convert_i32_s (i32.load (local.get $b)))))
          (then (call $signal) (br $done)))
        (local.set $a (i32.add (local.get $a) (i32.load (local.get $strides))))
        (local.set $b (i32.add (local.get $b) (i32.load offset=4 (local.get $strides))))
        (local.set $left (i32.sub (local.get $left) (i32.const 1)))
        (br $elements))))

  (func $check_dot (param $a i32) (param $a_stride i32) (param $b i32) (param $b_stride i32)
    (param $left i32) (local $sum f64)
    (block $done (loop $elements
      (br_if $done (i32.le_s (local.get $left) (i32.const 0)))
      (local.set $sum (f64.add (local.get $sum) (f64.mul
        (f64.convert_i32_s (i32.load (local.get $a)))
        (f64.convert_i32_s (i32.load (local.get $b))))))
      (local.set $a (i32.add (local.get $a) (local.get $a_stride)))
      (local.set $b (i32.add (local.get $b) (local.get $b_stride)))
      (local.set $left (i32.sub (local.get $left) (i32.const 1)))
      (br $elements)))
    (call $check (local.get $sum)))

  ;; The dimensions are the number of matrices, m, n and p. Three strides lead to the next matrices,
  ;; and then each matrix has two.
  (func $check_matmul (param $operands i32) (param $dimensions i32) (param $strides i32)
    (local $matrix i32) (local $row i32) (local $column i32)
    (block $done (loop $matrices
      (br_if $done (i32.ge_s (local.get $matrix) (i32.load (local.get $dimensions))))
      (local.set $row (i32.const 0))
      (block $matrix_done (loop $rows
        (br_if $matrix_done (i32.ge_s (local.get $row) (i32.load offset=4 (local.get $dimensions))))
        (local.set $column (i32.const 0))
        (block $row_done (loop $columns
          (br_if $row_done
            (i32.ge_s (local.get $column) (i32.load offset=12 (local.get $dimensions))))
          (call $check_dot
            (i32.add (i32.load (local.get $operands)) (i32.add
              (i32.mul (local.get $matrix) (i32.load (local.get $strides)))
              (i32.mul (local.get $row) (i32.load offset=12 (local.get $strides)))))
            (i32.load offset=16 (local.get $strides))
            (i32.add (i32.load offset=4 (local.get $operands)) (i32.add
              (i32.mul (local.get $matrix) (i32.load offset=4 (local.get $strides)))
              (i32.mul (local.get $column) (i32.load offset=24 (local.get $strides)))))
            (i32.load offset=20 (local.get $strides))
            (i32.load offset=8 (local.get $dimensions)))
          (local.set $column (i32.add (local.get $column) (i32.const 1)))
          (br $columns)))
        (local.set $row (i32.add (local.get $row) (i32.const 1)))
        (br $rows)))
      (local.set $matrix (i32.add (local.get $matrix) (i32.const 1)))
      (br $matrices))))

  ;; A cast from int64 to 32 bits.
  (func $check_narrowing (param $operands i32) (param $dimensions i32) (param $strides i32)
    (local $at i32) (local $left i32)
    (local.set $at (i32.load (local.get $operands)))
    (local.set $left (i32.load (local.get $dimensions)))
    (block $done (loop $elements
      (br_if $done (i32.le_s (local.get $left) (i32.const 0)))
      (if (i64.ne (i64.load (local.get $at)) (i64.load32_s (local.get $at)))
        (then (call $signal) (br $done)))
      (local.set $at (i32.add (local.get $at) (i32.load (local.get $strides))))
      (local.set $left (i32.sub (local.get $left) (i32.const 1)))
      (br $elements))))

  ;; Returns whether `PyArray_FromArray` is to cast int64 to `long` without `NPY_ARRAY_FORCECAST`.
  ;; An array has its type at offset 28, and a type its number at 16.
  (func $is_implicit_narrowing (param $array i32) (param $type i32) (param $flags i32) (result i32)
    (if (i32.or (i32.eqz (local.get $type)) (i32.and (local.get $flags) (i32.const 16)))
      (then (return (i32.const 0))))
    (i32.and
      (i32.eq (i32.load offset=16 (local.get $type)) (i32.const 7))
      (i32.eq (i32.load offset=16 (i32.load offset=28 (local.get $array))) (i32.const 9))))

  ;; Returns whether the first result of a loop has a type from `float` (11) to `clongdouble` (16).
  ;; A ufunc has its number of inputs at offset 8.
  (func $gives_float (param $ufunc i32) (param $types i32) (result i32)
    (i32.lt_u
      (i32.sub
        (i32.load (i32.add (local.get $types)
          (i32.shl (i32.load offset=8 (local.get $ufunc)) (i32.const 2))))
        (i32.const 11))
      (i32.const 6)))

  ;; WebAssembly turns a NaN into 0, and sets no flag. These give the least integer, and numpy then
  ;; warns of an "invalid value encountered in cast".
  (func $to_i64_s (param $value f64) (result i64)
    (if (i32.and (f64.ge (local.get $value) (f64.const -0x1p63))
        (f64.lt (local.get $value) (f64.const 0x1p63)))
      (then (return (i64.trunc_sat_f64_s (local.get $value)))))
    (call $npy_set_floatstatus_invalid)
    (i64.const 0x8000000000000000))

  (func $to_i32_s (param $value f64) (result i32)
    (if (i32.and (f64.gt (local.get $value) (f64.const -2147483649))
        (f64.lt (local.get $value) (f64.const 0x1p31)))
      (then (return (i32.trunc_sat_f64_s (local.get $value)))))
    (call $npy_set_floatstatus_invalid)
    (i32.const 0x80000000))

  (func $to_i64_u (param $value f64) (result i64)
    (if (i32.and (f64.ge (local.get $value) (f64.const 0x1p63))
        (f64.lt (local.get $value) (f64.const 0x1p64)))
      (then (return (i64.trunc_sat_f64_u (local.get $value)))))
    (call $to_i64_s (local.get $value)))

  (func $to_i32_u (param $value f64) (result i32)
    (if (i32.and (f64.ge (local.get $value) (f64.const 0x1p31))
        (f64.lt (local.get $value) (f64.const 0x1p32)))
      (then (return (i32.trunc_sat_f64_u (local.get $value)))))
    (call $to_i32_s (local.get $value))))
