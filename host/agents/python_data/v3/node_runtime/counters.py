"""Gives the counts and codes of statistical packages 64 bits. `counters.rs` patches compiled code.

numpy reports its own overflows. These are the silent ones, and those that a caller cannot avoid.
"""

# ruff: noqa: ANN401

import functools
import gc
import reprlib
import sys
from collections.abc import Callable, Iterator
from types import SimpleNamespace
from typing import Any

import pandas as pd  # type: ignore[import-untyped]

from .imports import on_import
from .integers import np
from .notes import note


def wrap(owner: Any, name: str, around: Callable[..., Any]) -> None:
    """Replaces a function of a module or class. `around` gets that function, and its arguments."""
    original = getattr(owner, name)

    @functools.wraps(original)
    def wrapper(*args: Any, **options: Any) -> Any:
        return around(original, *args, **options)

    try:
        setattr(owner, name, wrapper)
    except TypeError:
        # A compiled class is immutable.
        gc.get_referents(vars(owner))[0][name] = wrapper
        vars(sys)["_clear_internal_caches"]()


def wide(value: Any) -> Any:
    """Converts `intp` to int64. In a pair, only the first item has codes."""
    if isinstance(value, tuple):
        return wide(value[0]), *value[1:]
    dtype = getattr(value, "dtype", None)
    return value.astype(np.int64) if isinstance(dtype, np.dtype) and dtype == np.intp else value


def widen(function: Any, /, *args: Any, **options: Any) -> Any:
    return wide(function(*args, **options))


def widen_for_others(function: Any, /, *args: Any, **options: Any) -> Any:
    """The function's own package keeps `intp`, which it passes to compiled code."""
    result = function(*args, **options)
    caller = str(sys._getframe(2).f_globals.get("__name__"))
    return result if caller.partition(".")[0] == function.__module__.partition(".")[0] else wide(result)


def check_selection(select: Any, /, self: Any, include: Any = None, exclude: Any = None) -> Any:
    """A column of indices cannot be told from one that is int32 on each machine."""
    result = select(self, include, exclude)
    narrow = [name for name, dtype in self.dtypes.items() if dtype == np.dtype(np.intp)]
    # An iterator is used up.
    if narrow and not any(isinstance(kinds, Iterator) for kinds in (include, exclude)):
        sample = pd.DataFrame({kind: np.zeros(1, kind) for kind in ("int32", "int64")})
        if len(select(sample, include, exclude).columns) == 1:
            note(
                f"`select_dtypes` may have chosen the WRONG columns: {reprlib.repr(narrow)} are int32, not int64. "
                "Indices and counts, as from argmax and digitize, have 32 bits here; select 'number' or 'integer'"
            )
    return result


def check_join(join: Any, left: Any, right: Any, keys: int, **options: Any) -> Any:
    """With a wrapped number of rows, pandas would write beyond its arrays."""
    if len(left) * len(right) > sys.maxsize:
        # A missing key has the code -1, and no match.
        counts = (wide(np.bincount(codes + 1, minlength=keys + 1))[1:] for codes in (left, right))
        rows = np.dot(*counts)
        if rows + len(left) + len(right) > sys.maxsize:
            raise MemoryError(f"the join would have at least {rows:,} rows; check both tables for duplicate keys")
    return join(left, right, keys, **options)


def change_pandas() -> None:
    wrap(pd.core.reshape.tile, "_bins_to_cuts", widen)
    for owner in pd, pd.core.base.IndexOpsMixin, pd.RangeIndex, pd.api.extensions.ExtensionArray:
        wrap(owner, "factorize", widen_for_others)
    wrap(pd.Series, "argsort", widen_for_others)
    wrap(pd.DataFrame, "select_dtypes", check_selection)
    wrap(pd.core.sorting, "_decons_group_index", lambda split, codes, shape: split(codes, tuple(map(int, shape))))
    for name in "inner_join", "left_outer_join", "full_outer_join":
        wrap(pd._libs.join, name, check_join)


change_pandas()
# `scipy.stats.mstats` computes powers of this count.
wrap(np.ma.MaskedArray, "count", widen)


def widen_bincount(module: Any) -> None:
    module.np = SimpleNamespace(**vars(np))
    wrap(module.np, "bincount", widen)


on_import("statsmodels.duration.survfunc")(widen_bincount)
on_import("statsmodels.sandbox.stats.multicomp")(widen_bincount)


@on_import("sklearn.metrics")
def widen_metrics(metrics: Any) -> None:
    wrap(metrics._ranking, "count_nonzero", widen)
    for name in "_bincount", "_count_nonzero":
        wrap(metrics._classification, name, widen)


@on_import("scipy.stats._morestats")
def widen_anderson_darling(module: Any) -> None:
    """The last argument is the number of all samples, a factor of each product of counts."""
    for variant in "midrank", "right", "continuous":
        wrap(module, f"_anderson_ksamp_{variant}", lambda test, *args: test(*args[:-1], float(args[-1])))


@on_import("scipy.spatial._ckdtree")
def widen_neighbor_counts(module: Any) -> None:
    def count_neighbors(
        count: Any, /, self: Any, other: Any, r: Any, p: float = 2.0, weights: Any = None, cumulative: bool = True
    ) -> Any:
        is_weighted = any(it is not None for it in (weights if isinstance(weights, tuple) else [weights]))
        if is_weighted or self.n * getattr(other, "n", 0) <= sys.maxsize:
            return wide(count(self, other, r, p, weights, cumulative))
        # Weighted counts are doubles, and exact up to 2 ** 53.
        pairs = count(self, other, r, p, (np.ones(self.n), np.ones(other.n)), cumulative)
        return pairs.astype(np.int64) if np.ndim(pairs) else int(pairs)

    wrap(module.cKDTree, "count_neighbors", count_neighbors)


@on_import("sklearn.neighbors")
def widen_two_point_counts(module: Any) -> None:
    def count_in_parts(count: Any, /, self: Any, X: Any, r: Any, dualtree: bool = False) -> Any:
        points = sys.modules["sklearn.utils"].check_array(X)
        step = sys.maxsize // len(self.data)
        return sum(wide(count(self, points[at : at + step], r, dualtree)) for at in range(0, len(points), step))

    for tree in module.KDTree, module.BallTree:
        wrap(tree, "two_point_correlation", count_in_parts)


@on_import("sklearn.preprocessing._label")
def widen_labels(module: Any) -> None:
    for name in "transform", "fit_transform":
        wrap(module.LabelEncoder, name, widen_for_others)
