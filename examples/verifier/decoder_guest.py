"""A guest for `check.py` that calls `decoder_forward` with each operator and each format of weights."""

from math import cos, sin
from random import Random
from struct import pack

import decoder as d

VOCABULARY = 19
# The position of the highest byte of each float in a block, and a small exponent for it.
FLOATS = {d.F32: ([3], 0x3D), d.BF16: ([1], 0x3D), d.F16: ([1], 0x2C), d.Q6_K: ([209], 0x01)}
FLOATS |= dict.fromkeys([d.Q4_0, d.Q5_0, d.Q8_0], ([1], 0x18)) | dict.fromkeys([d.Q4_1, d.Q5_1], ([1, 3], 0x18))
FLOATS |= dict.fromkeys([d.Q4_K, d.Q5_K], ([1, 3], 0x02))


class Model:
    def __init__(self) -> None:
        self.graph, self.nodes, self.asset, self.random = b"", 0, bytearray(), Random(1)

    def node(self, *words: int, rest: bytes = b"") -> int:
        self.graph += pack(f"<{len(words)}I", *words) + rest
        self.nodes += 1
        return self.nodes - 1

    def matrix(self, kind: int, rows: int, columns: int) -> bytes:
        operand = pack("<IIQII", kind, 0, len(self.asset), rows, columns)
        (weights, size), (positions, exponent) = d.BLOCKS[kind], FLOATS[kind]
        for _ in range(rows * columns // weights):
            block = bytearray(self.random.randbytes(size))
            for position in positions:
                block[position] = block[position] & 0x80 | exponent
            self.asset += block
        return operand

    def transformer(self) -> None:
        """Two attention layers, and a head whose output depends on each format."""
        x = self.node(d.EMBEDDING, rest=self.matrix(d.Q8_0, VOCABULARY, 32))
        rotations = self.node(d.ROTATIONS, 2, rest=pack("<4d", cos(0.5), sin(0.5), cos(0.01), sin(0.01)))
        scale = self.node(d.CONSTANT, 2, rest=pack("<2f", 2, -3))
        for interleaved, window in [(0, 0), (1, 19)]:
            normed = self.node(d.RMS_NORM, x, 16, rest=pack("<f", 1e-5))
            q, k, v = (self.node(d.MATMUL, normed, rest=self.matrix(d.Q5_1, rows, 32)) for rows in (36, 12, 12))
            q, k = (self.node(d.ROPE, heads, rotations, 6, interleaved) for heads in (self.node(d.MUL, q, scale), k))
            attended = self.node(d.ATTENTION, q, k, v, 6, window)
            gate = self.node(d.MATMUL, attended, rest=self.matrix(d.F16, 32, 36))
            x = self.node(d.ADD, x, self.node(d.SIGMOID, gate))
        y = self.node(d.MATMUL, x, rest=self.matrix(d.BF16, 17, 32))
        for kind in d.BLOCKS:
            row = self.node(d.ADD, self.node(d.EMBEDDING, rest=self.matrix(kind, VOCABULARY, 256)), x)
            y = self.node(d.ADD, y, self.node(d.MATMUL, row, rest=self.matrix(kind, 17, 256)))


def guest() -> tuple[str, bytes]:
    """Returns the module's text and its asset. The output has the result and the outputs of each call."""
    model = Model()
    model.transformer()
    too_large = pack("<IIf", d.CONSTANT, 1, 1e10) + pack("<3I", d.MUL, 0, 0)
    tokens = pack("<70I", *(index * index // 3 % VOCABULARY for index in range(70)))
    first, second = (8192, len(model.graph)), (4096, len(too_large))
    # A prompt, one more token, a shorter sequence, a KV cache above 8 MiB, a value out of range, and the prompt again.
    calls = [(*first, 0, 69, 2), (*first, 0, 70, 1), (*first, 0, 3, 1), (*first, 16384, 32768, 1), (*second, 0, 1, 1)]
    body = "".join(
        f"(i32.store (i32.const 1020) (call $forward {''.join(f'(i32.const {value})' for value in (*call, 1024))}))"
        "(call $output (i32.const 1020) (i32.const 140))"
        for call in [*calls, (*first, 0, 4, 1)]
    )
    segments = [(0, tokens), (4096, too_large), (8192, model.graph)]
    data = "".join(f'(data (i32.const {at}) "' + "".join(map("\\{:02x}".format, part)) + '")' for at, part in segments)
    module = f"""(module
        (import "compute" "decoder_forward" (func $forward (param i32 i32 i32 i32 i32 i32) (result i32)))
        (import "compute" "output_write" (func $output (param i32 i32)))
        (memory (export "memory") 3) {data}
        (func (export "run") (result i32) {body} (i32.const 0)))"""
    return module, bytes(model.asset)
