"""The example `count_vowels` of Extism's kit for Rust, stored in a serving node. The node's time is
that of a request on an open connection, with a new instance and a signed proof. The peer calls the
function of one instance, in the caller's process. Both sides have optimised code.
"""

import time
from collections.abc import Callable, Iterator
from functools import partial
from http.client import HTTPConnection

import extism  # type: ignore[import-untyped]
from harness import ROOT
from measuring import CACHE, Bench, Row
from plugins import build_example

CALLS = 100


def rows(bench: Bench) -> Iterator[Row]:
    plugin = build_example(CACHE / "programs", "count_vowels")
    node = bench.optimised_node("module", "add", plugin, "--invoke=count_vowels", "--name=vowels")
    peer = partial(extism.Plugin(plugin.read_bytes()).call, "count_vowels")
    bench.peer_builds.add(f"Extism {extism.extism_version()}, through its Python package")

    def request(text: bytes) -> bytes:
        connection.request("POST", "/v1/slices?module=vowels&fail=true", text, {"Accept": "application/octet-stream"})
        return connection.getresponse().read()

    def milliseconds(call: Callable[[bytes], bytes], length: int) -> float:
        # Each text is new, because the node remembers results.
        texts = [(b"%d" % time.time_ns() + prose)[:length] for _ in range(bench.count(CALLS))]
        began = time.perf_counter()
        outputs = [call(text) for text in texts]
        elapsed = time.perf_counter() - began
        if outputs[-1] != peer(texts[-1]):
            raise ValueError(f"the output is wrong: {outputs[-1]!r}")
        return 1000 * elapsed / len(texts)

    prose = (ROOT / "LICENSE").read_bytes() * 100
    with node.serving() as url:
        connection = HTTPConnection(url.removeprefix("http://"))
        for case, length, aim in ("1 MB", 1_000_000, 1.5), ("32 bytes", 32, None):
            ours, theirs = bench.medians(9, partial(milliseconds, request, length), partial(milliseconds, peer, length))
            yield Row(f"count the vowels in {case}", "ms", ours, theirs, "Extism", ratio_max=aim)
