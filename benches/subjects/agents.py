"""`run_python` over MCP with `python-data`, from the request to its result, with optimised code. The
peer is a native kernel that keeps its variables and imports, on one thread, with the versions of
`.ci/packages.txt`. For a first call or a command, it is a new process that imports pandas and
matplotlib. The `groupby` includes the copy of the file into the sandbox. Memory is the proportional
set size of the node, its workers and each `node mcp`, after one call in each session.
"""

import json
import os
import random
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from typing import Any

from analysis import ANALYSIS, SALES
from harness import ROOT, Node, wait_until
from measuring import Bench, Row, children, compute, timed

CHART = (ROOT / "examples/agents/report.py").read_text().replace("sys.stdin", "'sales.csv'")
GROUPBY = "import pandas as pd; print(pd.read_csv('large.csv').groupby('zone').cents.mean().sum())"
IMPORTS = "import pandas, matplotlib.pyplot"
T_TEST = "from scipy import stats; print(stats.ttest_ind([1, 2, 3, 4], [2, 4, 6, 9]).pvalue)"
LOOP = "def f():\n    total = 0\n    for i in range({}): total += i * i % 7\n    return total\nprint(f())"
TABLE = "import numpy, pandas; df = pandas.DataFrame(numpy.random.rand({}, 10))"
MATRIX = "import numpy; B = numpy.random.rand({0}, {0})"
PRODUCTS = "for _ in range({}): print((B @ B)[0, 0])"
KERNEL = """import json, sys
for line in sys.stdin: exec(json.loads(line)); print(file=sys.stderr)"""
ROWS = "".join(f"{number % 97},{number % 5_000},{number / 7:.4f},note {number % 50}\n" for number in range(40_000))


class McpClient:
    def __init__(self, process: "subprocess.Popen[bytes]") -> None:
        self.process = process
        client = {"name": "bench", "version": "1"}
        self.request("initialize", {"protocolVersion": "2025-06-18", "capabilities": {}, "clientInfo": client})
        self.send({"method": "notifications/initialized"})

    def send(self, message: dict[str, object]) -> None:
        assert self.process.stdin
        self.process.stdin.write(json.dumps({"jsonrpc": "2.0", **message}).encode() + b"\n")
        self.process.stdin.flush()

    def request(self, method: str, params: dict[str, object]) -> None:
        assert self.process.stdout
        self.send({"id": time.monotonic_ns(), "method": method, "params": params})
        response = json.loads(self.process.stdout.readline())
        if "result" not in response or response["result"].get("isError"):
            sys.exit(f"{method} has failed: {response}")

    def run_ms(self, code: str) -> float:
        began = time.perf_counter()
        self.request("tools/call", {"name": "run_python", "arguments": {"code": code}})
        return 1000 * (time.perf_counter() - began)


