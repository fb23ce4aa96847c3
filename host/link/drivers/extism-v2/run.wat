;; The driver for plugins of Extism consists of this file, `blocks.wat` and `records.wat`. Proofs
;; name the linked module, so it must never change.
;;
;; The host knows only the plugin's memory. So a host call borrows a *window* at its start.
;;
;; The memory `$own` has:
;;
;;   0      the prefixes of the log
;;   64     the plugin's bytes while the window is borrowed
;;   32832  the records

(import "library" "memory" (memory $plugin 0))
(import "library" "invoke" (func $invoke (result i32)))
(import "optional" "hs_init" (func $hs_init (param i32 i32)))
(import "compute" "input_len" (func $input_len (result i64)))
(import "compute" "input_read" (func $input_read (param i32 i64 i32) (result i32)))
(import "compute" "output_write" (func $output_write (param i32 i32)))
(import "compute" "log" (func $log (param i32 i32)))
(import "wasi_snapshot_preview1" "environ_sizes_get" (func $sizes (param i32 i32) (result i32)))
(import "wasi_snapshot_preview1" "environ_get" (func $environ_get (param i32 i32) (result i32)))
(import "wasi_snapshot_preview1" "fd_read" (func $fd_read (param i32 i32 i32 i32) (result i32)))
(import "wasi_snapshot_preview1" "fd_write" (func $fd_write (param i32 i32 i32 i32) (result i32)))
(import "wasi_snapshot_preview1" "fd_pwrite"
  (func $fd_pwrite (param i32 i32 i32 i64 i32) (result i32)))
(import "wasi_snapshot_preview1" "proc_exit" (func $proc_exit (param i32)))

(memory $own 1)
(memory $blocks 1)
(data (memory $own) (i32.const 0) "trace: debug: info: warn: error: ")

(global $SAVED i32 (i32.const 64))
(global $WINDOW_BYTES i32 (i32.const 32768))
;; Whether the log ends with the text of the error.
(global $is_error_last (mut i32) (i32.const 0))
(global $is_invoked (mut i32) (i32.const 0))

;; The window

;; Saves the first bytes of the plugin's memory at `$saved`.
(func $extism.borrow (param $saved i32) (param $bytes i32)
  (loop $grow
    (if (i32.gt_u (call $extism.pages (i64.extend_i32_u (local.get $bytes)))
          (memory.size $plugin))
      (then
        (br_if $grow (i32.ge_s (memory.grow $plugin (i32.const 1)) (i32.const 0)))
        (unreachable))))
  (memory.copy $own $plugin (local.get $saved) (i32.const 0) (local.get $bytes)))

(func $extism.restore (param $saved i32) (param $bytes i32)
  (memory.copy $plugin $own (i32.const 0) (local.get $saved) (local.get $bytes)))

(func $extism.at_most_a_window (param $bytes i32) (result i32)
  (select (local.get $bytes) (global.get $WINDOW_BYTES)
    (i32.lt_u (local.get $bytes) (global.get $WINDOW_BYTES))))

(func $extism.read_input
  (local $bytes i32) (local $done i32) (local $part i32)
  (call $extism.input_set (call $extism.alloc (call $input_len)) (call $input_len))
  (if (i64.ne (global.get $input_bytes) (call $input_len)) (then unreachable))
  (local.set $bytes (i32.wrap_i64 (global.get $input_bytes)))
  (call $extism.borrow (global.get $SAVED) (call $extism.at_most_a_window (local.get $bytes)))
  (loop $parts
    (local.set $part
      (call $extism.at_most_a_window (i32.sub (local.get $bytes) (local.get $done))))
    (drop (call $input_read (i32.const 0) (i64.extend_i32_u (local.get $done)) (local.get $part)))
    (memory.copy $blocks $plugin
      (i32.add (global.get $input) (local.get $done)) (i32.const 0) (local.get $part))
    (local.set $done (i32.add (local.get $done) (local.get $part)))
    (br_if $parts (i32.lt_u (local.get $done) (local.get $bytes))))
  (call $extism.restore (global.get $SAVED) (call $extism.at_most_a_window (local.get $bytes))))

;; Appends a prefix of `$own` and bytes of `$blocks` to the log, with a line for each window, or
;; else to the output.
(func $extism.write (param $is_log i32) (param $prefix i32) (param $prefix_bytes i32)
  (param $from i32) (param $bytes i32)
  (local $window i32) (local $whole i32) (local $part i32)
  (local.set $window
    (call $extism.at_most_a_window (i32.add (local.get $prefix_bytes) (local.get $bytes))))
  (call $extism.borrow (global.get $SAVED) (local.get $window))
  (memory.copy $plugin $own (i32.const 0) (local.get $prefix) (local.get $prefix_bytes))
  (loop $parts
    (local.set $whole
      (call $extism.at_most_a_window (i32.add (local.get $prefix_bytes) (local.get $bytes))))
    (local.set $part (i32.sub (local.get $whole) (local.get $prefix_bytes)))
    (memory.copy $plugin $blocks (local.get $prefix_bytes) (local.get $from) (local.get $part))
    (if (local.get $is_log)
      (then (call $log (i32.const 0) (local.get $whole)))
      (else (call $output_write (i32.const 0) (local.get $whole))))
    (local.set $prefix_bytes (i32.const 0))
    (local.set $from (i32.add (local.get $from) (local.get $part)))
    (br_if $parts (local.tee $bytes (i32.sub (local.get $bytes) (local.get $part)))))
  (call $extism.restore (global.get $SAVED) (local.get $window)))

