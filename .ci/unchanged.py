#!/usr/bin/env python3
"""Decides whether CI may omit a step: all its inputs are those of the last release, or of a pass on this machine.

    unchanged.py check STEP PASSES     prints the reason to omit the step, or nothing
    unchanged.py record STEP PASSES    records a pass in the directory PASSES

A step's inputs are its files, its commands in `.ci/run`, and the Rust compiler.
"""

import functools
import hashlib
import json
import os
import re
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

import tomllib

sys.path.append(str(Path(__file__).resolve().parents[1] / "workloads"))
from sources import Table, as_dependency

BROWSER_PACKAGES = [
    f"host/{name}" for name in "primitives matmul decoder meter lower link world proof layout view".split()
]

# All files that a step reads, as Git pathspecs. A step that is not here always runs.
FILES = {
    "guests": ["guest-workloads/Cargo.*", "guest-workloads/rust", "guest-workloads/sdk-rust", "benches/kernels/rust"],
    "verify-wasm": ["javascript/Cargo.*", "javascript/src", *BROWSER_PACKAGES],
    "locks": ["tests/model", "host/base/storage/group_commit.rs", "host/runner/single_flight.rs"],
}
FILES_OF_EACH = [".cargo", ".ci/env", "*clippy.toml", ":!*README.md"]

# These variables of `.cargo/config.toml` are for the node's own tests.
TEST_VARIABLES = {"RUST_TEST_THREADS", "PROPTEST_RNG_SEED"}


def output(*command: str, stdin: str = "") -> str:
    return subprocess.run(command, input=stdin, check=True, stdout=subprocess.PIPE, text=True).stdout


@dataclass
class Tree:
    """The files of a commit, or else of the working tree."""

    commit: str | None = None

    def read(self, path: str) -> str:
        return output("git", "show", f"{self.commit}:{path}") if self.commit else Path(path).read_text()

    def commands(self, step: str) -> str:
        return self.read(".ci/run").split(f"\nstep_{step}() {{\n")[1].split("\n}\n")[0]

    def commands_of_every_run(self) -> set[str]:
        script = self.read(".ci/run")
        full = script.split("\nfull=(")[1].split(")")[0].split()
        steps = [step for step in re.findall(r"\nstep_(\S+)\(\)", script) if step not in full]
        return {line for step in steps for line in self.commands(step).splitlines()}

    def blobs(self, pathspecs: list[str]) -> dict[str, tuple[str, bool]]:
        """Returns Git's hash of each file, and whether the file is executable."""
        if self.commit:
            # `ls-tree` takes no patterns.
            empty = output("git", "hash-object", "-t", "tree", "--stdin").strip()
            fields = output("git", "diff-tree", "-r", "-z", empty, self.commit, "--", *pathspecs).split("\0")[:-1]
            changes = zip(map(str.split, fields[::2]), fields[1::2], strict=True)
            return {path: (blob, mode == "100755") for (_, mode, _, blob, _), path in changes}
        listed = output("git", "ls-files", "-z", "--cached", "--others", "--exclude-standard", "--", *pathspecs)
        paths = [path for path in listed.split("\0") if Path(path).is_file()]
        hashes = output("git", "hash-object", "--stdin-paths", stdin="\n".join(paths)).split()
        return {path: (blob, os.access(path, os.X_OK)) for path, blob in zip(paths, hashes, strict=True)}

    def toml(self, path: str) -> Table:
        return tomllib.loads(self.read(path))

    def inputs(self, step: str) -> Table:
        inputs: Table = self.blobs(FILES[step] + FILES_OF_EACH)
        for path in inputs:
            if re.fullmatch(r"host/\w+/Cargo.toml", path):
                inputs[path] = as_dependency(self.toml(path), self.toml("Cargo.toml")["workspace"])
            elif path == ".cargo/config.toml":
                inputs[path] = self.toml(path)
                for name in TEST_VARIABLES:
                    inputs[path].get("env", {}).pop(name, None)
        return inputs


@functools.cache
def compiler() -> str:
    return output("rustc", "--version")


def last_release() -> Tree | None:
    """Returns the first commit that the changelog names, if the history has it and its interface is recorded."""
    commit = re.findall(r"^## \S+ \(([0-9a-f]+)\)$", Tree().read("CHANGELOG.md"), re.MULTILINE)[0]
    found = subprocess.run(["git", "merge-base", "--is-ancestor", commit, "HEAD"], capture_output=True)
    return Tree(commit) if found.returncode == 0 and Path(f"tests/releases/{commit}.interface").exists() else None


def has_passed(release: Tree, step: str, inputs: Table) -> bool:
    """Whether a release has passed today's commands with today's compiler and these inputs."""
    rust = release.toml("Cargo.toml")["workspace"]["package"]["rust-version"]
    has_commands = set(Tree().commands(step).splitlines()) <= release.commands_of_every_run()
    return has_commands and compiler().startswith(f"rustc {rust}.") and release.inputs(step) == inputs


def main(action: str, step: str, passes: str) -> None:
    if step not in FILES:
        return
    inputs = Tree().inputs(step)
    key = json.dumps([inputs, Tree().commands(step), compiler()], sort_keys=True)
    record = Path(passes, f"{step}-{hashlib.sha256(key.encode()).hexdigest()}")
    if action == "record":
        record.parent.mkdir(parents=True, exist_ok=True)
        record.touch()
    elif (release := last_release()) and has_passed(release, step, inputs):
        print(f"unchanged since the release {release.commit}")
    elif record.exists():
        print("unchanged since a pass on this machine")


if __name__ == "__main__":
    if len(sys.argv) != 4 or sys.argv[1] not in ("check", "record"):
        sys.exit(__doc__)
    main(*sys.argv[1:])
