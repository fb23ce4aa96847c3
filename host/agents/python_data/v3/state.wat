;; Keeps the memory between steps in small layers. `../state.wat` finds the changed pages, and
;; describes the table and the header of a layer. Here the header is followed by an index, and then
;; by the pages as `delta.wat` encodes them. The index is sorted by page, and an entry is
;;
;;     hash (i64), number of the page (i32), form (i32).
;;
;; The former content of a page is not kept in memory, but rebuilt from the image and the slice.
;; These variables and buffers, in the unused part of the C stack, are new or changed:
;;
;;     1100  pages of the base                   0x100000  hashes of the base, at most 2^16
;;     1104  offset of the window, or -1         0x180000  an encoded page
;;     1108  descriptor of the image             0x1bf000  the last page of the previous window
;;     1112  bytes that a merge may add          0x1c0000  the window: 256 KiB of the slice
;;     2056  most bytes of the new layer         0x200000  each page's largest encoding (i16)
;;     2060  bytes that it needs                 0x400000  a stored index, at most 2^17 entries
;;     2068  descriptor of the slice             0x600000  the new index
;;     8192  offset and bytes of each index      0x800000  former contents of 1,024 pages
(module
  (import "python" "__wasi_args_sizes_get" (func $args_sizes (param i32 i32) (result i32)))
  (import "python" "__wasi_fd_pread" (func $pread (param i32 i32 i32 i64 i32) (result i32)))
  (import "python" "__wasi_fd_seek" (func $fd_seek (param i32 i64 i32 i32) (result i32)))
  (import "python" "__wasi_proc_exit" (func $proc_exit (param i32)))
  (import "python" "open_image" (func $open_image (result i32)))
  (import "python" "read_base_page" (func $read_base_page (param i32 i32 i32)))
  (import "python" "encode_page" (func $encode_page (param i32 i32 i32 i32) (result i32)))
  (import "python" "decode_page" (func $decode_page (param i32 i32 i32)))
  (import "python" "python" (func $python (param i64)))
  (import "python" "compare_heap" (func $compare_heap))
  (import "python" "write" (func $write (param i32 i32) (result i32)))
  (import "python" "end_page" (func $end_page (result i32)))
  (import "python" "hash" (func $hash (param i32) (result i64)))
  (import "python" "hash_address" (func $hash_address (param i32) (result i32)))
  (import "python" "layer_byte" (func $layer_byte (param i32) (result i32)))
  (memory 0)

  ;; The beginning of `run`. A script has more arguments than a step.
  (func $run_if_step (local $layers i32)
    (drop (call $args_sizes (i32.const 1048) (i32.const 1052)))
    (if (i32.gt_u (i32.load (i32.const 1048)) (i32.const 2)) (then (return)))
    (i32.store (i32.const 1100) (call $end_page))
    (memory.copy (i32.const 0x100000) (call $hash_address (i32.const 0)) (i32.const 0x80000))
    (local.set $layers (call $restore_layers))
    (call $python (i64.const 0x292870657473_5f)) ;; _step()
    (i32.store (i32.const 2064) (i32.const -1))
    (if (i32.load (i32.const 2052)) (then
      (call $compare_heap)
      (i32.store (i32.const 2064) (call $save_state (local.get $layers)))))
    (call $python (i64.const 0x2928656e6f64_5f)) ;; _done()
    (call $proc_exit (i32.const 0)))

  ;; Applies the layers to the memory, and returns their number. Exits with 75 if they do not fit.
  (func $restore_layers (result i32)
    (local $layer i32) (local $offset i32) (local $entry i32) (local $end i32) (local $page i32)
    (i32.store (i32.const 1104) (i32.const -1))
    (loop $layers
      (call $read_slice (i32.const 1056) (local.get $offset) (i32.const 24))
      (if (i64.ne (i64.load (i32.const 1056)) (i64.const 0x3272_6579_616c_8900)) (then
        (i32.store (i32.const 2048) (local.get $offset))
        (return (local.get $layer))))
      (if (i32.gt_u (i32.load (i32.const 1072)) (memory.size))
        (then (drop (memory.grow (i32.sub (i32.load (i32.const 1072)) (memory.size))))))
      (if (i32.or (i32.gt_u (i32.load (i32.const 1072)) (memory.size))
          (i64.ne (i64.load (i32.const 1064)) (i64.load (i32.const 1032))))
        (then (call $proc_exit (i32.const 75))))
      (local.set $layer (i32.add (local.get $layer) (i32.const 1)))
      (i32.store offset=8192 (i32.shl (local.get $layer) (i32.const 3))
        (i32.add (local.get $offset) (i32.const 24)))
      (i32.store offset=8196 (i32.shl (local.get $layer) (i32.const 3))
        (i32.shl (i32.load (i32.const 1076)) (i32.const 4)))
      (local.set $entry (i32.const 0x400000))
      (local.set $end (call $read_index (local.get $layer)))
      (local.set $offset (call $pages_offset (local.get $layer)))
      (loop $entries
        (br_if $layers (i32.eq (local.get $entry) (local.get $end)))
        (local.set $page (i32.load offset=8 (local.get $entry)))
        (i64.store (call $hash_address (local.get $page)) (i64.load (local.get $entry)))
        (i32.store8 (call $layer_byte (local.get $page)) (local.get $layer))
        (call $apply_entry (local.get $entry) (local.get $offset)
          (i32.shl (local.get $page) (i32.const 12)))
        (local.set $offset
          (i32.add (local.get $offset) (i32.load16_u offset=12 (local.get $entry))))
        (local.set $entry (i32.add (local.get $entry) (i32.const 16)))
        (br $entries)))
    (unreachable))

  ;; Writes the changes as one more layer, and overwrites it by a merged one if that pays. If a
  ;; merge has no room, a smaller one follows. Returns how many layers stay, or -1.
  (func $save_state (param $layers i32) (result i32) (local $kept i32)
    (i32.store (i32.const 1104) (i32.const -1))
    (i32.store (i32.const 1108) (call $open_image))
    (i32.store (i32.const 1112) (i32.const -1))
    (loop $attempts
      (if (call $write_layer (local.get $layers)) (then (return (i32.const -1))))
      (local.set $kept (call $plan_merge (local.get $layers)))
      (if (i32.lt_u (local.get $kept) (local.get $layers))
        (then (br_if $attempts (call $write_layer (local.get $kept))))))
    (select (local.get $kept) (i32.const -1) (i32.lt_u (local.get $kept) (i32.const 254))))

  ;; Returns how many layers stay below the one just written. It absorbs the most last layers whose
  ;; bytes exceed twice those that it gains, by a margin of 1 to 6 MiB; also all from the 200th on.
  ;; A layer counts 32 KiB more, for the host's work. The next plan may add only half as much.
  (func $plan_merge (param $layer i32) (result i32) (local $kept i32) (local $stored i32)
    (local $added i32) (local $added_max i32) (local $end i32) (local $margin i32)
    (local.set $kept (local.get $layer))
    (local.set $added_max (call $smaller (i32.load (i32.const 1112))
      (i32.sub (i32.load (i32.const 2056)) (i32.load (i32.const 2060)))))
    (memory.fill (i32.const 0x200000) (i32.const 0) (i32.shl (call $end_page) (i32.const 1)))
    (drop (call $estimate_growth (i32.const 0x600000)
      (i32.add (i32.const 0x600000) (i32.shl (i32.load (i32.const 1076)) (i32.const 4)))))
    (local.set $end (i32.load (i32.const 2048)))
    (block $done (loop $layers
      (br_if $done (i32.eqz (local.get $layer)))
      (local.set $added (i32.add (local.get $added)
        (call $estimate_growth (i32.const 0x400000) (call $read_index (local.get $layer)))))
      (br_if $done (i32.ge_u (local.get $added) (local.get $added_max)))
      (local.set $end (i32.add (local.get $end) (i32.const 0x8000)))
      (local.set $stored (i32.sub (local.get $end) (call $index_offset (local.get $layer))))
      (local.set $layer (i32.sub (local.get $layer) (i32.const 1)))
      (local.set $margin
        (call $smaller (i32.add (local.get $added) (i32.const 0x100000)) (i32.const 0x600000)))
      (if (i32.or (i32.ge_u (local.get $layer) (i32.const 199)) (i32.gt_u (local.get $stored)
          (i32.add (i32.shl (local.get $added) (i32.const 1)) (local.get $margin))))
        (then
          (local.set $kept (local.get $layer))
          (i32.store (i32.const 1112) (i32.shr_u (local.get $added) (i32.const 1)))))
      (br $layers)))
    (local.get $kept))

  ;; Returns the bytes that an index adds to a merge, if each page in use needs as many as its
  ;; largest encoding.
  (func $estimate_growth (param $entry i32) (param $end i32) (result i32)
    (local $page i32) (local $bytes i32) (local $more i32) (local $sum i32)
    (block $done (loop $entries
      (br_if $done (i32.eq (local.get $entry) (local.get $end)))
      (local.set $page (i32.load offset=8 (local.get $entry)))
      (local.set $bytes (i32.add (i32.load16_u offset=12 (local.get $entry)) (i32.const 16)))
      (local.set $entry (i32.add (local.get $entry) (i32.const 16)))
      (local.set $more (i32.sub (local.get $bytes)
        (i32.load16_u offset=0x200000 (i32.shl (local.get $page) (i32.const 1)))))
      (br_if $entries (i32.le_s (local.get $more) (i32.const 0)))
      (br_if $entries (i32.eqz (i32.load8_u (call $layer_byte (local.get $page)))))
      (i32.store16 offset=0x200000 (i32.shl (local.get $page) (i32.const 1)) (local.get $bytes))
      (local.set $sum (i32.add (local.get $sum) (local.get $more)))
      (br $entries)))
    (local.get $sum))

  ;; Writes the pages that the first `$kept` layers do not have. Returns whether that has failed.
  (func $write_layer (param $kept i32) (result i32) (local $pages i32) (local $index_bytes i32)
    (local $first i32) (local $next i32) (local $end i32) (local $failed i32)
    (local.set $pages (call $list_pages (local.get $kept)))
    (if (i32.gt_u (local.get $pages) (i32.const 0x20000)) (then
      (i32.store (i32.const 2060) (i32.shl (local.get $pages) (i32.const 12)))
      (return (i32.const 1))))
    (local.set $index_bytes (i32.shl (local.get $pages) (i32.const 4)))
    (i32.store (i32.const 2060) (i32.add (local.get $index_bytes) (i32.const 24)))
    (local.set $failed (call $seek_layer (i32.load (i32.const 2060))))
    (local.set $next (i32.const 0x600000))
    (local.set $end (i32.add (local.get $next) (local.get $index_bytes)))
    (block $done (loop $batches
      (br_if $done (i32.eq (local.tee $first (local.get $next)) (local.get $end)))
      (local.set $next
        (call $smaller (i32.add (local.get $first) (i32.const 0x4000)) (local.get $end)))
      (call $rebuild_base (local.get $first) (local.get $next))
      (call $rebuild_layers (local.get $first) (local.get $next) (local.get $kept))
      (local.set $failed
        (i32.or (local.get $failed) (call $write_pages (local.get $first) (local.get $next))))
      (br $batches)))
    (if (i32.or (local.get $failed) (call $lacks_room)) (then (return (i32.const 1))))
    (i64.store (i32.const 1056) (i64.const 0x3272_6579_616c_8900))
    (i64.store (i32.const 1064) (i64.load (i32.const 1032)))
    (i32.store (i32.const 1072) (memory.size))
    (i32.store (i32.const 1076) (local.get $pages))
    (i32.or
      (i32.or (call $seek_layer (i32.const 0)) (call $write (i32.const 1056) (i32.const 24)))
      (call $write (i32.const 0x600000) (local.get $index_bytes))))

  ;; Fills the new index but for the forms, as far as it has room. Returns the number of pages.
  (func $list_pages (param $kept i32) (result i32) (local $page i32) (local $pages i32)
    (loop $each_page
      (if (i32.gt_u (i32.load8_u (call $layer_byte (local.get $page))) (local.get $kept)) (then
        (if (i32.lt_u (local.get $pages) (i32.const 0x20000)) (then
          (i64.store offset=0x600000 (i32.shl (local.get $pages) (i32.const 4))
            (i64.load (call $hash_address (local.get $page))))
          (i32.store offset=0x600008 (i32.shl (local.get $pages) (i32.const 4)) (local.get $page))))
        (local.set $pages (i32.add (local.get $pages) (i32.const 1)))))
      (local.set $page (i32.add (local.get $page) (i32.const 1)))
      (br_if $each_page (i32.lt_u (local.get $page) (call $end_page))))
    (local.get $pages))

  ;; Sets the former contents of a batch of new entries to the base. In place of its form, each
  ;; entry says whether that is known: a root tree can lack the image, and a cell can change it.
  (func $rebuild_base (param $entry i32) (param $end i32) (local $page i32) (local $former i32)
    (loop $entries
      (local.set $page (i32.load offset=8 (local.get $entry)))
      (local.set $former (call $former_content (local.get $entry)))
      (i32.store offset=12 (local.get $entry)
        (if (result i32) (i32.ge_u (local.get $page) (i32.load (i32.const 1100)))
          (then
            (memory.fill (local.get $former) (i32.const 0) (i32.const 4096))
            (i32.const 1))
          (else
            (call $read_base_page (i32.load (i32.const 1108)) (local.get $page) (local.get $former))
            (i32.and (i32.lt_u (local.get $page) (i32.const 0x10000))
              (i64.eq (call $hash (local.get $former))
                (i64.load offset=0x100000 (i32.shl (local.get $page) (i32.const 3))))))))
      (local.set $entry (i32.add (local.get $entry) (i32.const 16)))
      (br_if $entries (i32.lt_u (local.get $entry) (local.get $end)))))

  ;; Applies the first `$kept` layers to these former contents, by a merge join of the indices.
  (func $rebuild_layers (param $first i32) (param $end i32) (param $kept i32) (local $layer i32)
    (local $new i32) (local $old i32) (local $old_end i32) (local $offset i32) (local $order i32)
    (loop $layers
      (if (i32.eq (local.get $layer) (local.get $kept)) (then (return)))
      (local.set $layer (i32.add (local.get $layer) (i32.const 1)))
      (local.set $new (local.get $first))
      (local.set $old (i32.const 0x400000))
      (local.set $old_end (call $read_index (local.get $layer)))
      (local.set $offset (call $pages_offset (local.get $layer)))
      (loop $entries
        (br_if $layers (i32.eq (local.get $new) (local.get $end)))
        (br_if $layers (i32.eq (local.get $old) (local.get $old_end)))
        (local.set $order
          (i32.sub (i32.load offset=8 (local.get $new)) (i32.load offset=8 (local.get $old))))
        (if (i32.lt_s (local.get $order) (i32.const 0)) (then
          (local.set $new (i32.add (local.get $new) (i32.const 16)))
          (br $entries)))
        (if (i32.eqz (local.get $order)) (then
          (call $apply_entry (local.get $old) (local.get $offset)
            (call $former_content (local.get $new)))
          ;; Only encoding 0 depends on the content before it.
          (if (i32.load16_u offset=14 (local.get $old))
            (then (i32.store offset=12 (local.get $new) (i32.const 1))))))
        (local.set $offset (i32.add (local.get $offset) (i32.load16_u offset=12 (local.get $old))))
        (local.set $old (i32.add (local.get $old) (i32.const 16)))
        (br $entries))))

  ;; Appends the pages of a batch, or only counts them beyond the room. Returns whether a write has
  ;; failed.
  (func $write_pages (param $entry i32) (param $end i32) (result i32)
    (local $bytes i32) (local $failed i32)
    (loop $entries
      (i32.store offset=12 (local.get $entry) (call $encode_page
        (i32.shl (i32.load offset=8 (local.get $entry)) (i32.const 12))
        (call $former_content (local.get $entry))
        (i32.load offset=12 (local.get $entry))
        (i32.const 0x180000)))
      (local.set $bytes (i32.load16_u offset=12 (local.get $entry)))
      (i32.store (i32.const 2060) (i32.add (i32.load (i32.const 2060)) (local.get $bytes)))
      (if (i32.eqz (call $lacks_room)) (then (local.set $failed
        (i32.or (local.get $failed) (call $write (i32.const 0x180000) (local.get $bytes))))))
      (local.set $entry (i32.add (local.get $entry) (i32.const 16)))
      (br_if $entries (i32.lt_u (local.get $entry) (local.get $end))))
    (local.get $failed))

  ;; Decodes the page of a stored entry, whose bytes are at `$offset` in the slice.
  (func $apply_entry (param $entry i32) (param $offset i32) (param $to i32)
    (call $move_window (local.get $offset))
    (call $move_window (i32.add (local.get $offset)
      (i32.sub (i32.load16_u offset=12 (local.get $entry)) (i32.const 1))))
    (call $decode_page (local.get $to)
      (i32.add (i32.const 0x1c0000) (i32.sub (local.get $offset) (i32.load (i32.const 1104))))
      (i32.load offset=12 (local.get $entry))))

  ;; Lets the window contain an offset. The host reads and charges a slice in such aligned groups.
  (func $move_window (param $offset i32)
    (local.set $offset (i32.and (local.get $offset) (i32.const -0x40000)))
    (br_if 0 (i32.eq (local.get $offset) (i32.load (i32.const 1104))))
    (i32.store (i32.const 1104) (local.get $offset))
    (memory.copy (i32.const 0x1bf000) (i32.const 0x1ff000) (i32.const 4096))
    (call $read_slice (i32.const 0x1c0000) (local.get $offset) (i32.const 0x40000)))

  ;; Reads the index of a stored layer, and returns the address of its end.
  (func $read_index (param $layer i32) (result i32)
    (call $read_slice (i32.const 0x400000) (call $index_offset (local.get $layer))
      (call $index_bytes (local.get $layer)))
    (i32.add (i32.const 0x400000) (call $index_bytes (local.get $layer))))

  (func $read_slice (param $to i32) (param $offset i32) (param $bytes i32)
    (i32.store (i32.const 1040) (local.get $to))
    (i32.store (i32.const 1044) (local.get $bytes))
    (if (call $pread (i32.load (i32.const 2068)) (i32.const 1040) (i32.const 1)
        (i64.extend_i32_u (local.get $offset)) (i32.const 1048))
      (then (unreachable))))

  (func $seek_layer (param $offset i32) (result i32)
    (call $fd_seek (i32.load (i32.const 2052)) (i64.extend_i32_u (local.get $offset)) (i32.const 0)
      (i32.const 1048)))

  (func $lacks_room (result i32)
    (i32.gt_u (i32.load (i32.const 2060)) (i32.load (i32.const 2056))))

  (func $index_offset (param $layer i32) (result i32)
    (i32.load offset=8192 (i32.shl (local.get $layer) (i32.const 3))))

  (func $index_bytes (param $layer i32) (result i32)
    (i32.load offset=8196 (i32.shl (local.get $layer) (i32.const 3))))

  (func $pages_offset (param $layer i32) (result i32)
    (i32.add (call $index_offset (local.get $layer)) (call $index_bytes (local.get $layer))))

  (func $former_content (param $entry i32) (result i32)
    (i32.add (i32.const 0x800000)
      (i32.shl (i32.and (local.get $entry) (i32.const 0x3fff)) (i32.const 8))))

  (func $smaller (param i32 i32) (result i32)
    (select (local.get 0) (local.get 1) (i32.lt_u (local.get 0) (local.get 1)))))
