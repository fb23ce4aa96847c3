"""The Python half of `integers.rs`. It must be imported before pandas."""

import functools
import gc
import signal
import sys
from collections.abc import Callable
from types import FrameType, SimpleNamespace
from typing import Any

import numpy

from .imports import on_import
from .notes import note, users_frame

np: Any = numpy

OVERFLOW_SIGNAL = 63

# These files cast on trial, and compare the result.
CHECKING_FILES = ("pandas/core/dtypes/cast.py", "numpy/_core/getlimits.py")

# The methods of the legacy generator that return C longs.
DISTRIBUTIONS = "binomial geometric hypergeometric logseries multinomial negative_binomial poisson zipf".split()


def report_overflow(_signal: int, frame: FrameType | None) -> None:
    if frame and frame.f_code.co_filename.endswith(CHECKING_FILES):
        return
    # A signal arrives at the next call or loop, which may follow the end of the code.
    caller = users_frame(frame)
    place = f" in or before line {caller.f_lineno}" if caller else ""
    note(
        f"an int32 has overflowed{place}, so a result may be WRONG. Indices and counts, as from argsort, nonzero "
        "and bincount, have 32 bits here; convert them with `.astype(int)` first"
    )


def widen_names() -> None:
    """`np.long` must stay, because C code fills such arrays."""
    for name, kind in {"int_": np.int64, "uint": np.uint64}.items():
        np.sctypeDict[name] = np._core.numerictypes.allTypes[name] = kind
        for module in np, np._core, np._core.numeric, np._core.numerictypes:
            setattr(module, name, kind)
    np.sctypeDict["int"] = np._core.arrayprint._typelessdata[0] = np.int64
    # `genfromtxt` tries these types in their order.
    types = np.lib._iotools.StringConverter._mapper
    types[:] = [entry for entry in types if entry[0] is not np.int32]


def widened(method: Callable[..., Any], data: str | None = None) -> Callable[..., Any]:
    """If the first parameter, `data`, is an array, the result keeps its type."""

    @functools.wraps(method)
    def draw(self: object, *args: object, **options: object) -> object:
        result = method(self, *args, **options)
        is_data = data and np.ndim(args[0] if args else options[data])
        return result.astype(np.int64) if isinstance(result, np.ndarray) and not is_data else result

    return draw


def widen_legacy_generator() -> None:
    methods = gc.get_referents(vars(np.random.RandomState))[0]
    narrow = methods["randint"]

    @functools.wraps(narrow)
    def randint(self: object, low: object, high: object = None, size: object = None, dtype: object = int) -> object:
        result = narrow(self, low, high, size, np.int64 if dtype is int else dtype)
        return int(result) if dtype is int and size is None and np.ndim(result) == 0 else result

    new = {name: widened(methods[name]) for name in DISTRIBUTIONS}
    new |= {"choice": widened(methods["choice"], "a"), "permutation": widened(methods["permutation"], "x")}
    for name, method in (new | {"randint": randint}).items():
        methods[name] = method
        for module in np.random, np.random.mtrand:
            setattr(module, name, method.__get__(np.random.mtrand._rand))
    vars(sys)["_clear_internal_caches"]()


def check_einsum() -> None:
    """Its loops are too many to patch, so a sum of int32 is computed again as int64."""
    einsum = np._core.einsumfunc.c_einsum

    def checked(*operands: object, **options: object) -> object:
        result = einsum(*operands, **options)
        if getattr(result, "dtype", None) == np.int32 and not options:
            if not np.array_equal(result, einsum(*operands, dtype=np.int64)):
                report_overflow(OVERFLOW_SIGNAL, sys._getframe())
        return result

    np._core.einsumfunc.c_einsum = checked


signal.signal(OVERFLOW_SIGNAL, report_overflow)
widen_names()
widen_legacy_generator()
check_einsum()


# The rest is code that takes the default integer for `intp` or `long`.


@on_import("pandas.core.internals.managers")
def narrow_block_places(module: Any) -> None:  # noqa: ANN401
    insert = module.BlockManager._insert_update_blklocs_and_blknos

    def narrowing(self: Any, loc: int) -> None:  # noqa: ANN401
        insert(self, loc)
        self._blklocs = self._blklocs.astype(np.intp)
        self._blknos = self._blknos.astype(np.intp)

    module.BlockManager._insert_update_blklocs_and_blknos = narrowing


@on_import("sklearn.utils._random")
def narrow_samples(module: Any) -> None:  # noqa: ANN401
    narrow = {"int_": np.intp, "empty": lambda shape, dtype: np.empty(shape, np.intp)}
    module.np = SimpleNamespace(**vars(np) | narrow)


@on_import("scipy.signal._peak_finding")
def narrow_peaks(module: Any) -> None:  # noqa: ANN401
    check = module._arg_peaks_as_expected
    module._arg_peaks_as_expected = lambda peaks: check(np.asarray(peaks).astype(np.intp, casting="same_value"))


@on_import("scipy.linalg")
def add_int64_to_tables(linalg: Any) -> None:  # noqa: ANN401
    """These know only `l` as a 64-bit integer. `qz` would take `q` for single precision."""
    for module in linalg._decomp_qz, linalg._decomp_schur:
        module._double_precision.append("q")
    schur = linalg._decomp_schur
    for table in linalg._matfuncs._array_precision, schur._array_precision, schur._array_kind:
        table["q"] = table["l"]
