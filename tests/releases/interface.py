#!/usr/bin/env python3
"""Print what programs and scripts can rely on in a node, a line for each item: commands and their options, requests
with their parameters and answers, config keys, metrics, exit codes, `--json` keys, and JavaScript names.

    interface.py NODE > RELEASE.interface      records the interface of a release
    interface.py NODE RELEASE.interface...     names all that the node lacks of a release; then the exit code is 1
"""

import json
import re
import subprocess
import sys
import tempfile
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

sys.path.append(str(Path(__file__).resolve().parents[1] / "support"))
from harness import ROOT, Node, node_under_test
from outputs import outputs

METHODS = ("get", "post", "put", "delete", "patch", "head")
MODULE = b'(module (memory (export "memory") 1) (func (export "run") (result i32) (i32.const 0)))'
TYPE = {"Content-Type": "text/plain"}


def commands(node: Path, words: tuple[str, ...] = ()) -> Iterator[str]:
    """All commands below `words`, with their options."""
    text = subprocess.run([node, *words, "--help"], capture_output=True, text=True, check=True).stdout
    name = " ".join(words)
    # The first page has its options in the usage line, and several commands on a line.
    for option in re.findall(r"(?:^ +(?:-\w, )?|\[)(--[\w-]+)", text, re.MULTILINE):
        yield f"option {name} {option}"
    listed = re.search(r"^Commands:\n((?: .*\n|\n)+)", text, re.MULTILINE)
    lines = re.findall(r"^  (\w[\w-]*(?:, \w[\w-]*)*)", listed[1] if listed else "", re.MULTILINE)
    for command in (command for line in lines for command in line.split(", ")):
        if command != "help":
            yield f"command {name} {command}"
            yield from commands(node, (*words, command))


def requests(description: dict[str, Any]) -> Iterator[str]:
    """All requests of an OpenAPI description, and the members of their JSON answers."""
    for path, item in description["paths"].items():
        # The name of a part of the path is of no consequence.
        place = re.sub(r"\{\w+\}", "{}", path)
        for method in METHODS:
            operation = item.get(method)
            if not operation:
                continue
            request = f"{method.upper()} {place}"
            yield f"request {request}"
            for parameter in operation.get("parameters", []):
                if parameter["in"] != "path":
                    yield f"parameter {request} {parameter['in']} {parameter['name']}"
            for status, answer in operation["responses"].items():
                for kind, content in answer.get("content", {}).items():
                    yield f"answer {request} {status} {kind}"
                    # All errors have one form.
                    owner = f"{request} {status}" if status < "400" else "error"
                    for member in members(description, content.get("schema", {})):
                        yield f"member {owner} {member}"


def members(description: dict[str, Any], schema: dict[str, Any], path: str = "") -> Iterator[str]:
    """The paths of all members in a JSON body, such as `job.input.bytes`."""
    if name := schema.get("$ref", "").rpartition("/")[2]:
        schema = description["components"]["schemas"][name]
    for member, inner in schema.get("properties", {}).items():
        yield path + member
        yield from members(description, inner, f"{path}{member}.")
    for word in ("allOf", "oneOf", "anyOf"):
        for part in schema.get(word, []):
            yield from members(description, part, path)
    if isinstance(schema.get("items"), dict):
        yield from members(description, schema["items"], path)


def config_keys(text: str) -> Iterator[str]:
    table = ""
    for line in text.splitlines():
        if found := re.match(r"(?:# )?\[([\w.]+)\]$", line):
            table = found[1]
        elif found := re.match(r"(?:# )?(\w+) = (.+)", line):
            yield f"config {table} {found[1]} = {found[2]}"


def javascript_names() -> Iterator[str]:
    """The exports of the JavaScript package, and the members of its types."""
    for file in "index.js", "index.d.ts":
        text = (ROOT / "javascript" / file).read_text()
        for name in re.findall(r"^export (?:async )?\w+ (\w+)", text, re.MULTILINE):
            yield f"javascript {file} {name}"
        for name, body in re.findall(r"^export interface (\w+)(.*?)^}", text, re.MULTILINE | re.DOTALL):
            for member in re.findall(r"^  (\w+)\??:", body, re.MULTILINE):
                yield f"javascript {file} {name}.{member}"


def has_config_key(node: Path, item: str) -> bool:
    """Whether the config may have the key of a release, whose default may have changed."""
    _, table, line = item.split(" ", 2)
    with tempfile.TemporaryDirectory() as directory:
        (Path(directory) / "config.toml").write_text(f"[{table}]\n{line}\n")
        command = [str(node), "--data-dir", directory, "compute", "module", "list"]
        return subprocess.run(command, capture_output=True).returncode == 0


def interface(node: Node) -> set[str]:
    items = {*commands(node.program), *javascript_names()}
    server = Node(node.program, node.work / "server")
    server.work.mkdir()
    with server.serving() as url:
        with urllib.request.urlopen(url + "/v1/openapi.json") as answer:
            items.update(requests(json.load(answer)))
        # The node knows how its compiler is confined once it has started one.
        add = urllib.request.Request(url + "/v1/modules", MODULE, TYPE, method="POST")
        urllib.request.urlopen(add).close()
        with urllib.request.urlopen(url + "/metrics") as answer:
            metrics = re.findall(r"^# TYPE (\w+) (\w+)", answer.read().decode(), re.MULTILINE)
        items.update(f"metric {name} {kind}" for name, kind in metrics)
        items.update(config_keys((server.data / "config.toml").read_text()))
        items.update(outputs(node, server))
    return items


def main() -> None:
    with node_under_test() as node:
        node.env["NODE_NO_EAGER_COMPILE"] = "1"
        items = interface(node)
        if len(sys.argv) == 2:
            print("\n".join(sorted(items)))
        for release in map(Path, sys.argv[2:]):
            promised = release.read_text().splitlines()
            for item in promised:
                is_kept = item in items or (item.startswith("config ") and has_config_key(node.program, item))
                node.expect(is_kept, f"missing since {release.stem}: {item}")
            print(f"checked {len(promised)} items of {release.stem}")


if __name__ == "__main__":
    main()
