#!/usr/bin/env python3
"""Checks that all clients choose the same inputs, and that a file's result depends on that file alone.

    tests/table/inputs.py NODE    with a runtime made of QuickJS; with python-data if FULL_TESTS=1

Requirements: nats-server, Node.js, and the Python packages of CI.
"""

import json
import logging
import os
import random
import re
import shutil
import subprocess
import sys
import zipfile
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, chdir
from pathlib import Path

sys.path += [
    str(Path(__file__).resolve().parents[2] / directory)
    for directory in ["tests/support", "tests/conformance", "tests/openai", "python", "examples/verifier"]
]
import compute_node
from compute_node import distributed
from compute_node.proof import CLAIM, read_proof
from harness import ROOT, Node, node_under_test, require, size
from jobs import RUNTIME, prepare
from places import PLACES, Site

# Both guests print the entries of `/in`, and what `/in/slice` has.
SEEING_JS = """
const names = os.readdir("/in")[0].filter((name) => name != "." && name != "..");
const isTree = scriptArgs[1] == "tree";
(isTree ? std.open("/out/stdout.txt", "w") : std.out).puts(`${names}: ${std.loadFile("/in/slice")}\\n`);
"""
SEEING_PY = """
import os, pandas
print(",".join(os.listdir("/in")) + ":", open("/in/slice").read() if os.path.exists("/in/slice") else "null")
"""
ODD_NAMES = ["slice", "-a b.csv", "M\u00e4rz.csv", os.fsdecode(b"M\xe4rz.csv"), "empty.csv", "sub/sales.csv"]
VISIBLE = ["a.png", "jan/s.png", "feb/s.png", "feb/draft/b.png"]
HIDDEN = [".c.png", ".git/d.png", "jan/.ipynb_checkpoints/s.png"]
NEVER = ["._a.png", "__MACOSX/e.png", "jan/Thumbs.db"]


def write(files: dict[str, bytes], top: str) -> None:
    for name, content in files.items():
        Path(top, name).parent.mkdir(parents=True, exist_ok=True)
        Path(top, name).write_bytes(content)


def lines_of(node: Node, *arguments: object) -> list[dict]:
    return [json.loads(line) for line in node.output(*arguments, "--json").splitlines()]


def in_workers(function: str, node: Node, *arguments: str, **options: object) -> distributed.Report:
    with ThreadPoolExecutor(2) as pool:
        options |= {"data_dir": node.data, "program": node.program, "progress": False}
        report = getattr(distributed, function)(pool, *arguments, **options)
    assert not report.failed and not report.stale, report.failed | report.stale
    return report


def results_in(out: str) -> list[str]:
    return sorted(str(proof.relative_to(out).with_suffix("")) for proof in Path(out).rglob("*.proof"))


class Batches:
    """The directories `1`, `2` and `40`, each of which begins with the files of the one before."""

    def __init__(self) -> None:
        names = ["sales.csv", *ODD_NAMES, *(f"{number}.csv" for number in range(33))]
        self.files = {name: b"" if name == "empty.csv" else b"row %d" % row for row, name in enumerate(names)}
        self.counts = ["1", "2", "40"]
        self.claims: dict[tuple[str, str], list] = {}
        for count in self.counts:
            write({name: self.files[name] for name in names[: int(count)]}, count)

    def seen(self, guest: str, name: str) -> str:
        own = os.fsencode(Path(name).name).decode(errors="replace")
        return f"{own if guest == 'see.py' else 'slice'}: {self.files[name].decode()}\n"

    def check_results(self, guest: str, count: str, out: str) -> None:
        assert len(results_in(out)) == int(count), (out, results_in(out))
        for name in results_in(out):
            output = Path(out, f"{name}.output", "stdout.txt" if guest == "see.py" else "")
            assert output.read_text() == self.seen(guest, name), (output, output.read_text())
            proof = read_proof(Path(out, f"{name}.proof").read_bytes())
            claim = [proof[field] for field in CLAIM]
            assert claim == self.claims.setdefault((guest, name), claim), output

    def check_place(self, place: str, site: Site) -> None:
        for guest in "see.py", "see.js":
            for count in self.counts:
                out = f"{place}-{guest}-{count}"
                lines_of(site.user, "run", guest, count, "--out", out, *site.options)
                self.check_results(guest, count, out)
                if place == "command":
                    site.user.output("compare", guest, count, "--expected", out, "--sample=1", "--engines=cranelift")
                if place == "node" and guest == "see.py":
                    in_workers("map_files", site.node, guest, count, out=f"mapped-{count}")
                    self.check_results(guest, count, f"mapped-{count}")
        chosen = site.user.output("run", "see.py", "2", "--input-name=x", "--out=-", *site.options)
        assert chosen == "x: null\n" * 2, chosen
        assert site.member_runs() == (2 * 40 + 2) * site.place.copies, site.member_runs()

    def check_verifiers(self, node: Node) -> None:
        lines_of(node, "verify", "command-see.py-40", "40", "--require-all", "--sample=2")
        in_workers("verify_files", node, "see.py", "2", out="mapped-2")
        node.output("run", "see.py", "2", "--reduce=see.js", "--out=reduced")
        assert Path("reduced/2.parts").read_text() == "sales.csv: row 0\nslice: row 1\n"
        compute_node.check(Path("reduced/2.proof").read_bytes())
        node.output("proof", "pack", "reduced/2.proof", "2", "--complete", "--out=true.zip")
        with zipfile.ZipFile("true.zip") as true, zipfile.ZipFile("renamed.zip", "w") as renamed:
            for name in true.namelist():
                content = true.read(name).replace(b"input/sales.csv", b"input/other.csv")
                renamed.writestr(name.replace("sales.csv", "other.csv"), content)
        shutil.copytree(ROOT / "javascript", "package", ignore=shutil.ignore_patterns("target"))
        shutil.copy("package/dist/verify.wasm", "package")
        for verifier in [node.program, "verify"], ["node", "package/cli.js"]:
            for pack, code, text in ("true.zip", 0, "agree"), ("renamed.zip", 2, "under the name `sales.csv`"):
                ran = subprocess.run([*verifier, pack], env=node.env, capture_output=True, text=True)
                assert ran.returncode == code and text in ran.stdout + ran.stderr, ran
        write({name: f"{name}\n".encode() for name in ("jan\\sales.csv", "other.csv")}, "from\\windows")
        for out, *options in ["each\\one"], ["joined", "--reduce=see.js"]:
            node.output("run", "see.py", "from\\windows", *options, f"--out={out}")
            node.output("proof", "pack", out, "from\\windows", "--complete", f"--out={out}.zip")
            assert "seen as" not in node.output("verify", f"{out}.zip")


