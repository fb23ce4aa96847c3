#!/usr/bin/env python3
"""Prints the rows of the subjects `agents` and `verify` that a version of `python-data` decides."""

import argparse
import itertools
import os
import tempfile
from pathlib import Path

from headline import HEADER, line, machine
from measuring import Bench
from subjects import agents, verify


def measure(bench: Bench, data: Path) -> None:
    node = bench.node()
    node.data = data
    node.env["NODE_DATA_DIR"] = str(data)
    if not data.exists():
        bench.optimise(node, "module", "get", "python-data")
    engine = agents.proof_of_print(bench, node)["observed"]["engine"]
    if "cranelift" not in engine and not bench.is_quick:
        raise SystemExit(f"`{data}` has no optimised code for this program; name a new directory")
    print(f"{machine()} The engine is {engine}.\n\n{HEADER}")
    for row in itertools.chain([verify.small_steps(bench, node)], agents.runtime_rows(bench, node)):
        print(line(row), flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("node", type=Path, help="the program")
    parser.add_argument("data", type=Path, help="a data directory with the runtime; a missing one is prepared and kept")
    parser.add_argument("--quick", action="store_true", help="one round on small inputs, with any compiled code")
    options = parser.parse_args()
    os.environ["NODE_NO_EAGER_COMPILE"] = "1"
    with tempfile.TemporaryDirectory() as work:
        measure(Bench(options.node.resolve(), Path(work), is_quick=options.quick), options.data.resolve())


if __name__ == "__main__":
    main()
