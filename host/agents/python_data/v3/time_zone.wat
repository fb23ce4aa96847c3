;; Gives the C library a time zone, and so Python, numpy, pandas and SQLite.
;;
;; The address 2040 points to the table that `node_runtime/time_zone.py` makes, or has 0 for UTC.
;; The table begins with the time from which the last 400 years repeat (i64), and the number of
;; periods (i64). Each period has 48 bytes:
;;
;;     0  its start in UTC (i64)          16  whether it has daylight saving    24  the opposite offset
;;     8  its start in local time (i64)   20  its offset in seconds             28  its name
(module
  (memory 0)

  ;; Has the parameters of musl's `__secs_to_zone`, and returns whether there is a table.
  (func $find_zone (param $time i64) (param $is_local i32) (param $is_daylight i32)
      (param $offset i32) (param $opposite i32) (param $name i32) (result i32)
    (local $table i32) (local $period i32) (local $count i32) (local $half i32) (local $middle i32)
    (local $end i64)
    (if (i32.eqz (local.tee $table (i32.load (i32.const 2040)))) (then (return (i32.const 0))))
    (if (i64.ge_s (local.get $time) (local.tee $end (i64.load (local.get $table))))
      (then (local.set $time (i64.add
        (i64.sub (local.get $end) (i64.const 12622780800))
        (i64.rem_u (i64.sub (local.get $time) (local.get $end)) (i64.const 12622780800))))))
    (local.set $count (i32.load offset=8 (local.get $table)))
    (local.set $period (i32.add (local.get $table) (i32.const 16)))
    (block $found (loop $search
      (br_if $found (i32.eqz (local.tee $half (i32.shr_u (local.get $count) (i32.const 1)))))
      (local.set $middle (i32.add (local.get $period) (i32.mul (local.get $half) (i32.const 48))))
      (if (i64.ge_s (local.get $time) (select
          (i64.load offset=8 (local.get $middle)) (i64.load (local.get $middle)) (local.get $is_local)))
        (then (local.set $period (local.get $middle))))
      (local.set $count (i32.sub (local.get $count) (local.get $half)))
      (br $search)))
    (i32.store (local.get $is_daylight) (i32.load offset=16 (local.get $period)))
    (i32.store (local.get $offset) (i32.load offset=20 (local.get $period)))
    (if (local.get $opposite)
      (then (i32.store (local.get $opposite) (i32.load offset=24 (local.get $period)))))
    (i32.store (local.get $name) (i32.add (local.get $period) (i32.const 28)))
    (i32.const 1)))
