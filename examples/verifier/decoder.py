"""The graphs of `decoder_forward` as plain loops: docs/design/decoder.md."""

from bisect import bisect_right
from collections.abc import Sequence
from dataclasses import dataclass
from io import BytesIO
from math import sqrt
from struct import calcsize, pack, unpack
from typing import Any

from decoder_arithmetic import OutOfRange, Vector, dot, exp, f32, flushed, lane_sum, parts, round_up, settled, softplus
from decoder_matrix import BLOCKS, BLOCKS_OF_VERSION_2, F32, Matrix

CONSTANT, EMBEDDING, MATMUL, ADD, MUL, SIGMOID, RMS_NORM, ROTATIONS, ROPE, ATTENTION = range(10)
SLICE, CLAMP, SOFTPLUS, SOFTMAX, BY_POSITION, ROUTE, GATHER, EXPERT_EMBEDDING, EXPERT_MATMUL = range(10, 19)
WEIGHTED_SUM, SINK_ATTENTION, SHARED_ATTENTION, CONVOLUTION, DELTA_RULE = range(19, 24)
# The number of operands that are nodes, for each operator.
INPUTS = [0, 0, 1, 2, 2, 1, 1, 0, 2, 3, 1, 1, 1, 1, 0, 1, 2, 1, 2, 2, 4, 1, 1, 5]
WITH_KV_CACHE = (ATTENTION, SINK_ATTENTION)
WITH_STATE = (CONVOLUTION, DELTA_RULE)
# The gas for each element and token, if it is not 1.
ELEMENT_GAS = {EMBEDDING: 9, ROTATIONS: 65, SOFTPLUS: 5, SOFTMAX: 5, GATHER: 5, EXPERT_EMBEDDING: 9}
SIZE_MAX = 1 << 20


class Invalid(Exception):
    """A graph or a call breaks a rule."""


def require(condition: bool) -> None:
    if not condition:
        raise Invalid


@dataclass
class Node:
    operator: int
    width: int
    inputs: Sequence[int] = ()
    # The other operands, in their order.
    rest: Sequence[Any] = ()


