#!/usr/bin/env python3
"""Decides whether CI may omit a step: all its inputs are those of the last release, or of a pass on this machine.

    unchanged.py check STEP PASSES     prints the reason to omit the step, or nothing
    unchanged.py select STEP PASSES    prints Cargo's options for the packages that it may not omit
    unchanged.py record STEP PASSES    records a pass in the directory PASSES

A step's inputs are its files, its commands in `.ci/run`, and the Rust compiler. The step `workloads` has a unit for
each package, with only the files and crates that this package reaches. Any other step is one unit.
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
from sources import Table, as_dependency, reached

BROWSER_PACKAGES = [
    f"host/{name}" for name in "primitives matmul decoder meter lower link world proof layout view".split()
]

# All files that a step reads, as Git pathspecs. A step that is not here always runs.
FILES = {
    "workloads": [
        *["workloads/Cargo.*", "workloads/bin", "workloads/lib", "host/decoder", "host/matmul"],
        *["tests/audio/files", "tests/image/forms"],
    ],
    "guests": ["guest-workloads/Cargo.*", "guest-workloads/rust", "guest-workloads/sdk-rust", "benches/kernels/rust"],
    "verify-wasm": ["javascript/Cargo.*", "javascript/src", *BROWSER_PACKAGES],
    "locks": ["tests/model", "host/base/storage/group_commit.rs", "host/slices/runner/single_flight.rs"],
}
FILES_OF_EACH = [".cargo", ".ci/env", "*clippy.toml", ":!*README.md"]

# The tests of these packages read the sources of another package, which depends on them.
READS = {"hf-settings": "language"}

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
        body = self.read(".ci/run").split(f"\nstep_{step}() {{\n")[1].split("\n}\n")[0]
        return body.replace(' "${selected[@]}"', "")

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

    def units(self, step: str) -> dict[str, Table]:
        """Returns the inputs of each unit of a step."""
        inputs: Table = self.blobs(FILES[step] + FILES_OF_EACH)
        for path in inputs:
            if re.fullmatch(r"host/\w+/Cargo.toml", path):
                inputs[path] = as_dependency(self.toml(path), self.toml("Cargo.toml")["workspace"])
            elif path == ".cargo/config.toml":
                inputs[path] = self.toml(path)
                for name in TEST_VARIABLES:
                    inputs[path].get("env", {}).pop(name, None)
        return self.workload_packages(inputs) if step == "workloads" else {step: inputs}

    def workload_packages(self, inputs: Table) -> dict[str, Table]:
        """Divides the inputs among the default members. A file outside all packages counts for each."""
        root = self.toml("workloads/Cargo.toml")
        # Of a profile, only the overflow checks change what a test computes.
        dev = root.pop("profile")["dev"]
        tables = {"": dev, **dev["package"]}
        root["profile"] = {name: it["overflow-checks"] for name, it in tables.items() if "overflow-checks" in it}
        lock = self.toml("workloads/Cargo.lock")["package"]
        manifests = [path for path in inputs if path.endswith("/Cargo.toml") and path != "workloads/Cargo.toml"]
        packages = {Path(path).parent: self.toml(path)["package"]["name"] for path in manifests}
        owners = {path: next((packages[it] for it in Path(path).parents if it in packages), None) for path in inputs}
        units = {}
        for directory, name in packages.items():
            if any(directory.match(f"workloads/{pattern}") for pattern in root["workspace"]["default-members"]):
                crates = reached(lock, READS.get(name, name))
                names = {None, *(crate["name"] for crate in crates)}
                files = {path: blob for path, blob in inputs.items() if owners[path] in names}
                units[name] = files | {"workloads/Cargo.toml": root, "workloads/Cargo.lock": crates}
        return units


@functools.cache
def compiler() -> str:
    return output("rustc", "--version")


def last_release() -> Tree | None:
    """Returns the first commit that the changelog names, if the history has it and its interface is recorded."""
    commit = re.findall(r"^## \S+ \(([0-9a-f]+)\)$", Tree().read("CHANGELOG.md"), re.MULTILINE)[0]
    found = subprocess.run(["git", "merge-base", "--is-ancestor", commit, "HEAD"], capture_output=True)
    return Tree(commit) if found.returncode == 0 and Path(f"tests/releases/{commit}.interface").exists() else None


def passed_units(release: Tree, step: str) -> dict[str, Table]:
    """Returns the units of a release, if it has passed today's commands with today's compiler."""
    rust = release.toml("Cargo.toml")["workspace"]["package"]["rust-version"]
    has_commands = set(Tree().commands(step).splitlines()) <= release.commands_of_every_run()
    return release.units(step) if has_commands and compiler().startswith(f"rustc {rust}.") else {}


def record_of(passes: str, step: str, unit: str, inputs: Table) -> Path:
    key = json.dumps([inputs, Tree().commands(step), compiler()], sort_keys=True)
    return Path(passes, f"{unit}-{hashlib.sha256(key.encode()).hexdigest()}")


def main(action: str, step: str, passes: str) -> None:
    if step not in FILES:
        return
    units = Tree().units(step)
    records = {unit: record_of(passes, step, unit, inputs) for unit, inputs in units.items()}
    if action == "record":
        Path(passes).mkdir(parents=True, exist_ok=True)
        for record in records.values():
            record.touch()
        return
    release = last_release()
    released = passed_units(release, step) if release else {}
    changed = [unit for unit in units if units[unit] != released.get(unit) and not records[unit].exists()]
    if action == "select":
        print(*(f"--package={unit}" for unit in changed if unit != step))
    elif release and units == released:
        print(f"unchanged since the release {release.commit}")
    elif not changed:
        print("unchanged since a pass on this machine")


if __name__ == "__main__":
    if len(sys.argv) != 4 or sys.argv[1] not in ("check", "select", "record"):
        sys.exit(__doc__)
    main(*sys.argv[1:])
