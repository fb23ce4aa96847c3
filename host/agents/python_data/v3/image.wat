;; Starts the interpreter from an image of its memory after the imports, `/usr/memory.image`.
;;
;; The file has the first 256 KiB of the memory, and then the pages above the C stack. Heap pages of
;; zeros are left out. The far end of that stack has these variables; the first two are 0 in a run
;; that has done the imports itself.
;;
;;     0x10000  `memory.size` of the image              0x40000  a buffer's iovec
;;     0x14000  offset (i32) in the file of each page   0x40008  results of WASI
;;              from 0x1000 to 0xbfff, or 0             0x40010  a path
(module
  (import "python" "__wasi_args_sizes_get" (func $args_sizes (param i32 i32) (result i32)))
  (import "python" "__wasi_environ_sizes_get" (func $environ_sizes (param i32 i32) (result i32)))
  (import "python" "__wasi_fd_pread" (func $pread (param i32 i32 i32 i64 i32) (result i32)))
  (import "python" "__wasi_fd_pwrite" (func $pwrite (param i32 i32 i32 i64 i32) (result i32)))
  (import "python" "__wasi_fd_close" (func $fd_close (param i32) (result i32)))
  (import "python" "__wasi_proc_exit" (func $proc_exit (param i32)))
  (import "python" "__imported_wasi_snapshot_preview1_path_open"
    (func $path_open (param i32 i32 i32 i32 i32 i64 i64 i32 i32) (result i32)))
  (memory 0)

  ;; The beginning of `_initialize`. Returns whether the image is loaded. It has no environment
  ;; variables, and packages read them when they are imported, so a job with any does not use it.
  (func $load_image (result i32) (local $file i32)
    (drop (call $environ_sizes (i32.const 0x40008) (i32.const 0x4000c)))
    (if (i32.load (i32.const 0x40008)) (then (return (i32.const 0))))
    (local.set $file (call $open_image_file (i32.const 0) (i64.const 2)))
    (if (i32.lt_s (local.get $file) (i32.const 0)) (then (return (i32.const 0))))
    (call $read_image (local.get $file) (i32.const 0) (i32.const 0x40000) (i32.const 0))
    ;; The node names the memory limit in the log.
    (if (i32.lt_s (memory.grow (i32.sub (i32.load (i32.const 0x10000)) (memory.size))) (i32.const 0))
      (then (unreachable)))
    (call $load_image_pages (local.get $file))
    (drop (call $fd_close (local.get $file)))
    (i32.const 1))

  ;; Reads each run of adjacent pages with one call.
  (func $load_image_pages (param $file i32) (local $first i32) (local $page i32)
    (local.set $first (local.tee $page (i32.const 0x1000)))
    (loop $pages
      (if (i32.eqz (call $image_offset (local.get $page))) (then
        (if (i32.lt_u (local.get $first) (local.get $page)) (then
          (call $read_image (local.get $file) (i32.shl (local.get $first) (i32.const 12))
            (i32.shl (i32.sub (local.get $page) (local.get $first)) (i32.const 12))
            (call $image_offset (local.get $first)))))
        (local.set $first (i32.add (local.get $page) (i32.const 1)))))
      (local.set $page (i32.add (local.get $page) (i32.const 1)))
      (br_if $pages (i32.le_u (local.get $page) (i32.shl (memory.size) (i32.const 4))))))

  ;; The beginning of `run`. A job without arguments writes the image, unless it has loaded one.
  (func $write_image_if_asked (local $file i32) (local $at i32) (local $offset i32)
    (drop (call $args_sizes (i32.const 0x40008) (i32.const 0x4000c)))
    (if (i32.or (i32.gt_u (i32.load (i32.const 0x40008)) (i32.const 1)) (i32.load (i32.const 0x10000)))
      (then (return)))
    (if (i32.gt_u (memory.size) (i32.const 0xc00)) (then (unreachable)))
    (local.set $file (call $open_image_file (i32.const 9) (i64.const 64))) ;; create and truncate
    (local.set $at (i32.const 0x100_0000))
    (local.set $offset (i32.const 0x40000))
    (loop $pages
      ;; Below the heap, a new instance has the module's data instead of zeros.
      (if (i32.or (i32.lt_u (local.get $at) (i32.const 28_063_192)) (call $page_has_data (local.get $at)))
        (then
          (call $write_image (local.get $file) (local.get $at) (i32.const 4096) (local.get $offset))
          (i32.store offset=0x10000 (i32.shr_u (local.get $at) (i32.const 10)) (local.get $offset))
          (local.set $offset (i32.add (local.get $offset) (i32.const 4096)))))
      (local.set $at (i32.add (local.get $at) (i32.const 4096)))
      (br_if $pages (i32.lt_u (local.get $at) (i32.shl (memory.size) (i32.const 16)))))
    (i32.store (i32.const 0x10000) (memory.size))
    (call $write_image (local.get $file) (i32.const 0) (i32.const 0x40000) (i32.const 0))
    (call $proc_exit (i32.const 0)))

  (func $page_has_data (param $at i32) (result i32)
    (loop $words
      (if (i64.ne (i64.load (local.get $at)) (i64.const 0)) (then (return (i32.const 1))))
      (br_if $words (i32.and (local.tee $at (i32.add (local.get $at) (i32.const 8))) (i32.const 4095))))
    (i32.const 0))

  ;; Returns a descriptor of the loaded image, or -1.
  (func $open_image (result i32)
    (if (result i32) (i32.load (i32.const 0x10000))
      (then (call $open_image_file (i32.const 0) (i64.const 2)))
      (else (i32.const -1))))

  ;; Copies a page of the loaded image, or zeros if it has no such page. The job's code can change
  ;; or remove the file, so the caller must check the result.
  (func $read_base_page (param $file i32) (param $page i32) (param $to i32) (local $offset i32)
    (if (local.tee $offset (call $image_offset (local.get $page)))
      (then (drop (call $pread (local.get $file) (call $image_iovec (local.get $to) (i32.const 4096))
        (i32.const 1) (i64.extend_i32_u (local.get $offset)) (i32.const 0x40008))))
      (else (memory.fill (local.get $to) (i32.const 0) (i32.const 4096)))))

  (func $image_offset (param $page i32) (result i32)
    (if (result i32) (i32.lt_u (local.get $page) (i32.const 0xc000))
      (then (i32.load offset=0x10000 (i32.shl (local.get $page) (i32.const 2))))
      (else (i32.const 0))))

  ;; Returns a descriptor, or -1.
  (func $open_image_file (param $flags i32) (param $rights i64) (result i32)
    (i64.store (i32.const 0x40010) (i64.const 0x6f6d656d_2f727375)) ;; usr/memo
    (i64.store (i32.const 0x40018) (i64.const 0x6567616d_692e7972)) ;; ry.image
    (if (result i32) (call $path_open (i32.const 3) (i32.const 0) (i32.const 0x40010) (i32.const 16)
        (local.get $flags) (local.get $rights) (i64.const 0) (i32.const 0) (i32.const 0x40008))
      (then (i32.const -1))
      (else (i32.load (i32.const 0x40008)))))

  (func $read_image (param $file i32) (param $to i32) (param $bytes i32) (param $offset i32)
    (call $check_image_transfer
      (call $pread (local.get $file) (call $image_iovec (local.get $to) (local.get $bytes))
        (i32.const 1) (i64.extend_i32_u (local.get $offset)) (i32.const 0x40008))))

  (func $write_image (param $file i32) (param $from i32) (param $bytes i32) (param $offset i32)
    (call $check_image_transfer
      (call $pwrite (local.get $file) (call $image_iovec (local.get $from) (local.get $bytes))
        (i32.const 1) (i64.extend_i32_u (local.get $offset)) (i32.const 0x40008))))

  (func $image_iovec (param $at i32) (param $bytes i32) (result i32)
    (i32.store (i32.const 0x40000) (local.get $at))
    (i32.store (i32.const 0x40004) (local.get $bytes))
    (i32.const 0x40000))

  (func $check_image_transfer (param $error i32)
    (if (i32.or (local.get $error) (i32.ne (i32.load (i32.const 0x40008)) (i32.load (i32.const 0x40004))))
      (then (unreachable)))))
