"""Time for small files through a serving node. The Python client also checks and saves each proof; the
peer only saves the outputs. Each round has new files, because the node remembers results.
"""

import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from importlib import import_module
from pathlib import Path

import requests
from harness import ROOT
from measuring import Bench, Row

FILES = 500
THREADS = 8


def by_client(url: str, files: Path, out: Path) -> None:
    import_module("compute_node").Node(url).map("word-count-rust", files, out=out)


def by_requests(url: str, files: Path, out: Path) -> None:
    def run(file: Path) -> None:
        headers = {"Accept": "application/octet-stream"}
        answer = requests.post(f"{url}/v1/slices?module=word-count-rust&fail=true", file.read_bytes(), headers=headers)
        answer.raise_for_status()
        (out / f"{file.name}.output").write_bytes(answer.content)

    with ThreadPoolExecutor(THREADS) as pool:
        list(pool.map(run, files.iterdir()))


def rows(bench: Bench) -> Iterator[Row]:
    sys.path.append(str(ROOT / "python"))
    node = bench.optimised_node("module", "upload", ROOT / "guest-workloads/dist/word-count-rust.wasm")

    def seconds(way: Callable[[str, Path, Path], None]) -> float:
        files = bench.directory()
        for index in range(bench.count(FILES, quick=3)):
            (files / f"{index}.txt").write_text(f"{files.name} {index}\n" * 20)
        began = time.perf_counter()
        way(url, files, bench.directory())
        return time.perf_counter() - began

    with node.serving() as url:
        ours, theirs = bench.medians(5, lambda: seconds(by_client), lambda: seconds(by_requests))
    yield Row(f"count the words of {FILES} files", "s", ours, theirs, f"`requests` on {THREADS} threads")
