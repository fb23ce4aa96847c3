;; A plugin keeps its input, its output and its texts in *blocks* of the memory `$blocks`. They
;; have the same addresses as in Extism 1.41, because plugins use blocks that they have freed. The
;; header of a block has 12 bytes: the state in its first byte, the capacity and the length.

(global $FIRST_HEADER i32 (i32.const 65))
(global $USED i32 (i32.const 1))
(global $FREE i32 (i32.const 2))

;; The end of the last block, and the size of `$blocks`.
(global $top (mut i32) (i32.const 65))
(global $end (mut i64) (i64.const 65536))
;; No free block precedes this header.
(global $first_free (mut i32) (i32.const 65))
(global $input (mut i32) (i32.const 0))
(global $input_bytes (mut i64) (i64.const 0))
(global $output (mut i64) (i64.const 0))
(global $output_bytes (mut i64) (i64.const 0))
(global $error (mut i64) (i64.const 0))

(func $extism.pages (param $bytes i64) (result i32)
  (i32.wrap_i64 (i64.shr_u (i64.add (local.get $bytes) (i64.const 0xffff)) (i64.const 16))))

(func $extism.next_header (param $header i32) (result i32)
  (i32.add (i32.add (local.get $header) (i32.const 12))
    (i32.load $blocks offset=4 (local.get $header))))

;; Returns the header of the first free block that is large enough, or 0. Of a block with 128
;; spare bytes, it splits off the end.
(func $extism.reuse (param $bytes i32) (result i32)
  (local $header i32) (local $next i32) (local $spare i32)
  (local.set $next (global.get $first_free))
  (loop $search
    (if (i32.ge_u (local.tee $header (local.get $next)) (global.get $top))
      (then (return (i32.const 0))))
    (local.set $next (call $extism.next_header (local.get $header)))
    (if (i32.ne (i32.load8_u $blocks (local.get $header)) (global.get $FREE))
      (then
        (if (i32.eq (local.get $header) (global.get $first_free))
          (then (global.set $first_free (local.get $next))))
        (br $search)))
    (br_if $search (i32.lt_u (i32.load $blocks offset=4 (local.get $header)) (local.get $bytes))))
  (local.set $spare (i32.sub (i32.load $blocks offset=4 (local.get $header)) (local.get $bytes)))
  (if (i32.lt_u (local.get $spare) (i32.const 128)) (then (return (local.get $header))))
  (i32.store $blocks offset=4 (local.get $header) (i32.sub (local.get $spare) (i32.const 12)))
  (i32.store $blocks offset=8 (local.get $header) (i32.const 0))
  (local.set $header (call $extism.next_header (local.get $header)))
  (i32.store $blocks offset=4 (local.get $header) (local.get $bytes))
  (local.get $header))

;; Reuses a block only if the memory is full. Traps if the memory cannot grow.
(func $extism.alloc (export "extism:host/env#alloc") (param $bytes i64) (result i64)
  (local $header i32) (local $needed i64)
  (if (i64.ge_u (i64.sub (local.get $bytes) (i64.const 1)) (i64.const 0xffff_ffff))
    (then (return (i64.const 0))))
  ;; The last 63 bytes of the memory stay unused.
  (local.set $needed
    (i64.add (i64.add (i64.extend_i32_u (global.get $top)) (local.get $bytes)) (i64.const 75)))
  (block $found
    (if (i64.ge_u (local.get $needed) (global.get $end))
      (then
        (if (i64.le_u (i64.add (local.get $bytes) (i64.const 77))
              (i64.extend_i32_u (global.get $top)))
          (then
            (br_if $found
              (local.tee $header (call $extism.reuse (i32.wrap_i64 (local.get $bytes)))))))
        (if (i32.lt_s
              (memory.grow $blocks
                (call $extism.pages (i64.sub (local.get $needed) (global.get $end))))
              (i32.const 0))
          (then unreachable))
        (global.set $end (i64.shl (i64.extend_i32_u (memory.size $blocks)) (i64.const 16)))))
    (local.set $header (global.get $top))
    (i64.store32 $blocks offset=4 (local.get $header) (local.get $bytes))
    (global.set $top (call $extism.next_header (local.get $header))))
  (i32.store8 $blocks (local.get $header) (global.get $USED))
  (i64.store32 $blocks offset=8 (local.get $header) (local.get $bytes))
  (i64.extend_i32_u (i32.add (local.get $header) (i32.const 12))))

;; Returns 0 for a number that is no used block. Instead of walking through all blocks, this
;; checks that the header is plausible and leads to another.
(func $extism.length (export "extism:host/env#length") (export "extism:host/env#length_unsafe")
  (param $block i64) (result i64)
  (local $header i32) (local $capacity i32) (local $length i32) (local $next i32)
  (block $none
    (br_if $none (i64.lt_u (local.get $block) (i64.const 77)))
    (br_if $none (i64.ge_u (local.get $block) (i64.extend_i32_u (global.get $top))))
    (local.set $header (i32.sub (i32.wrap_i64 (local.get $block)) (i32.const 12)))
    (br_if $none (i32.ne (i32.load8_u $blocks (local.get $header)) (global.get $USED)))
    (local.set $capacity (i32.load $blocks offset=4 (local.get $header)))
    (local.set $length (i32.load $blocks offset=8 (local.get $header)))
    (br_if $none (i32.ge_u (i32.sub (local.get $capacity) (local.get $length)) (i32.const 128)))
    (br_if $none (i32.gt_u (local.get $capacity)
      (i32.sub (global.get $top) (i32.wrap_i64 (local.get $block)))))
    (local.set $next (call $extism.next_header (local.get $header)))
    (br_if $none (i32.and (i32.ne (local.get $next) (global.get $top))
      (i32.gt_u (i32.sub (i32.load8_u $blocks (local.get $next)) (global.get $USED))
        (i32.const 1))))
    (return (i64.extend_i32_u (local.get $length))))
  (i64.const 0))

