"""`run_python` over MCP with `python-data`, from the request to its result, with optimised code. The
peer is a new process of native Python, with the versions of `.ci/packages.txt` and its bytecode
cached. The `groupby` includes the copy of the file into the sandbox. Memory is the proportional set
size of the node, its workers and each `node mcp`, after one call in each session.
"""

import json
import os
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, chdir, contextmanager
from functools import partial
from pathlib import Path

from harness import ROOT, Node
from measuring import Bench, Row, children, timed

CHART = (ROOT / "examples/agents/report.py").read_text().replace("sys.stdin", "'sales.csv'")
GROUPBY = "import pandas as pd; print(pd.read_csv('large.csv').groupby('zone').cents.mean().sum())"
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


def native_ms(directory: Path, code: str) -> float:
    with chdir(directory):
        return timed(sys.executable, "-c", code).wall_ms


def rows(bench: Bench) -> Iterator[Row]:
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    node = bench.node()
    node.configure("[modules]\ntiering = false")
    node.output("module", "get", "python-data")
    small = bench.directory()
    large = bench.directory()
    (small / "sales.csv").write_bytes((ROOT / "examples/agents/sales.csv").read_bytes())
    (large / "large.csv").write_text("zone,cents,km,note\n" + ROWS * (bench.count(10**8, quick=10**6) // len(ROWS)))
    with ExitStack() as sessions:
        first = sessions.enter_context(session(node, small))
        one = memory_mb()
        for _ in range(9):
            sessions.enter_context(session(node, bench.directory()))
        yield Row("memory of ten sessions", "MB", memory_mb(), one, "of one", ratio_max=2)
        second = sessions.enter_context(session(node, large))
        for case, client, directory, code, rounds, aims in [
            ("`print(1)`", first, small, "print(1)", 31, (None, 30)),
            ("a small CSV file to a PNG chart", first, small, CHART, 9, (0.5, None)),
            ("`read_csv` and `groupby` on 100 MB", second, large, GROUPBY, 5, (1.5, None)),
        ]:
            ours, theirs = bench.medians(rounds, partial(client.run_ms, code), partial(native_ms, directory, code))
            yield Row(case, "ms", ours, theirs, "native Python", *aims)
