"""The matrices of `decoder_forward` and their formats: docs/design/decoder.md."""

from dataclasses import dataclass
from math import inf
from struct import unpack, unpack_from

from decoder_arithmetic import Vector, ascending, dot, f32, flushed, parts, round_up

# The integers, scale and offset of 16 or 32 quantized weights.
Group = tuple[list[int], float, float | None]

F32, F16, Q4_0, Q4_1, Q5_0, Q5_1, Q8_0, Q4_K, Q5_K, Q6_K, BF16 = 0, 1, 2, 3, 6, 7, 8, 12, 13, 14, 30
# The weights and bytes of a block.
BLOCKS = {
    **{F32: (1, 4), F16: (1, 2), BF16: (1, 2), Q4_0: (32, 18), Q4_1: (32, 20), Q5_0: (32, 22), Q5_1: (32, 24)},
    **{Q8_0: (32, 34), Q4_K: (256, 144), Q5_K: (256, 176), Q6_K: (256, 210)},
}
Q2_K, Q3_K, IQ4_NL, IQ4_XS, MXFP4 = 10, 11, 20, 23, 39
BLOCKS_OF_VERSION_2 = {Q2_K: (256, 84), Q3_K: (256, 110), IQ4_NL: (32, 18), IQ4_XS: (256, 136), MXFP4: (32, 17)}
BLOCKS |= BLOCKS_OF_VERSION_2
IQ4_INTEGERS = [-127, -104, -83, -65, -49, -35, -22, -10, 1, 13, 25, 38, 53, 69, 89, 113]
MXFP4_INTEGERS = [sign * size for sign in (1, -1) for size in (0, 1, 2, 3, 4, 6, 8, 12)]


def looked_up(table: list[int], nibbles: bytes) -> list[int]:
    return [table[byte >> shift & 15] for shift in (0, 4) for byte in nibbles]


def groups_of_version_2(kind: int, block: bytes) -> list[Group]:
    if kind == MXFP4:
        scale = 0 if block[0] < 77 else inf if block[0] == 255 else 2.0 ** (block[0] - 128)
        return [(looked_up(MXFP4_INTEGERS, block[1:]), scale, None)]
    if kind == IQ4_NL:
        return [(looked_up(IQ4_INTEGERS, block[2:]), unpack_from("<e", block)[0], None)]
    if kind == IQ4_XS:
        d, high, low = unpack_from("<eHI", block)
        scales = [(low >> 4 * g & 15 | (high >> 2 * g & 3) << 4) - 32 for g in range(8)]
        return [(looked_up(IQ4_INTEGERS, block[8 + 16 * g :][:16]), f32(d * scales[g]), None) for g in range(8)]
    start = 16 if kind == Q2_K else 32
    integers = [block[start + i // 128 * 32 + i % 32] >> i // 32 % 4 * 2 & 3 for i in range(256)]
    if kind == Q2_K:
        d, dmin = unpack_from("<ee", block, 80)
        return [(integers[16 * g :][:16], f32(d * (block[g] & 15)), f32(-dmin * (block[g] >> 4))) for g in range(16)]
    (d,) = unpack_from("<e", block, 108)
    integers = [(integers[i] | (block[i % 32] >> i // 32 & 1) << 2) - 4 for i in range(256)]
    scales = [block[96 + g % 8] >> g // 8 * 4 & 15 | (block[104 + g % 4] >> g // 4 * 2 & 3) << 4 for g in range(16)]
    return [(integers[16 * g :][:16], f32(d * (scales[g] - 32)), None) for g in range(16)]


def groups_of(kind: int, block: bytes) -> list[Group]:
    if kind in BLOCKS_OF_VERSION_2:
        return groups_of_version_2(kind, block)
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
    data: memoryview
    rows: int
    columns: int

    def blocks(self, row: int) -> list[bytes]:
        weights, size = BLOCKS[self.kind]
        count = self.columns // weights
        return [bytes(self.data[index * size :][:size]) for index in range(row * count, (row + 1) * count)]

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

    def gas(self, tokens: int, selected: int = 1, experts: int = 1) -> int:
        """Returns the price of the products of each token with `selected` of `experts` such matrices."""
        block, size = BLOCKS[self.kind]
        columns = round_up(self.columns, 32)
        weights = round_up(self.rows, 16) * columns
        size = weights if self.kind in BLOCKS_OF_VERSION_2 else weights // block * size
        reads = sum(min(selected * min(64, tokens - first), experts) for first in range(0, tokens, 64))
        return tokens * selected * (columns + weights // (16 if block == 1 else 32)) + reads * (size // 8)
