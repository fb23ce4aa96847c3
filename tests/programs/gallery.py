"""The commands of examples/programs/README.md, for the node and for wasmtime."""

import argparse
import os
import re
import shlex
import shutil
import subprocess
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent.parent
DOCUMENT = ROOT / "examples/programs/README.md"
# Longest run of one command: CPython on four engines takes two minutes on a busy machine.
PATIENCE_S = 900


class Places:
    """The paths that replace those in the gallery."""

    def __init__(self, node, programs, work):
        self.node, self.programs = node.resolve(), programs.resolve()
        self.out, self.data = work / "gallery", work / "data"

    def command(self, written):
        written = written.replace("target/release/node", str(self.node))
        written = written.replace("target/programs", str(self.programs))
        return written.replace("target/gallery", str(self.out))

    def run(self, command):
        """Runs a command of the node in the top directory of the repository."""
        return subprocess.run(command, cwd=ROOT, env=self.environment(), capture_output=True,
                              text=True, timeout=PATIENCE_S)

    def environment(self):
        return {**os.environ, "NODE_DATA_DIR": str(self.data)}


class Job:
    """One `node run` of the gallery."""

    def __init__(self, command):
        parser = argparse.ArgumentParser(prog="node run", allow_abbrev=False)
        parser.add_argument("--module", type=Path, required=True)
        for name in ("--arg", "--env", "--asset"):
            parser.add_argument(name, action="append", default=[])
        parser.add_argument("--root", type=Path)
        parser.add_argument("--output-from", dest="output", default="stdout")
        parser.add_argument("--out", type=Path, required=True)
        parser.add_argument("slice", type=Path)
        options = parser.parse_args(command[2:])
        self.module, self.slice, self.output = options.module, ROOT / options.slice, options.output
        self.args, self.env, self.root = options.arg, options.env, options.root
        self.assets = [asset.split("=", 1) for asset in options.asset]
        self.result = options.out / f"{self.slice.name}.output"
        # The options that describe the job to each command of the node.
        self.options = command[2:command.index("--out")]

    def in_wasmtime(self, wasmtime, module, root):
        """Runs the program in wasmtime with the files that the node would show to it.

        Returns the status and the output. The directory `root` must be empty.
        """
        if self.root:
            shutil.copytree(self.root, root, dirs_exist_ok=True)
        for name in ("in", "assets", "out", "tmp"):
            (root / name).mkdir()
        (root / "in/slice").write_bytes(self.slice.read_bytes())
        for name, path in self.assets:
            (root / "assets" / name).write_bytes((ROOT / path).read_bytes())
        command = self.wasmtime_command(wasmtime, module, root)
        with open(self.slice, "rb") as slice_file:
            ran = subprocess.run(command, stdin=slice_file, capture_output=True, timeout=PATIENCE_S)
        if self.output == "stdout":
            return ran.returncode, ran.stdout
        file = root / "out" / self.output.removeprefix("file:")
        return ran.returncode, file.read_bytes() if file.is_file() else b""

    def wasmtime_command(self, wasmtime, module, root):
        return [wasmtime, "run", "--allow-precompiled", "--argv0", "program", "--dir", f"{root}::/",
                *(f"--env={variable}" for variable in self.env), module, *self.args]


def commands(places):
    """Returns each command of the gallery as words, with the output that the gallery shows."""
    found = []
    blocks = re.findall(r"```sh\n(.*?)```\n(?:\n```text\n(.*?)```)?", DOCUMENT.read_text(), re.S)
    for block, shown in blocks:
        *first, last = [shlex.split(places.command(line)) for line in block.splitlines()]
        found += [(command, "") for command in first] + [(last, shown)]
    return found
