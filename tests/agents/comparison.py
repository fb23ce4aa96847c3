"""Compares the packages of python-data with the native ones, on the seeded data of `operations.py`."""

import json
import subprocess
import sys
from pathlib import Path

import numpy as np
from harness import Node

OPERATIONS = Path(__file__).with_name("operations.py")
TOLERANCE = 1e-7

# The differences that docs/agents.md lists.
KNOWN = {
    "np.array([1]).itemsize",
    "np.arange(100_000).sum()",
    "np.finfo(np.longdouble).eps",
}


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
