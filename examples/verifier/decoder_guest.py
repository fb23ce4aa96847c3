"""A guest for `check.py` that calls `decoder_forward` with each operator and each format of weights."""

from math import cos, sin
from random import Random
from struct import pack

import decoder as d
import decoder_matrix as m

VOCABULARY = 19
# The position of the highest byte of each float in a block, and a small exponent for it.
FLOATS = {m.F32: ([3], 0x3D), m.BF16: ([1], 0x3D), m.F16: ([1], 0x2C), m.Q6_K: ([209], 0x01)}
FLOATS |= dict.fromkeys([m.Q4_0, m.Q5_0, m.Q8_0], ([1], 0x18)) | dict.fromkeys([m.Q4_1, m.Q5_1], ([1, 3], 0x18))
FLOATS |= dict.fromkeys([m.Q4_K, m.Q5_K], ([1, 3], 0x02))
FLOATS |= {m.Q2_K: ([81, 83], 0x14), m.Q3_K: ([109], 0x10), m.IQ4_NL: ([1], 0x10), m.IQ4_XS: ([1], 0x01)}
FLOATS |= {m.MXFP4: ([], 0)}


class Model:
    def __init__(self) -> None:
        self.graph, self.nodes, self.asset, self.random = b"", 0, bytearray(), Random(1)

    def node(self, *words: int, rest: bytes = b"") -> int:
        self.graph += pack(f"<{len(words)}I", *words) + rest
        self.nodes += 1
        return self.nodes - 1

    def matrix(self, kind: int, rows: int, columns: int, experts: int = 1) -> bytes:
        operand = pack("<IIQII", kind, 0, len(self.asset), rows, columns)
        (weights, size), (positions, exponent) = m.BLOCKS[kind], FLOATS[kind]
        for _ in range(experts * rows * columns // weights):
            block = bytearray(self.random.randbytes(size))
            for position in positions:
                block[position] = block[position] & 0x80 | exponent
            if kind == m.MXFP4:
                block[0] = self.random.choice([0, 76, 119, 120, 121, 122])
            self.asset += block
        return operand

    def transformer(self) -> None:
        """Two attention layers, and a head whose output depends on each format."""
        x = self.node(d.EMBEDDING, rest=self.matrix(m.Q8_0, VOCABULARY, 32))
        rotations = self.node(d.ROTATIONS, 2, rest=pack("<4d", cos(0.5), sin(0.5), cos(0.01), sin(0.01)))
        scale = self.node(d.CONSTANT, 2, rest=pack("<2f", 2, -3))
        for interleaved, window in [(0, 0), (1, 19)]:
            normed = self.node(d.RMS_NORM, x, 16, rest=pack("<f", 1e-5))
            q, k, v = (self.node(d.MATMUL, normed, rest=self.matrix(m.Q5_1, rows, 32)) for rows in (36, 12, 12))
            q, k = (self.node(d.ROPE, heads, rotations, 6, interleaved) for heads in (self.node(d.MUL, q, scale), k))
            attended = self.node(d.ATTENTION, q, k, v, 6, window)
            gate = self.node(d.MATMUL, attended, rest=self.matrix(m.F16, 32, 36))
            x = self.node(d.ADD, x, self.node(d.SIGMOID, gate))
        y = self.node(d.MATMUL, x, rest=self.matrix(m.BF16, 17, 32))
        for kind in (kind for kind in m.BLOCKS if kind not in m.BLOCKS_OF_VERSION_2):
            row = self.node(d.ADD, self.node(d.EMBEDDING, rest=self.matrix(kind, VOCABULARY, 256)), x)
            y = self.node(d.ADD, y, self.node(d.MATMUL, row, rest=self.matrix(kind, 17, 256)))

    def hybrid(self) -> None:
        """Two recurrent layers, experts, attention with sinks, and a head with each format of version 2."""
        x = self.node(d.EMBEDDING, rest=self.matrix(m.MXFP4, VOCABULARY, 32))
        x = self.node(d.RMS_NORM, x, 32, rest=pack("<f", 1e-5))
        rate = self.node(d.CONSTANT, 1, rest=pack("<f", -0.1))
        for consecutive in (0, 1):
            mixed = self.node(d.CONVOLUTION, x, rest=self.matrix(m.F32, 32, 3 + consecutive))
            q, k, g, beta = (self.node(d.SLICE, mixed, 16, *part) for part in [(0, 3), (3, 3), (6, 2), (14, 2)])
            g = self.node(d.MUL, self.node(d.SOFTPLUS, g), rate)
            x = self.node(d.ADD, x, self.node(d.DELTA_RULE, q, k, x, g, self.node(d.SIGMOID, beta), 3, consecutive))
        logits = self.node(d.MATMUL, x, rest=self.matrix(m.F16, 5, 32))
        # The clamp makes ties.
        route = self.node(d.ROUTE, self.node(d.CLAMP, logits, rest=pack("<2f", -0.3, 0.1)), 2)
        hidden = self.node(d.EXPERT_MATMUL, x, route, rest=self.matrix(m.MXFP4, 7, 32, 5))
        outputs = self.node(d.EXPERT_MATMUL, hidden, route, rest=self.matrix(m.BF16, 16, 7, 5))
        outputs = self.node(d.ADD, outputs, self.node(d.EXPERT_EMBEDDING, route, rest=self.matrix(m.F32, 5, 16)))
        y = self.node(d.WEIGHTED_SUM, outputs, self.node(d.SOFTMAX, self.node(d.GATHER, logits, route)))
        q = self.node(d.MUL, y, self.node(d.BY_POSITION, 30, 2, rest=pack("<2f", 2, 3)))
        k, v = (self.node(d.SLICE, y, 16, start, 8) for start in (0, 8))
        attended = self.node(d.SINK_ATTENTION, q, k, v, beta, 4, 19)
        x = self.node(d.ADD, self.node(d.SHARED_ATTENTION, x, attended), attended)
        y = self.node(d.MATMUL, x, rest=self.matrix(m.BF16, 17, 32))
        for kind in m.BLOCKS_OF_VERSION_2:
            row = self.node(d.ADD, self.node(d.EMBEDDING, rest=self.matrix(kind, VOCABULARY, 256)), x)
            y = self.node(d.ADD, y, self.node(d.MATMUL, row, rest=self.matrix(kind, 17, 256)))

    def sliding(self) -> None:
        """Two windows and a layer without one, and a head that shares the keys of a window."""
        x = self.node(d.EMBEDDING, rest=self.matrix(m.F32, VOCABULARY, 4))
        first = self.node(d.ATTENTION, x, x, x, 2, 33)
        x = self.node(d.ADD, x, self.node(d.ATTENTION, first, x, first, 4, 5))
        x = self.node(d.SHARED_ATTENTION, self.node(d.ATTENTION, x, first, x, 2, 0), first)
        self.node(d.MATMUL, x, rest=self.matrix(m.F32, 17, 4))


def guest(version: int) -> tuple[str, bytes]:
    """Returns the module's text and its asset. The output has the result and the outputs of each call."""
    model = Model()
    (Model.transformer, Model.hybrid, Model.sliding)[version - 1](model)
    name = "decoder_forward" if version == 1 else f"decoder_forward_v{version}"
    too_large = pack("<IIf", d.CONSTANT, 1, 1e10) + pack("<3I", d.MUL, 0, 0)
    tokens = pack("<250I", *(index * index // 3 % VOCABULARY for index in range(250)))
    first, second = (8192, len(model.graph)), (4096, len(too_large))
    # A prompt, one more token, a shorter sequence, a KV cache above 8 MiB, a value out of range, and the prompt again.
    calls = [(*first, 0, 69, 2), (*first, 0, 70, 1), (*first, 0, 3, 1), (*first, 16384, 40960, 1), (*second, 0, 1, 1)]
    if version > 1:
        # Guesses, and a call that takes them back.
        calls[2:2] = [(*first, 0, 12, 2), (*first, 0, 11, 1)]
    if version > 2:
        # Returns to the outputs of the last call, to the prompt, to a token after it, and to one before it.
        ends = [(100, 1), (102, 2), (104, 2), (103, 1), (100, 1), (102, 2), (104, 2), (102, 1), (103, 1), (101, 1)]
        # A call with only outputs has an empty prompt.
        ends += [(4, 1), (2, 2), (4, 2), (6, 2), (8, 2), (5, 1)]
        # A prompt whose first keys are evicted.
        calls[:0] = [(*first, 0, *end) for end in ends] + [(*first, 16384, 400, 1)]
    body = "".join(
        f"(i32.store (i32.const 1020) (call $forward {''.join(f'(i32.const {value})' for value in (*call, 1024))}))"
        "(call $output (i32.const 1020) (i32.const 140))"
        for call in [*calls, (*first, 0, 4, 1)]
    )
    segments = [(0, tokens), (4096, too_large), (8192, model.graph), (16384, tokens)]
    data = "".join(f'(data (i32.const {at}) "' + "".join(map("\\{:02x}".format, part)) + '")' for at, part in segments)
    module = f"""(module
        (import "compute" "{name}" (func $forward (param i32 i32 i32 i32 i32 i32) (result i32)))
        (import "compute" "output_write" (func $output (param i32 i32)))
        (memory (export "memory") 3) {data}
        (func (export "run") (result i32) {body} (i32.const 0)))"""
    return module, bytes(model.asset)
