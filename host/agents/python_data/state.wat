;; Keeps the interpreter's memory between the steps of a session. No Python frame exists while it is
;; restored or saved, so everything lasts: generators, views, open databases.
;;
;; A step's slice begins with layers, the oldest first, and its output has one more. A layer is
;;
;;     magic (i64), fingerprint of the base (i64), `memory.size` (i32), number of pages (i32),
;;
;; and then for each page its hash (i64), its number (i32) and its 4,096 bytes. The base is the memory
;; after `_initialize`. A page is saved if it differs from its last layer, the base, or zeros.
;;
;; The table has the hash of each of the 2^20 pages, and then a byte for each: the number of its last
;; layer, from 1, or 255 if this step has changed it. Neither the table nor the C stack, which is the
;; first 16 MiB, is saved. The far end of that stack has these variables; `node_runtime/mailbox.py`
;; names those that Python uses.
;;
;;     1024  the table              2048  offset of the head in the slice
;;     1032  the fingerprint        2052  descriptor for the new layer, or 0
;;     1040  a buffer's iovec       2056  most pages of the new layer
;;     1048  results of WASI        2060  pages that it needs
;;     1056  a header               2064  layers that stay below it, or -1 if it is not written
;;     1088  Python code            3072  a byte for each descriptor
;;     4096  for each layer, its pages (i32), and those that are still its own (i32)
(module
  (import "python" "__wasi_args_sizes_get" (func $args_sizes (param i32 i32) (result i32)))
  (import "python" "__wasi_fd_pread" (func $pread (param i32 i32 i32 i64 i32) (result i32)))
  (import "python" "__wasi_fd_write" (func $fd_write (param i32 i32 i32 i32) (result i32)))
  (import "python" "__wasi_proc_exit" (func $proc_exit (param i32)))
  (import "python" "__imported_wasi_snapshot_preview1_path_open"
    (func $path_open (param i32 i32 i32 i32 i32 i64 i64 i32 i32) (result i32)))
  (import "python" "aligned_alloc" (func $aligned_alloc (param i32 i32) (result i32)))
  (import "python" "run_private" (func $run_private (param i32)))
  (memory 0)

  ;; The end of `_initialize`.
  (func $hash_base (local $table i32) (local $at i32)
    (local.set $table (call $aligned_alloc (i32.const 4096) (i32.const 0x900000)))
    (memory.fill (local.get $table) (i32.const 0) (i32.const 0x900000))
    (i32.store (i32.const 1024) (local.get $table))
    (call $compare_pages (i32.const 0x1000) (call $end_page))
    (memory.fill (call $layer_byte (i32.const 0)) (i32.const 0) (call $end_page))
    (memory.fill (i32.const 4096) (i32.const 0) (i32.const 2048))
    (local.set $at (local.get $table))
    (loop $pages
      (i64.store (i32.const 1032) (call $mix (i64.load (i32.const 1032)) (call $hash (local.get $at))))
      (local.set $at (i32.add (local.get $at) (i32.const 4096)))
      (br_if $pages (i32.lt_u (local.get $at) (call $hash_address (call $end_page))))))

  ;; The beginning of `run`. A script has more arguments than a step.
  (func $run_if_step (local $layers i32)
    (drop (call $args_sizes (i32.const 1048) (i32.const 1052)))
    (if (i32.gt_u (i32.load (i32.const 1048)) (i32.const 2)) (then (return)))
    (local.set $layers (call $restore))
    (call $python (i64.const 0x292870657473_5f)) ;; _step()
    (i32.store (i32.const 2064) (i32.const -1))
    (if (i32.load (i32.const 2052)) (then
      (call $compare_heap)
      (call $save (call $kept_layers (local.get $layers)))))
    (call $python (i64.const 0x2928656e6f64_5f)) ;; _done()
    (call $proc_exit (i32.const 0)))

  (func $python (param $code i64)
    (i64.store (i32.const 1088) (local.get $code))
    (call $run_private (i32.const 1088)))

  ;; Records how a file is opened: 128, the rights to read (2) and to write (64), and 1 to append.
  (func $open_and_record (param i32 i32 i32 i32 i32) (param $rights i64) (param i64)
    (param $flags i32) (param $descriptor i32) (result i32) (local $error i32)
    (local.tee $error (call $path_open (local.get 0) (local.get 1) (local.get 2) (local.get 3)
      (local.get 4) (local.get $rights) (local.get 6) (local.get $flags) (local.get $descriptor)))
    (if (i32.eqz (local.get $error)) (then
      (i32.store8 offset=3072 (i32.load (local.get $descriptor))
        (i32.or (i32.const 128) (i32.or
          (i32.and (i32.wrap_i64 (local.get $rights)) (i32.const 66))
          (i32.and (local.get $flags) (i32.const 1))))))))

  ;; Reads the layers into memory, and returns their number. Exits with 75 if they do not fit.
  (func $restore (result i32) (local $layer i32) (local $left i32) (local $page i32)
    (loop $layers
      (call $read (i32.const 1056) (i32.const 24))
      (if (i64.ne (i64.load (i32.const 1056)) (i64.const 0x3172_6579_616c_8900)) (then
        (i32.store (i32.const 2048) (i32.sub (i32.load (i32.const 2048)) (i32.const 24)))
        (return (local.get $layer))))
      (if (i32.gt_u (i32.load (i32.const 1072)) (memory.size))
        (then (drop (memory.grow (i32.sub (i32.load (i32.const 1072)) (memory.size))))))
      (if (i32.or (i32.gt_u (i32.load (i32.const 1072)) (memory.size))
          (i64.ne (i64.load (i32.const 1064)) (i64.load (i32.const 1032))))
        (then (call $proc_exit (i32.const 75))))
      (local.set $layer (i32.add (local.get $layer) (i32.const 1)))
      (i32.store offset=4096 (i32.shl (local.get $layer) (i32.const 3))
        (local.tee $left (i32.load (i32.const 1076))))
      (loop $pages
        (br_if $layers (i32.eqz (local.get $left)))
        (call $read (i32.const 1056) (i32.const 12))
        (local.set $page (i32.load (i32.const 1064)))
        (i64.store (call $hash_address (local.get $page)) (i64.load (i32.const 1056)))
        (i32.store8 (call $layer_byte (local.get $page)) (local.get $layer))
        (call $read (i32.shl (local.get $page) (i32.const 12)) (i32.const 4096))
        (local.set $left (i32.sub (local.get $left) (i32.const 1)))
        (br $pages)))
    (unreachable))

  ;; Compares all pages but those inside the free chunks of dlmalloc. A chunk has its length at
  ;; offset 4, where bit 1 says that it is in use. A free one has links in its first 32 bytes.
  (func $compare_heap (local $chunk i32) (local $head i32) (local $next i32) (local $page i32)
    (local $first_free i32) (local $end_free i32)
    (local.set $page (i32.const 0x1000))
    (local.set $next (i32.const 28_063_192)) ;; the first chunk
    (loop $chunks
      (local.set $head (i32.load offset=4 (local.tee $chunk (local.get $next))))
      (local.set $next (i32.add (local.get $chunk) (i32.and (local.get $head) (i32.const -8))))
      (if (i32.eqz (i32.and (local.get $head) (i32.const 2))) (then
        (local.set $first_free
          (i32.add (i32.shr_u (i32.add (local.get $chunk) (i32.const 31)) (i32.const 12)) (i32.const 1)))
        (local.set $end_free (i32.shr_u (local.get $next) (i32.const 12)))
        (if (i32.lt_u (local.get $first_free) (local.get $end_free)) (then
          (call $compare_pages (local.get $page) (local.get $first_free))
          (memory.fill (call $layer_byte (local.get $first_free)) (i32.const 0)
            (i32.sub (local.get $end_free) (local.get $first_free)))
          (local.set $page (local.get $end_free))))))
      (br_if $chunks (i32.lt_u (local.get $chunk) (i32.load (i32.const 28_062_704))))) ;; the last
    (call $compare_pages (local.get $page) (call $end_page)))

  ;; Marks the changed pages, and counts the pages of each layer.
  (func $compare_pages (param $page i32) (param $end i32) (local $hash i64) (local $counter i32)
    (block $done (loop $pages
      (br_if $done (i32.ge_u (local.get $page) (local.get $end)))
      (if (i32.ge_u (i32.sub (i32.shl (local.get $page) (i32.const 12)) (i32.load (i32.const 1024)))
          (i32.const 0x900000))
        (then
          (local.set $hash (call $hash (i32.shl (local.get $page) (i32.const 12))))
          (if (i64.ne (local.get $hash) (i64.load (call $hash_address (local.get $page)))) (then
            (i64.store (call $hash_address (local.get $page)) (local.get $hash))
            (i32.store8 (call $layer_byte (local.get $page)) (i32.const 255))))
          (local.set $counter (i32.shl (i32.load8_u (call $layer_byte (local.get $page))) (i32.const 3)))
          (i32.store offset=4100 (local.get $counter)
            (i32.add (i32.load offset=4100 (local.get $counter)) (i32.const 1)))))
      (local.set $page (i32.add (local.get $page) (i32.const 1)))
      (br $pages))))

  ;; Returns how many layers stay. The new one replaces the most last layers that it has room for, and
  ;; of whose pages over half are outdated; also all from the 200th on.
  (func $kept_layers (param $layer i32) (result i32)
    (local $kept i32) (local $stored i32) (local $own i32) (local $changed i32)
    (local.set $kept (local.get $layer))
    (i32.store (i32.const 2060) (local.tee $changed (i32.load (i32.const 6140))))
    (block $done (loop $layers
      (br_if $done (i32.eqz (local.get $layer)))
      (local.set $stored (i32.add (local.get $stored)
        (i32.load offset=4096 (i32.shl (local.get $layer) (i32.const 3)))))
      (local.set $own (i32.add (local.get $own)
        (i32.load offset=4100 (i32.shl (local.get $layer) (i32.const 3)))))
      (br_if $done (i32.gt_u (i32.add (local.get $changed) (local.get $own)) (i32.load (i32.const 2056))))
      (local.set $layer (i32.sub (local.get $layer) (i32.const 1)))
      (if (i32.or (i32.gt_u (local.get $stored) (i32.shl (local.get $own) (i32.const 1)))
          (i32.ge_u (local.get $layer) (i32.const 199)))
        (then
          (local.set $kept (local.get $layer))
          (i32.store (i32.const 2060) (i32.add (local.get $changed) (local.get $own)))))
      (br $layers)))
    (local.get $kept))

  ;; Writes the pages that the first `$kept` layers do not have, if there is room.
  (func $save (param $kept i32) (local $page i32)
    (block $failed
      (br_if $failed (i32.gt_u (i32.load (i32.const 2060)) (i32.load (i32.const 2056))))
      (br_if $failed (i32.ge_u (local.get $kept) (i32.const 254)))
      (i64.store (i32.const 1056) (i64.const 0x3172_6579_616c_8900))
      (i64.store (i32.const 1064) (i64.load (i32.const 1032)))
      (i32.store (i32.const 1072) (memory.size))
      (i32.store (i32.const 1076) (i32.load (i32.const 2060)))
      (br_if $failed (call $write (i32.const 1056) (i32.const 24)))
      (loop $pages
        (if (i32.gt_u (i32.load8_u (call $layer_byte (local.get $page))) (local.get $kept)) (then
          (i64.store (i32.const 1056) (i64.load (call $hash_address (local.get $page))))
          (i32.store (i32.const 1064) (local.get $page))
          (br_if $failed (call $write (i32.const 1056) (i32.const 12)))
          (br_if $failed (call $write (i32.shl (local.get $page) (i32.const 12)) (i32.const 4096)))))
        (local.set $page (i32.add (local.get $page) (i32.const 1)))
        (br_if $pages (i32.lt_u (local.get $page) (call $end_page))))
      (i32.store (i32.const 2064) (local.get $kept))))

  ;; Reads the next bytes of the slice.
  (func $read (param $to i32) (param $bytes i32)
    (i32.store (i32.const 1040) (local.get $to))
    (i32.store (i32.const 1044) (local.get $bytes))
    (if (call $pread (i32.const 0) (i32.const 1040) (i32.const 1) (i64.load32_u (i32.const 2048))
        (i32.const 1048))
      (then (unreachable)))
    (i32.store (i32.const 2048) (i32.add (i32.load (i32.const 2048)) (local.get $bytes))))

  ;; Appends to the new layer, and returns whether that has failed.
  (func $write (param $from i32) (param $bytes i32) (result i32)
    (i32.store (i32.const 1040) (local.get $from))
    (i32.store (i32.const 1044) (local.get $bytes))
    (i32.or
      (call $fd_write (i32.load (i32.const 2052)) (i32.const 1040) (i32.const 1) (i32.const 1048))
      (i32.ne (i32.load (i32.const 1048)) (local.get $bytes))))

  (func $end_page (result i32) (i32.shl (memory.size) (i32.const 4)))

  (func $hash_address (param $page i32) (result i32)
    (i32.add (i32.load (i32.const 1024)) (i32.shl (local.get $page) (i32.const 3))))

  (func $layer_byte (param $page i32) (result i32)
    (i32.add (i32.load (i32.const 1024)) (i32.add (i32.const 0x800000) (local.get $page))))

  ;; A round of XXH64. Code that forges a collision can only damage its own variables.
  (func $mix (param $sum i64) (param $word i64) (result i64)
    (i64.mul (i64.const 0x9e3779b185ebca87) (i64.rotl
      (i64.add (local.get $sum) (i64.mul (local.get $word) (i64.const 0xc2b2ae3d27d4eb4f)))
      (i64.const 31))))

  ;; Hashes a page in four lanes, with `$mix` inlined. A page of zeros has the hash 0.
  (func $hash (param $at i32) (result i64) (local $a i64) (local $b i64) (local $c i64) (local $d i64)
    (loop $words
      (local.set $a (i64.mul (i64.rotl (i64.add (i64.mul (i64.load offset=0 (local.get $at))
        (i64.const 0xc2b2ae3d27d4eb4f)) (local.get $a)) (i64.const 31)) (i64.const 0x9e3779b185ebca87)))
      (local.set $b (i64.mul (i64.rotl (i64.add (i64.mul (i64.load offset=8 (local.get $at))
        (i64.const 0xc2b2ae3d27d4eb4f)) (local.get $b)) (i64.const 31)) (i64.const 0x9e3779b185ebca87)))
      (local.set $c (i64.mul (i64.rotl (i64.add (i64.mul (i64.load offset=16 (local.get $at))
        (i64.const 0xc2b2ae3d27d4eb4f)) (local.get $c)) (i64.const 31)) (i64.const 0x9e3779b185ebca87)))
      (local.set $d (i64.mul (i64.rotl (i64.add (i64.mul (i64.load offset=24 (local.get $at))
        (i64.const 0xc2b2ae3d27d4eb4f)) (local.get $d)) (i64.const 31)) (i64.const 0x9e3779b185ebca87)))
      (br_if $words (i32.and (local.tee $at (i32.add (local.get $at) (i32.const 32))) (i32.const 4095))))
    (call $mix (call $mix (call $mix (call $mix (i64.const 0) (local.get $a)) (local.get $b))
      (local.get $c)) (local.get $d))))
