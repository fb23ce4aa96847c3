;; A command for WASI 0.3 that prints the order of its events: for each, the bytes of its kind, its
;; handle and its payload. It fails unless only its own task sees its context.
(component
  (import "wasi:clocks/monotonic-clock@0.3.0" (instance $clock
    (export "wait-until" (func async (param "when" u64)))))
  (import "wasi:cli/environment@0.3.0" (instance $environment
    (export "get-arguments" (func (result (list string))))))
  (import "wasi:cli/stdin@0.3.0" (instance $stdin
    (type $enum (enum "io" "illegal-byte-sequence" "pipe"))
    (export "error-code" (type $error (eq $enum)))
    (export "read-via-stream"
      (func (result (tuple (stream u8) (future (result (error $error)))))))))
  (import "wasi:cli/stdout@0.3.0" (instance $stdout
    (type $enum (enum "io" "illegal-byte-sequence" "pipe"))
    (export "error-code" (type $error (eq $enum)))
    (export "write-via-stream"
      (func (param "data" (stream u8)) (result (future (result (error $error))))))))

  ;; Returns the context that it finds, and changes it.
  (component $other
    (core func $get (canon context.get i32 0))
    (core func $set (canon context.set i32 0))
    (core module $main
      (import "" "get" (func $get (result i32)))
      (import "" "set" (func $set (param i32)))
      (func (export "swap") (result i32) (call $get) (call $set (i32.const 9))))
    (core instance $main
      (instantiate $main (with "" (instance
        (export "get" (func $get)) (export "set" (func $set))))))
    (func (export "swap") (result u32) (canon lift (core func $main "swap"))))
  (instance $other (instantiate $other))

  (core func $get (canon context.get i32 0))
  (core func $set (canon context.set i32 0))
  (core module $memory
    (import "" "get" (func $get (result i32)))
    (import "" "set" (func $set (param i32)))
    (memory (export "memory") 1)
    (func (export "realloc") (param i32 i32 i32 i32) (result i32)
      (if (call $get) (then unreachable))
      (call $set (i32.const 8))
      (i32.const 4096)))
  (core instance $memory
    (instantiate $memory (with "" (instance
      (export "get" (func $get)) (export "set" (func $set))))))
  (alias core export $memory "memory" (core memory $memory))
  (alias core export $memory "realloc" (core func $realloc))

  (type $bytes (stream u8))
  (type $signal (future))
  (core func $swap (canon lower (func $other "swap")))
  (core func $arguments
    (canon lower (func $environment "get-arguments") (memory $memory) (realloc $realloc)))
  (core func $stdin (canon lower (func $stdin "read-via-stream") (memory $memory)))
  (core func $stdout (canon lower (func $stdout "write-via-stream")))
  (core func $timer (canon lower (func $clock "wait-until") async (memory $memory)))
  (core func $sleep (canon lower (func $clock "wait-until")))
  (core func $cancel-timer (canon subtask.cancel))
  (core func $drop-timer (canon subtask.drop))
  (core func $new-set (canon waitable-set.new))
  (core func $drop-set (canon waitable-set.drop))
  (core func $join (canon waitable.join))
  (core func $wait (canon waitable-set.wait (memory $memory)))
  (core func $poll (canon waitable-set.poll (memory $memory)))
  (core func $stream (canon stream.new $bytes))
  (core func $read (canon stream.read $bytes async (memory $memory)))
  (core func $write (canon stream.write $bytes async (memory $memory)))
  (core func $cancel-read (canon stream.cancel-read $bytes))
  (core func $drop-writer (canon stream.drop-writable $bytes))
  (core func $future (canon future.new $signal))
  (core func $await (canon future.read $signal async))
  (core func $signal (canon future.write $signal async))
  (core func $drop-signal (canon future.drop-writable $signal))
  (core func $return (canon task.return (result (result))))

  (core module $main
    (import "" "memory" (memory 1))
    (import "" "get" (func $get (result i32)))
    (import "" "set" (func $set (param i32)))
    (import "" "swap" (func $swap (result i32)))
    (import "" "arguments" (func $arguments (param i32)))
    (import "" "stdin" (func $stdin (param i32)))
    (import "" "stdout" (func $stdout (param i32) (result i32)))
    (import "" "timer" (func $timer (param i64) (result i32)))
    (import "" "sleep" (func $sleep (param i64)))
    (import "" "cancel-timer" (func $cancel-timer (param i32) (result i32)))
    (import "" "drop-timer" (func $drop-timer (param i32)))
    (import "" "new-set" (func $new-set (result i32)))
    (import "" "drop-set" (func $drop-set (param i32)))
    (import "" "join" (func $join (param i32 i32)))
    (import "" "wait" (func $wait (param i32 i32) (result i32)))
    (import "" "poll" (func $poll (param i32 i32) (result i32)))
    (import "" "stream" (func $stream (result i64)))
    (import "" "read" (func $read (param i32 i32 i32) (result i32)))
    (import "" "write" (func $write (param i32 i32 i32) (result i32)))
    (import "" "cancel-read" (func $cancel-read (param i32) (result i32)))
    (import "" "drop-writer" (func $drop-writer (param i32)))
    (import "" "future" (func $future (result i64)))
    (import "" "await" (func $await (param i32 i32) (result i32)))
    (import "" "signal" (func $signal (param i32 i32) (result i32)))
    (import "" "drop-signal" (func $drop-signal (param i32)))
    (import "" "return" (func $return (param i32)))

    (func $start-timer (param $seconds i64)
      (call $join
        (i32.shr_u
          (call $timer (i64.mul (local.get $seconds) (i64.const 1_000_000_000))) (i32.const 4))
        (i32.const 1)))
    (func $begin-read (param $reader i32)
      (drop (call $read (local.get $reader) (i32.const 100) (i32.const 4)))
      (call $join (local.get $reader) (i32.const 1)))
    (func $print (param $kind i32) (param $handle i32) (param $payload i32)
      (i32.store8 (i32.const 200) (local.get $kind))
      (i32.store8 (i32.const 201) (local.get $handle))
      (i32.store8 (i32.const 202) (local.get $payload))
      (drop (call $write (i32.const 3) (i32.const 200) (i32.const 3))))
    (func $print-stored (param $kind i32)
      (call $print (local.get $kind) (i32.load (i32.const 0)) (i32.load (i32.const 4))))

    (func (export "run") (result i32) (local $length i32)
      (call $set (i32.const 7))
      ;; The handles: the set is 1, the output 3, the streams 4 to 7, the future 8 and 9, and the
      ;; timers 10 to 13.
      (drop (call $new-set))
      (drop (call $stdout (i32.wrap_i64 (call $stream))))
      (drop (call $stream))
      (drop (call $stream))
      (drop (call $future))
      (call $start-timer (i64.const 9))
      (call $start-timer (i64.const 5))
      (call $start-timer (i64.const 5))
      (call $start-timer (i64.const 2))
      (call $begin-read (i32.const 4))
      (call $begin-read (i32.const 6))
      (drop (call $await (i32.const 8) (i32.const 0)))
      (call $join (i32.const 8) (i32.const 1))
      (call $print-stored (call $poll (i32.const 1) (i32.const 0)))

      (call $stdin (i32.const 0))
      (local.set $length
        (i32.shr_u (call $read (i32.load (i32.const 0)) (i32.const 100) (i32.const 99))
          (i32.const 4)))
      (; MISUSES ;)

      (call $sleep (i64.const 3_000_000_000))
      (drop (call $write (i32.const 7) (i32.const 0) (i32.const 1)))
      (drop (call $signal (i32.const 9) (i32.const 0)))
      (drop (call $write (i32.const 5) (i32.const 0) (i32.const 1)))
      (drop (call $write (i32.const 7) (i32.const 0) (i32.const 2)))
      (call $drop-writer (i32.const 5))
      (call $print-stored (call $wait (i32.const 1) (i32.const 0)))
      (i32.const 1))

    (func (export "callback") (param $kind i32) (param $handle i32) (param $payload i32)
      (result i32)
      (call $print (local.get $kind) (local.get $handle) (local.get $payload))
      (call $arguments (i32.const 0))
      (if (i32.eq (local.get $handle) (i32.const 10))
        (then (call $return (i32.or (call $swap) (i32.ne (call $get) (i32.const 7))))))
      (i32.const 0x12)))

  (core instance $main (instantiate $main (with "" (instance
    (export "memory" (memory $memory)) (export "get" (func $get)) (export "set" (func $set))
    (export "swap" (func $swap)) (export "arguments" (func $arguments))
    (export "stdin" (func $stdin)) (export "stdout" (func $stdout))
    (export "timer" (func $timer)) (export "sleep" (func $sleep))
    (export "cancel-timer" (func $cancel-timer)) (export "drop-timer" (func $drop-timer))
    (export "new-set" (func $new-set)) (export "drop-set" (func $drop-set))
    (export "join" (func $join)) (export "wait" (func $wait)) (export "poll" (func $poll))
    (export "stream" (func $stream)) (export "read" (func $read)) (export "write" (func $write))
    (export "cancel-read" (func $cancel-read)) (export "drop-writer" (func $drop-writer))
    (export "future" (func $future)) (export "await" (func $await))
    (export "signal" (func $signal)) (export "drop-signal" (func $drop-signal))
    (export "return" (func $return))))))
  (func $run async (result (result))
    (canon lift (core func $main "run") async (callback (core func $main "callback"))))
  (instance $run (export "run" (func $run)))
  (export "wasi:cli/run@0.3.0" (instance $run)))
