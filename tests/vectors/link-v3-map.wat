;; An async function without a callback, which returns its map.
(component
  (core module $main
    (memory (export "memory") 1)
    (global $free (mut i32) (i32.const 8))
    (func (export "realloc") (param i32 i32 i32 i32) (result i32)
      (global.get $free)
      (global.set $free
        (i32.add (global.get $free)
          (i32.and (i32.add (local.get 3) (i32.const 7)) (i32.const -8)))))
    (func (export "echo") (param i32 i32) (result i32)
      (i32.store (i32.const 0) (local.get 0))
      (i32.store (i32.const 4) (local.get 1))
      (i32.const 0)))
  (core instance $main (instantiate $main))
  (type $map (map s16 (map string bool)))
  (func (export "echo") async (param "entries" $map) (result $map)
    (canon lift (core func $main "echo")
      (memory (core memory $main "memory")) (realloc (core func $main "realloc")))))