def check_selection(site: Site, client: compute_node.Node) -> None:
    node = site.node
    image = (ROOT / "examples/digits/drawn-7.png").read_bytes()
    write({name: image + f"<{name}>".encode() for name in VISIBLE + HIDDEN + NEVER}, "untidy")
    Path("untidy/latest").symlink_to("feb")
    node.output("--data-dir=untidy/data", "run", "echo.wasm", "see.js")
    for out, options, keywords, expected in [
        ("visible", [], {}, VISIBLE),
        ("all", ["--hidden"], {"hidden": True}, VISIBLE + HIDDEN),
        ("some", ["--exclude=draft/", "--exclude=/a.*"], {"exclude": ["draft/", "/a.*"]}, VISIBLE[1:3]),
    ]:
        inputs = ["untidy", *options]
        chosen = {}
        for command, *guest in ("run", "echo"), ("convert", "--to=jpg"), ("infer", "digits.onnx"):
            lines = lines_of(node, command, *guest, *inputs, f"--out={out}/{command}")
            chosen[command] = [line["file"].removeprefix("untidy/") for line in lines]
        node.output("run", "echo", *inputs, "--reduce=echo", f"--out={out}/reduce")
        reduced = Path(out, "reduce/untidy.parts").read_text(errors="replace")
        chosen["reduce"] = re.findall(r"<([\w./]+\.(?:png|db))>", reduced)
        node.output("compare", "echo", *inputs, f"--expected={out}/run", f"--junit={out}/junit")
        chosen["compare"] = re.findall(r'name="untidy/(.*?)"', Path(out, "junit").read_text())
        node.output("proof", "pack", f"{out}/run", *inputs, f"--out={out}/pack.zip")
        chosen["pack"] = re.findall(r"(?m)^input/(.*)", "\n".join(zipfile.ZipFile(f"{out}/pack.zip").namelist()))
        client.map("echo", "untidy", out=f"{out}/map", **keywords)
        in_workers("map_files", node, "echo", "untidy", out=f"{out}/map_files", **keywords)
        for results in "run", "map", "map_files":
            chosen[f"the results of {results}"] = results_in(f"{out}/{results}")
            node.output("verify", f"{out}/{results}", *inputs, "--require-all", "--sample=1")
        for who, files in chosen.items():
            assert sorted(files) == sorted(expected), (who, options, files)


def check_patterns(node: Node, client: compute_node.Node) -> None:
    """Python and the commands read random patterns alike."""
    directories = ["", "a/", "b/", "a/a/", "a/b/", "b/a/b/"]
    paths = [above + name for above in directories for name in ("x.csv", "y.txt", "[x]")]
    write({path: f"<{path}>\n".encode() for path in paths}, "tree")
    globs = ["a", "b", "*", "**", "?", "*.csv", "[!a]", "[^x]*", "*.{csv,txt}", r"\[x\]", "y.txt"]
    chance = random.Random(1)
    for _ in range(size(60, 600)):
        patterns = [
            chance.choice(["", "", "/", "!"])
            + "/".join(chance.choices(globs, k=chance.choice([1, 1, 2, 3])))
            + chance.choice(["", "", "/"])
            for _ in range(chance.randint(1, 3))
        ]
        printed = node.run("run", "echo", "tree", "--out=-", *(f"--exclude={it}" for it in patterns)).stdout
        mapped = b"".join(result.output for result in client.map("echo", "tree", exclude=patterns)).decode()
        assert sorted(re.findall("<.*>", printed)) == sorted(re.findall("<.*>", mapped)), patterns


def check(template: Node) -> None:
    prepare(template)
    Path("see.js").write_text(SEEING_JS)
    Path("see.py").write_text(SEEING_PY)
    if RUNTIME == "fake":
        shutil.copy("see.js", "root")
        driver = ["--root=root", "--arg=--std", "--arg=/see.js"]
        template.output("runtime", "add", "python-data", "--module=quickjs", *driver)
    batches = Batches()
    for place in "command", "node", "seller", "members":
        with ExitStack() as stack:
            site = Site(template, place, PLACES[place], stack)
            batches.check_place(place, site)
            if place == "node":
                batches.check_verifiers(site.node)
                client = stack.enter_context(compute_node.Node(site.url, token=site.token))
                check_selection(site, client)
                check_patterns(site.node, client)
        print(f"passed: {place}", flush=True)


if __name__ == "__main__":
    require("nats-server", "node")
    os.environ["NODE_NO_EAGER_COMPILE"] = "1"
    logging.getLogger("compute_node").setLevel(logging.ERROR)
    with node_under_test() as template, chdir(template.work):
        check(template)