class Graph:
    def __init__(self, data: bytes, assets: list[bytes], version: int) -> None:
        require(1 <= len(data) <= 16 << 20)
        self.data, self.assets, self.stream = data, assets, BytesIO(data)
        self.version = version
        self.nodes: list[Node] = []
        while self.stream.tell() < len(data):
            self.nodes.append(self.read_node())
            require(len(self.nodes) <= 16_384 and 1 <= self.nodes[-1].width <= SIZE_MAX)
        ends = (at + 1 for at, node in enumerate(self.nodes) if node.operator in WITH_KV_CACHE + WITH_STATE)
        self.head = max(ends, default=0)
        self.state_size = sum(map(self.state_size_of, self.nodes))
        self.layers = [node for node in self.nodes if node.operator in WITH_KV_CACHE]
        # The largest window of the sliding layers, or 0.
        self.window: int = max((node.rest[1] for node in self.layers if version >= 3), default=0)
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

    def read_matrices(self, count: int = 1) -> list[Matrix]:
        kind, asset, offset, rows, columns = self.read("IIQII")
        require(kind in BLOCKS and asset < len(self.assets) and 1 <= rows <= SIZE_MAX and 1 <= columns <= SIZE_MAX)
        weights, size = BLOCKS[kind]
        size *= rows * columns // weights
        require(columns % weights == 0 and offset + count * size <= len(self.assets[asset]))
        require(self.version > 1 or kind not in BLOCKS_OF_VERSION_2)
        data = memoryview(self.assets[asset])
        return [Matrix(kind, data[offset + index * size :], rows, columns) for index in range(count)]

    def read_node(self) -> Node:
        (operator,) = self.read("I")
        require(operator <= (ATTENTION if self.version == 1 else DELTA_RULE))
        inputs = self.read("I" * INPUTS[operator])
        require(all(index < len(self.nodes) for index in inputs))
        x, y, z, *_ = [self.nodes[index].width for index in inputs] + [0, 0, 0]
        rest: Sequence[Any] = ()
        if operator == CONSTANT:
            rest = self.read_floats(*self.read("I"))
            x = len(rest)
        elif operator in (EMBEDDING, MATMUL):
            rest = self.read_matrices()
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
        elif operator in WITH_KV_CACHE:
            rest = self.read("II")
            require(y == z and x % y == 0 and rest[0] > 0 and y % rest[0] == 0)
            require(operator == ATTENTION or self.nodes[inputs[3]].width == x // rest[0])
        elif operator > ATTENTION:
            return self.read_node_of_version_2(operator, inputs)
        return Node(operator, x, inputs, rest)

    def read_node_of_version_2(self, operator: int, inputs: Sequence[int]) -> Node:
        x, y, v, heads, beta, *_ = [self.nodes[index].width for index in inputs] + [0] * 5
        rest: Sequence[Any] = ()
        if operator in (GATHER, EXPERT_EMBEDDING, EXPERT_MATMUL):
            route = self.nodes[inputs[-1]]
            require(route.operator == ROUTE)
            experts = self.nodes[route.inputs[0]].width
            if operator == GATHER:
                require(x == experts)
                x = y
            elif operator == EXPERT_EMBEDDING:
                rest = self.read_matrices()
                require(rest[0].rows == experts)
                x *= rest[0].columns
            else:
                rest = self.read_matrices(experts)
                require(x in (rest[0].columns, y * rest[0].columns) and y * rest[0].columns <= SIZE_MAX)
                x = y * rest[0].rows
        elif operator == SLICE:
            stride, start, size = rest = self.read("III")
            require(size > 0 and start + size <= stride and x % stride == 0)
            x = x // stride * size
        elif operator == CLAMP:
            rest = self.read_floats(2)
            require(rest[0] <= rest[1])
        elif operator == BY_POSITION:
            period, count = self.read("II")
            require(1 <= period <= SIZE_MAX and 1 <= count <= SIZE_MAX)
            x, rest = 1, [period, self.read_floats(count)]
        elif operator == ROUTE:
            (selected,) = self.read("I")
            require(x <= 4096 and selected <= min(64, x))
            x = selected
        elif operator == WEIGHTED_SUM:
            require(x % y == 0)
            x //= y
        elif operator == SHARED_ATTENTION:
            (index,) = self.read("I")
            require(index < len(self.nodes) and self.nodes[index].operator in WITH_KV_CACHE)
            rest = [self.nodes[index]]
            require(x % self.nodes[rest[0].inputs[1]].width == 0)
        elif operator == CONVOLUTION:
            rest = self.read_matrices()
            require(rest[0].kind == F32 and rest[0].rows == x and rest[0].columns <= 16)
        elif operator == DELTA_RULE:
            key_dim, consecutive = rest = self.read("II")
            require(x == y and heads == beta and key_dim > 0 and x % key_dim == 0 and consecutive <= 1)
            require(heads % (x // key_dim) == 0 and v % heads == 0)
            x = v
        return Node(operator, x, inputs, rest)

    def check_call(self, tokens: Sequence[int], outputs: int) -> None:
        require(1 <= outputs <= min(64, len(tokens)) and len(tokens) <= SIZE_MAX)
        require(all(max(tokens) < node.rest[0].rows for node in self.nodes if node.operator == EMBEDDING))

    def kv_size(self, node: Node) -> int:
        """Returns the dimensions of all key-value heads of an attention."""
        head_dim: int = node.rest[0]
        return self.nodes[node.inputs[1]].width // head_dim * round_up(head_dim, 32)

    def state_size_of(self, node: Node) -> int:
        """Returns the elements of a node's state."""
        if node.operator == CONVOLUTION:
            return int(round_up(node.width, 32) * node.rest[0].columns)
        if node.operator == DELTA_RULE:
            heads = self.nodes[node.inputs[3]].width
            return int(heads * round_up(node.width // heads, 32) * node.rest[0])
        return 0

    def kv_bytes(self, count: int) -> int:
        size = 0
        for node in self.layers:
            kept = min(count, 2 * round_up(self.window, 32) + 256) if self.window and node.rest[1] else count
            size += round_up(kept, 32) * self.kv_size(node)
        return 4 * size + 16 * self.state_size

    def tokens_within(self, limit: int) -> int:
        return bisect_right(range(1, SIZE_MAX + 1), limit, key=self.kv_bytes)

    def token_gas(self, node: Node) -> int:
        """Returns the part of a node's price that is the same for each token."""
        x, y, *_ = [self.nodes[index].width for index in node.inputs] + [0, 0]
        gas = 64 + node.width * ELEMENT_GAS.get(node.operator, 1)
        if node.operator in (RMS_NORM, SLICE):
            gas += (32 if node.operator == RMS_NORM else 8) * x // node.rest[0]
        elif node.operator == ROUTE:
            gas += 2 * x * (node.width + 1)
        elif node.operator in (EXPERT_EMBEDDING, EXPERT_MATMUL):
            gas += 256 * self.nodes[node.inputs[-1]].width
        elif node.operator == WEIGHTED_SUM:
            gas += x + 8 * y
        elif node.operator == CONVOLUTION:
            gas += 2 * self.state_size_of(node)
        elif node.operator == DELTA_RULE:
            gas += self.state_size_of(node) // 2 + 8 * self.state_size_of(node) // node.rest[0]
        return gas

    def revocable(self, outputs: int) -> int:
        return outputs if self.state_size and outputs > 1 else 0

    def gas(self, known: int, count: int, outputs: int) -> int:
        body, head, split = self.nodes[: self.head], self.nodes[self.head :], count - self.revocable(outputs)
        gas = self.gas_of(body, range(known, split)) + self.gas_of(body, range(split, count))
        return gas + self.gas_of(head, range(count - outputs, count)) + self.state_size // 2

    def gas_of(self, nodes: list[Node], positions: range) -> int:
        gas = 0
        for node in nodes:
            gas += len(positions) * self.token_gas(node)
            if node.operator == MATMUL:
                gas += node.rest[0].gas(len(positions))
            if node.operator == EXPERT_MATMUL:
                gas += node.rest[0].gas(len(positions), self.nodes[node.inputs[1]].width, len(node.rest))
            if node.operator in (*WITH_KV_CACHE, SHARED_ATTENTION):
                owner = owner_of(node)
                head_dim, window = owner.rest
                seen = sum(64 + min(position + 1, window or SIZE_MAX) for position in positions)
                gas += 16 * self.kv_size(owner) * len(positions)
                gas += node.width // head_dim * round_up(head_dim, 32) // 4 * seen
        return gas

    def forward(self, tokens: Sequence[int], outputs: int) -> Vector:
        """Evaluates each token, without a cache."""
        values: list[list[Vector]] = []
        states: list[dict[int, Vector]] = [{} for _ in self.nodes]
        for position, token in enumerate(tokens):
            values.append([])
            nodes = self.nodes if position >= len(tokens) - outputs else self.nodes[: self.head]
            for node, state in zip(nodes, states, strict=False):
                if node.operator in (*WITH_KV_CACHE, SHARED_ATTENTION):
                    value = attend(node, values)
                elif node.operator == DELTA_RULE:
                    value = delta_rule(node, values[-1], state)
                else:
                    value = evaluate(node, values, token) if node.operator < SLICE else evaluate_version_2(node, values)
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


def evaluate_version_2(node: Node, values: list[list[Vector]]) -> Vector:
    x, y, *_ = [values[-1][index] for index in node.inputs] + [[], []]
    if node.operator == SLICE:
        stride, start, size = node.rest
        return [a for part in parts(x, stride) for a in part[start : start + size]]
    if node.operator == CLAMP:
        return [min(max(a, node.rest[0]), node.rest[1]) for a in x]
    if node.operator == SOFTPLUS:
        return list(map(softplus, x))
    if node.operator == SOFTMAX:
        highest = max(x)
        weights = [exp(f32(a - highest)) for a in x]
        total = lane_sum(weights)
        return [f32(weight / total) for weight in weights]
    if node.operator == BY_POSITION:
        period, numbers = node.rest
        return [numbers[min((len(values) - 1) // period, len(numbers) - 1)]]
    if node.operator == ROUTE:
        return [float(index) for index in sorted(range(len(x)), key=lambda index: (-x[index], index))[: node.width]]
    if node.operator == GATHER:
        return [x[int(expert)] for expert in y]
    if node.operator == EXPERT_EMBEDDING:
        return [a for expert in x for a in node.rest[0].row(int(expert))]
    if node.operator == EXPERT_MATMUL:
        inputs = parts(x, node.rest[0].columns)
        return [a for at, expert in enumerate(y) for a in node.rest[int(expert)].times(inputs[at % len(inputs)])]
    if node.operator == WEIGHTED_SUM:
        return [dot(y, x[at :: node.width]) for at in range(node.width)]
    taps = node.rest[0].columns
    window = ([[0.0] * len(x)] * taps + [own[node.inputs[0]] for own in values[-taps:]])[-taps:]
    return [dot(node.rest[0].row(at), (own[at] for own in window)) for at in range(len(x))]


def delta_rule(node: Node, values: list[Vector], states: dict[int, Vector]) -> Vector:
    (q, k, v, g, beta), (key_dim, consecutive) = (values[index] for index in node.inputs), node.rest
    queries, keys, result = parts(q, key_dim), parts(k, key_dim), []
    for at, value in enumerate(v):
        head = at // (len(v) // len(g))
        key_head = head // (len(g) // len(keys)) if consecutive else head % len(keys)
        state, key, decay = states.get(at, [0.0] * key_dim), keys[key_head], exp(g[head])
        delta = flushed(f32(f32(value - f32(dot(state, key) * decay)) * beta[head]))
        states[at] = [flushed(f32(f32(s * decay) + f32(a * delta))) for s, a in zip(state, key, strict=True)]
        result.append(dot(states[at], queries[key_head]))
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


def owner_of(node: Node) -> Node:
    """Returns the attention whose keys and values an attention uses."""
    owner: Node = node.rest[0] if node.operator == SHARED_ATTENTION else node
    return owner


def attend(node: Node, values: list[list[Vector]]) -> Vector:
    q, (k, v), (head_dim, window) = node.inputs[0], owner_of(node).inputs[1:3], owner_of(node).rest
    seen = values[-window:]
    keys, contents = ([parts(f16(own[index]), head_dim) for own in seen] for index in (k, v))
    queries, result = parts(values[-1][q], head_dim), []
    for index, query in enumerate(queries):
        head = index // (len(queries) // len(keys[0]))
        scores = [dot(query, key[head]) for key in keys]
        sinks = [values[-1][sink][index] for sink in node.inputs[3:]]
        highest = max(scores + sinks)
        weights = [exp(f32(score - highest)) for score in scores]
        total = lane_sum([0.0] * (len(values) - len(seen)) + weights)
        total = f32(total + sum(exp(f32(sink - highest)) for sink in sinks))
        result += [f32(dot(weights, (value[head][i] for value in contents)) / total) for i in range(head_dim)]
    return result
