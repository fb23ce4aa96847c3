"""Host functions of the `compute` ABI, and the gas meter: docs/design/abi.md and metering.md."""

from array import array
from ctypes import c_float
from itertools import product, takewhile
from math import isnan
from struct import pack, unpack
from typing import Any, Callable, NamedTuple

from blake3 import blake3
from wasmtime import ValType

import convolution
import decoder
import decoder_arithmetic

QUANTUM, STACK_BYTES = 262_144, 67_108_864
HELD_BYTES, GROUP_BYTES = 1_048_576, 262_144
STANDARD_INPUT, WITHHELD_INPUT = "/dev/stdin", "/dev/stdin/withheld"


class Ended(Exception):
    """A host call ended the run with an outcome."""


class BeyondClaim(Exception):
    """The run has used more than the claim states, so the claim is false."""


class Job(NamedTuple):
    slice: bytes
    args: bytes
    assets: list[bytes]
    gas_max: int
    memory_max: int
    output_max: int
    output_from: str
    gas_claimed: int
    input_name: str
    time_s: int
    has_world_5: bool

    @property
    def is_process(self) -> bool:
        return self.input_name in (STANDARD_INPUT, WITHHELD_INPUT)


class Run:
    """One run. Each method with an entry in `ABI` is a function that the guest imports."""

    def __init__(self, job: Job):
        self.job, self.granted, self.gas, self.stack = job, 0, 0, STACK_BYTES
        self.output, self.committed, self.hasher = bytearray(), None, blake3()
        # The arguments of a process begin with its name.
        self.args = job.args.partition(b"\0")[2] if job.is_process else job.args
        self.has_used_input = False
        self.group: int | None = None
        self.graph: decoder.Graph | None = None
        self.tokens: list[int] = []
        self.irrevocable = self.before_outputs = self.prompt = 0
        self.store: Any = None
        self.memory: Any = None

    @property
    def state(self) -> int:
        return (self.stack << 32) + self.gas

    @state.setter
    def state(self, state: int) -> None:
        self.gas = (state + 2**31) % 2**32 - 2**31
        self.stack = (state - self.gas) >> 32

    def charge(self, gas: int) -> None:
        self.gas -= gas
        if self.gas < 0:
            quanta = -(self.gas // QUANTUM)
            grant = min(quanta * QUANTUM, self.job.gas_max - self.granted)
            self.granted += grant
            self.gas += grant
            if self.granted >= self.job.gas_claimed + QUANTUM:
                raise BeyondClaim("gas")
            if self.gas < 0:
                raise Ended("out_of_gas")

    def charge_call(self, count: int) -> None:
        self.charge(64 + count // 8)

    def charge_hash(self, count: int) -> None:
        self.charge(64 + count // 8 + min(count, 8192) // 4)

    def finish(self, code: int) -> None:
        """Ends a guest that has exited."""
        if code == 0 and self.job.output_from != "stdout":
            raise Ended("no_output_file")
        self.charge(0)

    def final_output(self) -> bytes:
        return bytes(self.output)

    def input_cost(self, offset: int, count: int) -> int:
        self.has_used_input = True
        end = min(offset + count, len(self.job.slice))
        if len(self.job.slice) <= HELD_BYTES or offset >= end:
            return count
        groups = range(offset // GROUP_BYTES, (end - 1) // GROUP_BYTES + 1)
        return count + GROUP_BYTES * (len(groups) - (self.group in groups))

    def checked(self, ptr: int, count: int) -> int:
        if ptr + count > self.memory.data_len(self.store):
            raise Ended("pointer_out_of_range")
        return ptr

    def load(self, ptr: int, count: int) -> bytes:
        return bytes(self.memory.read(self.store, self.checked(ptr, count), ptr + count))

    def copy(self, source: bytes, dst: int, offset: int, count: int) -> int:
        part = source[offset : offset + count]
        self.memory.write(self.store, part, dst)
        return len(part)

    def refill(self) -> None:
        if self.stack < 0:
            raise Ended("out_of_stack")
        self.charge(0)

    def input_len(self) -> int:
        self.charge_call(0)
        self.has_used_input = True
        return len(self.job.slice)

    def input_read(self, dst: int, offset: int, count: int) -> int:
        self.charge_call(self.input_cost(offset, count))
        copied = self.copy(self.job.slice, self.checked(dst, count), offset, count)
        if copied:
            self.group = (offset + copied - 1) // GROUP_BYTES
        return copied

    def input_blake3(self, offset: int, count: int, dst: int) -> None:
        self.charge_hash(self.input_cost(offset, count))
        self.checked(dst, 32)
        if offset + count > len(self.job.slice):
            raise Ended("input_range")
        if 0 < count < len(self.job.slice):
            self.group = (offset + count - 1) // GROUP_BYTES
        part = memoryview(self.job.slice)[offset : offset + count]
        self.memory.write(self.store, blake3(part).digest(), dst)

    def blake3(self, ptr: int, count: int, dst: int) -> None:
        self.charge_hash(count)
        data = self.load(ptr, count)
        self.memory.write(self.store, blake3(data).digest(), self.checked(dst, 32))

    def blake3_update(self, ptr: int, count: int) -> None:
        self.charge_hash(count)
        self.hasher.update(self.load(ptr, count))

    def blake3_finish(self, dst: int) -> None:
        self.charge_hash(256)
        self.memory.write(self.store, self.hasher.digest(), self.checked(dst, 32))
        self.hasher = blake3()

    def matmul_tile_f32(self, k: int, a: int, mr: int, b: int, nr: int, c: int) -> None:
        self.charge(64 + (k + 1) * mr * ((nr + 15) // 16 * 16))
        parts = [(a, k * mr), (b, k * nr), (c, mr * nr)]
        left, right, sums = (array("f", self.load(ptr, 4 * count)) for ptr, count in parts)
        if not (1 <= mr <= 64 and 1 <= nr <= 64):
            raise Ended("trap_unreachable")
        result = b""
        for at, total in enumerate(sums):
            row, column = divmod(at, nr)
            # A product or a sum of two f32 in f64, rounded to f32, is the correctly rounded one.
            for one, other in zip(left[row::mr], right[column::nr]):
                total = c_float(total + c_float(one * other).value).value
            result += b"\0\0\xc0\x7f" if isnan(total) else pack("<f", total)
        self.memory.write(self.store, result, c)

    def matmul_f64(self, k: int, *rest: int) -> None:
        a, rows, b, columns, c, stride, alpha_bits = rest
        self.charge(64 + (2 * k + 8) * rows * ((columns + 7) // 8 * 8))
        if not all(1 <= size <= 128 for size in (k, rows, columns)) or stride < columns:
            raise Ended("trap_unreachable")

        def vectors(ptr: int, count: int) -> list[list[float]]:
            numbers = array("d", self.load(ptr, 8 * k * count)).tolist()
            pairs = [numbers[at : at + 2 * k] for at in range(0, k * count, 2 * k)]
            return [pair[at :: len(pair) // k] for pair in pairs for at in range(len(pair) // k)]

        left = vectors(a, rows)
        right = vectors(b, columns)
        self.checked(c, 8 * ((rows - 1) * stride + columns))
        (alpha,) = unpack("<d", pack("<Q", alpha_bits))
        for row in range(rows):
            start = c + 8 * row * stride
            result = b""
            for column, former in enumerate(array("d", self.load(start, 8 * columns))):
                total = 0.0
                for one, other in zip(left[row], right[column]):
                    total += one * other
                total = former + alpha * total
                result += pack("<Q", 0x7FF8 << 48) if isnan(total) else pack("<d", total)
            self.memory.write(self.store, result, start)

    def matmul_i8(self, groups: int, *rest: int) -> None:
        weights, scales, rows, vectors, vector_scales, count, products = rest
        self.charge(64 + (groups + 1) * ((rows + 15) // 16 * 16) * (8 + 4 * count))
        parts = [
            ("b", weights, 64 * rows * groups),
            ("f", scales, 4 * rows * groups),
            ("h", vectors, 128 * count * groups),
            ("f", vector_scales, 4 * count),
        ]
        numbers = [array(kind, self.load(ptr, length)) for kind, ptr, length in parts]
        self.checked(products, 4 * rows * count)
        if not (1 <= groups <= 1024 and 1 <= count <= 64 and 1 <= rows * count <= 1 << 20):
            raise Ended("trap_unreachable")
        result = b""
        for vector, row in product(range(count), range(rows)):
            total = 0.0
            for group in range(groups):
                left, right = (side * groups + group for side in (row, vector))
                pairs = zip(numbers[0][64 * left :], numbers[2][64 * right : 64 * right + 64])
                exact = c_float(sum(one * other for one, other in pairs)).value
                total = c_float(total + c_float(exact * numbers[1][left]).value).value
            total = c_float(total * numbers[3][vector]).value
            result += b"\0\0\xc0\x7f" if isnan(total) else pack("<f", total)
        self.memory.write(self.store, result, products)

    def conv_f32(self, ptr: int) -> None:
        self.charge_call(56)
        conv = convolution.Convolution(*unpack(convolution.LAYOUT, self.load(ptr, 56)))
        if not conv.is_valid():
            raise Ended("trap_unreachable")
        self.charge(conv.gas())
        weights = array("f", self.load(conv.weights, 4 * (conv.taps + 1) * conv.channels))
        offsets = array("I", self.load(conv.offsets, 4 * conv.taps))
        inputs = array("f", self.load(conv.input, 4 * conv.input_len))
        starts = [conv.output + 4 * conv.output_stride * at for at in range(conv.channels)]
        self.checked(starts[-1], 4 * conv.height * conv.width)
        if max(offsets) + conv.positions() > conv.input_len:
            raise Ended("trap_unreachable")
        for at, start in enumerate(starts):
            outputs = conv.channel(weights[at :: conv.channels], offsets, inputs)
            self.memory.write(self.store, outputs, start)

    def decoder_forward(self, *arguments: int) -> int:
        return self.forward_graph(1, *arguments)

    def decoder_forward_v2(self, *arguments: int) -> int:
        return self.forward_graph(2, *arguments)

    def decoder_forward_v3(self, *arguments: int) -> int:
        return self.forward_graph(3, *arguments)

    def forward_graph(self, version: int, graph: int, graph_len: int, *rest: int) -> int:
        ptr, count, outputs, dst = rest
        self.charge_call(graph_len + 4 * count + 8 * len(self.job.assets))
        data, tokens = self.load(graph, graph_len), list(array("I", self.load(ptr, 4 * count)))
        try:
            if self.graph is None or (self.graph.version, self.graph.data) != (version, data):
                self.charge(graph_len)
                self.graph, self.tokens = decoder.Graph(data, self.job.assets, version), []
            self.graph.check_call(tokens, outputs)
        except decoder.Invalid:
            raise Ended("trap_unreachable") from None
        self.checked(dst, 4 * outputs * self.graph.nodes[-1].width)
        if self.graph.kv_bytes(count) > self.job.memory_max:
            if version >= 3:
                fitting = self.graph.tokens_within(self.job.memory_max)
                self.memory.write(self.store, fitting.to_bytes(4, "little"), dst)
            return 2
        pairs = zip(self.tokens, tokens[:-outputs])
        known = len(list(takewhile(lambda pair: pair[0] == pair[1], pairs)))
        if self.graph.state_size and known < len(self.tokens):
            known = self.irrevocable if self.irrevocable <= known else 0
        elif self.graph.window and known < self.before_outputs:
            known = self.prompt if self.prompt <= known else 0
        self.charge(self.graph.gas(known, count, outputs))
        if known < count - outputs or known == 0:
            self.prompt = count - outputs
        self.before_outputs = count - outputs
        self.tokens = []
        try:
            values = self.graph.forward(tokens, outputs)
        except decoder_arithmetic.OutOfRange:
            return 1
        self.tokens, self.irrevocable = tokens, count - self.graph.revocable(outputs)
        self.memory.write(self.store, array("f", values).tobytes(), dst)
        return 0

    def args_len(self) -> int:
        self.charge_call(0)
        return len(self.args)

    def args_read(self, dst: int, offset: int, count: int) -> int:
        self.charge_call(count)
        return self.copy(self.args, self.checked(dst, count), offset, count)

    def asset_len(self, index: int) -> int:
        self.charge_call(0)
        return len(self.job.assets[index]) if index < len(self.job.assets) else -1

    def asset_read(self, index: int, dst: int, offset: int, count: int) -> int:
        self.charge_call(count)
        self.checked(dst, count)
        if index >= len(self.job.assets):
            raise Ended("no_such_asset")
        return self.copy(self.job.assets[index], dst, offset, count)

    def output_write(self, ptr: int, count: int) -> None:
        self.charge(64 + count // 2)
        data = self.load(ptr, count)
        if self.job.output_from == "stdout":
            if len(self.output) + count > self.job.output_max:
                raise Ended("output_limit")
            self.output += data

    def proof_commit(self, ptr: int) -> None:
        self.charge_call(32)
        data = self.load(ptr, 32)
        if self.committed is not None:
            raise Ended("second_commit")
        self.committed = data

    def log(self, ptr: int, count: int) -> None:
        self.charge_call(count)
        self.checked(ptr, count)


# Parameters and results, without the state that comes last in both.
I, L = ValType.i32, ValType.i64
ABI: dict[str, tuple[list[Callable], list[Callable]]] = {
    "refill": ([], []),
    "input_len": ([], [L]),
    "input_read": ([I, L, I], [I]),
    "input_blake3": ([L, L, I], []),
    "blake3": ([I, I, I], []),
    "blake3_update": ([I, I], []),
    "blake3_finish": ([I], []),
    "matmul_tile_f32": ([I, I, I, I, I, I], []),
    "matmul_f64": ([I, I, I, I, I, I, I, L], []),
    "matmul_i8": ([I, I, I, I, I, I, I, I], []),
    "conv_f32": ([I], []),
    "decoder_forward": ([I, I, I, I, I, I], [I]),
    "decoder_forward_v2": ([I, I, I, I, I, I], [I]),
    "decoder_forward_v3": ([I, I, I, I, I, I], [I]),
    "args_len": ([], [L]),
    "args_read": ([I, L, I], [I]),
    "asset_len": ([I], [L]),
    "asset_read": ([I, I, L, I], [I]),
    "output_write": ([I, I], []),
    "proof_commit": ([I], []),
    "log": ([I, I], []),
}
