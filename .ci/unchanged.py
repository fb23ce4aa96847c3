#!/usr/bin/env python3
"""Decides whether CI may omit a step: all its inputs are those of the last release, or of a pass on this machine.

    unchanged.py check STEP PASSES     prints the reason to omit the step, or nothing
    unchanged.py record STEP PASSES    records a pass in the directory PASSES

A step's inputs are its files, its commands in `.ci/run`, and the Rust compiler.
"""

import hashlib
import json
import os
import re
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import tomllib

BROWSER_PACKAGES = [f"host/{name}" for name in "primitives matmul decoder meter lower link world proof".split()]

# All files that a step reads, as Git pathspecs. A step that is not here always runs.
# `guests` also builds `verify.wasm`, but leaves a change of its sources to `verify-wasm`.
FILES = {
    "workloads": [
        *["workloads", "guest-workloads/blake3_small.py", "fuzz/gguf", "host/decoder", "host/matmul"],
        *["tests/audio/files", "tests/image/forms", "NOTICES"],
    ],
    "guests": ["guest-workloads", "workloads/toolchains.py", "benches/kernels"],
    "verify-wasm": [
        *["guest-workloads", "workloads/toolchains.py", *BROWSER_PACKAGES],
        *["javascript/Cargo.*", "javascript/src", "javascript/dist"],
    ],
    "locks": ["tests/model", "host/base/storage/group_commit.rs", "host/slices/runner/single_flight.rs"],
    "false-node": [".", ":!*.rs"],
}
FILES_OF_EACH = [".cargo", ".ci/env", ".ci/tools.txt", "*clippy.toml", "rust-toolchain*"]

# These variables of `.cargo/config.toml` are for the node's own tests.
TEST_VARIABLES = {"RUST_TEST_THREADS", "PROPTEST_RNG_SEED"}


def output(*command: str, stdin: str = "") -> str:
    return subprocess.run(command, input=stdin, check=True, stdout=subprocess.PIPE, text=True).stdout


def inherit(table: dict[str, Any], shared: dict[str, Any]) -> None:
    """Adds the workspace's value to each entry with `workspace = true`."""
    for key, value in table.items():
        if isinstance(value, dict):
            if value.get("workspace") is True:
                value["workspace"] = shared[key]
            else:
                inherit(value, shared)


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

    def dependency(self, path: str) -> dict[str, Any]:
        """Returns the manifest of a package in `host/`, as another workspace sees it."""
        workspace = tomllib.loads(self.read("Cargo.toml"))["workspace"]
        manifest = tomllib.loads(self.read(path))
        manifest.pop("dev-dependencies", None)
        inherit(manifest, workspace | workspace["package"] | workspace["dependencies"])
        return manifest

    def inputs(self, step: str) -> dict[str, Any]:
        inputs: dict[str, Any] = self.blobs(FILES[step] + FILES_OF_EACH)
        for path in inputs:
            if re.fullmatch(r"host/\w+/Cargo.toml", path):
                inputs[path] = self.dependency(path)
            elif path == ".cargo/config.toml":
                inputs[path] = tomllib.loads(self.read(path))
                for name in TEST_VARIABLES:
                    inputs[path].get("env", {}).pop(name, None)
        return inputs


def last_release() -> Tree | None:
    """Returns the first commit that the changelog names, if the history has it and its interface is recorded."""
    commit = re.findall(r"^## \S+ \(([0-9a-f]+)\)$", Tree().read("CHANGELOG.md"), re.MULTILINE)[0]
    found = subprocess.run(["git", "merge-base", "--is-ancestor", commit, "HEAD"], capture_output=True)
    return Tree(commit) if found.returncode == 0 and Path(f"tests/releases/{commit}.interface").exists() else None


def has_passed(release: Tree, step: str) -> bool:
    rust = tomllib.loads(release.read("Cargo.toml"))["workspace"]["package"]["rust-version"]
    return (
        output("rustc", "--version").startswith(f"rustc {rust}.")
        and set(Tree().commands(step).splitlines()) <= release.commands_of_every_run()
        and Tree().inputs(step) == release.inputs(step)
    )


def main(action: str, step: str, passes: str) -> None:
    if step not in FILES:
        return
    inputs = json.dumps([Tree().inputs(step), Tree().commands(step), output("rustc", "--version")], sort_keys=True)
    record = Path(passes, f"{step}-{hashlib.sha256(inputs.encode()).hexdigest()}")
    if action == "record":
        record.parent.mkdir(parents=True, exist_ok=True)
        record.touch()
    elif (release := last_release()) and has_passed(release, step):
        print(f"unchanged since the release {release.commit}")
    elif record.exists():
        print("unchanged since a pass on this machine")


if __name__ == "__main__":
    if len(sys.argv) != 4 or sys.argv[1] not in ("check", "record"):
        sys.exit(__doc__)
    main(*sys.argv[1:])
