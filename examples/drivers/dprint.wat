;; A driver for the formatters of dprint, in version 4 of their interface:
;;
;;   node run toml.wasm --driver dprint.wat config.toml --out -
;;   node run typescript.wasm --driver dprint.wat --arg page.tsx page.tsx --out -
;;
;; The argument is the name of the file, by which some formatters choose their language. All texts
;; pass through one shared buffer of the formatter.
(module
  (import "library" "memory" (memory 0))
  ;; Makes a new buffer of some bytes, and returns its address.
  (import "library" "clear_shared_bytes" (func $new_buffer (param i32) (result i32)))
  (import "library" "get_shared_bytes_ptr" (func $buffer (result i32)))
  ;; These read the buffer.
  (import "library" "register_config" (func $register_config (param i32)))
  (import "library" "set_file_path" (func $set_file_path))
  (import "library" "format" (func $format (param i32) (result i32)))
  ;; These fill the buffer, and return its length.
  (import "library" "get_formatted_text" (func $get_formatted_text (result i32)))
  (import "library" "get_error_text" (func $get_error_text (result i32)))

  (import "compute" "args_len" (func $args_len (result i64)))
  (import "compute" "args_read" (func $args_read (param i32 i64 i32) (result i32)))
  (import "compute" "input_len" (func $input_len (result i64)))
  (import "compute" "input_read" (func $input_read (param i32 i64 i32) (result i32)))
  (import "compute" "output_write" (func $output_write (param i32 i32)))
  (import "compute" "log" (func $log (param i32 i32)))

  ;; The settings, and their length. `memory.init` copies such a text into the library's memory.
  (data $config "{\"global\":{},\"plugin\":{}}")
  (global $CONFIG_BYTES i32 (i32.const 25))
  (global $CONFIG_ID i32 (i32.const 1))

  ;; A formatter may import these. Any other import traps if it is called.
  (func (export "host_has_cancelled") (result i32)
    (i32.const 0))
  ;; The result 0 leaves embedded code unchanged, such as a block in Markdown.
  (func (export "host_format") (param i32 i32 i32 i32 i32 i32 i32 i32) (result i32)
    (i32.const 0))

  ;; Fills the buffer with the slice, and returns its length.
  (func $read_input (result i32)
    (local $bytes i32)
    (local.set $bytes (i32.wrap_i64 (call $input_len)))
    (call $input_read (call $new_buffer (local.get $bytes)) (i64.const 0) (local.get $bytes)))

  (func (export "run") (result i32)
    (local $bytes i32) (local $status i32)

    ;; 1. Pass the settings and the name of the file.
    (memory.init $config
      (call $new_buffer (global.get $CONFIG_BYTES)) (i32.const 0) (global.get $CONFIG_BYTES))
    (call $register_config (global.get $CONFIG_ID))
    (local.set $bytes (i32.wrap_i64 (call $args_len)))
    (drop (call $args_read (call $new_buffer (local.get $bytes)) (i64.const 0) (local.get $bytes)))
    (call $set_file_path)

    ;; 2. Format the slice. The status is 0 for no change, 1 for a change, and 2 for an error.
    (drop (call $read_input))
    (local.set $status (call $format (global.get $CONFIG_ID)))
    (if (i32.eq (local.get $status) (i32.const 2))
      (then
        (local.set $bytes (call $get_error_text))
        (call $log (call $buffer) (local.get $bytes))
        (return (i32.const 1))))

    ;; 3. Write the new text, or else the slice again.
    (if (local.get $status)
      (then (local.set $bytes (call $get_formatted_text)))
      (else (local.set $bytes (call $read_input))))
    (call $output_write (call $buffer) (local.get $bytes))
    (i32.const 0)))
