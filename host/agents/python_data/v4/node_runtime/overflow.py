"""An overflow of an int32 ends the run, unless the code is in `np.errstate(over="ignore")`."""

# ruff: noqa: ANN401

import signal
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from types import FrameType
from typing import Any

import pandas as pd  # type: ignore[import-untyped]

from . import failure, integers
from .counters import wide, wrap
from .imports import on_import
from .integers import np
from .notes import users_frame

# numpy's own state does not tell: pandas ignores all errors in each operation.
may_wrap = ContextVar("may_wrap", default=False)


def end_run(_signal: int, frame: FrameType | None) -> None:
    if may_wrap.get() or (frame and frame.f_code.co_filename.endswith(integers.CHECKING_FILES)):
        return
    # A signal arrives at the next call or loop, which may be the driver's, after the end of the code.
    caller = users_frame(frame)
    place = f"in or before line {caller.f_lineno}" if caller else "at the end of the code"
    failure.fail(
        f"OverflowError: an int32 has overflowed {place}. Indices and counts, as from argsort, nonzero and bincount, "
        "have 32 bits here; convert them with `.astype(int)` first. To let an int32 wrap around, use "
        "`with np.errstate(over='ignore'):`",
        frame,
    )


@contextmanager
def own_errstate(**modes: Any) -> Iterator[None]:
    token = may_wrap.set(modes["over"] == "ignore")
    try:
        with np.errstate(**modes):
            yield
    finally:
        may_wrap.reset(token)


def new_errstate(kind: type, /, **modes: Any) -> Any:
    """The runtime's own packages, and code that ignores `all` errors, mean those of floats."""
    if "over" in modes:
        caller = sys._getframe(1)
        if failure.is_own(caller) or caller.f_code.co_filename.startswith("/site/"):
            return own_errstate(**modes)
    return object.__new__(kind)


@on_import("scipy.sparse")
def check_sparse(sparse: Any) -> None:
    """These loops are compiled templates, so a result of int32 is computed again as int64."""

    def checked(operate: Any, /, self: Any, *args: Any, **options: Any) -> Any:
        result = operate(self, *args, **options)
        if getattr(result, "dtype", None) == np.int32:
            # `astype` would sort the indices of the original.
            if (operate(self.copy().astype(np.int64), *args, **options) != result).sum():
                end_run(integers.OVERFLOW_SIGNAL, sys._getframe())
        return result

    def check_duplicates(convert: Any, /, self: Any, *args: Any, **options: Any) -> Any:
        if self.dtype == np.int32:
            # This method sums with numpy, which signals an overflow.
            self.copy().sum_duplicates()
        return convert(self, *args, **options)

    for name in "toarray", "_coo_to_compressed":
        wrap(sparse._coo._coo_base, name, check_duplicates)
    wrap(sparse._base._spbase, "_matmul_dispatch", checked)
    for kind in sparse._compressed._cs_matrix, sparse._bsr._bsr_base:
        wrap(kind, "_binopt", checked)


@on_import("scipy.ndimage._ni_support")
def widen_filters(module: Any) -> None:
    """By default, the output of a filter has the type of its input."""

    def get_output(get: Any, output: Any, *args: Any, **options: Any) -> Any:
        array = get(output, *args, **options)
        return wide(array) if output is None else array

    wrap(module, "_get_output", get_output)


def check_einsum(einsum: Any, /, *operands: Any, **options: Any) -> Any:
    """`integers` checks only a call without options. `out` may be one of the operands."""
    out = options.get("out")
    former = [it.copy() if isinstance(it, np.ndarray) and np.may_share_memory(it, out) else it for it in operands]
    result = einsum(*operands, **options)
    if options and getattr(result, "dtype", None) == np.int32:
        if not np.array_equal(result, einsum(*former, dtype=np.int64, casting="unsafe")):
            end_run(integers.OVERFLOW_SIGNAL, sys._getframe())
    return result


wrap(np._core.einsumfunc, "c_einsum", check_einsum)
# The result is a float, but compiled code subtracts in the type of the values.
wrap(pd.core.algorithms, "diff", lambda diff, values, *args, **options: diff(wide(values), *args, **options))
np.errstate.__new__ = staticmethod(new_errstate)
signal.signal(integers.OVERFLOW_SIGNAL, end_run)
vars(integers)["report_overflow"] = end_run
