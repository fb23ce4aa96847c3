;; OpenBLAS's `dgemm_kernel` on top of the host function `matmul_f64`.
;;
;; The kernel adds alpha * A * B to C, which has `m` rows and `n` columns and is stored by columns.
;; The host stores C by rows, so it gets the transposed product: B first.
(module
  (import "python" "matmul_f64" (func $matmul_f64 (param i32 i32 i32 i32 i32 i32 i32 i64)))

  ;; A call of the host and each column of C have a fixed cost, and two rows fill too few lanes.
  (func $is_large_product (param $m i32) (param $n i32) (param $k i32) (result i32)
    (local $each_column i64)
    (local.set $each_column
      (i64.mul (i64.extend_i32_s (local.get $m)) (i64.extend_i32_s (local.get $k))))
    (i32.and
      (i32.and
        (i32.gt_s (local.get $m) (i32.const 2))
        (i64.ge_s (local.get $each_column) (i64.const 64)))
      (i64.ge_s
        (i64.mul (local.get $each_column) (i64.extend_i32_s (local.get $n)))
        (i64.const 1024))))

  ;; Returns the rows or columns of the tile that begins at `first`.
  (func $tile_size (param $all i32) (param $first i32) (result i32)
    (local $rest i32)
    (local.set $rest (i32.sub (local.get $all) (local.get $first)))
    (select (local.get $rest) (i32.const 128) (i32.lt_u (local.get $rest) (i32.const 128))))

  (func $skip_doubles (param $address i32) (param $count i32) (result i32)
    (i32.add (local.get $address) (i32.shl (local.get $count) (i32.const 3))))

  ;; Returns 0 if the product is left to the guest's kernel.
  (func $multiply_in_host
    (param $m i32) (param $n i32) (param $k i32) (param $alpha f64)
    (param $a i32) (param $b i32) (param $c i32) (param $ldc i32) (result i32)
    (local $row i32) (local $column i32)
    (if (i32.eqz (call $is_large_product (local.get $m) (local.get $n) (local.get $k)))
      (then (return (i32.const 0))))
    ;; The host would trap. OpenBLAS cuts its sums into parts of at most 120 steps.
    (if (i32.or
          (i32.gt_u (local.get $k) (i32.const 128))
          (i32.lt_s (local.get $ldc) (local.get $m)))
      (then (return (i32.const 0))))
    (loop $columns
      (local.set $row (i32.const 0))
      (loop $rows
        (call $matmul_f64 (local.get $k)
          (call $skip_doubles (local.get $b) (i32.mul (local.get $column) (local.get $k)))
          (call $tile_size (local.get $n) (local.get $column))
          (call $skip_doubles (local.get $a) (i32.mul (local.get $row) (local.get $k)))
          (call $tile_size (local.get $m) (local.get $row))
          (call $skip_doubles (local.get $c)
            (i32.add (i32.mul (local.get $column) (local.get $ldc)) (local.get $row)))
          (local.get $ldc)
          (i64.reinterpret_f64 (local.get $alpha)))
        (local.set $row (i32.add (local.get $row) (i32.const 128)))
        (br_if $rows (i32.lt_u (local.get $row) (local.get $m))))
      (local.set $column (i32.add (local.get $column) (i32.const 128)))
      (br_if $columns (i32.lt_u (local.get $column) (local.get $n))))
    (i32.const 1)))
