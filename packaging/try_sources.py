#!/usr/bin/env python3
"""Installs the program from a git URL, as its users do, and converts an image with it.

    packaging/try_sources.py cargo pip

The URL is that of a copy of this repository. The dev profile reuses what the tests have built in
CARGO_TARGET_DIR. There cargo does not see whether a source has changed since, so build first. pip
compiles the packages of this repository again.
"""

from __future__ import annotations

import argparse
import os
import sys
import tempfile
import time
from pathlib import Path

from try_packages import HERE, NAME, convert, run

# Longest time of an installation: it may compile everything.
TIMEOUT_S = 3600


def by_cargo(url: str, scratch: Path) -> Path:
    options = ["--debug", "--locked", "--root", str(scratch)]
    run("cargo", "install", *options, "--git", url, NAME, timeout_s=TIMEOUT_S)
    return scratch / "bin"


def by_pip(url: str, scratch: Path) -> Path:
    run(sys.executable, "-m", "venv", scratch)
    env = {**os.environ, "MATURIN_PEP517_ARGS": "--profile dev"}
    run(scratch / "bin/pip", "install", "-q", f"git+{url}", env=env, timeout_s=TIMEOUT_S)
    run(scratch / "bin/python", "-c", "import compute_node", cwd=scratch)
    return scratch / "bin"


WAYS = {"cargo": by_cargo, "pip": by_pip}


def main() -> None:
    parser = argparse.ArgumentParser(description="Installs the program from a git URL.")
    parser.add_argument("ways", nargs="+", choices=sorted(WAYS), metavar="WAY", help=", ".join(WAYS))
    for way in parser.parse_args().ways:
        with tempfile.TemporaryDirectory() as scratch:
            began, place = time.monotonic(), Path(scratch)
            run("git", "clone", "-q", "--bare", HERE.parent, place / "sources.git")
            programs = WAYS[way](f"file://{place}/sources.git", place / way)
            convert(programs, place / "home")
            print(f"{time.monotonic() - began:5.1f} s  {way}")


if __name__ == "__main__":
    main()
