"""Runs the docstring examples of packages, in the sandbox or natively, and prints the results as JSON.

    docstrings.py EVERY MODULE...    each EVERY-th docstring of these modules
    docstrings.py                    the examples of an earlier result on standard input
"""

import contextlib
import doctest
import importlib
import io
import json
import os
import re
import sys
import warnings
import zlib
from collections.abc import Iterable, Iterator
from unittest.mock import MagicMock

import numpy as np
import pandas as pd

SLOW = re.compile(
    r"resamples|monte_carlo|permutation_test|bootstrap|differential_ev|datasets\.[a-z]+\(|fetch_|timeit|get_rdataset"
    r"|load_digits|goodness_of|dual_anneal|basinhopping|shgo|levy_stable|studentized|\.plot\.|https?://|webuse"
    r"|hastie|10000|1e[5-9]|10\*\*[5-9]|Halving|graphcorr|nquad|tplquad|stats\.(fit|power)|boxplot\(|Carlo|input\("
)
DRAWING = re.compile(r"matplotlib|mpl_toolkits|plt\.|\bax\w*[.\[]|\bfig\w*\.|\.(plot|hist)\(")
PRINTED_MAX = 2000


def docstrings(path: str) -> Iterator[tuple[str, object]]:
    module = importlib.import_module(path)
    for name in sorted(getattr(module, "__all__", dir(module))):
        value = vars(module).get(name)
        yield f"{path}.{name}", value.__doc__
        if isinstance(value, type):
            for member in dir(value):
                if not member.startswith("_"):
                    yield f"{path}.{name}.{member}", getattr(value, member, None).__doc__


def examples_of(every: int, paths: Iterable[str]) -> Iterator[tuple[str, list[str]]]:
    seen = set()
    for name, text in (pair for path in paths for pair in docstrings(path)):
        if isinstance(text, str) and ">>>" in text and text not in seen:
            seen.add(text)
            with contextlib.suppress(ValueError):
                examples = doctest.DocTestParser().get_examples(text)
                sources = [it.source for it in examples if not it.options.get(doctest.SKIP) and not it.exc_msg]
                if zlib.crc32(name.encode()) % every == 0 and not any(map(SLOW.search, sources)):
                    yield name, [source for source in sources if not DRAWING.search(source)]


def printed_by(source: str, names: dict) -> str:
    notes = sys.modules.get("node_runtime.notes", MagicMock(given=set()))
    notes.given.clear()
    try:
        with contextlib.redirect_stdout(io.StringIO()) as text:
            exec(compile(source, "example", "single"), names)
    except Exception as error:
        return f"ERROR {type(error).__name__}: {error}"[:200]
    has_overflowed = any("overflowed" in note for note in notes.given)
    return "OVERFLOW " * has_overflowed + text.getvalue()[:PRINTED_MAX]


def run(sources: list[str]) -> dict:
    names = {"np": np, "pd": pd, "plt": MagicMock(), "__name__": "example"}
    np.random.seed(0)
    with np.printoptions(), np.errstate(), warnings.catch_warnings(action="ignore"):
        return {"sources": sources, "printed": [printed_by(source, names) for source in sources]}


def main(every: str = "", *paths: str) -> None:
    # The other examples must go on after an overflow.
    if failure := sys.modules.get("node_runtime.failure"):
        failure.fail = lambda message, _frame=None: failure.notes.given.add(message)
    np.random.default_rng = lambda seed=None, new=np.random.default_rng: new(0 if seed is None else seed)
    warnings.simplefilter("ignore")
    if every:
        examples = examples_of(int(every), paths)
    else:
        examples = ((name, result["sources"]) for name, result in json.load(sys.stdin).items())
    results = json.dumps({name: run(sources) for name, sources in examples})
    # Compiled code may have printed too.
    os.write(1, f"\n{results}".encode())


main(*sys.argv[1:])
