"""`run --python` with a runtime, and `node runtime`."""

import json
import shutil
import zipfile

from harness import ROOT, Node


def check(node: Node) -> None:
    without_input(node)
    output_as_input(node)
    overflow_at_the_end(node)
    many_files(node)
    other_machine(node)
    split_and_reduce(node)
    matrix_products(node)
    print("passed: scripts", flush=True)


def check_runtimes(node: Node) -> None:
    without_input(node)
    wheels(node)
    plain_python(node)
    print("passed: runtimes", flush=True)


def without_input(node: Node) -> None:
    script = "import sys, matplotlib.pyplot as plt\nplt.plot([1])\nplt.show()\nprint(sys.argv[1:])"
    (node.work / "alone.py").write_text(script)
    node.output("run", "--python", "alone.py", "--arg", "x", "--out", "out")
    assert (node.work / "out/alone.py.output/stdout.txt").read_text() == "['x']\n"
    assert (node.work / "out/alone.py.output/figure-1.png").is_file()
    # This script runs from the snapshot of the first, and `verify` uses none.
    (node.work / "other.py").write_text("import sys\nprint(sys.argv[1:] * 2)")
    node.output("run", "--python", "other.py", "--arg", "x", "--out", "out")
    assert (node.work / "out/other.py.output/stdout.txt").read_text() == "['x', 'x']\n"
    assert node.output("verify", "out/other.py.proof") == "agree\n"
    (node.work / "wrong.py").write_text("def f():\n    1 / 0\nf()")
    failed = node.run("run", "--python", "wrong.py", "--arg", "x")
    assert failed.returncode == 1 and "1 / 0" in failed.stderr and "node_runtime" not in failed.stderr, failed
    dated = "import datetime; datetime.date.today(); open('/tmp/a', 'w'); open('/mnt/data/b', 'w')"
    (node.work / "dated.py").write_text(dated)
    notes = node.run("run", "--python", "dated.py", "--arg", "x", "--out", "out").stderr
    assert "`--time`" in notes and "`/tmp/a`" in notes and (node.work / "out/dated.py.output/b").exists(), notes
    assert "--time" not in node.run("run", "--python", "dated.py", "--time", "2026-01-01T00:00:00Z").stderr


def output_as_input(node: Node) -> None:
    (node.work / "next.py").write_text("import pandas\nprint(open('stdout.txt').read().split()[1])")
    node.output("run", "--python", "next.py", "report/sales.csv.output/stdout.txt", "--out", "out")
    assert (node.work / "out/stdout.txt.output/stdout.txt").read_text() == "North\n"
    (node.work / "next.py").write_text("import os, pandas\nos.rename('stdout.txt', 'moved')")
    ran = node.run("run", "--python", "next.py", "report/sales.csv.output/stdout.txt", "--out", "moved")
    assert ran.returncode == 1 and "`/out/moved` is a link" in ran.stderr, ran


def overflow_at_the_end(node: Node) -> None:
    (node.work / "last.py").write_text("import numpy\ncounts = numpy.bincount([0] * 100_000)\nx = counts * counts")
    ran = node.run("run", "--python", "last.py")
    assert ran.returncode == 1 and "`.astype(int)`" in ran.stderr, ran


def many_files(node: Node) -> None:
    """Each file has its own name, `slice` leads to it too, and all names share the snapshot of `sales.csv`."""
    (node.work / "tables").mkdir()
    for number in range(1, 4):
        (node.work / f"tables/{number}.csv").write_text("a\n" + "1\n" * number)
    (node.work / "rows.py").write_text(
        "import glob, pandas\n"
        "names = [*glob.glob('*'), *glob.glob('/in/*'), '/in/slice', 'slice', '/mnt/data/slice']\n"
        "print(glob.glob('*.csv'), [len(pandas.read_csv(name)) for name in names if name != 'stdout.txt'])\n"
        "open('slice', 'w').write('own')"
    )
    snapshots = set((node.data / "cache/snapshots").iterdir())
    node.output("run", "rows.py", "tables", "--out", "rows")
    assert set((node.data / "cache/snapshots").iterdir()) == snapshots
    for number in range(1, 4):
        output = node.work / f"rows/{number}.csv.output"
        assert (output / "stdout.txt").read_text() == f"['{number}.csv'] {[number] * 5}\n"
        assert (output / "slice").read_text() == "own"
    node.output("verify", "rows", "tables", "--require-all", "--sample=1")


