"""The graphs of `decoder_forward` as plain loops: docs/design/decoder.md."""

from collections.abc import Iterable, Sequence
from ctypes import c_float
from dataclasses import dataclass
from io import BytesIO
from math import sqrt
from struct import calcsize, pack, unpack, unpack_from
from typing import Any

Vector = list[float]
# The integers, scale and offset of 16 or 32 quantized weights.
Group = tuple[list[int], float, float | None]

CONSTANT, EMBEDDING, MATMUL, ADD, MUL, SIGMOID, RMS_NORM, ROTATIONS, ROPE, ATTENTION = range(10)
F32, F16, Q4_0, Q4_1, Q5_0, Q5_1, Q8_0, Q4_K, Q5_K, Q6_K, BF16 = 0, 1, 2, 3, 6, 7, 8, 12, 13, 14, 30
# The weights and bytes of a block.
BLOCKS = {
    **{F32: (1, 4), F16: (1, 2), BF16: (1, 2), Q4_0: (32, 18), Q4_1: (32, 20), Q5_0: (32, 22), Q5_1: (32, 24)},
    **{Q8_0: (32, 34), Q4_K: (256, 144), Q5_K: (256, 176), Q6_K: (256, 210)},
}
SIZE_MAX = 1 << 20


class Invalid(Exception):
    """A graph or a call breaks a rule."""


class OutOfRange(Exception):
    """A value is NaN or too large."""


def require(condition: bool) -> None:
    if not condition:
        raise Invalid


def f32(value: float) -> float:
    """Rounds the result of one operation on two f32; rounding it to f64 first changes nothing."""
    return c_float(value).value


def flushed(value: float) -> float:
    return 0.0 if abs(value) < 2**-50 else value


def settled(values: Iterable[float]) -> Vector:
    result = [flushed(value) for value in values]
    if not all(abs(value) < 2**50 for value in result):
        raise OutOfRange
    return result


def ascending(terms: Iterable[float]) -> float:
    total = 0.0
    for term in terms:
        total = f32(total + term)
    return total


def dot(left: Iterable[float], right: Iterable[float]) -> float:
    return ascending(f32(one * other) for one, other in zip(left, right, strict=True))


def lane_sum(values: Vector) -> float:
    return ascending(ascending(values[lane::16]) for lane in range(16))


def exp(x: float) -> float:
    x = max(-32.0, min(x, 32.0))
    n = round(f32(x * f32(1.442695)))
    r = f32(f32(x - f32(n * 0.693359375)) + f32(n * f32(2.1219444e-4)))
    series = f32(1 / 720)
    for coefficient in (1 / 120, 1 / 24, 1 / 6, 1 / 2, 1, 1):
        series = f32(f32(series * r) + f32(coefficient))
    return series * 2.0**n


def parts(values: Vector, size: int) -> list[Vector]:
    return [values[start : start + size] for start in range(0, len(values), size)]


