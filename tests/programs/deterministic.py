"""Checks that `compare` raises no false alarm for published programs.

Usage: deterministic.py NODE PROGRAMS [NAME...], after `tests/programs/run.sh NODE PROGRAMS built`
"""

import json
import os
import subprocess
import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "support"))
from harness import ROOT, Node, node_under_test

PROGRAMS = Path(sys.argv[2]).resolve()

PYTHON = "import json, sys; [print(it['title']) for it in json.load(sys.stdin)['panels']]"
JAVASCRIPT = "for (const word of new Set(std.in.readAsString().match(/[a-z]+/g))) print(word)"
SQL = ["-vfs", "unix-none", "tmp/orders.db"]
EXAMPLES = "examples/programs"

# The pattern of each module, its input, its arguments, and choices that it must meet.
JOBS = {
    "cpython": ("cpython-3.12.wasm", "dashboards/node.json", ["-c", PYTHON], "seed listing reads writes stack"),
    "quickjs": ("quickjs-wasi.wasm", "LICENSE", ["--std", "-e", JAVASCRIPT], "time reads writes stack"),
    "sqlite": ("built/sqlite3-*.wasm", "tests/programs/orders.sql", SQL, "reads writes stack"),
    "bzip2": ("built/bzip2-*.wasm", "LICENSE", ["-9"], "reads writes stack"),
    "lua": ("built/lua-*.wasm", "tests/programs/errors.lua", [], "time reads writes stack"),
    "ripgrep": ("built/ripgrep-*/bin/rg.wasm", "LICENSE", ["-j1", "--sort=path", "a", "/in"], "writes heap addresses"),
    "gofmt": ("gofmt.wasm", "tests/programs/go/regexp.go", [], "seed reads writes clock"),
    "boolector": ("boolector.wasm", f"{EXAMPLES}/factors.smt2", ["-m", "-d", "--exit-codes=0"], "reads stack"),
    "icepll": ("icepll.wasm", f"{EXAMPLES}/oscillators.txt", ["-B", "/in/slice", "-o", "100"], "writes stack"),
    "avr-as": ("avr-as.wasm", f"{EXAMPLES}/blink.s", ["-o/out/blink.o", "/in/slice"], "stack"),
    "resvg": ("resvg-wasi.wasm", f"{EXAMPLES}/badge.svg", ["/in/slice", "/out/badge.png"], "stack"),
}


def module_of(node: Node, pattern: str) -> Path:
    if pattern != "gofmt.wasm":
        return max(PROGRAMS.glob(pattern), key=os.path.getmtime)
    go = PROGRAMS / "go/go"
    env = os.environ | {"GOROOT": str(go), "GOOS": "wasip1", "GOARCH": "wasm", "GOTOOLCHAIN": "local"}
    subprocess.run([go / "bin/go", "build", "-o", node.work / pattern, "cmd/gofmt"], env=env, check=True)
    return node.work / pattern


def check(node: Node, name: str) -> None:
    pattern, data, arguments, met = JOBS[name]
    job = ["--guest", module_of(node, pattern), ROOT / data, *(f"--arg={it}" for it in arguments)]
    ran = node.run("compare", *job, "--engines=winch", "--json")
    report = json.loads(ran.stdout)
    varied = [it["name"] for it in report["varied"]]
    is_clean = ran.returncode == 0 and report["dependences"] == [] and len(report["not_compared"]) <= 2
    node.expect(is_clean and set(met.split()) <= set(varied), f"{name}:\n{ran.stdout}{ran.stderr}")
    print(f"{name}: varied {', '.join(varied)}", flush=True)


if __name__ == "__main__":
    with node_under_test() as tested:
        for program in sys.argv[3:] or JOBS:
            check(tested, program)
