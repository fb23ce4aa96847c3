"""The node and llama-server as chat servers, and the GGUF files that they serve."""

import itertools
import json
import os
import re
import socket
import subprocess
import sys
import time
import urllib.request
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from functools import cache
from importlib import import_module
from pathlib import Path

import random_gguf
from harness import ROOT, Node, require, wait_until
from huggingface_hub import snapshot_download
from measuring import CACHE, Bench, timed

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
CHATS = 4
STORY = "Write a long story."


@dataclass
class Server:
    url: str
    name: str = "the node"

    def chat(self, *turns: str, tokens: int = 1) -> tuple[float, int]:
        """Returns the milliseconds of a completion, and the tokens of its prompt."""
        body = chat_request(*turns, tokens=tokens)
        headers = {"Content-Type": "application/json"}
        request = urllib.request.Request(f"{self.url}/v1/chat/completions", json.dumps(body).encode(), headers)
        began = time.perf_counter()
        with urllib.request.urlopen(request) as response:
            usage = json.load(response)["usage"]
        if usage["completion_tokens"] != tokens:
            sys.exit(f"{self.url} wrote {usage['completion_tokens']} tokens in place of {tokens}")
        return 1000 * (time.perf_counter() - began), usage["prompt_tokens"]

    def generation(self, tokens: int, context: str = "") -> float:
        """Returns the milliseconds of a token. Both timed requests find their prompt in the cache."""
        prompt = f"{context}{next(NUMBERS)} {STORY}"
        _, few, many = (self.chat(prompt, tokens=count)[0] for count in (1, 2, 2 + tokens))
        return (many - few) / tokens

    def concurrent_chats(self, tokens: int) -> float:
        prompts = [f"{report(4)} {STORY}" for _ in range(CHATS)]
        with ThreadPoolExecutor(CHATS) as pool:
            return max(pool.map(lambda prompt: self.chat(prompt, tokens=tokens)[0], prompts))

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


def chat_request(*turns: str, tokens: int) -> dict[str, object]:
    messages = [{"role": ("user", "assistant")[at % 2], "content": text} for at, text in enumerate(turns)]
    no_end = {"0": -100, "2": -100}
    return {"model": "chat", "messages": messages, "max_tokens": tokens, "temperature": 0, "logit_bias": no_end}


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
        if size in random_gguf.MODELS:
            random_gguf.write(part, random_gguf.MODELS[size], like=model_file("135M", "Q8_0"))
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


def llama_build(bench: Bench, log: str) -> str:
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
    short_version = re.sub(r"build \d+, commit ", "", version[1]).removesuffix(" (unknown)")
    return f"llama.cpp {short_version}, {info[1]} threads, {simd}"


@contextmanager
def llama_server(bench: Bench, model: Path, log: Path, context: int = 1024) -> Iterator[Server]:
    require("llama-server")
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = str(free.getsockname()[1])
    server = Server(f"http://127.0.0.1:{port}", "llama.cpp")
    threads = str(len(os.sched_getaffinity(0)))
    command = ["llama-server", "--model", str(model), "--port", port, "--threads", threads]
    command += ["--parallel", str(CHATS), "--ctx-size", str(CHATS * context), "--verbosity", "4"]
    with log.open("w") as file, subprocess.Popen(command, stderr=file) as process:
        try:
            wait_until("llama-server to be ready", server.is_ready)
            bench.peer_builds.add(llama_build(bench, log.read_text(errors="replace")))
            yield server
        finally:
            process.terminate()


def node_with(bench: Bench, model: Path) -> Node:
    """Returns a node with optimised code, which has the model as `chat`."""
    node = bench.node(like=optimised_node(bench))
    node.output("model", "add", model, "--name", "chat")
    return node


@cache
def optimised_node(bench: Bench) -> Node:
    (prompt := bench.directory() / "prompt.txt").write_text("Hello")
    return bench.optimised_node("infer", model_file("135M", "Q8_0"), prompt, "--arg", "tokens=1")
