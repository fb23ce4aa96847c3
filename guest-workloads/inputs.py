"""Finds the inputs that determine a guest's module, without a toolchain."""

import re
from pathlib import Path

from sources import OUTPUTS, Table, as_dependency, digest, read_toml, source_files
from toolchains import ROOT, Failed


def listed_files(folder: Path, guest: Table) -> set[Path]:
    """Returns the files of a guest's `sources`, without the tests and the manifest of a package."""
    files: set[Path] = set()
    for source in guest["sources"]:
        path = (folder / source).resolve()
        files.update(source_files(path) if path.is_dir() else [path])
    return files


def package_manifest(package: Path) -> Table:
    manifests = (read_toml(path) for parent in package.parents for path in parent.glob("Cargo.toml"))
    workspace = next(manifest["workspace"] for manifest in manifests if "workspace" in manifest)
    return as_dependency(read_toml(package / "Cargo.toml"), workspace)


def sources_digest(folder: Path, guest: Table, toolchain: Table) -> str:
    """Returns the digest of a guest's sources, dependencies, toolchain and flags."""
    packages = [(folder / source).resolve() for source in guest["sources"] if (folder / source / "Cargo.toml").exists()]
    settings = {
        "toolchain": toolchain,
        "guest": {key: value for key, value in guest.items() if key not in OUTPUTS},
        "packages": [package_manifest(package) for package in packages],
    }
    return digest(settings, listed_files(folder, guest), ROOT)


def check_listed(folder: Path, guest: Table, dep_info: Path) -> None:
    """Fails if Cargo has read a file of the repository that the digest does not cover."""
    words = re.split(r"(?<!\\) ", dep_info.read_text().strip())[1:]
    read = {Path(word.replace("\\ ", " ")).resolve() for word in words}
    for file in sorted(read - listed_files(folder, guest)):
        if file.is_relative_to(ROOT):
            raise Failed(f"{guest['file']} depends on {file}; add it to `sources` in {folder}/dist/manifest.toml")
