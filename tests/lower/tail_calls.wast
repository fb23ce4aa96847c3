;; A function without tail calls ends a chain, and begins another one.
(module
  (import "spectest" "print_i32" (func $print (param i32)))
  (type $step (func (param i32) (result i32)))
  (table funcref (elem $down $plain))
  (func $down (type $step)
    (if (i32.eqz (local.get 0)) (then (return (i32.const 5))))
    (return_call_indirect (type $step) (i32.sub (local.get 0) (i32.const 1)) (i32.const 0)))
  (func $plain (type $step) (i32.add (call $down (local.get 0)) (i32.const 10)))
  (func (export "nested") (param i32) (result i32)
    (return_call_indirect (type $step) (local.get 0) (i32.const 1)))

  (table $imports funcref (elem $print))
  (func $to_host (return_call_indirect $imports (param i32) (i32.const 0) (i32.const 0)))
  (func (export "after an import") (result i32) (call $to_host) (call $down (i32.const 3))))

(assert_return (invoke "nested" (i32.const 300000)) (i32.const 15))
(assert_return (invoke "after an import") (i32.const 5))
