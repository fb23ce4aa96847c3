"""Chat completions over HTTP from the same GGUF file. Generation follows a short prompt, and the node
also signs and stores a proof of each completion. 135M and 360M are SmolLM2-Instruct. Their widths
are no multiples of 256, so most of their Q4_K_M tensors have other formats, and those rows are not
typical. 8B has the shape of Llama 3, and MoE that of Qwen3-30B-A3B with 12 of its 48 layers.
"""

import re
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import NamedTuple

from chat_servers import Server, llama_server, model_file, node_with
from measuring import Bench, Row, children


class Case(NamedTuple):
    size: str
    quantization: str
    caveat: str = ""
    new_tokens: int = 64
    sentences: int = 26
    aim: float = 0.8


CASES = [
    Case("135M", "Q8_0"),
    Case("360M", "Q8_0"),
    Case("360M", "Q4_K_M", " (mostly other formats)"),
    Case("8B", "Q4_K_M", " (random weights)", new_tokens=8, sentences=2),
    Case("MoE", "Q4_K_M", " (random weights)", new_tokens=32, sentences=8, aim=0.9),
]


def peak_megabytes(process: int) -> float:
    """Returns the peak of the largest process in a tree, and the anonymous memory of the others."""
    tree, sizes = [process], []
    for member in tree:
        tasks = Path(f"/proc/{member}/task")
        tree += [int(child) for file in tasks.glob("*/children") for child in file.read_text().split()]
        status = Path(f"/proc/{member}/status").read_text()
        sizes.append([int(size) for size in re.findall(r"(?:VmHWM|RssAnon):\s+(\d+)", status)] or [0, 0])
    (peak, _), *others = sorted(sizes, reverse=True)
    return (peak + sum(anonymous for _, anonymous in others)) * 1024 / 1e6


def rows_of(bench: Bench, case: Case) -> Iterator[Row]:
    file = model_file(case.size, case.quantization)
    node = node_with(bench, file)
    name = f"{case.size} {case.quantization}{case.caveat}"
    others = children()
    with node.serving() as url:
        (process,) = children() - others
        with llama_server(bench, file, node.work / "llama.log") as theirs:
            both = [Server(url), theirs]
            own, peer = bench.medians(3, *(partial(server.generation, case.new_tokens) for server in both))
            yield Row(f"{name}, generated token", "ms", own, peer, theirs.name, ratio_max=case.aim)
            own, peer = bench.medians(3, *(partial(server.prompt, case.sentences) for server in both))
            length = round(16 * case.sentences + 30, -1)
            yield Row(f"{name}, token of a prompt of about {length}", "ms", own, peer, theirs.name, ratio_max=1.11)
        if case.size == "8B":
            megabytes = file.stat().st_size / 1e6
            yield Row(f"{name}, peak memory", "MB", peak_megabytes(process), megabytes, "the file", ratio_max=1.2)


def rows(bench: Bench) -> Iterator[Row]:
    for case in CASES[: bench.count(len(CASES))]:
        yield from rows_of(bench, case)
