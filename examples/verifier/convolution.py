"""`conv_f32` as plain loops: docs/design/abi.md."""

from collections.abc import Sequence
from math import inf, isnan
from struct import pack
from typing import NamedTuple

from decoder_arithmetic import ascending, exp, f32

LAYOUT = "<12I2f"
CLAMP, HARD_SWISH, SILU = range(3)


def clamp(x: float, low: float, high: float) -> float:
    x = low if x < low else x
    return high if high < x else x


class Convolution(NamedTuple):
    channels: int
    taps: int
    height: int
    width: int
    pitch: int
    weights: int
    offsets: int
    input: int
    input_len: int
    output: int
    output_stride: int
    activation: int
    a: float
    b: float

    def positions(self) -> int:
        return ((self.height - 1) * self.pitch + self.width + 15) // 16 * 16

    def is_valid(self) -> bool:
        has_shape = 1 <= self.channels <= 8 and self.height >= 1 and 1 <= self.width <= self.pitch
        is_short = self.positions() <= 4096 and 1 <= self.taps * self.positions() <= 1 << 20
        return has_shape and is_short and self.input_len <= 1 << 24 and self.activation <= SILU

    def gas(self) -> int:
        return (self.taps + 8) * self.channels * self.positions() + self.input_len // 2

    def activated(self, x: float) -> float:
        if isnan(x) or self.activation == CLAMP:
            return clamp(x, self.a, self.b)
        if self.activation == HARD_SWISH:
            return f32(f32(f32(x * f32(clamp(x, -3, 3) + 3)) * self.a) + self.b)
        return f32(clamp(x, -32, inf) / f32(1 + exp(-x)))

    def channel(self, weights: Sequence[float], offsets: Sequence[int], inputs: Sequence[float]) -> bytes:
        """Returns the outputs of the channel with these weights, of which the last is the bias."""
        result = b""
        for at in range(self.height * self.width):
            position = at // self.width * self.pitch + at % self.width
            products = (f32(weights[tap] * inputs[offset + position]) for tap, offset in enumerate(offsets))
            y = self.activated(ascending([*products, weights[-1]]))
            result += b"\0\0\xc0\x7f" if isnan(y) else pack("<f", y)
        return result
