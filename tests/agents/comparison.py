"""Compares the packages of python-data with the native ones: seeded operations, and docstring examples."""

import json
import math
import re
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import numpy as np
from harness import Node

OPERATIONS = Path(__file__).with_name("operations.py")
TOLERANCE = 1e-7

# The difference that docs/agents.md lists.
KNOWN = {"np.finfo(np.longdouble).eps"}

DOCSTRINGS = Path(__file__).with_name("docstrings.py")
PACKAGES = {
    "numpy": ". fft linalg ma polynomial random strings",
    "pandas": ". api.types api.typing arrays core.indexes.accessors core.strings.accessor",
    "scipy": """cluster.hierarchy cluster.vq fft integrate interpolate linalg ndimage optimize signal sparse
        sparse.csgraph sparse.linalg spatial spatial.distance special stats stats.contingency stats.mstats""",
    "sklearn": """cluster compose covariance cross_decomposition datasets decomposition discriminant_analysis ensemble
        feature_extraction feature_extraction.text feature_selection gaussian_process impute inspection isotonic
        linear_model manifold metrics metrics.pairwise mixture model_selection multiclass naive_bayes neighbors
        neural_network pipeline preprocessing svm tree utils""",
    "statsmodels": "api stats.api tools tsa.api",
}
DOCUMENTED = [f"{package}.{name}".rstrip(".") for package, names in PACKAGES.items() for name in names.split()]

# Indices have another type, and objects other addresses.
INSIGNIFICANT = re.compile(r"(,\s*dtype=)?u?int(32|64)|0x\w+")

# These examples print addresses, uninitialized memory, or unseeded random numbers.
UNREPEATABLE = re.compile(r"\b(ids?(?=\()|ctypes|empty|empty_like|tomaxint|SeedSequence|PCG64)\b")

# These amplify rounding errors: their native results change with `OPENBLAS_CORETYPE`. Each has its
# relative tolerance.
ILL_CONDITIONED = {
    ("scipy.interpolate.AAA", "r.clean_up()"): 0.5,
    ("sklearn.decomposition.DictionaryLearning", "np.mean(X_transformed == 0)"): 0.1,
    ("sklearn.linear_model.LogisticRegressionCV", "clf.score(X, y)"): 0.02,
}

# Each BLAS sums in its own order, which changes the last digits.
ROUNDING = 1e-12

# A number, or any other character except a space.
TOKEN = re.compile(r"\d+(?:\.\d+)?|\S")


def compare(node: Node, every: int) -> None:
    options = ["--arg", every, "--gas", "1e12", "--timeout", "20m", "--output-from", "stdout", "--out", "compared"]
    node.output("run", "--python", OPERATIONS, "--runtime", "python-data", *options)
    ours = json.loads((node.work / "compared/operations.py.output").read_text())
    native = json.loads(subprocess.check_output([sys.executable, OPERATIONS, str(every)]))
    assert list(ours) == list(native) and len(ours) >= 100 // every
    same = [name for name in ours if ours[name] == native[name]]
    other = {name for name in ours if name not in same and not is_close(ours[name], native[name])}
    print(f"{len(ours)} operations: {len(same)} with the same bits, {len(other)} beyond {TOLERANCE}", flush=True)
    for name in other ^ (KNOWN & set(ours)):
        node.expect(False, f"{name}\nsandbox: {str(ours[name])[:300]}\nnative:  {str(native[name])[:300]}")


def is_close(ours: list | str, native: list | str) -> bool:
    if isinstance(ours, str) or isinstance(native, str) or len(ours) != len(native):
        return False
    return np.allclose(ours, native, rtol=0, atol=TOLERANCE * np.nanmax(np.abs(native)), equal_nan=True)


def run_docstrings(node: Node, runtime: str, arguments: list[object]) -> dict:
    options = ["--gas", "1e13", "--timeout", "1h", "--output-from", "stdout", "--out", "-"]
    options += [f"--arg={argument}" for argument in arguments]
    return json.loads(node.output("run", "--python", DOCSTRINGS, "--runtime", runtime, *options).splitlines()[-1])


def printed(result: dict) -> list[str]:
    return [" ".join(TOKEN.findall(INSIGNIFICANT.sub("", text))) for text in result["printed"]]


def matches_native(name: str, source: str, ours: str, native: str) -> bool:
    tolerance = ILL_CONDITIONED.get((name, source.splitlines()[-1].strip()))

    def matches(token: str, right: str) -> bool:
        is_inexact = (token[0] + right[0]).isdecimal() and (tolerance is not None or "." in token and "." in right)
        return math.isclose(float(token), float(right), rel_tol=tolerance or ROUNDING) if is_inexact else token == right

    return len(ours.split()) == len(native.split()) and all(map(matches, ours.split(), native.split()))


def compare_docstrings(node: Node) -> None:
    """Whatever the patches since version 1 have changed must be what the native packages print."""
    with ThreadPoolExecutor() as pool:
        runtimes = "python-data@1", "python-data"
        old, new = pool.map(lambda runtime: run_docstrings(node, runtime, [1, *DOCUMENTED]), runtimes)
    # `np.uint` is another type in each version, so two docstrings have no counterpart.
    new = {name: result for name, result in new.items() if result["sources"] == old.get(name, {}).get("sources")}
    assert len(new) >= max(1500, len(old) - 2), (len(old), len(new))
    # Two versions that fail alike would print the same.
    outputs = [text for result in new.values() for text in result["printed"] if text]
    assert sum(text.startswith("ERROR") for text in outputs) < len(outputs) / 10, outputs[:20]
    repeatable = {name: result for name, result in new.items() if not UNREPEATABLE.search("".join(result["sources"]))}
    changed = {name: result for name, result in repeatable.items() if printed(result) != printed(old[name])}
    ran = subprocess.check_output([sys.executable, DOCSTRINGS], input=json.dumps(changed), cwd=node.work, text=True)
    native = json.loads(ran.splitlines()[-1])
    print(f"{len(repeatable)} docstrings: {len(changed)} print something else than in version 1", flush=True)
    for name, result in changed.items():
        texts = (printed(results[name]) for results in (old, new, native))
        for source, before, now, right in zip(result["sources"], *texts, strict=True):
            is_right = now == before or matches_native(name, source, now, right)
            node.expect(is_right, f"{name}: {source}sandbox: {now[:300]}\nnative:  {right[:300]}")
