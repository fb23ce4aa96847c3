"""Chat completions over HTTP from the same GGUF file. Generation follows a short prompt, and the node
also signs and stores a proof of each completion. The models are SmolLM2-Instruct. Their widths are
no multiples of 256, so most of their Q4_K_M tensors have other formats, and those rows are not
typical. The 8B file has the shape of Llama 3 and random weights, and generates only 12 tokens.

Both sides get one thread for each virtual core. A peer whose threads are not recorded had its
default, the physical cores, and so perhaps half as many. `llama-server` and `llama-quantize` must
be on the PATH, and built with `GGML_NATIVE`. The bench prints their `system_info`, and refuses a
build that lacks an instruction set of the CPU, as that of `.ci/install` does, unless `--quick`
is set.
"""

import itertools
import json
import os
import re
import socket
import subprocess
import sys
import time
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from importlib import import_module
from pathlib import Path
from statistics import median

import random_gguf
from harness import ROOT, require, wait_until
from huggingface_hub import snapshot_download
from measuring import CACHE, Bench, Row, children, timed

sys.path.append(str(ROOT / "tests/language"))
to_gguf = import_module("to_gguf")

# Instruction sets as llama.cpp names them, widest first, and their flags in /proc/cpuinfo.
SIMD = {
    "AMX_INT8": "amx_int8",
    "AVX512": "avx512f",
    "AVX512_VNNI": "avx512_vnni",
    "AVX2": "avx2",
    "AVX_VNNI": "avx_vnni",
    "AVX": "avx",
    "FMA": "fma",
    "F16C": "f16c",
    "SVE": "sve",
    "NEON": "asimd",
    "MATMUL_INT8": "i8mm",
    "DOTPROD": "asimddp",
}
MODEL_FILES = ["model.safetensors", "config.json", "tokenizer*.json"]
# Each prompt begins with a new number, so that no cache has it.
NUMBERS = itertools.count(1000)


@dataclass
class Server:
    url: str
    name: str = "the node"

    def chat(self, *turns: str, tokens: int = 1) -> tuple[float, int]:
        """Returns the milliseconds of a completion, and the tokens of its prompt."""
        messages = [{"role": ("user", "assistant")[at % 2], "content": text} for at, text in enumerate(turns)]
        no_end = {"0": -100, "2": -100}
        body = {"model": "chat", "messages": messages, "max_tokens": tokens, "temperature": 0, "logit_bias": no_end}
        headers = {"Content-Type": "application/json"}
        request = urllib.request.Request(f"{self.url}/v1/chat/completions", json.dumps(body).encode(), headers)
        began = time.perf_counter()
        with urllib.request.urlopen(request) as response:
            usage = json.load(response)["usage"]
        if usage["completion_tokens"] != tokens:
            sys.exit(f"{self.url} wrote {usage['completion_tokens']} tokens in place of {tokens}")
        return 1000 * (time.perf_counter() - began), usage["prompt_tokens"]

    def generation(self, tokens: int) -> float:
        one, many = (self.chat(f"{next(NUMBERS)} Write a long story.", tokens=n)[0] for n in (1, 1 + tokens))
        return (many - one) / tokens

    def prompt(self, sentences: int) -> float:
        milliseconds, tokens = self.chat(report(sentences))
        return milliseconds / tokens

    def turns(self) -> tuple[float, float]:
        text = report(63)
        return self.chat(text)[0], self.chat(text, "Noted.", "How many boats?")[0]

    def is_ready(self) -> bool:
        try:
            urllib.request.urlopen(f"{self.url}/health").close()
        except OSError:
            return False
        return True


def report(sentences: int) -> str:
    """Returns a text with 16 tokens in each sentence."""
    boats = (f"Boat {number} left the harbour at dawn with a load of salt." for number in range(sentences))
    return f"{next(NUMBERS)} {' '.join(boats)}"


def model_file(size: str, quantization: str) -> Path:
    """Returns a GGUF file, which is made once."""
    file = CACHE / f"gguf/{size}-{quantization}.gguf"
    if not file.exists():
        file.parent.mkdir(exist_ok=True)
        part = file.with_suffix(".part")
        if size == "8B":
            random_gguf.write(part, like=model_file("135M", "Q8_0"))
        elif quantization == "Q8_0":
            folder = snapshot_download(f"HuggingFaceTB/SmolLM2-{size}-Instruct", allow_patterns=MODEL_FILES)
            to_gguf.convert(Path(folder), part)
        else:
            timed("llama-quantize", "--allow-requantize", model_file(size, "Q8_0"), part, quantization)
        part.rename(file)
    return file


