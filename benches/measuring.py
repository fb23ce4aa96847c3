"""Support for the subjects of `headline.py`: rows, alternating rounds, timed commands and nodes."""

import ctypes
import os
import resource
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from harness import Node

# The cache of `.ci/env`.
CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "compute-host-ci"
WASMTIME = CACHE / "programs/wasmtime/wasmtime_cli/wasmtime"
PR_SET_CHILD_SUBREAPER = 36


@dataclass
class Row:
    """Two times or sizes in one unit, so that less is better. A rate must be inverted."""

    case: str
    unit: str
    ours: float
    theirs: float
    peer: str
    ratio_max: float | None = None
    ours_max: float | None = None

    @property
    def ratio(self) -> float:
        return self.ours / self.theirs


@dataclass
class Timed:
    wall_ms: float
    cpu_ms: float
    stdout: bytes


class Bench:
    """The program to measure, and a temporary directory."""

    def __init__(self, program: Path, work: Path, *, is_quick: bool, earlier: Path | None = None) -> None:
        self.program, self.work, self.is_quick = program, work, is_quick
        # The program of an earlier release, as a peer.
        self.earlier = earlier
        # Versions and options of the subject's peers, which stand above its table.
        self.peer_builds: set[str] = set()
        # Orphans become children of this process, so that `timed` counts a command's workers.
        if ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) != 0:
            sys.exit("cannot adopt the workers of commands")

    def count(self, full: int, quick: int = 1) -> int:
        return quick if self.is_quick else full

    def medians(self, rounds: int, *ways: Callable[[], float]) -> list[float]:
        """Returns the median of each way. The ways take turns, so that a disturbance affects all."""
        measured = [[way() for way in ways] for _ in range(self.count(rounds))]
        return [statistics.median(column) for column in zip(*measured, strict=True)]

    def directory(self) -> Path:
        return Path(tempfile.mkdtemp(dir=self.work))

    def node(self, like: Node | None = None) -> Node:
        """Returns a new node: an empty one, or a copy of another with its compiled code."""
        node = Node(self.program, self.directory())
        if like:
            shutil.copytree(like.data, node.data)
        return node

    def optimised_node(self, *arguments: object) -> Node:
        """Returns a node with the optimised code for `compute ARGUMENTS`, as frequent use leaves it."""
        return self.optimise(self.node(), *arguments)

    @staticmethod
    def optimise(node: Node, *arguments: object) -> Node:
        node.configure("[modules]\ntiering = false")
        compute(node, *arguments)
        (node.data / "config.toml").unlink()
        return node


def children(parent: int | str = "self") -> set[int]:
    return {int(pid) for file in Path(f"/proc/{parent}/task").glob("*/children") for pid in file.read_text().split()}


def cpu_ms_of_children() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return 1000 * (usage.ru_utime + usage.ru_stime)


def cpu_ms_of_servers() -> float:
    """Returns the CPU time of the processes that run in the background, and of all their descendants."""

    def ticks(pid: int) -> int:
        times = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[11:15]
        return sum(map(int, times)) + sum(map(ticks, children(pid)))

    while True:
        # The time of a process that ends moves to its parent, so the count starts again.
        with suppress(FileNotFoundError, ProcessLookupError):
            return 1000 * sum(map(ticks, children())) / os.sysconf("SC_CLK_TCK")


def timed(*command: object, stdin: bytes = b"") -> Timed:
    """Runs a command that must succeed, and then waits for the processes that it leaves behind."""
    words = [str(word) for word in command]
    if not (program := shutil.which(words[0])):
        sys.exit(f"`{words[0]}` is missing; `.ci/install` installs it")
    servers, cpu_ms, began = children(), cpu_ms_of_children(), time.perf_counter()
    ran = subprocess.run([program, *words[1:]], input=stdin, capture_output=True)
    wall_ms = 1000 * (time.perf_counter() - began)
    if ran.returncode != 0:
        sys.exit(f"`{' '.join(words)}` ended with {ran.returncode}:\n{ran.stderr.decode(errors='replace')}")
    while orphans := children() - servers:
        # The first process of a PID namespace ends only after the others are reaped, so no wait may block.
        for orphan in orphans:
            os.waitpid(orphan, os.WNOHANG)
        time.sleep(0.001)
    return Timed(wall_ms, cpu_ms_of_children() - cpu_ms, ran.stdout)


def usage_of(*command: object) -> resource.struct_rusage:
    """Runs a command that must succeed, and returns the resources that it has used."""
    words = [str(word) for word in command]
    process = subprocess.Popen(words, stdout=subprocess.DEVNULL)
    _, status, usage = os.wait4(process.pid, 0)
    if status != 0:
        sys.exit(f"`{' '.join(words)}` ended with {status}")
    return usage


def compute(node: Node, *arguments: object) -> Timed:
    """Times `node compute ARGUMENTS`."""
    return timed(node.program, "--data-dir", node.data, "compute", *arguments)


def both_runtimes(bench: Bench, tool: Path) -> tuple[list[object], list[object]]:
    """Returns the commands that run a tool with compiled code, without its options."""
    node, compiled = bench.optimised_node("module", "add", tool), bench.directory() / "tool.cwasm"
    timed(WASMTIME, "compile", tool, "-o", compiled)
    return [node.program, "--data-dir", node.data, "exec"], [WASMTIME, "run", "--allow-precompiled", compiled]
