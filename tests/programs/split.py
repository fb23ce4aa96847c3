#!/usr/bin/env python3
"""Runs the commands at the top of docs/split.md as they are written. Usage: split.py NODE"""

import json
import re
import shlex
import shutil
import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "support"))
from harness import ROOT, Node, node_under_test

# Copies its slice.
MERGE = """(module
  (import "compute" "input_read" (func $read (param i32 i64 i32) (result i32)))
  (import "compute" "output_write" (func $write (param i32 i32)))
  (memory (export "memory") 1)
  (func (export "run") (result i32)
    (call $write (i32.const 0) (call $read (i32.const 0) (i64.const 0) (i32.const 65536))) (i32.const 0)))"""


def prepare(node: Node) -> None:
    for script in ["count.py", "sum.py"]:
        shutil.copy(ROOT / "examples/programs" / script, node.work)
    trips = "".join(f'{"ab"[number % 2]},{number},"two\nlines"\n' for number in range(1_000))
    (node.work / "trips.csv").write_text("zone,cents,note\n" + trips)
    (node.work / "letters").mkdir()
    (node.work / "letters/a.txt").write_text("one two")
    (node.work / "letters/b.txt").write_text("three")
    (node.work / "merge.wat").write_text(MERGE)
    node.output("module", "get", "python")
    node.output("module", "add", "merge.wat", "--name", "merge")
    node.output("module", "export", "merge", "merge.wasm")
    node.output("module", "add", ROOT / "tests/vectors/link-v1-command.wasm", "--name", "words")


if __name__ == "__main__":
    with node_under_test() as node:
        prepare(node)
        (node.work / "seller").mkdir()
        seller = Node(node.program, node.work / "seller")
        seller.configure("[market]\nunit = 'EUR'\nprices.default = { run = '0.1' }")
        token = seller.output("token", "new", "b", "--permission=run", "--permission=upload", "--account=b", "--save")
        (node.work / "token").write_text(token)
        seller.output("account", "deposit", "b", "5", "--reference", "first")
        key = re.findall(r"[0-9a-f]{64}", seller.output("key", "show"))[0]
        with seller.serving() as url:
            node.output("remote", "add", "studio", url, "--key", key, "--token-file", "token")
            commands = re.findall(r"^node (.*)$", (ROOT / "docs/split.md").read_text(), re.MULTILINE)[:3]
            said = [node.output(*shlex.split(command)) for command in commands]
        expected = {"a": [500, 249_500], "b": [500, 250_000]}
        node.expect(json.loads((node.work / "result/trips.csv.output").read_text()) == expected, "a wrong sum")
        node.expect(said[2].startswith("agree"), said[2])
        node.output("run", "--module", "words", "letters", "--out", "single")
        counts = [(node.work / f"single/{name}.txt.output").read_text() for name in "ab"]
        merged = (node.work / "result/letters.output").read_text()
        node.expect(merged == "".join(counts) and counts[0] != counts[1], f"{merged} is not {counts}")
        node.output("verify", "result/letters.proof", "letters")

        node.output(*shlex.split(commands[0].replace("64MiB", "4KiB")))
        node.expect(json.loads((node.work / "result/trips.csv.output").read_text()) == expected, "another sum")
        node.expect("ran 1 of 5" in node.output(*shlex.split(commands[2])), "another sample")

        mean = "import csv, statistics, sys\nprint(statistics.fmean({}))"
        (node.work / "count.py").write_text(mean.format("int(row['cents']) for row in csv.DictReader(sys.stdin)"))
        (node.work / "sum.py").write_text(mean.format("map(float, sys.stdin)"))
        warned = node.run(*shlex.split(commands[0].replace("64MiB", "16KiB"))).stderr
        node.expect("the result depends on the cut" in warned, f"a mean of means passes: {warned}")
