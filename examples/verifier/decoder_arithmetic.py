"""The arithmetic of `decoder_forward`: docs/design/decoder.md."""

from collections.abc import Iterable
from ctypes import c_float

Vector = list[float]


class OutOfRange(Exception):
    """A value is NaN or too large."""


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


def softplus(x: float) -> float:
    e = exp(-abs(x))
    s = f32(e / f32(2 + e))
    series = f32(2 / 13)
    for divisor in (11, 9, 7, 5, 3, 1):
        series = f32(f32(series * f32(s * s)) + f32(2 / divisor))
    return f32(max(x, 0) + f32(series * s))


def parts(values: Vector, size: int) -> list[Vector]:
    return [values[start : start + size] for start in range(0, len(values), size)]


def round_up(number: int, step: int) -> int:
    return -(-number // step) * step
