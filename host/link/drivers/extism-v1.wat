;; The driver for plugins of Extism. Proofs name the linked module, so it must never change.
;;
;; A plugin keeps its input, its output and its texts in *blocks* of the driver's own memory:
;;
;;   0      the first free block of each class; a class has the capacities up to a power of 2
;;   256    the first variable
;;   512    the prefixes of the log
;;   1024   the plugin's bytes while the window is borrowed
;;   33792  the blocks, each behind a header: capacity, length, tag, and the next block of a list
;;
;; The host knows only the plugin's memory. So a host call borrows a *window* at its start.
(module
  (import "library" "memory" (memory $plugin 0))
  (import "library" "invoke" (func $invoke (result i32)))
  (import "optional" "hs_init" (func $hs_init (param i32 i32)))
  (import "compute" "input_len" (func $input_len (result i64)))
  (import "compute" "input_read" (func $input_read (param i32 i64 i32) (result i32)))
  (import "compute" "output_write" (func $output_write (param i32 i32)))
  (import "compute" "log" (func $log (param i32 i32)))
  (import "wasi_snapshot_preview1" "environ_sizes_get" (func $sizes (param i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "environ_get" (func $environ_get (param i32 i32) (result i32)))

  (memory $own 1)
  (data (memory $own) (i32.const 512) "trace: debug: info: warn: error: \n")

  (global $FIRST_VARIABLE i32 (i32.const 256))
  (global $SAVED i32 (i32.const 1024))
  (global $WINDOW_BYTES i32 (i32.const 32768))
  (global $BLOCKS i32 (i32.const 33792))
  ;; The tag of a block that the plugin may use is its address, combined with this number.
  (global $TAG i32 (i32.const 0x6d73_7478))

  ;; The end of the last block.
  (global $top (mut i32) (i32.const 33792))
  (global $input (mut i32) (i32.const 0))
  (global $input_bytes (mut i64) (i64.const 0))
  (global $output (mut i64) (i64.const 0))
  (global $output_bytes (mut i64) (i64.const 0))
  (global $error (mut i64) (i64.const 0))
  ;; Whether the log ends with the text of the error.
  (global $is_error_last (mut i32) (i32.const 0))
  ;; A block with the environment, once it was read.
  (global $environment (mut i32) (i32.const 0))

  ;; Blocks

  (func $extism.header (param $block i32) (result i32)
    (i32.sub (local.get $block) (i32.const 16)))

  ;; Returns the address of the list for a capacity.
  (func $extism.class (param $capacity i32) (result i32)
    (i32.shl (i32.sub (i32.const 31) (i32.clz (local.get $capacity))) (i32.const 2)))

  ;; Returns a block that the plugin cannot free. Traps if the memory cannot grow.
  (func $extism.allocate (param $bytes i32) (result i32)
    (local $capacity i32) (local $list i32) (local $block i32) (local $end i64) (local $pages i32)
    (local.set $capacity (i32.add (i32.or (local.get $bytes) (i32.const 15)) (i32.const 1)))
    (local.set $list (call $extism.class (local.get $capacity)))
    (block $found
      (if (local.tee $block (i32.load $own (local.get $list)))
        (then
          (br_if $found (i32.ge_u (i32.load $own (call $extism.header (local.get $block)))
            (local.get $capacity)))))
      ;; Each block of the next class is large enough.
      (local.set $list (i32.add (local.get $list) (i32.const 4)))
      (local.set $block (i32.load $own (local.get $list))))
    (if (local.get $block)
      (then
        (i32.store $own (local.get $list)
          (i32.load $own offset=12 (call $extism.header (local.get $block)))))
      (else
        (local.set $block (i32.add (global.get $top) (i32.const 16)))
        (local.set $end
          (i64.add (i64.extend_i32_u (local.get $block)) (i64.extend_i32_u (local.get $capacity))))
        (local.set $pages
          (i32.wrap_i64 (i64.shr_u (i64.add (local.get $end) (i64.const 0xffff)) (i64.const 16))))
        (local.set $pages (i32.sub (local.get $pages) (memory.size $own)))
        (if (i32.gt_s (local.get $pages) (i32.const 0))
          (then
            (if (i32.lt_s (memory.grow $own (local.get $pages)) (i32.const 0)) (then unreachable))))
        (i32.store $own (global.get $top) (local.get $capacity))
        (global.set $top (i32.wrap_i64 (local.get $end)))))
    (i32.store $own offset=4 (call $extism.header (local.get $block)) (local.get $bytes))
    (i32.store $own offset=8 (call $extism.header (local.get $block)) (i32.const 0))
    (local.get $block))

  (func $extism.release (param $block i32)
    (local $header i32) (local $capacity i32) (local $list i32)
    (local.set $header (call $extism.header (local.get $block)))
    (local.set $capacity (i32.load $own (local.get $header)))
    (i32.store $own offset=8 (local.get $header) (i32.const 0))
    (if (i32.eq (i32.add (local.get $block) (local.get $capacity)) (global.get $top))
      (then (global.set $top (local.get $header)) (return)))
    (local.set $list (call $extism.class (local.get $capacity)))
    (i32.store $own offset=12 (local.get $header) (i32.load $own (local.get $list)))
    (i32.store $own (local.get $list) (local.get $block)))

  (func $extism.alloc (export "extism:host/env#alloc") (param $bytes i64) (result i64)
    (local $block i32)
    (if (i64.eqz (local.get $bytes)) (then (return (i64.const 0))))
    (if (i64.gt_u (local.get $bytes) (i64.const 0xf000_0000)) (then unreachable))
    (local.set $block (call $extism.allocate (i32.wrap_i64 (local.get $bytes))))
    (i32.store $own offset=8 (call $extism.header (local.get $block))
      (i32.xor (local.get $block) (global.get $TAG)))
    (i64.extend_i32_u (local.get $block)))

  ;; Returns 0 for any number that is no block of the plugin.
  (func $extism.length (export "extism:host/env#length") (export "extism:host/env#length_unsafe")
    (param $block i64) (result i64)
    (local $header i32)
    (if (i32.or (i64.le_u (local.get $block) (i64.extend_i32_u (global.get $BLOCKS)))
          (i64.ge_u (local.get $block) (i64.extend_i32_u (global.get $top))))
      (then (return (i64.const 0))))
    (local.set $header (call $extism.header (i32.wrap_i64 (local.get $block))))
    (select (i64.load32_u $own offset=4 (local.get $header)) (i64.const 0)
      (i32.eq (i32.load $own offset=8 (local.get $header))
        (i32.xor (i32.wrap_i64 (local.get $block)) (global.get $TAG)))))

  (func $extism.free (export "extism:host/env#free") (param $block i64)
    (if (i64.eqz (call $extism.length (local.get $block))) (then (return)))
    (if (i32.eq (i32.wrap_i64 (local.get $block)) (global.get $input))
      (then (global.set $input_bytes (i64.const 0))))
    (call $extism.release (i32.wrap_i64 (local.get $block))))

  ;; Returns a block of the plugin with a copy of these bytes.
  (func $extism.copy (param $from i32) (param $bytes i32) (result i64)
    (local $block i64)
    (local.set $block (call $extism.alloc (i64.extend_i32_u (local.get $bytes))))
    (memory.copy $own $own (i32.wrap_i64 (local.get $block)) (local.get $from) (local.get $bytes))
    (local.get $block))

  (func $extism.load_u8 (export "extism:host/env#load_u8") (param $at i64) (result i32)
    (i32.load8_u $own (i32.wrap_i64 (local.get $at))))

  (func $extism.load_u64 (export "extism:host/env#load_u64") (param $at i64) (result i64)
    (i64.load $own (i32.wrap_i64 (local.get $at))))

  (func $extism.store_u8 (export "extism:host/env#store_u8") (param $at i64) (param $value i32)
    (i32.store8 $own (i32.wrap_i64 (local.get $at)) (local.get $value)))

  (func $extism.store_u64 (export "extism:host/env#store_u64") (param $at i64) (param $value i64)
    (i64.store $own (i32.wrap_i64 (local.get $at)) (local.get $value)))

  ;; Input and output. A load that is not wholly within the input returns 0.

  (func $extism.input_length (export "extism:host/env#input_length") (result i64)
    (global.get $input_bytes))

  (func $extism.input_offset (export "extism:host/env#input_offset") (result i64)
    (i64.extend_i32_u (global.get $input)))

  (func $extism.input_load_u8 (export "extism:host/env#input_load_u8") (param $at i64) (result i32)
    (if (i64.ge_u (local.get $at) (global.get $input_bytes)) (then (return (i32.const 0))))
    (i32.load8_u $own (i32.add (global.get $input) (i32.wrap_i64 (local.get $at)))))

  (func $extism.input_load_u64 (export "extism:host/env#input_load_u64")
    (param $at i64) (result i64)
    (if (i64.gt_u (i64.add (local.get $at) (i64.const 8)) (global.get $input_bytes))
      (then (return (i64.const 0))))
    (i64.load $own (i32.add (global.get $input) (i32.wrap_i64 (local.get $at)))))

  (func $extism.output_set (export "extism:host/env#output_set") (param $at i64) (param $bytes i64)
    (global.set $output (local.get $at))
    (global.set $output_bytes (local.get $bytes)))

  (func $extism.output_offset (export "extism:host/env#output_offset") (result i64)
    (global.get $output))

  (func $extism.output_length (export "extism:host/env#output_length") (result i64)
    (global.get $output_bytes))

  ;; The window

  ;; Saves the first bytes of the plugin's memory at `$saved`.
  (func $extism.borrow (param $saved i32) (param $bytes i32)
    (loop $grow
      (if (i32.gt_u (i32.shr_u (i32.add (local.get $bytes) (i32.const 0xffff)) (i32.const 16))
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
    (global.set $input (i32.wrap_i64 (call $extism.alloc (call $input_len))))
    (global.set $input_bytes (call $input_len))
    (local.set $bytes (i32.wrap_i64 (global.get $input_bytes)))
    (call $extism.borrow (global.get $SAVED) (call $extism.at_most_a_window (local.get $bytes)))
    (loop $parts
      (local.set $part
        (call $extism.at_most_a_window (i32.sub (local.get $bytes) (local.get $done))))
      (drop (call $input_read (i32.const 0) (i64.extend_i32_u (local.get $done)) (local.get $part)))
      (memory.copy $own $plugin
        (i32.add (global.get $input) (local.get $done)) (i32.const 0) (local.get $part))
      (local.set $done (i32.add (local.get $done) (local.get $part)))
      (br_if $parts (i32.lt_u (local.get $done) (local.get $bytes))))
    (call $extism.restore (global.get $SAVED) (call $extism.at_most_a_window (local.get $bytes))))

  ;; Appends bytes of the driver's memory to the log, or else to the output.
  (func $extism.write (param $is_log i32) (param $from i32) (param $bytes i32)
    (local $window i32) (local $part i32)
    (local.set $window (call $extism.at_most_a_window (local.get $bytes)))
    (call $extism.borrow (global.get $SAVED) (local.get $window))
    (loop $parts
      (local.set $part (call $extism.at_most_a_window (local.get $bytes)))
      (memory.copy $plugin $own (i32.const 0) (local.get $from) (local.get $part))
      (if (local.get $is_log)
        (then (call $log (i32.const 0) (local.get $part)))
        (else (call $output_write (i32.const 0) (local.get $part))))
      (local.set $from (i32.add (local.get $from) (local.get $part)))
      (br_if $parts (local.tee $bytes (i32.sub (local.get $bytes) (local.get $part)))))
    (call $extism.restore (global.get $SAVED) (local.get $window)))

  ;; The log

  (func $extism.log_line (param $text i64)
    (call $extism.write (i32.const 1) (i32.wrap_i64 (local.get $text))
      (i32.wrap_i64 (call $extism.length (local.get $text))))
    (call $extism.write (i32.const 1) (i32.const 545) (i32.const 1)))

  (func $extism.log (param $prefix i32) (param $prefix_bytes i32) (param $text i64)
    (call $extism.write (i32.const 1) (local.get $prefix) (local.get $prefix_bytes))
    (call $extism.log_line (local.get $text))
    (call $extism.free (local.get $text))
    (global.set $is_error_last (i32.const 0)))

  (func $extism.log_trace (export "extism:host/env#log_trace") (param $text i64)
    (call $extism.log (i32.const 512) (i32.const 7) (local.get $text)))

  (func $extism.log_debug (export "extism:host/env#log_debug") (param $text i64)
    (call $extism.log (i32.const 519) (i32.const 7) (local.get $text)))

  (func $extism.log_info (export "extism:host/env#log_info") (param $text i64)
    (call $extism.log (i32.const 526) (i32.const 6) (local.get $text)))

  (func $extism.log_warn (export "extism:host/env#log_warn") (param $text i64)
    (call $extism.log (i32.const 532) (i32.const 6) (local.get $text)))

  (func $extism.log_error (export "extism:host/env#log_error") (param $text i64)
    (call $extism.log (i32.const 538) (i32.const 7) (local.get $text)))

  ;; The level 0 is `trace`.
  (func $extism.get_log_level (export "extism:host/env#get_log_level") (result i32)
    (i32.const 0))

  ;; Logs the text at once, because the plugin may trap or exit next.
  (func $extism.error_set (export "extism:host/env#error_set") (param $text i64)
    (global.set $error (local.get $text))
    (if (i64.eqz (local.get $text)) (then (return)))
    (call $extism.log_line (local.get $text))
    (global.set $is_error_last (i32.const 1)))

  (func $extism.error_get (export "extism:host/env#error_get") (result i64)
    (global.get $error))

  ;; Settings and variables. As in Extism, each function frees the blocks that it gets.

  (func $extism.are_equal (param $one i32) (param $other i32) (param $bytes i32) (result i32)
    (loop $next
      (if (i32.eqz (local.get $bytes)) (then (return (i32.const 1))))
      (local.set $bytes (i32.sub (local.get $bytes) (i32.const 1)))
      (br_if $next (i32.eq (i32.load8_u $own (i32.add (local.get $one) (local.get $bytes)))
        (i32.load8_u $own (i32.add (local.get $other) (local.get $bytes))))))
    (i32.const 0))

  ;; Reads the environment, as texts `NAME=VALUE` that each end with a zero byte.
  (func $extism.read_environment
    (local $pointers i32) (local $bytes i32) (local $window i32) (local $saved i32)
    (call $extism.borrow (global.get $SAVED) (i32.const 8))
    (drop (call $sizes (i32.const 0) (i32.const 4)))
    (local.set $pointers (i32.shl (i32.load $plugin (i32.const 0)) (i32.const 2)))
    (local.set $bytes (i32.load $plugin (i32.const 4)))
    (call $extism.restore (global.get $SAVED) (i32.const 8))

    (global.set $environment (call $extism.allocate (local.get $bytes)))
    (local.set $window (i32.add (local.get $pointers) (local.get $bytes)))
    (local.set $saved (call $extism.allocate (local.get $window)))
    (call $extism.borrow (local.get $saved) (local.get $window))
    (drop (call $environ_get (i32.const 0) (local.get $pointers)))
    (memory.copy $own $plugin (global.get $environment) (local.get $pointers) (local.get $bytes))
    (call $extism.restore (local.get $saved) (local.get $window))
    (call $extism.release (local.get $saved)))

  (func $extism.config_get (export "extism:host/env#config_get") (param $key i64) (result i64)
    (local $key_bytes i32) (local $text i32) (local $end i32) (local $last i32) (local $sign i32)
    (local $value i64)
    (if (i32.eqz (global.get $environment)) (then (call $extism.read_environment)))
    (local.set $key_bytes (i32.wrap_i64 (call $extism.length (local.get $key))))
    (local.set $text (global.get $environment))
    (local.set $last (i32.add (local.get $text)
      (i32.load $own offset=4 (call $extism.header (local.get $text)))))
    (block $done
      (loop $texts
        (br_if $done (i32.ge_u (local.get $text) (local.get $last)))
        (local.set $end (local.get $text))
        (loop $bytes
          (if (i32.load8_u $own (local.get $end))
            (then (local.set $end (i32.add (local.get $end) (i32.const 1))) (br $bytes))))
        (block $other
          (br_if $other
            (i32.ge_u (local.get $key_bytes) (i32.sub (local.get $end) (local.get $text))))
          (local.set $sign (i32.add (local.get $text) (local.get $key_bytes)))
          (br_if $other (i32.ne (i32.load8_u $own (local.get $sign)) (i32.const 61)))
          (br_if $other (i32.eqz (call $extism.are_equal
            (local.get $text) (i32.wrap_i64 (local.get $key)) (local.get $key_bytes))))
          (local.set $text (i32.add (local.get $sign) (i32.const 1)))
          (local.set $value
            (call $extism.copy (local.get $text) (i32.sub (local.get $end) (local.get $text))))
          (br $done))
        (local.set $text (i32.add (local.get $end) (i32.const 1)))
        (br $texts)))
    (call $extism.free (local.get $key))
    (local.get $value))

  ;; A variable is a block with the length of its key, its key and its value. Returns the address
  ;; of the link to that block, or else of the link that ends the list.
  (func $extism.find_variable (param $key i64) (result i32)
    (local $link i32) (local $variable i32) (local $key_bytes i32)
    (local.set $link (global.get $FIRST_VARIABLE))
    (local.set $key_bytes (i32.wrap_i64 (call $extism.length (local.get $key))))
    (block $done
      (loop $next
        (br_if $done (i32.eqz (local.tee $variable (i32.load $own (local.get $link)))))
        (if (i32.eq (i32.load $own (local.get $variable)) (local.get $key_bytes))
          (then
            (br_if $done (call $extism.are_equal (i32.add (local.get $variable) (i32.const 4))
              (i32.wrap_i64 (local.get $key)) (local.get $key_bytes)))))
        (local.set $link (i32.sub (local.get $variable) (i32.const 4)))
        (br $next)))
    (local.get $link))

  (func $extism.var_get (export "extism:host/env#var_get") (param $key i64) (result i64)
    (local $variable i32) (local $before i32) (local $value i64)
    (if (local.tee $variable (i32.load $own (call $extism.find_variable (local.get $key))))
      (then
        (local.set $before (i32.add (i32.load $own (local.get $variable)) (i32.const 4)))
        (local.set $value (call $extism.copy (i32.add (local.get $variable) (local.get $before))
          (i32.sub (i32.load $own offset=4 (call $extism.header (local.get $variable)))
            (local.get $before))))))
    (call $extism.free (local.get $key))
    (local.get $value))

  ;; The value 0 removes a variable.
  (func $extism.var_set (export "extism:host/env#var_set") (param $key i64) (param $value i64)
    (local $link i32) (local $variable i32) (local $key_bytes i32) (local $value_bytes i32)
    (local.set $link (call $extism.find_variable (local.get $key)))
    (if (local.tee $variable (i32.load $own (local.get $link)))
      (then
        (i32.store $own (local.get $link)
          (i32.load $own offset=12 (call $extism.header (local.get $variable))))
        (call $extism.release (local.get $variable))))
    (local.set $key_bytes (i32.wrap_i64 (call $extism.length (local.get $key))))
    (if (local.tee $value_bytes (i32.wrap_i64 (call $extism.length (local.get $value))))
      (then
        (local.set $variable (call $extism.allocate
          (i32.add (i32.add (local.get $key_bytes) (local.get $value_bytes)) (i32.const 4))))
        (i32.store $own offset=12 (call $extism.header (local.get $variable))
          (i32.load $own (local.get $link)))
        (i32.store $own (local.get $link) (local.get $variable))
        (i32.store $own (local.get $variable) (local.get $key_bytes))
        (local.set $variable (i32.add (local.get $variable) (i32.const 4)))
        (memory.copy $own $own
          (local.get $variable) (i32.wrap_i64 (local.get $key)) (local.get $key_bytes))
        (memory.copy $own $own (i32.add (local.get $variable) (local.get $key_bytes))
          (i32.wrap_i64 (local.get $value)) (local.get $value_bytes))))
    (call $extism.free (local.get $value))
    (call $extism.free (local.get $key)))

  ;; The run

  ;; Starts the runtime of a plugin in Haskell.
  (func $extism.initialize (export "_initialize")
    (call $hs_init (i32.const 0) (i32.const 0)))

  ;; As in Extism, an error fails a function that has returned 0.
  (func $extism.run (export "run") (result i32)
    (local $code i32)
    (call $extism.read_input)
    (local.set $code (call $invoke))
    (if (i64.ne (global.get $error) (i64.const 0))
      (then
        (if (i32.eqz (global.get $is_error_last))
          (then (call $extism.log_line (global.get $error))))
        (return (select (local.get $code) (i32.const 1) (local.get $code)))))
    (if (i64.gt_u (i64.or (global.get $output) (global.get $output_bytes)) (i64.const 0xffff_ffff))
      (then unreachable))
    (if (i32.eqz (local.get $code))
      (then
        (call $extism.write (i32.const 0)
          (i32.wrap_i64 (global.get $output)) (i32.wrap_i64 (global.get $output_bytes)))))
    (local.get $code)))