def unused_simd(system_info: str) -> list[str]:
    """Returns the instruction sets that this CPU has, and the peer's build does not use."""
    flags = Path("/proc/cpuinfo").read_text().split()
    return [name for name, flag in SIMD.items() if flag in flags and f" {name} = 1" not in system_info]


def llama_name(bench: Bench, log: str) -> str:
    """Returns the version, threads and widest SIMD that the peer reports. Exits if it is no native build."""
    printed = subprocess.run(["llama-server", "--version"], capture_output=True, text=True, check=True)
    version = re.search(r"version: (.+)", printed.stdout + printed.stderr)
    info = re.search(r"system_info: n_threads = (\d+).*", log)
    if not version or not info:
        sys.exit(f"llama-server reports no version or no threads:\n{printed.stderr}{log}")
    print(f"llama.cpp {version[1]}, {info[0]}", flush=True)
    if (unused := unused_simd(info[0])) and not bench.is_quick:
        sys.exit(f"llama-server does not use this CPU's {', '.join(unused)}; build it with -DGGML_NATIVE=ON")
    simd = next((name for name in SIMD if f" {name} = 1" in info[0]), "no wide SIMD")
    return f"llama.cpp {version[1]}, {info[1]} threads, {simd}"


@contextmanager
def llama_server(bench: Bench, model: Path, log: Path) -> Iterator[Server]:
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = str(free.getsockname()[1])
    server = Server(f"http://127.0.0.1:{port}")
    threads = str(len(os.sched_getaffinity(0)))
    command = ["llama-server", "--model", str(model), "--port", port, "--threads", threads]
    with log.open("w") as file, subprocess.Popen(command, stderr=file) as process:
        try:
            wait_until("llama-server to be ready", server.is_ready)
            server.name = llama_name(bench, log.read_text(errors="replace"))
            yield server
        finally:
            process.terminate()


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


def compare(bench: Bench, ours: Server, theirs: Server, rounds: int, way: Callable[[Server], float]) -> list[float]:
    return bench.medians(rounds, partial(way, ours), partial(way, theirs))


def rows(bench: Bench) -> Iterator[Row]:
    require("llama-server", "llama-quantize")
    models = [*itertools.product(["135M", "360M"], ["Q8_0", "Q4_K_M"]), ("8B", "Q4_K_M")]
    (prompt := bench.directory() / "prompt.txt").write_text("Hello")
    optimised = bench.optimised_node("infer", model_file(*models[0]), prompt, "--arg", "tokens=1")
    for size, quantization in models[: bench.count(len(models))]:
        file, node = model_file(size, quantization), bench.node(like=optimised)
        caveat = " (random weights)" if size == "8B" else " (mostly other formats)" if quantization == "Q4_K_M" else ""
        name = f"{size} {quantization}{caveat}"
        node.output("compute", "model", "add", file, "--name", "chat")
        rounds, tokens, sentences = (3, 12, 2) if size == "8B" else (3, 128, 55)
        others = children()
        with node.serving() as url:
            (process,) = children() - others
            with llama_server(bench, file, node.work / "llama.log") as theirs:
                both = partial(compare, bench, ours := Server(url), theirs)
                both(1, partial(Server.generation, tokens=1))
                own, peer = both(rounds, partial(Server.generation, tokens=tokens))
                aim = 1.11 if size == "8B" else 1
                yield Row(f"{name}, generated token", "ms", own, peer, theirs.name, ratio_max=aim)
                own, peer = both(rounds, partial(Server.prompt, sentences=sentences))
                length = round(16 * sentences + 30, -1)
                yield Row(f"{name}, token of a prompt of about {length}", "ms", own, peer, theirs.name, ratio_max=1.11)
            if size == "8B":
                megabytes = file.stat().st_size / 1e6
                yield Row(f"{name}, peak memory", "MB", peak_megabytes(process), megabytes, "the file", ratio_max=1.2)
            elif quantization == "Q8_0":
                firsts, seconds = zip(*(ours.turns() for _ in range(bench.count(rounds))), strict=True)
                case = f"{name}, first token of a second turn after 1,000 tokens"
                yield Row(case, "ms", median(seconds), median(firsts), "the first turn", ratio_max=0.1)
