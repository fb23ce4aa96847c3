;; Gas in loops. Each iteration is charged at its start, and there the loop checks the remaining
;; gas. If that is overdrawn, an inner loop is left, and begun again after a call of `refill`. The
;; call goes through a function that takes the locals that the loop reads later, and returns them. So
;; these locals need no stack slot for a call that is rare. An empty loop is charged too.
(module
  (func $sum (param $n i32) (result i64) (local $sum i64)
    (loop $next
      (local.set $sum (i64.add (local.get $sum) (i64.extend_i32_u (local.get $n))))
      (br_if $next (local.tee $n (i32.sub (local.get $n) (i32.const 1)))))
    (local.get $sum))

  (func $for_ever
    (loop $again (br $again))))
