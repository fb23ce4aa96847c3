"""The Python program of the tutorial, as componentize-py packs it with its interpreter. The first
result is timed from an empty data directory. Later runs have optimised code on both sides. The
third row shows what a server saves, not a faster engine: only the peer starts a process.

The last row is the server's CPU time for a call of a [small handler](handler/wasi3.rs), over one
connection.
"""

from collections.abc import Iterator
from functools import partial
from urllib.request import Request, urlopen

from harness import ROOT
from measuring import WASMTIME, Bench, Row, compute, cpu_ms_of_servers, timed

from subjects.small import build_handler, call_us

SOURCES, TEXT = ROOT / "examples/components", ROOT / "LICENSE"
# Enough to make the 10 ms of a clock tick negligible.
REQUESTS = 50


def rows(bench: Bench) -> Iterator[Row]:
    component, text = bench.directory() / "frequent.wasm", TEXT.read_bytes()
    world = ["-d", SOURCES / "command.wit", "-w", "program"]
    timed("componentize-py", *world, "componentize", "-p", SOURCES, "frequent", "-o", component)
    run = ["run", "--no-cache", "--arg=1", TEXT, "--module"]
    ours, theirs = bench.medians(
        3,
        lambda: compute(bench.node(), *run, component).wall_ms / 1000,
        lambda: timed(WASMTIME, "run", "-Ccache=n,compiler=winch", component, 1, stdin=text).wall_ms / 1000,
    )
    case = f"first result of {component.stat().st_size / 1e6:.0f} MB"
    yield Row(case, "s", ours, theirs, "`wasmtime run` with Winch", ours_max=3)

    node, compiled = bench.optimised_node("module", "add", component, "--name=frequent"), bench.directory() / "code"
    compute(node, *run, "frequent")
    timed(WASMTIME, "compile", component, "-o", compiled)

    def precompiled() -> float:
        return timed(WASMTIME, "run", "--allow-precompiled", compiled, 1, stdin=text).cpu_ms

    ours, theirs = bench.medians(15, lambda: compute(node, *run, "frequent").cpu_ms, precompiled)
    yield Row("CPU time of a later run, as a command", "ms", ours, theirs, "`wasmtime run`", ratio_max=1.75)

    def served(url: str) -> float:
        began, count = cpu_ms_of_servers(), bench.count(REQUESTS)
        for _ in range(count):
            urlopen(Request(f"{url}/v1/slices?module=frequent&arg=1&no_cache=true&fail=true", text)).close()
        return (cpu_ms_of_servers() - began) / count

    with node.serving() as url:
        served(url)
        ours, theirs = bench.medians(7, lambda: served(url), precompiled)
    yield Row("the same, in a serving node", "ms", ours, theirs, "`wasmtime run`")
    yield handlers(bench)


def handlers(bench: Bench) -> Row:
    node, names = bench.optimised_node("module", "add", build_handler("wasi3"), "--name=wasi3"), ["wasi3", "wasi2"]
    bench.optimise(node, "module", "add", build_handler("wasi2"), "--name=wasi2")
    with node.serving() as url:
        ways = [partial(call_us, f"{url}/handlers/{name}", bench.count(4_000, quick=1_000), 1) for name in names]
        bench.medians(1, *ways)
        ours, theirs = bench.medians(7, *ways)
    return Row("a call of a handler for WASI 0.3", "µs", ours, theirs, "the same for 0.2", 1.2)
