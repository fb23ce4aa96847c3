;; Each setting and variable is a *record* in the memory `$own`: its kind, the lengths of its key
;; and its value, and then these two. As in Extism, each function frees the blocks that it gets.

(global $RECORDS i32 (i32.const 32832))
(global $SETTING i32 (i32.const 0))
(global $VARIABLE i32 (i32.const 1))
(global $records_end (mut i32) (i32.const 32832))
(global $has_settings (mut i32) (i32.const 0))

;; Returns the length of a block, where 0 is the empty one. Traps for any other number.
(func $extism.valid_length (param $block i64) (result i32)
  (local $bytes i32)
  (local.set $bytes (i32.wrap_i64 (call $extism.length (local.get $block))))
  (if (i32.ne (i32.eqz (local.get $bytes)) (i64.eqz (local.get $block))) (then unreachable))
  (local.get $bytes))

(func $extism.require_utf8 (param $at i32) (param $end i32)
  (local $code i32) (local $bytes i32) (local $last i32) (local $byte i32)
  (loop $characters
    (if (i32.ge_u (local.get $at) (local.get $end)) (then (return)))
    (local.set $code (i32.load8_u $blocks (local.get $at)))
    (local.set $bytes
      (i32.clz (i32.xor (i32.shl (local.get $code) (i32.const 24)) (i32.const -1))))
    (local.set $last (i32.add (local.get $at) (local.get $bytes)))
    (local.set $at (i32.add (local.get $at) (i32.const 1)))
    (br_if $characters (i32.eqz (local.get $bytes)))
    (block $invalid
      (br_if $invalid (i32.gt_u (i32.sub (local.get $bytes) (i32.const 2)) (i32.const 2)))
      (br_if $invalid (i32.gt_u (local.get $last) (local.get $end)))
      (local.set $code (i32.and (local.get $code) (i32.shr_u (i32.const 127) (local.get $bytes))))
      (loop $continuation
        (local.set $byte (i32.xor (i32.load8_u $blocks (local.get $at)) (i32.const 128)))
        (br_if $invalid (i32.ge_u (local.get $byte) (i32.const 64)))
        (local.set $code (i32.or (i32.shl (local.get $code) (i32.const 6)) (local.get $byte)))
        (local.set $at (i32.add (local.get $at) (i32.const 1)))
        (br_if $continuation (i32.lt_u (local.get $at) (local.get $last))))
      ;; ASCII, a surrogate, a code beyond Unicode, or one that fits into fewer bytes.
      (br_if $invalid (i32.lt_u (local.get $code) (i32.const 128)))
      (br_if $invalid (i32.eq (i32.shr_u (local.get $code) (i32.const 11)) (i32.const 27)))
      (br_if $invalid (i32.gt_u (local.get $code) (i32.const 0x10_ffff)))
      (br_if $characters (i32.shr_u (local.get $code)
        (i32.sub (i32.mul (local.get $bytes) (i32.const 5)) (i32.const 4)))))
    (unreachable)))

;; Makes room for so many bytes behind the records.
(func $extism.reserve (param $bytes i64)
  (local $pages i32)
  (local.set $pages (i32.sub
    (call $extism.pages (i64.add (i64.extend_i32_u (global.get $records_end)) (local.get $bytes)))
    (memory.size $own)))
  (if (i32.le_s (local.get $pages) (i32.const 0)) (then (return)))
  (if (i32.lt_s (memory.grow $own (local.get $pages)) (i32.const 0)) (then unreachable)))

(func $extism.value_of (param $record i32) (result i32)
  (i32.add (i32.add (local.get $record) (i32.const 12))
    (i32.load $own offset=4 (local.get $record))))

(func $extism.next_record (param $record i32) (result i32)
  (i32.add (call $extism.value_of (local.get $record))
    (i32.load $own offset=8 (local.get $record))))

;; Returns a new record, whose key and value the caller writes.
(func $extism.add_record (param $kind i32) (param $key_bytes i32) (param $value_bytes i32)
  (result i32)
  (local $record i32)
  (call $extism.reserve (i64.add (i64.extend_i32_u (local.get $key_bytes))
    (i64.add (i64.extend_i32_u (local.get $value_bytes)) (i64.const 12))))
  (i32.store $own (local.tee $record (global.get $records_end)) (local.get $kind))
  (i32.store $own offset=4 (local.get $record) (local.get $key_bytes))
  (i32.store $own offset=8 (local.get $record) (local.get $value_bytes))
  (global.set $records_end (call $extism.next_record (local.get $record)))
  (local.get $record))

;; Returns the record with the key in this block, or 0.
(func $extism.find_record (param $kind i32) (param $block i64) (result i32)
  (local $key i32) (local $bytes i32) (local $record i32) (local $next i32) (local $left i32)
  (local.set $key (i32.wrap_i64 (local.get $block)))
  (local.set $bytes (call $extism.valid_length (local.get $block)))
  (call $extism.require_utf8 (local.get $key) (i32.add (local.get $key) (local.get $bytes)))
  (local.set $next (global.get $RECORDS))
  (loop $records
    (if (i32.eq (local.tee $record (local.get $next)) (global.get $records_end))
      (then (return (i32.const 0))))
    (local.set $next (call $extism.next_record (local.get $record)))
    (br_if $records (i32.ne (i32.load $own (local.get $record)) (local.get $kind)))
    (br_if $records (i32.ne (i32.load $own offset=4 (local.get $record)) (local.get $bytes)))
    (local.set $left (local.get $bytes))
    (loop $compare
      (if (i32.eqz (local.get $left)) (then (return (local.get $record))))
      (local.set $left (i32.sub (local.get $left) (i32.const 1)))
      (br_if $compare
        (i32.eq (i32.load8_u $own offset=12 (i32.add (local.get $record) (local.get $left)))
          (i32.load8_u $blocks (i32.add (local.get $key) (local.get $left))))))
    (br $records))
  (unreachable))

