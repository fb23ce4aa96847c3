#!/usr/bin/env python3
"""Gets CPython by the node's own command, and runs an example script on CSV files. Usage: script.py NODE"""

import json
import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "support"))
from harness import ROOT, node_under_test

if __name__ == "__main__":
    with node_under_test() as node:
        node.output("compute", "module", "get", "python")
        (node.work / "tables").mkdir()
        (node.work / "tables/rain.csv").write_text("city,rain\nOslo,3\nRome,1\n")
        node.output("compute", "run", "--python", ROOT / "examples/programs/columns.py", "--out", "out", "tables")
        expected = [{"column": "rain", "rows": 2, "sum": 4, "mean": 2}]
        assert json.loads((node.work / "out/rain.csv.output").read_text()) == expected
        (node.work / "wrong.py").write_text("1 / 0")
        failed = node.run("compute", "run", "--python", "wrong.py", "tables")
        assert failed.returncode == 1 and "ZeroDivisionError" in failed.stderr, failed

        # The search keeps no input with a century for the port, but the one that it had found runs again.
        port, seed = (ROOT / "examples/leap" / name for name in ("new.wat", "year.txt"))
        rule = "'no' if year % (4 if year % 100 else 400) else 'yes'"
        (node.work / "leap.py").write_text(f"year = int(input()[:4])\nprint({rule})")
        search = ["compare", "--guest=leap.py", f"--guest={port}", seed, "--search=200", "--engines=winch", "--json"]
        assert json.loads(node.run(*search).stdout)["differences"][0]["aspects"][0] == "outcome"
        (node.work / "found/findings").mkdir(parents=True)
        (node.work / "found/findings/century").write_text("1900 AD")
        ran = node.run(*search, "--ignore-rejected", "--corpus=found")
        (finding,) = json.loads(ran.stdout)["search"]["findings"]
        assert ran.returncode == 1 and (node.work / finding["path"]).read_text() == "900", ran
        print("a script runs in CPython, and its traceback reaches the user")
