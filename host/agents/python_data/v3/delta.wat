;; The encodings of a page in a layer:
;;
;;     0  the delta to its former content, for objects whose reference counts change
;;     1  the delta of each word to the word before it, for the pixels of figures
;;     2  its 4,096 bytes, for tables, which each step must restore quickly
;;
;; A page has 32 rows of 32 words (i32). A delta is an XOR without its zeros: a bit mask of the rows,
;; and for each of those a bit mask of the words, and the words.
;;
;; A `$form` is the number of encoded bytes, plus the encoding times 2^16.
(module
  (memory 0)

  ;; Encodes a page, and returns the form. Overwrites `$former`, which need not be known.
  (func $encode_page (param $page i32) (param $former i32) (param $is_known i32) (param $to i32)
    (result i32) (local $bytes i32)
    (if (local.get $is_known) (then
      (local.set $bytes
        (call $make_delta (local.get $page) (local.get $former) (local.get $to) (i32.const 2048)))
      (if (local.get $bytes) (then (return (local.get $bytes))))))
    (i32.store (local.get $former) (i32.const 0))
    (memory.copy (i32.add (local.get $former) (i32.const 4)) (local.get $page) (i32.const 4092))
    (local.set $bytes
      (call $make_delta (local.get $page) (local.get $former) (local.get $to) (i32.const 1024)))
    (if (local.get $bytes) (then (return (i32.or (local.get $bytes) (i32.const 0x1_0000)))))
    (memory.copy (local.get $to) (local.get $page) (i32.const 4096))
    (i32.const 0x2_1000))

  ;; Turns the former content of an aligned page into the new one.
  (func $decode_page (param $page i32) (param $from i32) (param $form i32) (local $pair i64)
    (if (i32.lt_u (local.get $form) (i32.const 0x1_0000))
      (then (return (call $apply_delta (local.get $page) (local.get $from)))))
    (if (i32.ge_u (local.get $form) (i32.const 0x2_0000))
      (then (return (memory.copy (local.get $page) (local.get $from) (i32.const 4096)))))
    (memory.fill (local.get $page) (i32.const 0) (i32.const 4096))
    (call $apply_delta (local.get $page) (local.get $from))
    (loop $pairs
      (local.set $pair
        (i64.xor (i64.load (local.get $page)) (i64.shr_u (local.get $pair) (i64.const 32))))
      (local.set $pair (i64.xor (local.get $pair) (i64.shl (local.get $pair) (i64.const 32))))
      (i64.store (local.get $page) (local.get $pair))
      (local.set $page (i32.add (local.get $page) (i32.const 8)))
      (br_if $pairs (i32.and (local.get $page) (i32.const 4095)))))

  ;; Returns the bytes of the delta, or 0 if they are too many.
  (func $make_delta (param $new i32) (param $old i32) (param $to i32) (param $bytes_max i32)
    (result i32) (local $rows i32) (local $row_bit i32) (local $words i32) (local $word_bit i32)
    (local $word i32) (local $end i32) (local $last i32)
    (if (call $all_samples_differ (local.get $new) (local.get $old)) (then (return (i32.const 0))))
    (local.set $end (i32.add (local.get $to) (i32.const 4)))
    (local.set $row_bit (i32.const 1))
    (loop $each_row
      (local.set $last (local.get $end))
      (local.set $words (i32.const 0))
      (local.set $word_bit (i32.const 1))
      (loop $each_word
        (local.set $word (i32.xor (i32.load (local.get $new)) (i32.load (local.get $old))))
        (if (local.get $word) (then
          (local.set $last (i32.add (local.get $last) (i32.const 4)))
          (i32.store (local.get $last) (local.get $word))
          (local.set $words (i32.or (local.get $words) (local.get $word_bit)))))
        (local.set $new (i32.add (local.get $new) (i32.const 4)))
        (local.set $old (i32.add (local.get $old) (i32.const 4)))
        (br_if $each_word (local.tee $word_bit (i32.shl (local.get $word_bit) (i32.const 1)))))
      (if (local.get $words) (then
        (i32.store (local.get $end) (local.get $words))
        (local.set $rows (i32.or (local.get $rows) (local.get $row_bit)))
        (local.set $end (i32.add (local.get $last) (i32.const 4)))
        (if (i32.gt_u (i32.sub (local.get $end) (local.get $to)) (local.get $bytes_max))
          (then (return (i32.const 0))))))
      (br_if $each_row (local.tee $row_bit (i32.shl (local.get $row_bit) (i32.const 1)))))
    (i32.store (local.get $to) (local.get $rows))
    (i32.sub (local.get $end) (local.get $to)))

  ;; Compares every 31st word, which spares a table of floats the attempt at a delta.
  (func $all_samples_differ (param $new i32) (param $old i32) (result i32) (local $at i32)
    (loop $samples
      (if (i32.eq (i32.load (i32.add (local.get $new) (local.get $at)))
          (i32.load (i32.add (local.get $old) (local.get $at))))
        (then (return (i32.const 0))))
      (local.set $at (i32.add (local.get $at) (i32.const 124)))
      (br_if $samples (i32.lt_u (local.get $at) (i32.const 4096))))
    (i32.const 1))

  (func $apply_delta (param $page i32) (param $from i32)
    (local $rows i32) (local $words i32) (local $row i32) (local $at i32)
    (br_if 0 (i32.eqz (local.tee $rows (i32.load (local.get $from)))))
    (loop $each_row
      (local.set $row
        (i32.add (local.get $page) (i32.shl (i32.ctz (local.get $rows)) (i32.const 7))))
      (local.set $words (i32.load (local.tee $from (i32.add (local.get $from) (i32.const 4)))))
      (loop $each_word
        (local.set $at
          (i32.add (local.get $row) (i32.shl (i32.ctz (local.get $words)) (i32.const 2))))
        (local.set $from (i32.add (local.get $from) (i32.const 4)))
        (i32.store (local.get $at)
          (i32.xor (i32.load (local.get $at)) (i32.load (local.get $from))))
        (br_if $each_word (local.tee $words
          (i32.and (local.get $words) (i32.sub (local.get $words) (i32.const 1))))))
      (br_if $each_row (local.tee $rows
        (i32.and (local.get $rows) (i32.sub (local.get $rows) (i32.const 1))))))))
