"""Compares statistics of large tables with those of the native packages, whose counters have 64 bits."""

import json
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import numpy as np
from harness import Node

OPERATIONS = Path(__file__).with_name("large_operations.py")


def compare(node: Node, rows: int, *groups: str) -> None:
    """Each result is the native one, and has no note, unless a comment gives the note or the error."""
    arguments = [str(rows), *groups]
    options = ["--gas", "1e13", "--timeout", "1h", "--output-from", "stdout", "--out", "-"]
    options += [f"--arg={argument}" for argument in arguments]
    with ThreadPoolExecutor() as pool:
        native = pool.submit(subprocess.check_output, [sys.executable, OPERATIONS, *arguments], text=True)
        lines = node.output("run", "--python", OPERATIONS, "--runtime", "python-data", *options).splitlines()
    assert lines
    for ours, right in zip(map(json.loads, lines), map(json.loads, native.result().splitlines()), strict=True):
        if message := ours["operation"].partition("# ")[2]:
            node.expect(message in f"{ours['notes']} {ours['result']}", f"the message is missing: {ours}")
        else:
            node.expect(not ours["notes"] and is_equal(ours["result"], right["result"]), f"{ours}\nnative: {right}")
    print(f"{len(lines)} operations on {rows:,} rows", flush=True)


def is_equal(ours: list | str, native: list | str) -> bool:
    """A text is an error. Each number has its own tolerance, so that a count hides no p-value."""
    if isinstance(ours, str) or isinstance(native, str) or len(ours) != len(native):
        return False
    return np.allclose(ours, native, rtol=1e-6, atol=1e-12, equal_nan=True)


def check_known(node: Node) -> None:
    compare(node, 100_000, "known")


def check_all(node: Node) -> None:
    compare(node, 1_000_000, "known", "ranks", "pandas", "scipy", "sklearn", "statsmodels")
