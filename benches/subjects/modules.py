"""Time until the first result of a module that the node has never seen. Neither side has a cache."""

from collections.abc import Iterator

from measuring import WASMTIME, Bench, Row, compute, timed

FUNCTIONS = 6_000
STEPS = 8


def function(number: int) -> str:
    """Returns a loop of arithmetic, loads and stores, with constants of its own."""
    step = """
        (local.set $x (i32.add (i32.mul (local.get $x) (i32.const {0})) (i32.load (i32.const {1}))))
        (i32.store (i32.const {1}) (i32.xor (local.get $x) (local.get $i)))"""
    steps = "".join(step.format(2 * (number + at) + 1, 4 * at) for at in range(STEPS))
    return f"""
    (func $f{number} (param $x i32) (result i32) (local $i i32)
      (loop $again {steps}
        (br_if $again (i32.lt_u (local.tee $i (i32.add (local.get $i) (i32.const 1))) (i32.const 4))))
      (local.get $x))"""


def rows(bench: Bench) -> Iterator[Row]:
    numbers = range(bench.count(FUNCTIONS, quick=100))
    calls = " ".join(f"(call $f{number})" for number in numbers)
    run = f'(func (export "run") (result i32) (i32.const 1) {calls} (drop) (i32.const 0))'
    module = bench.directory() / "new.wat"
    module.write_text(f'(module (memory (export "memory") 1) {"".join(map(function, numbers))} {run})')
    ours, theirs = bench.medians(
        3,
        lambda: compute(bench.node(), "run", "--module", module, __file__).wall_ms / 1000,
        lambda: timed(WASMTIME, "run", "-Ccache=n", "--invoke=run", module).wall_ms / 1000,
    )
    case = f"{len(numbers):,} functions, as {module.stat().st_size / 1e6:.1f} MB of text"
    yield Row(case, "s", ours, theirs, "`wasmtime run`", ours_max=1.2)
