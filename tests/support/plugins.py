"""Builds the guests of `tests/programs/libraries`."""

import json
import os
import shutil
import subprocess
from pathlib import Path

from harness import ROOT

SOURCES = ROOT / "tests/programs/libraries"


def build_example(cache: Path, name: str, target: str | None = "wasm32-unknown-unknown", *options: str) -> Path:
    """Returns the program of an example, which is built in a copy of the crate below `cache`."""
    crate = shutil.copytree(SOURCES, cache / "libraries", dirs_exist_ok=True)
    env = os.environ | {"CARGO_TARGET_DIR": str(crate / "target")}

    def cargo(*arguments: str) -> str:
        command = ["cargo", *arguments, "--locked", "--quiet", "--manifest-path", str(crate / "Cargo.toml")]
        return subprocess.run(command, cwd=ROOT, env=env, check=True, stdout=subprocess.PIPE, text=True).stdout

    packages = json.loads(cargo("metadata", "--format-version=1"))["packages"]
    [kit] = (Path(package["manifest_path"]).parent for package in packages if package["name"] == "extism-pdk")
    shutil.copy2(kit / "examples/count_vowels.rs", crate / "examples")
    cargo("build", "--release", "--example", name, *options, *(["--target", target] if target else []))
    return Path(crate / "target" / (target or "") / "release/examples" / (f"{name}.wasm" if target else name))
