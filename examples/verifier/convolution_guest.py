"""A guest for `check.py` that calls `conv_f32` with each activation."""

from math import inf, nan
from random import Random
from struct import pack

from convolution import CLAMP, HARD_SWISH, LAYOUT, SILU, Convolution

OFFSETS, WEIGHTS, INPUT, OUTPUT, END = 1_000, 2_001, 4_002, 6_003, 20_000
FIRST = Convolution(8, 9, 3, 21, 23, WEIGHTS, OFFSETS, INPUT, 400, OUTPUT, 70, CLAMP, -1.5, 6)
CALLS = [
    FIRST,
    FIRST._replace(channels=1, activation=HARD_SWISH, a=1 / 6, output=9_000),
    FIRST._replace(channels=7, activation=SILU, output=10_000),
    # Channels overlap, and a bound is NaN.
    FIRST._replace(output=13_000, output_stride=5, a=nan),
    # The outputs replace the inputs.
    FIRST._replace(height=1, width=3, output=INPUT, a=2, b=1),
]


def guest() -> str:
    """Returns a module that writes its memory after the calls."""
    random = Random(5)
    inputs = [random.gauss(0, 1) * 10 ** random.uniform(-2, 1.5) for _ in range(FIRST.input_len)]
    inputs[40:120:20] = [nan, inf, -1e30, 1e-42]
    data = {
        0: b"".join(pack(LAYOUT, *call) for call in CALLS),
        OFFSETS: pack("<9I", 0, 1, 2, 100, 101, 102, 320, 319, 250),
        WEIGHTS: pack("<80f", *(random.gauss(0, 1) for _ in range(80))),
        INPUT: pack(f"<{len(inputs)}f", *inputs),
    }
    escaped = {at: "".join(f"\\{byte:02x}" for byte in part) for at, part in data.items()}
    return f"""(module
        (import "compute" "conv_f32" (func $conv (param i32)))
        (import "compute" "output_write" (func $output (param i32 i32)))
        (memory (export "memory") 1)
        {" ".join(f'(data (i32.const {at}) "{text}")' for at, text in escaped.items())}
        (func (export "run") (result i32)
            {" ".join(f"(call $conv (i32.const {56 * at}))" for at in range(len(CALLS)))}
            (call $output (i32.const 0) (i32.const {END}))
            (i32.const 0)))"""
