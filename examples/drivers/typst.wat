;; A driver for the plugins of Typst. It calls a function with one argument, which is the slice:
;;
;;   node run plugin.wasm --driver typst.wat --invoke render diagram.txt --out -
;;
;; The plugin calls back to get its argument, and to send its result.
(module
  (import "library" "memory" (memory $plugin 0))
  ;; The function that --invoke names. It gets the length of each argument, and returns 0 or 1.
  (import "library" "invoke" (func $invoke (param i32) (result i32)))

  (import "compute" "input_len" (func $input_len (result i64)))
  (import "compute" "input_read" (func $input_read (param i32 i64 i32) (result i32)))
  (import "compute" "output_write" (func $output_write (param i32 i32)))
  (import "compute" "log" (func $log (param i32 i32)))

  ;; The result may be the text of an error, and the plugin frees it before it returns. So the
  ;; driver keeps a copy in a memory of its own.
  (memory $own 0)
  (global $result_bytes (mut i32) (i32.const 0))

  ;; The plugin imports these two functions by their names.
  (func (export "wasm_minimal_protocol_write_args_to_buffer") (param $to i32)
    (drop (call $input_read (local.get $to) (i64.const 0) (i32.wrap_i64 (call $input_len)))))

  (func (export "wasm_minimal_protocol_send_result_to_host") (param $from i32) (param $bytes i32)
    ;; A page has 2^16 bytes. If the memory cannot grow, the copy traps.
    (drop (memory.grow $own (i32.add (i32.shr_u (local.get $bytes) (i32.const 16)) (i32.const 1))))
    (memory.copy $own $plugin (i32.const 0) (local.get $from) (local.get $bytes))
    (global.set $result_bytes (local.get $bytes)))

  (func (export "run") (result i32)
    (local $code i32)
    (local.set $code (call $invoke (i32.wrap_i64 (call $input_len))))

    ;; The node reads only the plugin's memory, which the plugin needs no more.
    (memory.copy $plugin $own (i32.const 0) (i32.const 0) (global.get $result_bytes))
    (if (local.get $code)
      (then (call $log (i32.const 0) (global.get $result_bytes)))
      (else (call $output_write (i32.const 0) (global.get $result_bytes))))
    (local.get $code)))