@contextmanager
def session(node: Node, directory: Path) -> Iterator[McpClient]:
    command = [str(node.program), "mcp", "--dir", str(directory)]
    with subprocess.Popen(command, env=node.env, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        client = McpClient(process)
        client.run_ms("0")
        yield client


def memory_mb(parent: int | str = "self") -> float:
    def of(pid: int) -> float:
        try:
            return int(Path(f"/proc/{pid}/smaps_rollup").read_text().split("Pss:")[1].split()[0]) / 1e3
        except ProcessLookupError:
            return 0  # A process that has ended has no memory.

    return sum(of(pid) + memory_mb(pid) for pid in children(parent))


@contextmanager
def kernel(directory: Path) -> Iterator[Callable[[str], float]]:
    """Yields a function that times a cell in a native process."""
    command = [sys.executable, "-uc", KERNEL]
    env = os.environ | {"OPENBLAS_NUM_THREADS": "1", "MPLBACKEND": "agg"}
    pipe = subprocess.PIPE
    with subprocess.Popen(command, cwd=directory, env=env, stdin=pipe, stdout=subprocess.DEVNULL, stderr=pipe) as it:

        def run_ms(code: str) -> float:
            assert it.stdin and it.stderr
            began = time.perf_counter()
            os.write(it.stdin.fileno(), f"{json.dumps(code)}\n".encode())
            if (said := it.stderr.readline()) != b"\n":
                sys.exit(f"the native kernel says: {said!r}")
            return 1000 * (time.perf_counter() - began)

        yield run_ms


def starts(bench: Bench, node: Node) -> Iterator[Row]:
    """No node runs before any of these."""
    script = bench.directory() / "script.py"
    script.write_text(IMPORTS)

    def first_call_ms() -> float:
        began = time.perf_counter()
        with session(node, bench.directory()):
            took_ms = 1000 * (time.perf_counter() - began)
        wait_until("the end of the node", lambda: node.run("health").returncode != 0)
        return took_ms

    def command_ms() -> float:
        # The same script again would be a stored result.
        script.write_text(f"{IMPORTS} # {time.time()}")
        return compute(node, "run", "--python", script).wall_ms

    for case, ours in ("first call of a new `node mcp`", first_call_ms), ("`run --python` as a command", command_ms):
        ours()
        medians = bench.medians(5, ours, lambda: timed(sys.executable, script).wall_ms)
        yield Row(case, "ms", medians[0], medians[1], "native Python", ours_max=1000)


def cells(bench: Bench, node: Node) -> Iterator[Row]:
    table = "zone,cents,km,note\n" + ROWS * (bench.count(10**8, quick=10**6) // len(ROWS))
    sales = (ROOT / "examples/agents/sales.csv").read_text()
    for case, files, first, code, rounds, aims in [
        ("`print(1)`", {}, "x = 1", "print(1)", 31, (None, 50)),
        ("a second t-test with scipy", {}, T_TEST, T_TEST, 9, (None, 300)),
        ("`len(df)` of 100 MB", {}, TABLE.format(bench.count(1_250_000)), "len(df)", 9, (None, 500)),
        ("a small CSV file to a PNG chart", {"sales.csv": sales}, CHART, CHART, 9, (None, None)),
        ("`read_csv` and `groupby` on 100 MB", {"large.csv": table}, IMPORTS, GROUPBY, 3, (2, None)),
    ]:
        directory = bench.directory()
        for name, text in files.items():
            (directory / name).write_text(text)
        ours, theirs = cell_ms(bench, node, directory, [first, code], rounds)
        yield Row(case, "ms", ours, theirs, "native Python", *aims)


def cell_ms(bench: Bench, node: Node, directory: Path, codes: list[str], rounds: int) -> list[float]:
    """Runs the first of two cells once, and returns the medians of the second: ours, and the native one."""
    first, code = codes
    with session(node, directory) as client, kernel(directory) as native_ms:
        client.run_ms(first)
        native_ms(first)
        return bench.medians(rounds, partial(client.run_ms, code), partial(native_ms, code))


def proof_of_print(bench: Bench, node: Node) -> dict[str, Any]:
    directory = bench.directory()
    with session(node, directory) as client:
        client.run_ms("print(1)")
    proof = shutil.copy(directory / ".session/000002.proof", directory)
    return dict(json.loads(node.output("proof", "show", "--json", proof)))


def journal(bench: Bench, node: Node) -> Row:
    directory = bench.directory()
    with session(node, directory) as client:
        for code in [SALES, *ANALYSIS * 5][: bench.count(111, quick=2)]:
            client.run_ms(code)
    stored = sum(file.stat().st_size for file in directory.glob(".session/**/*"))
    data = (directory / "sales.csv").stat().st_size
    return Row("the journal of 111 cells", "MiB", stored / 2**20, data / 2**20, "their data", ours_max=50)


def unused_file(bench: Bench, node: Node) -> Row:
    directory = bench.directory()
    (directory / "unused").write_bytes(random.Random(1).randbytes(bench.count(10**8, quick=10**6)))
    with session(node, directory) as beside, session(node, bench.directory()) as alone, kernel(directory) as native_ms:
        steps = [partial(client.run_ms, "print(1)") for client in (beside, alone)]
        beside_ms, alone_ms, read_ms = bench.medians(15, *steps, partial(native_ms, "open('unused', 'rb').read()"))
    case = "added to `print(1)` by an unused file of 100 MB"
    return Row(case, "ms", beside_ms - alone_ms, read_ms, "a native read of it", ours_max=200)


def runtime_rows(bench: Bench, node: Node) -> Iterator[Row]:
    """All cells have the default limits. Ten products outweigh the fixed cost of a step."""
    proof = proof_of_print(bench, node)
    limit = proof["job"]["limits"]["gas"]
    yield Row("gas of `print(1)`", "billion", proof["gas"] / 1e9, limit / 1e9, "the limit", ours_max=0.6)
    yield journal(bench, node)
    large, small = (MATRIX.format(bench.count(order, quick=64)) for order in (2048, 1000))
    for case, codes, ratio_max in [
        ("a product of 2048 x 2048 matrices", [large, PRODUCTS.format(1)], None),
        ("ten products of 1000 x 1000 matrices", [small, PRODUCTS.format(10)], 3),
        ("a Python loop", ["0", LOOP.format(bench.count(3_000_000))], 3),
    ]:
        ours, theirs = cell_ms(bench, node, bench.directory(), codes, rounds=5)
        yield Row(case, "ms", ours, theirs, "native Python", ratio_max)
    yield unused_file(bench, node)


def rows(bench: Bench) -> Iterator[Row]:
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    node = bench.optimised_node("module", "get", "python-data")
    yield from starts(bench, node)
    with ExitStack() as sessions:
        sessions.enter_context(session(node, bench.directory()))
        one = memory_mb()
        for _ in range(9):
            sessions.enter_context(session(node, bench.directory()))
        yield Row("memory of ten sessions", "MB", memory_mb(), one, "of one", ratio_max=2)
        yield from cells(bench, node)
        yield from runtime_rows(bench, node)
