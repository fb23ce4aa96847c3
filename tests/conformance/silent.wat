;; Succeeds without an output. `kinds.py` fills in the text, so that two modules differ.
(module
  (memory (export "memory") 1)
  (data (i32.const 0) "{text}")
  (func (export "run") (result i32) (i32.const 0)))
