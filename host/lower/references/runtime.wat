;; The heap of a lowered module: allocator, mark-and-sweep collector, and range checks. The lowering
;; links runtime.wasm, the binary form of this file, into the module. layout.rs has the layout of
;; objects and descriptors.
;;
;; Objects never move. Allocation bumps a cursor through a gap. Sweeping joins dead objects into
;; gaps, and keeps one list of gaps for each power of two.
(module
  ;; Calls $mark with each global of the module that holds a reference.
  (import "module" "mark_globals" (func $mark_globals))

  ;; The shadow stack: a copy of each reference that a waiting function holds.
  (memory $stack 1)
  (memory $heap 1)
  ;; The functions that have references. Element 0 is null, and element 1 has no parameters.
  (table $functions 2 funcref)

  (global $stack_top (export "stack_top") (mut i32) (i32.const 0))
  (global $stack_end (export "stack_end") (mut i32) (i32.const 65536))
  ;; Static objects lie below this address.
  (global $heap_start (mut i32) (i32.const 0))
  ;; The rest of the current gap.
  (global $cursor (mut i32) (i32.const 0))
  (global $limit (mut i32) (i32.const 0))
  ;; Bytes allocated since the last collection, and bytes after which the next one is worthwhile.
  (global $allocated (mut i32) (i32.const 0))
  (global $budget (mut i32) (i32.const 0x100000))
  ;; Constant expressions keep no roots, so nothing is collected until they are evaluated.
  (global $may_collect (export "may_collect") (mut i32) (i32.const 0))
  ;; Objects that are marked and not yet scanned, linked through their size fields.
  (global $grey (mut i32) (i32.const 0))

  (func $out_of_bounds (drop (i32.load $heap offset=0xffffffff (i32.const 0))))

  ;; Makes the memory from $start on the heap.
  (func (export "open") (param $start i32)
    (global.set $heap_start (local.get $start))
    (call $release (local.get $start) (call $heap_end)))

  (func $heap_end (result i32) (i32.shl (memory.size $heap) (i32.const 16)))

  ;; Doubles the shadow stack until it reaches $end.
  (func (export "grow_stack") (param $end i32)
    (loop $more
      (if (i32.eq (memory.grow $stack (memory.size $stack)) (i32.const -1)) (then unreachable))
      (global.set $stack_end (i32.shl (memory.size $stack) (i32.const 16)))
      (br_if $more (i32.gt_u (local.get $end) (global.get $stack_end)))))

  ;; Returns a new object whose fields are not initialised. $size is a multiple of 8.
  (func $allocate (export "allocate") (param $descriptor i32) (param $size i32) (result i32)
    (local $object i32)
    (if (i32.gt_u (local.get $size) (i32.sub (global.get $limit) (global.get $cursor)))
      (then (call $find_gap (local.get $size))))
    (global.set $cursor (i32.add (local.tee $object (global.get $cursor)) (local.get $size)))
    (i32.store $heap (local.get $object) (local.get $descriptor))
    (i32.store $heap offset=4 (local.get $object) (local.get $size))
    (local.get $object))

  ;; Makes a gap of at least $size bytes the current one. Traps if the job's memory has no room.
  (func $find_gap (param $size i32)
    (local $pages i32) (local $needed i32) (local $is_due i32)
    (global.set $allocated
      (i32.sub (global.get $allocated) (i32.sub (global.get $limit) (global.get $cursor))))
    (call $release (global.get $cursor) (global.get $limit))
    (br_if 0 (call $take_gap (local.get $size)))
    (if (local.tee $is_due (i32.ge_u (global.get $allocated) (global.get $budget)))
      (then (call $collect) (br_if 1 (call $take_gap (local.get $size)))))
    (local.set $needed (i32.add (i32.shr_u (local.get $size) (i32.const 16)) (i32.const 1)))
    (local.set $pages (i32.shr_u (global.get $budget) (i32.const 17)))
    (block $grown
      (loop $less
        (br_if $grown (call $grow (i32.add (local.get $needed) (local.get $pages))))
        (if (i32.eqz (local.get $is_due))
          (then
            (local.set $is_due (i32.const 1))
            (call $collect)
            (br_if 3 (call $take_gap (local.get $size)))))
        (if (i32.eqz (local.get $pages)) (then unreachable))
        (local.set $pages (i32.shr_u (local.get $pages) (i32.const 1)))
        (br $less)))
    (drop (call $take_gap (local.get $size))))

  ;; Adds a gap of so many pages. Returns whether the memory could grow.
  (func $grow (param $pages i32) (result i32)
    (local $start i32)
    (local.set $start (call $heap_end))
    (if (i32.eq (memory.grow $heap (local.get $pages)) (i32.const -1))
      (then (return (i32.const 0))))
    (call $release (local.get $start) (call $heap_end))
    (i32.const 1))

  ;; Returns the address of the list for gaps of $size bytes. The lists are at 128 to 255.
  (func $list_of (param $size i32) (result i32)
    (i32.sub (i32.const 252) (i32.shl (i32.clz (local.get $size)) (i32.const 2))))

  ;; Makes the first gap of the first list that fits the current one. Returns whether there is one.
  (func $take_gap (param $size i32) (result i32)
    (local $list i32) (local $gap i32) (local $room i32)
    (local.set $list (call $list_of (local.get $size)))
    (loop $next
      ;; The size of null is 0.
      (local.set $gap (i32.load $heap (local.get $list)))
      (local.set $room (i32.load $heap offset=4 (local.get $gap)))
      (if (i32.ge_u (local.get $room) (local.get $size))
        (then
          (i32.store $heap (local.get $list) (i32.load $heap offset=8 (local.get $gap)))
          (global.set $cursor (local.get $gap))
          (global.set $limit (i32.add (local.get $gap) (local.get $room)))
          (global.set $allocated (i32.add (global.get $allocated) (local.get $room)))
          (return (i32.const 1))))
      (br_if $next
        (i32.lt_u (local.tee $list (i32.add (local.get $list) (i32.const 4))) (i32.const 256))))
    (i32.const 0))

  ;; Turns a range into a gap: descriptor 0, size, and the next gap of its list if that fits.
  (func $release (param $start i32) (param $end i32)
    (local $size i32) (local $list i32)
    (br_if 0 (i32.eqz (local.tee $size (i32.sub (local.get $end) (local.get $start)))))
    (i32.store $heap (local.get $start) (i32.const 0))
    (i32.store $heap offset=4 (local.get $start) (local.get $size))
    (br_if 0 (i32.lt_u (local.get $size) (i32.const 16)))
    (i32.store $heap offset=8 (local.get $start)
      (i32.load $heap (local.tee $list (call $list_of (local.get $size)))))
    (i32.store $heap (local.get $list) (local.get $start)))

  (func $collect
    (local $at i32)
    (br_if 0 (i32.eqz (global.get $may_collect)))
    (call $mark_globals)
    (block $done
      (loop $root
        (br_if $done (i32.eq (local.get $at) (global.get $stack_top)))
        (call $mark (i32.load $stack (local.get $at)))
        (local.set $at (i32.add (local.get $at) (i32.const 4)))
        (br $root)))
    (block $done
      (loop $object
        (br_if $done (i32.eqz (local.tee $at (global.get $grey))))
        (global.set $grey (i32.load $heap offset=4 (local.get $at)))
        (call $scan (local.get $at))
        (br $object)))
    ;; A collection takes time for the roots and the live objects. As many bytes pay for the next.
    (local.set $at (i32.add (call $sweep) (global.get $stack_top)))
    (global.set $budget (select (local.get $at) (i32.const 0x100000)
      (i32.gt_u (local.get $at) (i32.const 0x100000))))
    (global.set $allocated (i32.const 0)))

  (func $mark (export "mark") (param $object i32)
    (local $header i32)
    (br_if 0 (i32.lt_u (local.get $object) (global.get $heap_start)))
    (br_if 0 (i32.and (local.get $object) (i32.const 1)))
    (br_if 0 (i32.and (local.tee $header (i32.load $heap (local.get $object))) (i32.const 1)))
    (i32.store $heap (local.get $object) (i32.or (local.get $header) (i32.const 1)))
    (i32.store $heap offset=4 (local.get $object) (global.get $grey))
    (global.set $grey (local.get $object)))

  ;; Marks the references in an object, and restores its size field.
  (func $scan (param $object i32)
    (local $descriptor i32) (local $size i32) (local $at i32) (local $end i32) (local $offset i32)
    (local.set $descriptor (i32.xor (i32.load $heap (local.get $object)) (i32.const 1)))
    (if (i32.eqz (local.tee $size (i32.load $heap (local.get $descriptor))))
      (then
        (local.set $end (i32.add (i32.const 12)
          (i32.shl (i32.load $heap offset=8 (local.get $object))
            (i32.load $heap offset=4 (local.get $descriptor)))))
        (local.set $size (i32.and (i32.add (local.get $end) (i32.const 7)) (i32.const -8)))))
    (i32.store $heap offset=4 (local.get $object) (local.get $size))
    (if (i32.load $heap offset=12 (local.get $descriptor))
      (then
        (local.set $at (i32.add (local.get $object) (i32.const 12)))
        (local.set $end (i32.add (local.get $object) (local.get $end)))
        (loop $element
          (br_if 2 (i32.eq (local.get $at) (local.get $end)))
          (call $mark (i32.load $heap (local.get $at)))
          (local.set $at (i32.add (local.get $at) (i32.const 4)))
          (br $element))))
    (local.set $at (i32.load $heap offset=8 (local.get $descriptor)))
    (loop $field
      (br_if 1 (i32.eqz (local.tee $offset (i32.load $heap (local.get $at)))))
      (call $mark (i32.load $heap (i32.add (local.get $object) (local.get $offset))))
      (local.set $at (i32.add (local.get $at) (i32.const 4)))
      (br $field)))

  ;; Clears all marks, and lists the ranges between marked objects. Returns the marked bytes.
  (func $sweep (result i32)
    (local $at i32) (local $end i32) (local $gap i32) (local $header i32) (local $size i32)
    (local $live i32)
    (memory.fill $heap (i32.const 128) (i32.const 0) (i32.const 128))
    (local.set $end (call $heap_end))
    (local.set $at (local.tee $gap (global.get $heap_start)))
    (block $done
      (loop $object
        (br_if $done (i32.eq (local.get $at) (local.get $end)))
        (local.set $size (i32.load $heap offset=4 (local.get $at)))
        (if (i32.and (local.tee $header (i32.load $heap (local.get $at))) (i32.const 1))
          (then
            (i32.store $heap (local.get $at) (i32.xor (local.get $header) (i32.const 1)))
            (call $release (local.get $gap) (local.get $at))
            (local.set $gap (i32.add (local.get $at) (local.get $size)))
            (local.set $live (i32.add (local.get $live) (local.get $size)))))
        (local.set $at (i32.add (local.get $at) (local.get $size)))
        (br $object)))
    (call $release (local.get $gap) (local.get $end))
    (local.get $live))

  ;; Returns a new array whose elements are not initialised.
  (func $array (export "array") (param $length i32) (param $descriptor i32) (result i32)
    (local $bytes i64) (local $array i32)
    (local.set $bytes (i64.shl (i64.extend_i32_u (local.get $length))
      (i64.load32_u $heap offset=4 (local.get $descriptor))))
    (if (i64.gt_u (local.get $bytes) (i64.const 0xffff0000)) (then unreachable))
    (i32.store $heap offset=8
      (local.tee $array (call $allocate (local.get $descriptor)
        (i32.and (i32.add (i32.wrap_i64 (local.get $bytes)) (i32.const 19)) (i32.const -8))))
      (local.get $length))
    (local.get $array))

  ;; Repeats the element at $to until it fills $bytes bytes.
  (func $repeat (export "repeat") (param $to i32) (param $bytes i32) (param $filled i32)
    (local $more i32)
    (loop $double
      (br_if 1 (i32.eqz (local.tee $more (i32.sub (local.get $bytes) (local.get $filled)))))
      (if (i32.gt_u (local.get $more) (local.get $filled))
        (then (local.set $more (local.get $filled))))
      (memory.copy $heap $heap
        (i32.add (local.get $to) (local.get $filled)) (local.get $to) (local.get $more))
      (local.set $filled (i32.add (local.get $filled) (local.get $more)))
      (br $double)))

  (func $lacks (param $array i32) (param $first i32) (param $count i32) (result i32)
    (i64.gt_u
      (i64.add (i64.extend_i32_u (local.get $first)) (i64.extend_i32_u (local.get $count)))
      (i64.load32_u $heap offset=8 (local.get $array))))

  ;; Returns the address of $count elements of 2^$shift bytes in an array.
  (func (export "array_range")
    (param $array i32) (param $first i32) (param $count i32) (param $shift i32) (result i32)
    (if (i32.or (i32.eqz (local.get $array))
        (call $lacks (local.get $array) (local.get $first) (local.get $count)))
      (then (call $out_of_bounds)))
    (i32.add (i32.add (local.get $array) (i32.const 12))
      (i32.shl (local.get $first) (local.get $shift))))

  ;; Returns the address of $count elements in a table or an element segment. Null is empty.
  (func $table_range (export "table_range")
    (param $table i32) (param $first i32) (param $count i32) (result i32)
    (if (call $lacks (local.get $table) (local.get $first) (local.get $count))
      (then (drop (table.get $functions (i32.const -1)))))
    (i32.add (i32.add (local.get $table) (i32.const 12))
      (i32.shl (local.get $first) (i32.const 2))))

  ;; Returns the offset behind $count elements of 2^$shift bytes, or -1 if it has more than 32 bits.
  (func (export "data_end") (param $offset i32) (param $count i32) (param $shift i32) (result i32)
    (local $end i64)
    (local.set $end (i64.add (i64.extend_i32_u (local.get $offset))
      (i64.shl (i64.extend_i32_u (local.get $count)) (i64.extend_i32_u (local.get $shift)))))
    (select (i32.wrap_i64 (local.get $end)) (i32.const -1)
      (i64.le_u (local.get $end) (i64.const 0xffffffff))))

  ;; Returns the slot in $functions of a table's element. Its descriptor must be one of the $span
  ;; bytes from $descriptor on. The slot of null is 0.
  (func (export "callee")
    (param $index i32) (param $table i32) (param $descriptor i32) (param $span i32) (result i32)
    (local $function i32)
    (if (local.tee $function
        (i32.load $heap (call $table_range (local.get $table) (local.get $index) (i32.const 1))))
      (then
        (if (i32.ge_u (i32.sub (i32.load $heap (local.get $function)) (local.get $descriptor))
            (local.get $span))
          (then (call_indirect $functions (param i32) (i32.const 0) (i32.const 1))))))
    (i32.load $heap offset=4 (local.get $function))))
