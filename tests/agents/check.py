#!/usr/bin/env python3
"""Checks Python for agents, with the runtime python-data.

    tests/agents/check.py NODE NPM WHEELS        scripts, sessions, and a sample of the comparisons
    tests/agents/check.py NODE NPM WHEELS more   other runtimes, all comparisons, and proofs on every engine

The MCP SDK is installed in NPM, and WHEELS has the wheels of python-data.
"""

import asyncio
import re
import shutil
import subprocess
import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "support"))
import comparison
import copies
import edits
import engines
import habits
import image
import large_tables
import layers
import released
import scripts
import serving
import sessions
import time_zones
import variables
import write_back
from harness import ROOT, Node, node_under_test


def follow_the_manual(node: Node) -> None:
    shutil.copytree(ROOT / "examples/agents", node.work, dirs_exist_ok=True)
    block = re.findall(r"```bash\n(.*?)```", (ROOT / "docs/agents.md").read_text(), re.DOTALL)[0]
    env = node.env | {"NODE": str(node.program)}
    script = 'node() { "$NODE" "$@"; }\n' + block
    ran = subprocess.run(["bash", "-e", "-c", script], cwd=node.work, env=env, capture_output=True, text=True)
    assert ran.returncode == 0 and ran.stdout.endswith("agree\n"), ran
    output = node.work / "report/sales.csv.output"
    assert sorted(path.name for path in output.iterdir()) == ["chart.png", "stdout.txt"]
    assert (output / "stdout.txt").read_text().split() == "region North 547 South 407 West 314".split()
    assert (output / "chart.png").read_bytes().startswith(b"\x89PNG")


def get_released_runtime(node: Node) -> None:
    release = node.work / "b7dcbe88"
    shutil.unpack_archive(ROOT / "tests/releases/b7dcbe88-proofs.tar.gz", release)
    assert "`node module get python-data@1`" in node.run("verify", release / "session").stdout
    node.output("module", "get", "python-data@1")


def verify_released_proofs(node: Node) -> None:
    release = node.work / "b7dcbe88"
    script = [release / "proofs/report/sales.csv.proof", release / "sales.csv", "--python", release / "report.py"]
    for arguments in (script, [release / "session"]):
        verdict = node.output("verify", *arguments)
        assert verdict.startswith("agree"), verdict


if __name__ == "__main__":
    with node_under_test() as node:
        npm, wheels, *more = sys.argv[2:]
        node.env |= {"PIP_FIND_LINKS": wheels, "NODE_NO_EAGER_COMPILE": "1"}
        if more:
            asyncio.run(released.check(node))
        follow_the_manual(node)
        if more:
            asyncio.run(released.check_version_3(node))
            get_released_runtime(node)
            asyncio.run(variables.released_session(node))
            verify_released_proofs(node)
            with node.serving():
                scripts.check_runtimes(node)
                time_zones.check_script(node)
                comparison.compare(node, every=1)
                large_tables.check_all(node)
                comparison.compare_docstrings(node)
            engines.check(node)
        else:
            checks = habits.check, variables.check, layers.check, edits.check, time_zones.check, write_back.check
            sessions.check(node, Path(npm), copies.check, *checks)
            asyncio.run(write_back.marks_and_pages(node))
            with node.serving():
                scripts.check(node)
                comparison.compare(node, every=8)
                large_tables.check_known(node)
            image.check(node)
            serving.check(node)
