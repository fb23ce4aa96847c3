"""Finds the inputs that determine a workload's module, without running cargo."""

import hashlib
import json
import tomllib
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import Any

from toolchains import blake3

Table = dict[str, Any]

CODECS = "lib/codecs-sys"
# Names of files and directories in a package that are not compiled into a module.
NOT_COMPILED = {"tests", "tests.rs", "testdata", "README.md", "licenses", "target"}
# The keys of a module's entry in a manifest that its build writes.
OUTPUTS = ("bytes", "blake3", "sources_blake3")


def read_toml(path: Path) -> Table:
    return tomllib.loads(path.read_text())


def digest(settings: object, files: Iterable[Path], root: Path) -> str:
    """Returns one digest of settings, and of the names and contents of files below `root`."""
    # BLAKE3 in Python is too slow for all the sources.
    hashes = {str(file.relative_to(root)): hashlib.sha256(file.read_bytes()).hexdigest() for file in files}
    return blake3(json.dumps([settings, hashes], sort_keys=True).encode())


def source_files(directory: Path) -> Iterator[Path]:
    """Yields the files below a directory, except for tests, documents, manifests and nested packages."""
    for path in directory.iterdir():
        if path.name in NOT_COMPILED or path.name == "Cargo.toml" or path.name.startswith("."):
            continue
        if path.is_file():
            yield path
        elif not (path / "Cargo.toml").exists():
            yield from source_files(path)


def library_files(script: Path) -> list[Path]:
    """Returns the script that builds a C library, and the sources in the directory of the same name."""
    return [script, *source_files(script.with_suffix(""))]


class Workspace:
    """The Cargo workspace, and the manifest of its modules."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self.cargo = read_toml(root / "Cargo.toml")
        self.lock: list[Table] = read_toml(root / "Cargo.lock")["package"]
        directories = (path for pattern in self.cargo["workspace"]["members"] for path in root.glob(pattern))
        self.members = {read_toml(path / "Cargo.toml")["package"]["name"]: path for path in directories}
        manifest = read_toml(root / "dist/manifest.toml")
        self.toolchain: Table = manifest["toolchain"]
        self.guests: dict[str, Table] = {guest["file"].removesuffix(".wasm"): guest for guest in manifest["guest"]}

    def sources_digest(self, name: str) -> str:
        """Returns the digest of all that determines a module: sources, dependencies, profile, toolchain and flags."""
        guest = self.guests[name]
        packages = reached(self.lock, guest["package"], self.is_compiled)
        members = [package["name"] for package in packages if "source" not in package]
        settings = {
            "toolchain": self.toolchain,
            "guest": {key: value for key, value in guest.items() if key not in OUTPUTS},
            "profiles": list(self.profiles(guest["profile"], {package["name"] for package in packages})),
            "crates": sorted(package["checksum"] for package in packages if "source" in package),
            "members": {member: self.manifest(member) for member in members},
        }
        files = {file for member in members for file in source_files(self.members[member])}
        linked = {library.split()[0] for library in guest.get("libraries", [])}
        for script in (self.root / CODECS).glob("*.sh"):
            if script.stem not in linked and script.with_suffix("").is_dir():
                files -= set(library_files(script))
        return digest(settings, files, self.root)

    def native_members(self, names: list[str]) -> list[str]:
        """Returns the members that these workloads reach, and that compile for this machine."""
        patterns = self.cargo["workspace"]["default-members"]
        native = {path for pattern in patterns for path in self.root.glob(pattern)}
        packages = (it for name in names for it in reached(self.lock, self.guests[name]["package"]))
        return sorted({it["name"] for it in packages if "source" not in it and self.members.get(it["name"]) in native})

    def manifest(self, member: str) -> Table:
        """Returns the parts of a member's manifest that affect its build, with the values that it inherits."""
        manifest = read_toml(self.members[member] / "Cargo.toml")
        for table in (manifest, *manifest.get("target", {}).values()):
            table.pop("dev-dependencies", None)
        manifest.pop("lints", None)
        manifest["package"].pop("description", None)
        shared = self.cargo["workspace"]
        used = dependencies(manifest) & shared["dependencies"].keys()
        return manifest | {"inherited": [shared["package"], {name: shared["dependencies"][name] for name in used}]}

    def is_compiled(self, package: Table, dependency: str) -> bool:
        """A member's entry in the lock file also lists its dev-dependencies."""
        return "source" in package or dependency in dependencies(self.manifest(package["name"]))

    def profiles(self, name: str, packages: set[str]) -> Iterator[Table]:
        """Yields a profile and those that it inherits, with only the overrides that apply to the packages."""
        profile = self.cargo["profile"][name]
        overrides = {key: value for key, value in profile.get("package", {}).items() if key in {"*", *packages}}
        yield profile | {"package": overrides}
        if "inherits" in profile:
            yield from self.profiles(profile["inherits"], packages)


def reached(lock: list[Table], start: str, follows: Callable[[Table, str], bool] = lambda *_: True) -> list[Table]:
    """Returns the entries of a lock file that a package depends on, and its own."""
    found: list[Table] = []
    waiting = [start]
    while waiting:
        # The lock file adds a version to a name only if it has several.
        name, *version = waiting.pop().split()[:2]
        package = next(it for it in lock if it["name"] == name and version in ([], [it["version"]]))
        if package not in found:
            found.append(package)
            waiting += [need for need in package.get("dependencies", []) if follows(package, need.split()[0])]
    return found


def as_dependency(manifest: Table, workspace: Table) -> Table:
    """Returns a package's manifest as another workspace sees it."""
    manifest.pop("dev-dependencies", None)
    inherit(manifest, workspace | workspace["package"] | workspace["dependencies"])
    return manifest


def inherit(table: Table, shared: Table) -> None:
    """Adds the workspace's value to each entry with `workspace = true`."""
    for key, value in table.items():
        if isinstance(value, dict):
            if value.get("workspace") is True:
                value["workspace"] = shared[key]
            else:
                inherit(value, shared)


def dependencies(manifest: Table) -> set[str]:
    """Returns the names of a package's normal and build dependencies, for all targets."""
    return {
        value.get("package", name) if isinstance(value, dict) else name
        for table in (manifest, *manifest.get("target", {}).values())
        for kind in ("dependencies", "build-dependencies")
        for name, value in table.get(kind, {}).items()
    }
