#!/usr/bin/env python3
"""Builds the Go programs of tests/programs/go, and compares their outputs in the node.

    tests/programs/go.py target/release/node target/programs

Each program ends with a comment that has its output. Go comes from PyPI, and stays in the second directory.
"""

import os
import subprocess
import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "support"))
from harness import Node, node_under_test

HERE = Path(__file__).resolve().parent
INPUT = "three words here\n"
MARK = "\n// Output: "


def check(node: Node, source: Path, go: Path) -> None:
    module, text = node.work / f"{source.stem}.wasm", source.read_text()
    env = {"GOROOT": str(go), "GOOS": "wasip1", "GOARCH": "wasm", "GOTOOLCHAIN": "local"}
    subprocess.run([go / "bin/go", "build", "-o", module, source], env=os.environ | env, check=True)
    node.output("compute", "run", "--module", module, "--out", ".", "input")
    output = (node.work / "input.output").read_text()
    expected = text[text.index(MARK) + len(MARK) :].replace("\n// ", "\n")
    node.expect(output.rstrip("\n") == expected.rstrip("\n"), f"{source.name} prints\n{output}and not\n{expected}")
    print(f"{source.stem}: {module.stat().st_size} bytes", flush=True)


if __name__ == "__main__":
    with node_under_test() as node:
        programs = Path(sys.argv[2]).resolve()
        subprocess.run([HERE / "fetch.sh", programs], check=True)
        node.output("--version")
        (node.work / "input").write_text(INPUT)
        for source in sorted(HERE.glob("go/*.go")):
            check(node, source, programs / "go/go")
