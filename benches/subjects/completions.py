"""Time of the whole command `verify --answer`, for SmolLM2-360M-Instruct in Q8_0. Each turn of the
conversation adds about 100 tokens to the prompt, and has a completion of 100.
"""

import json
from collections.abc import Iterator
from functools import partial
from pathlib import Path

from chat_servers import STORY, chat_request, model_file, node_with, report
from harness import Node
from measuring import Bench, Row, compute


def generate(node: Node, prompt: Path, turns: list[str], tokens: int) -> float:
    """Writes the completion to `NAME.output`, and returns the seconds."""
    prompt.write_text(json.dumps(chat_request(*turns, tokens=tokens)))
    out = prompt.parent / "out"
    seconds = compute(node, "infer", "chat", prompt, "--out", out, "--proof").wall_ms / 1000
    (out / prompt.name).replace(prompt.with_suffix(".output"))
    (out / f"{prompt.name}.proof").replace(prompt.with_suffix(".proof"))
    return seconds


def generate_new(node: Node, prompt: Path, sentences: int, tokens: int) -> float:
    return generate(node, prompt, [f"{report(sentences)} {STORY}"], tokens)


def verify(node: Node, *paths: Path, answer: Path) -> float:
    return compute(node, "verify", *paths, "--answer", answer, "--model", "chat").wall_ms / 1000


def verify_one(node: Node, prompt: Path) -> float:
    return verify(node, prompt.with_suffix(".proof"), prompt, answer=prompt.with_suffix(".output"))


def rows(bench: Bench) -> Iterator[Row]:
    node = node_with(bench, model_file("135M" if bench.is_quick else "360M", "Q8_0"))
    chat = bench.directory()
    turns: list[str] = []
    for turn in range(5):
        prompt = chat / f"{turn}.txt"
        turns.append(f"{report(5)} {STORY}")
        generate(node, prompt, turns, 100)
        turns.append(prompt.with_suffix(".output").read_text())
    # The first check compiles the module.
    verify_one(node, chat / "0.txt")
    whole, last = bench.medians(3, partial(verify, node, chat, answer=chat), partial(verify_one, node, prompt))
    yield Row("a conversation of five turns", "s", whole, last, "its last turn", ratio_max=1.2)
    for length, sentences, tokens, aim in [(450, 26, 150, 0.6), (50, 1, 500, 0.3)]:
        new = partial(generate_new, node, prompt, sentences, tokens)
        generated, verified = bench.medians(3, new, partial(verify_one, node, prompt))
        case = f"a prompt of about {length} tokens, and a completion of {tokens}"
        yield Row(case, "s", verified, generated, "`infer`", ratio_max=aim)
