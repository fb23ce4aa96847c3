;; Prints whether the year in its input is a leap year. This version forgets the centuries.
(module
  (import "wasi_snapshot_preview1" "fd_read" (func $read (param i32 i32 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
  (memory (export "memory") 1)
  ;; The addresses and lengths of "no", of "yes" and of the input.
  (data (i32.const 0) "\18\00\00\00\03\00\00\00" "\1b\00\00\00\04\00\00\00"
    "\40\00\00\00\04\00\00\00" "no\nyes\n")

  (func $is_leap (param $year i32) (result i32)
    (i32.eqz (i32.rem_u (local.get $year) (i32.const 4))))

  (func (export "_start") (local $at i32) (local $digit i32) (local $year i32)
    (drop (call $read (i32.const 0) (i32.const 16) (i32.const 1) (i32.const 32)))
    (loop $next
      (local.set $digit (i32.sub (i32.load8_u offset=64 (local.get $at)) (i32.const 48)))
      (if (i32.lt_u (local.get $digit) (i32.const 10)) (then
        (local.set $year (i32.add (i32.mul (local.get $year) (i32.const 10)) (local.get $digit)))
        (local.set $at (i32.add (local.get $at) (i32.const 1)))
        (br $next))))
    (drop (call $write (i32.const 1) (i32.mul (call $is_leap (local.get $year)) (i32.const 8))
      (i32.const 1) (i32.const 32)))))
