;; A driver for a C library that exports `malloc`. This one is libwebp's decoder:
;;
;;   uint8_t* WebPDecodeRGBA(const uint8_t* data, size_t size, int* width, int* height);
;;
;;   node run webp.wasm --driver malloc.wat photo.webp --out decoded
;;
;; For your library, change the import of the function, and steps 2 and 3.
(module
  ;; The exports of the library. All addresses are in its memory.
  (import "library" "memory" (memory 0))
  (import "library" "malloc" (func $malloc (param i32) (result i32)))
  (import "library" "WebPDecodeRGBA" (func $decode (param i32 i32 i32 i32) (result i32)))

  ;; The functions of the node.
  (import "compute" "input_len" (func $input_len (result i64)))
  (import "compute" "input_read" (func $input_read (param i32 i64 i32) (result i32)))
  (import "compute" "output_write" (func $output_write (param i32 i32)))

  ;; Each run has a new memory, so the driver frees nothing.
  (func $allocate (param $bytes i32) (result i32)
    (local $block i32)
    (local.set $block (call $malloc (local.get $bytes)))
    (if (i32.eqz (local.get $block)) (then unreachable))
    (local.get $block))

  ;; The node calls this function. It returns 0, or the code of a failure.
  (func (export "run") (result i32)
    (local $bytes i32) (local $input i32) (local $width i32) (local $height i32) (local $pixels i32)

    ;; 1. Copy the slice into the library's memory.
    (local.set $bytes (i32.wrap_i64 (call $input_len)))
    (local.set $input (call $allocate (local.get $bytes)))
    (drop (call $input_read (local.get $input) (i64.const 0) (local.get $bytes)))

    ;; 2. Call the function. It stores two numbers, and returns 0 for a damaged image.
    (local.set $width (call $allocate (i32.const 4)))
    (local.set $height (call $allocate (i32.const 4)))
    (local.set $pixels
      (call $decode (local.get $input) (local.get $bytes) (local.get $width) (local.get $height)))
    (if (i32.eqz (local.get $pixels)) (then (return (i32.const 1))))

    ;; 3. Write the result: four bytes for each pixel.
    (call $output_write
      (local.get $pixels)
      (i32.mul (i32.const 4) (i32.mul (i32.load (local.get $width)) (i32.load (local.get $height)))))
    (i32.const 0)))
