;; Tags with any values. The official scripts import tags, and lack the legacy encoding.
(module
  (tag $none)
  (tag $pair (param i64 f64))
  (tag $twin (param i64 f64))
  (tag $lanes (param v128))
  (global $kept (mut exnref) (ref.null exn))

  (func $throw (param $which i32)
    (block $returns (block $lanes (block $twin (block $pair (block $none
      (br_table $none $pair $twin $lanes $returns (local.get $which)))
      (throw $none))
      (throw $pair (i64.const 40) (f64.const 2)))
      (throw $twin (i64.const 50) (f64.const 3)))
      (throw $lanes (v128.const i64x2 1 60))))
  (func $sum (param i64 f64) (result i64) (i64.add (local.get 0) (i64.trunc_f64_s (local.get 1))))

  (func (export "try_table") (param i32) (result i64)
    (block $lanes (result v128)
      (block $twin (result i64 f64 exnref)
        (block $pair (result i64 f64)
          (i64.const 7)
          (try_table (param i64) (result i64)
            (catch $pair $pair) (catch_ref $twin $twin) (catch $lanes $lanes)
            (call $throw (local.get 0))
            (br 0))
          (return))
        (return (call $sum)))
      (global.set $kept)
      (return (i64.sub (call $sum) (i64.const 100))))
    (i64x2.extract_lane 1))
  (func (export "kept") (result i64)
    (block $twin (result i64 f64)
      (try_table (catch $twin $twin) (throw_ref (global.get $kept)))
      (unreachable))
    (call $sum))

  (func (export "try") (param i32) (result i64)
    block $out (result i64)
      try (result i64)
        (call $throw (local.get 0)) (i64.const 7)
      catch $pair
        call $sum
      catch $twin
        call $sum
        br $out
      catch $lanes
        i64x2.extract_lane 1
        br 0
      end
      (i64.add (i64.const 1000))
    end)
  (func (export "delegate") (param i32) (result i64)
    try $outer (result i64)
      try (result i64)
        (try_table (result i64)
          try (call $throw (local.get 0)) delegate $outer
          (i64.const 7))
      catch_all
        i64.const -1
      end
    catch $pair
      call $sum
    catch_all
      i64.const -2
    end)

  ;; A tail call leaves the handlers of its function.
  (func $leaves (block $caught (try_table (catch_all $caught) (return_call $throw (i32.const 1)))))
  (func (export "tail call") (result i64)
    (block $pair (result i64 f64) (try_table (catch $pair $pair) (call $leaves)) (unreachable))
    (call $sum)))

(assert_trap (invoke "kept") "null exception reference")
(assert_exception (invoke "try_table" (i32.const 0)))
(assert_return (invoke "try_table" (i32.const 1)) (i64.const 42))
(assert_return (invoke "try_table" (i32.const 2)) (i64.const -47))
(assert_return (invoke "try_table" (i32.const 3)) (i64.const 60))
(assert_return (invoke "try_table" (i32.const 4)) (i64.const 7))
(assert_return (invoke "kept") (i64.const 53))
(assert_exception (invoke "try" (i32.const 0)))
(assert_return (invoke "try" (i32.const 1)) (i64.const 1042))
(assert_return (invoke "try" (i32.const 2)) (i64.const 53))
(assert_return (invoke "try" (i32.const 3)) (i64.const 1060))
(assert_return (invoke "try" (i32.const 4)) (i64.const 1007))
(assert_return (invoke "delegate" (i32.const 1)) (i64.const 42))
(assert_return (invoke "delegate" (i32.const 2)) (i64.const -2))
(assert_return (invoke "delegate" (i32.const 4)) (i64.const 7))
(assert_return (invoke "tail call") (i64.const 42))
