"""Uses wasmtime behind the filters of a verifier, or behind those of a worker.

    python3 engine.py FILTERS verifier|worker cranelift|pulley
"""

import ctypes
import os
import sys

from wasmtime import Config, Engine, Instance, Module, Store, Trap, wat2wasm

# Grows its memory, reads data, and ends by each signal that wasmtime handles.
GUEST = wat2wasm("""(module
  (memory (export "memory") 1)
  (data (i32.const 1000) "some data")
  (func (export "run") (result i32) (local $page i32)
    (drop (memory.grow (i32.const 100)))
    (loop $next
      (i32.store (i32.mul (local.get $page) (i32.const 4096)) (local.get $page))
      (local.set $page (i32.add (local.get $page) (i32.const 1)))
      (br_if $next (i32.lt_u (local.get $page) (i32.const 1500))))
    (i32.load8_u (i32.const 1001)))
  (func (export "divide") (result i32) (i32.div_u (i32.const 1) (i32.load (i32.const 5000))))
  (func (export "outside") (result i32) (i32.load (i32.const -8)))
  (func $deep (export "deep") (call $deep) (call $deep)))""")
TRAPS = ["integer divide by zero", "out of bounds memory access", "call stack exhausted"]


def run(engine: Engine, module: Module) -> None:
    store = Store(engine)
    exports = Instance(store, module, []).exports(store)
    assert exports["run"](store) == ord("o")
    for name, message in zip(["divide", "outside", "deep"], TRAPS, strict=True):
        try:
            exports[name](store)
            sys.exit(f"{name} did not trap")
        except Trap as trap:
            assert message in str(trap), trap


filters, purpose, code = ctypes.CDLL(sys.argv[1]), *sys.argv[2:]
config = Config()
# The program's build has no threads for it.
config.parallel_compilation = False
if code == "pulley":
    config.target = "pulley64"
if purpose == "verifier":
    # Like the program: a memory image would need a file.
    config.memory_init_cow = False
    assert filters.confine_verifier()
    engine = Engine(config)
    run(engine, Module(engine, GUEST))
else:
    engine = Engine(config)
    compiled = Module(engine, GUEST).serialize()
    filters.confine_loader()
    module = Module.deserialize(engine, compiled)
    run(engine, module)
    assert filters.confine_worker()
    run(engine, module)
print(f"{purpose}, {code}: as expected", flush=True)
# Python would look for files.
os._exit(0)
