#!/usr/bin/env python3
"""Follows the examples in docs/compare.md, and finds each excerpt in the output. Usage: port.py NODE"""

import re
import subprocess
import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "support"))
from harness import ROOT, node_under_test

if __name__ == "__main__":
    steps = re.findall(r"```sh\n(.*?)```\n\n```text\n(.*?)```", (ROOT / "docs/compare.md").read_text(), re.DOTALL)
    with node_under_test() as node:
        (node.work / "target").mkdir()
        for name in ("examples", "rust-toolchain.toml"):
            (node.work / name).symlink_to(ROOT / name)
        script = 'node() { "$0" "$@"; }\n' + "".join(commands for commands, _ in steps)
        # A busy machine must not end the budget.
        script = script.replace("--shrink=", "--shrink-budget 1h --shrink=")
        command = ["bash", "-c", script, node.program]
        # The last example finds a difference, and so exits with 1.
        printed = subprocess.run(command, cwd=node.work, env=node.env, text=True, stdout=subprocess.PIPE).stdout
        assert len(steps) == 4
        rest = printed
        for _, shown in steps:
            for excerpt in shown.split("...\n"):
                _, found, rest = rest.partition(excerpt)
                assert found, f"{excerpt}\nis not in\n{printed}"
        print("the examples of the guide print what it shows")