;; The log

(func $extism.log_line (param $prefix i32) (param $prefix_bytes i32) (param $text i64)
  (call $extism.write (i32.const 1) (local.get $prefix) (local.get $prefix_bytes)
    (i32.wrap_i64 (local.get $text)) (i32.wrap_i64 (call $extism.length (local.get $text)))))

(func $extism.log (param $prefix i32) (param $prefix_bytes i32) (param $text i64)
  (if (i64.eqz (call $extism.length (local.get $text))) (then (return)))
  (call $extism.log_line (local.get $prefix) (local.get $prefix_bytes) (local.get $text))
  (call $extism.free (local.get $text))
  (global.set $is_error_last (i32.const 0)))

(func $extism.log_trace (export "extism:host/env#log_trace") (param $text i64)
  (call $extism.log (i32.const 0) (i32.const 7) (local.get $text)))

(func $extism.log_debug (export "extism:host/env#log_debug") (param $text i64)
  (call $extism.log (i32.const 7) (i32.const 7) (local.get $text)))

(func $extism.log_info (export "extism:host/env#log_info") (param $text i64)
  (call $extism.log (i32.const 14) (i32.const 6) (local.get $text)))

(func $extism.log_warn (export "extism:host/env#log_warn") (param $text i64)
  (call $extism.log (i32.const 20) (i32.const 6) (local.get $text)))

(func $extism.log_error (export "extism:host/env#log_error") (param $text i64)
  (call $extism.log (i32.const 26) (i32.const 7) (local.get $text)))

;; The level 0 is `trace`. No HTTP request has a response.
(func $extism.zero (export "extism:host/env#get_log_level")
  (export "extism:host/env#http_status_code") (result i32)
  (i32.const 0))

(func $extism.http_headers (export "extism:host/env#http_headers") (result i64)
  (i64.const 0))

(func $extism.log_the_error
  (if (i64.eqz (call $extism.length (global.get $error))) (then (return)))
  (call $extism.log_line (i32.const 0) (i32.const 0) (global.get $error))
  (global.set $is_error_last (i32.const 1)))

;; Logs the text at once, because the plugin may trap next.
(func $extism.error_set (export "extism:host/env#error_set") (param $text i64)
  (if (i32.and (i64.ne (local.get $text) (i64.const 0))
        (call $extism.is_outside (local.get $text)))
    (then (return)))
  (global.set $error (local.get $text))
  (call $extism.log_the_error))

(func $extism.error_get (export "extism:host/env#error_get") (result i64)
  (global.get $error))

;; WASI. Standard input is empty, and standard output goes to the log.

(func $extism.fd_read (export "wasi_snapshot_preview1#fd_read")
  (param $fd i32) (param $buffers i32) (param $count i32) (param $read i32) (result i32)
  (call $fd_read (local.get $fd) (local.get $buffers)
    (select (local.get $count) (i32.const 0) (local.get $fd)) (local.get $read)))

(func $extism.written_fd (param $fd i32) (result i32)
  (global.set $is_error_last (i32.const 0))
  (select (i32.const 2) (local.get $fd) (i32.eq (local.get $fd) (i32.const 1))))

(func $extism.fd_write (export "wasi_snapshot_preview1#fd_write")
  (param $fd i32) (param $buffers i32) (param $count i32) (param $written i32) (result i32)
  (call $fd_write (call $extism.written_fd (local.get $fd))
    (local.get $buffers) (local.get $count) (local.get $written)))

(func $extism.fd_pwrite (export "wasi_snapshot_preview1#fd_pwrite")
  (param $fd i32) (param $buffers i32) (param $count i32) (param $at i64) (param $written i32)
  (result i32)
  (call $fd_pwrite (call $extism.written_fd (local.get $fd))
    (local.get $buffers) (local.get $count) (local.get $at) (local.get $written)))

(func $extism.proc_exit (export "wasi_snapshot_preview1#proc_exit") (param $code i32)
  (call $proc_exit (call $extism.finish (local.get $code))))

;; The run

;; Starts the runtime of a plugin in Haskell.
(func $extism.initialize (export "_initialize")
  (call $hs_init (i32.const 0) (i32.const 0)))

;; Returns the code of the run, and writes the output if that is 0. An error fails the run, and so
;; does an exit before the function is invoked.
(func $extism.finish (param $code i32) (result i32)
  (if (i32.eqz (global.get $is_error_last)) (then (call $extism.log_the_error)))
  (if (local.get $code) (then (return (local.get $code))))
  (if (i32.or (i64.ne (global.get $error) (i64.const 0)) (i32.eqz (global.get $is_invoked)))
    (then (return (i32.const 1))))
  (if (i64.gt_u (global.get $output_bytes) (global.get $end)) (then unreachable))
  (call $extism.write (i32.const 0) (i32.const 0) (i32.const 0)
    (i32.wrap_i64 (global.get $output)) (i32.wrap_i64 (global.get $output_bytes)))
  (i32.const 0))

;; No block of the plugin's start remains.
(func $extism.run (export "run") (result i32)
  (call $extism.reset)
  (call $extism.read_input)
  (global.set $is_invoked (i32.const 1))
  (call $extism.finish (call $invoke)))