def round_up(number: int, step: int) -> int:
    return -(-number // step) * step


def groups_of(kind: int, block: bytes) -> list[Group]:
    d, second = unpack_from("<ee", block)
    if kind == Q8_0:
        return [(list(unpack_from("32b", block, 2)), d, None)]
    if kind in (Q4_0, Q4_1, Q5_0, Q5_1):
        fifth = int.from_bytes(block[-20:-16], "little") if kind in (Q5_0, Q5_1) else 0
        zero = {Q4_0: 8, Q5_0: 16}.get(kind, 0)
        integers = [(block[i % 16 - 16] >> i // 16 * 4 & 15 | (fifth >> i & 1) << 4) - zero for i in range(32)]
        return [(integers, d, None if zero else second)]
    if kind == Q6_K:
        *scales, d = unpack_from("<16be", block, 192)
        low = [block[i // 128 * 64 + i % 64] >> i // 64 % 2 * 4 & 15 for i in range(256)]
        high = [block[128 + i // 128 * 32 + i % 32] >> i // 32 % 4 * 2 & 3 for i in range(256)]
        integers = [(nibble | bits << 4) - 32 for nibble, bits in zip(low, high, strict=True)]
        return [(integers[16 * i : 16 * i + 16], f32(d * scales[i]), None) for i in range(16)]
    groups: list[Group] = []
    for g in range(8):
        if g < 4:
            scale, minimum = block[4 + g] & 63, block[8 + g] & 63
        else:
            scale, minimum = block[8 + g] & 15 | block[g] >> 6 << 4, block[8 + g] >> 4 | block[4 + g] >> 6 << 4
        low = [block[g // 2 * 32 + i - 128] >> g % 2 * 4 & 15 for i in range(32)]
        integers = [low[i] | (block[16 + i] >> g & 1 if kind == Q5_K else 0) << 4 for i in range(32)]
        groups.append((integers, f32(d * scale), f32(-second * minimum)))
    return groups


@dataclass
class Matrix:
    kind: int
    data: bytes
    rows: int
    columns: int

    def blocks(self, row: int) -> list[bytes]:
        weights, size = BLOCKS[self.kind]
        count = self.columns // weights
        return [self.data[index * size : (index + 1) * size] for index in range(row * count, (row + 1) * count)]

    def groups(self, row: int) -> list[Group]:
        return [group for block in self.blocks(row) for group in groups_of(self.kind, block)]

    def row(self, row: int) -> Vector:
        if self.kind == F16:
            return [unpack("<e", block)[0] for block in self.blocks(row)]
        if self.kind in (F32, BF16):
            return [flushed(unpack("<f", block.rjust(4, b"\0"))[0]) for block in self.blocks(row)]
        groups = self.groups(row)
        return [f32(f32(scale * integer) + (offset or 0)) for integers, scale, offset in groups for integer in integers]

    def times(self, x: Vector) -> Vector:
        if self.kind in (F32, F16, BF16):
            return [ascending(map(dot, parts(self.row(row), 8), parts(x, 8))) for row in range(self.rows)]
        largest = [max(map(abs, part)) for part in parts(x, 32)]
        inputs = [round(f32(value * f32(127 / (largest[i // 32] or 1)))) for i, value in enumerate(x)]
        products = []
        for row in range(self.rows):
            terms, start = [], 0
            for integers, scale, offset in self.groups(row):
                own, step = inputs[start : start + len(integers)], f32(largest[start // 32] / 127)
                terms.append(f32(sum(a * b for a, b in zip(integers, own, strict=True)) * f32(scale * step)))
                if offset is not None:
                    terms.append(f32(offset * f32(sum(own) * step)))
                start += len(integers)
            products.append(ascending(terms))
        return products


@dataclass
class Node:
    operator: int
    width: int
    inputs: Sequence[int] = ()
    # The other operands, in their order.
    rest: Sequence[Any] = ()


class Graph:
    def __init__(self, data: bytes, assets: list[bytes]) -> None:
        require(1 <= len(data) <= 16 << 20)
        self.data, self.assets, self.stream = data, assets, BytesIO(data)
        self.nodes: list[Node] = []
        while self.stream.tell() < len(data):
            self.nodes.append(self.read_node())
            require(len(self.nodes) <= 16_384 and 1 <= self.nodes[-1].width <= SIZE_MAX)
        self.head = max((at + 1 for at, node in enumerate(self.nodes) if node.operator == ATTENTION), default=0)
        last_use = {used: at for at, node in enumerate(self.nodes) for used in (*node.inputs, at)}
        live: set[int] = set()
        for at in (at for at, node in enumerate(self.nodes) if node.operator != CONSTANT):
            live = {used for used in live if last_use[used] >= at} | {at}
            require(sum(self.nodes[used].width for used in live) <= SIZE_MAX)

    def read(self, layout: str) -> tuple[Any, ...]:
        data = self.stream.read(calcsize("<" + layout))
        require(len(data) == calcsize("<" + layout))
        return unpack("<" + layout, data)

    def read_floats(self, count: int) -> Vector:
        try:
            return settled(self.read(f"{count}f"))
        except OutOfRange:
            raise Invalid from None

    def read_matrix(self) -> Matrix:
        kind, asset, offset, rows, columns = self.read("IIQII")
        require(kind in BLOCKS and asset < len(self.assets) and 1 <= rows <= SIZE_MAX and 1 <= columns <= SIZE_MAX)
        weights, size = BLOCKS[kind]
        end = offset + rows * columns // weights * size
        require(columns % weights == 0 and end <= len(self.assets[asset]))
        return Matrix(kind, self.assets[asset][offset:end], rows, columns)

    def read_node(self) -> Node:
        (operator,) = self.read("I")
        require(operator <= ATTENTION)
        inputs = self.read("I" * [0, 0, 1, 2, 2, 1, 1, 0, 2, 3][operator])
        require(all(index < len(self.nodes) for index in inputs))
        x, y, z, *_ = [self.nodes[index].width for index in inputs] + [0, 0, 0]
        rest: Sequence[Any] = ()
        if operator == CONSTANT:
            rest = self.read_floats(*self.read("I"))
            x = len(rest)
        elif operator in (EMBEDDING, MATMUL):
            rest = [self.read_matrix()]
            require(operator == EMBEDDING or x == rest[0].columns)
            x = rest[0].columns if operator == EMBEDDING else rest[0].rows
        elif operator in (ADD, MUL):
            require(x % y == 0)
        elif operator == RMS_NORM:
            rest = [*self.read("I"), *self.read_floats(1)]
            require(rest[0] > 0 and x % rest[0] == 0 and rest[1] > 0)
        elif operator == ROTATIONS:
            rest = self.read(f"{2 * self.read('I')[0]}d")
            x = len(rest)
        elif operator == ROPE:
            rest = self.read("II")
            require(y % 2 == 0 and y <= rest[0] and x % rest[0] == 0 and rest[1] <= 1)
        elif operator == ATTENTION:
            rest = self.read("II")
            require(y == z and x % y == 0 and rest[0] > 0 and y % rest[0] == 0)
        return Node(operator, x, inputs, rest)

    def check_call(self, tokens: Sequence[int], outputs: int) -> None:
        require(1 <= outputs <= min(64, len(tokens)) and len(tokens) <= SIZE_MAX)
        require(all(max(tokens) < node.rest[0].rows for node in self.nodes if node.operator == EMBEDDING))

    def kv_size(self, node: Node) -> int:
        """Returns the dimensions of all key-value heads of an attention."""
        head_dim: int = node.rest[0]
        return self.nodes[node.inputs[1]].width // head_dim * round_up(head_dim, 32)

    def kv_bytes(self, count: int) -> int:
        return 4 * round_up(count, 32) * sum(self.kv_size(node) for node in self.nodes if node.operator == ATTENTION)

    def gas(self, known: int, count: int, outputs: int) -> int:
        gas = 0
        for at, node in enumerate(self.nodes):
            positions = range(known if at < self.head else count - outputs, count)
            gas += len(positions) * (64 + node.width * {EMBEDDING: 9, ROTATIONS: 65}.get(node.operator, 1))
            if node.operator == RMS_NORM:
                gas += len(positions) * 32 * node.width // node.rest[0]
            if node.operator == MATMUL:
                block, size = BLOCKS[node.rest[0].kind]
                columns = round_up(node.rest[0].columns, 32)
                weights = round_up(node.width, 16) * columns
                gas += len(positions) * (columns + weights // (16 if block == 1 else 32))
                gas += -(-len(positions) // 64) * (weights // block * size // 8)
            if node.operator == ATTENTION:
                head_dim, window = node.rest
                seen = sum(64 + min(position + 1, window or SIZE_MAX) for position in positions)
                gas += 16 * self.kv_size(node) * len(positions)
                gas += node.width // head_dim * round_up(head_dim, 32) // 4 * seen
        return gas

    def forward(self, tokens: Sequence[int], outputs: int) -> Vector:
        """Evaluates each token, without a cache."""
        values: list[list[Vector]] = []
        for position, token in enumerate(tokens):
            values.append([])
            for node in self.nodes if position >= len(tokens) - outputs else self.nodes[: self.head]:
                value = attend(node, values) if node.operator == ATTENTION else evaluate(node, values, token)
                values[-1].append(settled(value))
        return [number for own in values[-outputs:] for number in own[-1]]


def evaluate(node: Node, values: list[list[Vector]], token: int) -> Vector:
    """Returns the value of a node for the last token."""
    x, y, *_ = [values[-1][index] for index in node.inputs] + [[], []]
    result: Vector = []
    if node.operator == CONSTANT:
        result = list(node.rest)
    elif node.operator == EMBEDDING:
        result = node.rest[0].row(token)
    elif node.operator == MATMUL:
        result = node.rest[0].times(x)
    elif node.operator in (ADD, MUL):
        pairs = zip(x, y * (len(x) // len(y)), strict=True)
        result = [f32(a + b if node.operator == ADD else a * b) for a, b in pairs]
    elif node.operator == SIGMOID:
        result = [f32(1 / f32(1 + exp(-a))) for a in x]
    elif node.operator == RMS_NORM:
        for part in parts(x, node.rest[0]):
            mean = f32(lane_sum([f32(a * a) for a in part]) / len(part))
            result += [f32(a * f32(1 / f32(sqrt(f32(mean + node.rest[1]))))) for a in part]
    elif node.operator == ROTATIONS:
        powers = [power(cos, sin, len(values) - 1) for cos, sin in parts(list(node.rest), 2)]
        result = [f32(pair[side]) for side in (0, 1) for pair in powers]
    else:
        n = len(y) // 2
        for head in parts(x, node.rest[0]):
            for pair in range(n):
                i, j = (2 * pair, 2 * pair + 1) if node.rest[1] else (pair, n + pair)
                a, b, cos, sin = head[i], head[j], y[pair], y[n + pair]
                head[i], head[j] = f32(f32(a * cos) - f32(b * sin)), f32(f32(b * cos) + f32(a * sin))
            result += head
    return result


def power(cos: float, sin: float, position: int) -> tuple[float, float]:
    a, b = 1.0, 0.0
    while position:
        if position & 1:
            a, b = a * cos - b * sin, b * cos + a * sin
        cos, sin, position = cos * cos - sin * sin, sin * cos + cos * sin, position >> 1
    return a, b


def f16(values: Vector) -> Vector:
    try:
        return list(unpack(f"<{len(values)}e", pack(f"<{len(values)}e", *values)))
    except OverflowError:
        raise OutOfRange from None


def attend(node: Node, values: list[list[Vector]]) -> Vector:
    (q, k, v), (head_dim, window) = node.inputs, node.rest
    seen = values[-window:]
    keys, contents = ([parts(f16(own[index]), head_dim) for own in seen] for index in (k, v))
    queries, result = parts(values[-1][q], head_dim), []
    for index, query in enumerate(queries):
        head = index // (len(queries) // len(keys[0]))
        scores = [dot(query, key[head]) for key in keys]
        weights = [exp(f32(score - max(scores))) for score in scores]
        total = lane_sum([0.0] * (len(values) - len(seen)) + weights)
        result += [f32(dot(weights, (value[head][i] for value in contents)) / total) for i in range(head_dim)]
    return result