(func $extism.free (export "extism:host/env#free") (param $block i64)
  (local $header i32)
  (if (i64.eqz (call $extism.length (local.get $block))) (then (return)))
  (if (i32.eq (i32.wrap_i64 (local.get $block)) (global.get $input))
    (then (global.set $input_bytes (i64.const 0))))
  (local.set $header (i32.sub (i32.wrap_i64 (local.get $block)) (i32.const 12)))
  (i32.store8 $blocks (local.get $header) (global.get $FREE))
  (if (i32.lt_u (local.get $header) (global.get $first_free))
    (then (global.set $first_free (local.get $header)))))

(func $extism.reset (export "extism:host/env#reset")
  (memory.fill $blocks (i32.const 0) (i32.const 0) (global.get $top))
  (global.set $top (global.get $FIRST_HEADER))
  (global.set $first_free (global.get $FIRST_HEADER))
  (global.set $input (i32.const 0))
  (global.set $input_bytes (i64.const 0))
  (global.set $output (i64.const 0))
  (global.set $output_bytes (i64.const 0))
  (global.set $error (i64.const 0)))

(func $extism.memory_bytes (export "extism:host/env#memory_bytes") (result i64)
  (i64.sub (global.get $end) (i64.const 64)))

;; Outside the memory, a load returns 0, and a store or a range has no effect.

(func $extism.is_outside (param $at i64) (result i32)
  (i32.or (i64.lt_u (local.get $at) (i64.const 65)) (i64.gt_u (local.get $at) (global.get $end))))

(func $extism.is_no_range (param $at i64) (param $bytes i64) (result i32)
  (i32.or (call $extism.is_outside (local.get $at))
    (call $extism.is_outside
      (i64.add (local.get $at) (i64.sub (local.get $bytes) (i64.const 1))))))

(func $extism.load_u8 (export "extism:host/env#load_u8") (param $at i64) (result i32)
  (if (call $extism.is_outside (local.get $at)) (then (return (i32.const 0))))
  (i32.load8_u $blocks (i32.wrap_i64 (local.get $at))))

(func $extism.load_u64 (export "extism:host/env#load_u64") (param $at i64) (result i64)
  (if (call $extism.is_outside (i64.add (local.get $at) (i64.const 7)))
    (then (return (i64.const 0))))
  (i64.load $blocks (i32.wrap_i64 (local.get $at))))

(func $extism.store_u8 (export "extism:host/env#store_u8") (param $at i64) (param $value i32)
  (if (call $extism.is_outside (local.get $at)) (then (return)))
  (i32.store8 $blocks (i32.wrap_i64 (local.get $at)) (local.get $value)))

(func $extism.store_u64 (export "extism:host/env#store_u64") (param $at i64) (param $value i64)
  (if (call $extism.is_outside (i64.add (local.get $at) (i64.const 7))) (then (return)))
  (i64.store $blocks (i32.wrap_i64 (local.get $at)) (local.get $value)))

;; Input and output. A load that is not wholly within the input returns 0.

(func $extism.input_set (export "extism:host/env#input_set") (param $at i64) (param $bytes i64)
  (if (call $extism.is_no_range (local.get $at) (local.get $bytes)) (then (return)))
  (global.set $input (i32.wrap_i64 (local.get $at)))
  (global.set $input_bytes (local.get $bytes)))

(func $extism.input_length (export "extism:host/env#input_length") (result i64)
  (global.get $input_bytes))

(func $extism.input_offset (export "extism:host/env#input_offset") (result i64)
  (i64.extend_i32_u (global.get $input)))

(func $extism.input_load_u8 (export "extism:host/env#input_load_u8") (param $at i64) (result i32)
  (if (i64.ge_u (local.get $at) (global.get $input_bytes)) (then (return (i32.const 0))))
  (i32.load8_u $blocks (i32.add (global.get $input) (i32.wrap_i64 (local.get $at)))))

(func $extism.input_load_u64 (export "extism:host/env#input_load_u64")
  (param $at i64) (result i64)
  (if (i64.gt_u (i64.add (local.get $at) (i64.const 8)) (global.get $input_bytes))
    (then (return (i64.const 0))))
  (i64.load $blocks (i32.add (global.get $input) (i32.wrap_i64 (local.get $at)))))

(func $extism.output_set (export "extism:host/env#output_set") (param $at i64) (param $bytes i64)
  (if (call $extism.is_no_range (local.get $at) (local.get $bytes)) (then (return)))
  (global.set $output (local.get $at))
  (global.set $output_bytes (local.get $bytes)))

(func $extism.output_offset (export "extism:host/env#output_offset") (result i64)
  (global.get $output))

(func $extism.output_length (export "extism:host/env#output_length") (result i64)
  (global.get $output_bytes))
