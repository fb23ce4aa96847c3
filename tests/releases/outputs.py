"""The exit codes and the `--json` keys of the README's commands, as items for `interface.py`."""

import json
import shlex
import shutil
from collections.abc import Iterator
from typing import Any

from harness import ROOT, Node

JSON_TYPES = {dict: "object", list: "array", str: "string", int: "integer", float: "number", bool: "boolean"}


class Recorder:
    def __init__(self) -> None:
        self.items: set[str] = set()

    def run(self, case: str, node: Node, line: str) -> list[Any]:
        """Records a command under the name of its case, and returns the values that it prints."""
        ran = node.run(*shlex.split(line), "--json")
        assert ran.stdout, f"`{line} --json` printed nothing: {ran.stderr}"
        # The output is one indented value, or JSON Lines.
        texts = [ran.stdout] if "\n " in ran.stdout else ran.stdout.splitlines()
        values = [json.loads(text) for text in texts]
        self.items.add(f"exit {case} {ran.returncode}")
        for value in values:
            self.items.update(f"json {case} {key}" for key in typed_keys(value, "$"))
        return values


def outputs(node: Node, receiver: Node) -> set[str]:
    """Runs the commands on `node`. The `receiver` of the courier must be serving."""
    recorder = Recorder()
    quick_start(recorder, node)
    own_module(recorder, node)
    send_files(recorder, node, receiver)
    return recorder.items


def quick_start(recorder: Recorder, node: Node) -> None:
    shutil.copy(ROOT / "examples/images/lake.jpg", node.work)
    recorder.run("convert", node, "convert lake.jpg --to 'webp 400' --out web --proof")
    recorder.run("verify-agree", node, "verify web/lake.webp.proof lake.jpg")
    recorder.run("proof-pack", node, "proof pack web/lake.webp.proof lake.jpg --out lake.zip")
    recorder.run("verify-pack", node, "verify lake.zip")
    (node.work / "web/lake.webp").write_text("forged")
    recorder.run("verify-disagree", node, "verify web/lake.webp.proof lake.jpg")


def own_module(recorder: Recorder, node: Node) -> None:
    shutil.copy(ROOT / "LICENSE", node.work)
    guests = shutil.copytree(ROOT / "guest-workloads/dist", node.work / "guests")
    transcoders = shlex.join(str(guest) for guest in sorted(guests.glob("transcode-*.wasm")))
    recorder.run("run", node, "run guests/word-count-rust.wasm LICENSE --out counted")
    recorder.run("module-upload", node, "module upload guests/word-count-rust.wasm")
    recorder.run("verify-guests", node, f"verify {transcoders} LICENSE")


def send_files(recorder: Recorder, node: Node, receiver: Node) -> None:
    [invited] = recorder.run("courier-invite", receiver, "courier invite laptop")
    recorder.run("courier-peer-add", node, f"courier peer add office {invited['invitation']} --default")
    recorder.run("courier-send", node, "courier send web")
    recorder.run("courier-flush", node, "courier flush")
    recorder.run("courier-rewards", node, "courier rewards")


def typed_keys(value: object, path: str) -> Iterator[str]:
    """Yields the path and the type of a value and of all within it, such as `$.parts[].status string`."""
    yield f"{path} {JSON_TYPES.get(type(value), 'null')}"
    if isinstance(value, dict):
        for key, member in value.items():
            yield from typed_keys(member, f"{path}.{key}")
    elif isinstance(value, list):
        for element in value:
            yield from typed_keys(element, f"{path}[]")