;; Returns a new block with the value of a key, or 0.
(func $extism.get (param $kind i32) (param $key i64) (result i64)
  (local $record i32) (local $value i64)
  (local.set $record (call $extism.find_record (local.get $kind) (local.get $key)))
  (call $extism.free (local.get $key))
  (if (i32.eqz (local.get $record)) (then (return (i64.const 0))))
  (local.set $value (call $extism.alloc (i64.load32_u $own offset=8 (local.get $record))))
  (memory.copy $blocks $own (i32.wrap_i64 (local.get $value))
    (call $extism.value_of (local.get $record)) (i32.load $own offset=8 (local.get $record)))
  (local.get $value))

;; Returns the address of the next such byte or zero byte in the plugin's memory.
(func $extism.find_byte (param $at i32) (param $wanted i32) (result i32)
  (local $byte i32)
  (loop $next
    (local.set $byte (i32.load8_u $plugin (local.get $at)))
    (if (i32.or (i32.eqz (local.get $byte)) (i32.eq (local.get $byte) (local.get $wanted)))
      (then (return (local.get $at))))
    (local.set $at (i32.add (local.get $at) (i32.const 1)))
    (br $next))
  (unreachable))

;; Adds a record for each text `NAME=VALUE` of the environment.
(func $extism.read_settings
  (local $count i32) (local $text i32) (local $window i32) (local $saved i32) (local $sign i32)
  (local $end i32) (local $record i32)
  (global.set $has_settings (i32.const 1))
  (call $extism.borrow (global.get $SAVED) (i32.const 8))
  (drop (call $sizes (i32.const 0) (i32.const 4)))
  (local.set $count (i32.load $plugin (i32.const 0)))
  (local.set $text (i32.shl (local.get $count) (i32.const 2)))
  (local.set $window (i32.add (local.get $text) (i32.load $plugin (i32.const 4))))
  (call $extism.restore (global.get $SAVED) (i32.const 8))

  ;; This window can be larger than others, so its bytes wait behind the room for the new records.
  (local.set $saved (i32.mul (local.get $window) (i32.const 3)))
  (call $extism.reserve (i64.extend_i32_u (i32.add (local.get $saved) (local.get $window))))
  (local.set $saved (i32.add (global.get $records_end) (local.get $saved)))
  (call $extism.borrow (local.get $saved) (local.get $window))
  (drop (call $environ_get (i32.const 0) (local.get $text)))
  (block $done
    (loop $texts
      (br_if $done (i32.ge_u (local.get $text) (local.get $window)))
      (local.set $sign (call $extism.find_byte (local.get $text) (i32.const 61)))
      (local.set $end (call $extism.find_byte (local.get $sign) (i32.const 0)))
      (if (i32.lt_u (local.get $sign) (local.get $end))
        (then
          (local.set $record (call $extism.add_record (global.get $SETTING)
            (i32.sub (local.get $sign) (local.get $text))
            (i32.sub (local.get $end) (i32.add (local.get $sign) (i32.const 1)))))
          (memory.copy $own $plugin (i32.add (local.get $record) (i32.const 12))
            (local.get $text) (i32.load $own offset=4 (local.get $record)))
          (memory.copy $own $plugin (call $extism.value_of (local.get $record))
            (i32.add (local.get $sign) (i32.const 1))
            (i32.load $own offset=8 (local.get $record)))))
      (local.set $text (i32.add (local.get $end) (i32.const 1)))
      (br $texts)))
  (call $extism.restore (local.get $saved) (local.get $window)))

(func $extism.config_get (export "extism:host/env#config_get") (param $key i64) (result i64)
  (if (i32.eqz (global.get $has_settings)) (then (call $extism.read_settings)))
  (call $extism.get (global.get $SETTING) (local.get $key)))

(func $extism.var_get (export "extism:host/env#var_get") (param $key i64) (result i64)
  (call $extism.get (global.get $VARIABLE) (local.get $key)))

;; The value 0 removes a variable.
(func $extism.var_set (export "extism:host/env#var_set") (param $key i64) (param $value i64)
  (local $record i32) (local $next i32) (local $rest i32) (local $value_bytes i32)
  (if (local.tee $record (call $extism.find_record (global.get $VARIABLE) (local.get $key)))
    (then
      (local.set $next (call $extism.next_record (local.get $record)))
      (local.set $rest (i32.sub (global.get $records_end) (local.get $next)))
      (memory.copy $own $own (local.get $record) (local.get $next) (local.get $rest))
      (global.set $records_end (i32.add (local.get $record) (local.get $rest)))))
  (if (local.tee $value_bytes (call $extism.valid_length (local.get $value)))
    (then
      (local.set $record (call $extism.add_record (global.get $VARIABLE)
        (call $extism.valid_length (local.get $key)) (local.get $value_bytes)))
      (memory.copy $own $blocks (i32.add (local.get $record) (i32.const 12))
        (i32.wrap_i64 (local.get $key)) (i32.load $own offset=4 (local.get $record)))
      (memory.copy $own $blocks (call $extism.value_of (local.get $record))
        (i32.wrap_i64 (local.get $value)) (local.get $value_bytes))))
  (call $extism.free (local.get $value))
  (call $extism.free (local.get $key)))