def other_machine(node: Node) -> None:
    """A node that has not run the job has neither its script nor its arguments."""
    shutil.rmtree(node.data / "state/parts")
    proof = ["verify", "report/sales.csv.proof", "sales.csv"]
    assert "--python" in node.run(*proof).stdout
    assert node.run(*proof, "--python", "alone.py").stdout.startswith("not comparable")
    listed = node.output("proof", "pack", *proof[1:], "--python", "report.py")
    assert "job/main.py" in listed and "the runtime python-data@4" in listed, listed
    ran = node.run("verify", "sales.csv.proof.zip")
    assert ran.stdout == "agree\n" and "`python-data@4`, given the script `job/main.py`, read" in ran.stderr, ran
    assert "module get python-data" in node.run("--data-dir", "new", "verify", "sales.csv.proof.zip").stdout


def matrix_products(node: Node) -> None:
    node.output("run", "--python", ROOT / "tests/agents/products.py", "--out", "out")
    assert (node.work / "out/products.py.output/stdout.txt").read_text() == "exact\n"


def split_and_reduce(node: Node) -> None:
    (node.work / "map.py").write_text("import sys, pandas\nprint(pandas.read_csv(sys.stdin).revenue.sum())")
    (node.work / "sum.py").write_text("import sys, numpy\nprint(int(numpy.loadtxt(sys.stdin).sum()))")
    line = node.output("run", "--python=map.py", "--split=150", "--reduce=sum.py", "sales.csv", "--out=parts", "--json")
    assert json.loads(line)["parts"] == 2 and (node.work / "parts/sales.csv.output").read_text() == "1268\n"
    assert node.output("verify", "parts/sales.csv.proof", "sales.csv", "--sample", "1").startswith("agree")


def wheels(node: Node) -> None:
    stored = set((node.data / "state/runtimes").iterdir())
    for name, file in ("pure_python", "pure/__init__.py"), ("native", "native/_fast.so"), ("lxml", "lxml/etree.so"):
        with zipfile.ZipFile(node.work / f"{name}.whl", "w", zipfile.ZIP_DEFLATED) as wheel:
            wheel.writestr(file, "ANSWER = 42")
            wheel.writestr(f"{name}-1.0.dist-info/WHEEL", "")
    for file, reason in ("native.whl", "native code"), ("sales.csv", "no zip archive"):
        refused = node.run("runtime", "add", "mine", "--from", "python-data", "--wheel", file)
        assert refused.returncode == 2 and reason in refused.stderr, refused
    added = node.run("runtime", "add", "mine", "--from=python-data", "--json", "--wheel", "pure_python.whl", "lxml.whl")
    assert json.loads(added.stdout)["packages"][-1] == "pure" and "`lxml.whl` is skipped" in added.stderr, added
    (node.work / "uses.py").write_text("import pure\nprint(pure.ANSWER, open('sales.csv').readline(), end='')")
    node.output("run", "--python", "uses.py", "--runtime", "mine", "--output-from", "stdout", "--out", ".", "sales.csv")
    assert (node.work / "sales.csv.output").read_text() == "42 month,region,revenue\n"
    node.output("runtime", "remove", "mine")
    assert set((node.data / "state/runtimes").iterdir()) == stored


def plain_python(node: Node) -> None:
    """`python` keeps the scripts that it can run, and is a runtime with the driver."""
    plain = node.output("module", "get", "python").split()[0]
    (node.work / "hidden.py").write_text("__import__('numpy')")
    failed = node.run("run", "--python", "hidden.py", "--json")
    assert json.loads(failed.stdout)["job"]["module"] == plain
    assert "--runtime python-data" in node.run("run", "--python", "hidden.py").stderr
    assert json.loads(node.output("run", "--python=alone.py", "--arg=x", "--json"))["job"]["module"] != plain
    shutil.copytree(ROOT / "host/agents/python_data/v1", node.work / "driver/runtime")
    node.output("runtime", "add", "plain", "--module", "python", "--root", "driver", "--arg", "/runtime/main.py")
    node.output("run", "--python", "other.py", "--runtime", "plain", "--arg", "y", "--out", "plain")
    assert (node.work / "plain/other.py.output/stdout.txt").read_text() == "['y', 'y']\n"
