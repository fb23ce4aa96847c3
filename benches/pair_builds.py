"""Builds a pair of `pairs/`: two versions of a crate, which agree on `seeds/` and differ on `known`."""

import os
import shutil
from dataclasses import dataclass
from pathlib import Path

from measuring import CACHE, timed

PAIRS = Path(__file__).resolve().parent / "pairs"
BUILDS = CACHE / "pairs"
NATIVE = f"{os.uname().machine}-unknown-linux-gnu"
LIBFUZZER = "0.4.13"
COVERAGE = ["level=4", "inline-8bit-counters", "pc-table", "trace-compares"]
NATIVE_FLAGS = ["-Ctarget-cpu=native", "-Cpasses=sancov-module"]
NATIVE_FLAGS += [f"-Cllvm-args=-sanitizer-coverage-{option}" for option in COVERAGE]


def build(name: str, target: str, sources: dict[str, Path], dependencies: list[str], *flags: str) -> Path:
    """Builds a package, and returns the directory of its outputs."""
    package = BUILDS / target / name
    (package / "src").mkdir(parents=True, exist_ok=True)
    for file, source in sources.items():
        shutil.copy2(source, package / "src" / file)
    head = f'package = {{ name = "{name}", edition = "2024" }}\nprofile.release.opt-level = 2\n[workspace]'
    (package / "Cargo.toml").write_text("\n".join([head, "[dependencies]", *dependencies, ""]))
    options = [f"--manifest-path={package}/Cargo.toml", f"--target={target}", f"--target-dir={BUILDS}/target"]
    timed("cargo", "rustc", "--release", *options, f"--config=target.{NATIVE}.rustflags={NATIVE_FLAGS}", "--", *flags)
    return BUILDS / "target" / target / "release"


@dataclass
class Pair:
    name: str
    modules: list[Path]
    fuzzer: Path
    seeds: Path


def built(name: str) -> Pair:
    convert, modules, flags = PAIRS / name / "convert.rs", [], ["-Clink-arg=-Wl,--wrap=bcmp"]
    versions = [line.split(" ", 1) for line in (PAIRS / name / "versions").read_text().splitlines()]
    for side in ("old", "new"):
        crate = f"{name}_{side}".replace("-", "_")
        dependencies = [dependency for of, dependency in versions if of in (side, "both")]
        sources = {"main.rs": PAIRS / "main.rs", "convert.rs": convert}
        modules.append(build(crate, "wasm32-wasip1", sources, dependencies) / f"{crate}.wasm")
        # Cargo resolves no two compatible versions of a crate in one package.
        flags.append(f"--extern={side}={build(crate, NATIVE, {'lib.rs': convert}, dependencies)}/lib{crate}.rlib")
    # Cargo gives each crate a directory of its own, and names only those of this package's dependencies.
    flags += [f"-Ldependency={it}" for it in sorted((BUILDS / "target" / NATIVE).glob("release/build/*/*/out"))]
    outputs = build(name, NATIVE, {"main.rs": PAIRS / "fuzzer.rs"}, [f'libfuzzer-sys = "={LIBFUZZER}"'], *flags)
    return Pair(name, modules, outputs / name, PAIRS / name / "seeds")
