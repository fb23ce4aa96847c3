#!/usr/bin/env python3
"""Tests the built-in workloads and builds them into `dist/`, or checks that `dist/` matches the sources.

`dist/manifest.toml` pins the toolchains and the flags, because other versions produce other bytes.
"""

import argparse
import os
import shutil
import sys
from pathlib import Path

from archives import SIMDE, fetch
from sources import CODECS, Workspace, digest, library_files, source_files
from toolchains import CACHE, Failed, Unavailable, blake3, environment, fetched, record, registry_remaps, run, rust, zig

HERE = Path(__file__).resolve().parent
SIMD = HERE / CODECS / "simd"


class Builder:
    """Rust for WASI from rustup, and Zig for the C code."""

    def __init__(self, workspace: Workspace) -> None:
        self.workspace = workspace
        self.target: str = workspace.toolchain["target"]
        self.bin = rust(workspace.toolchain["rust"])
        self.zig = zig(workspace.toolchain["zig"])
        self.env = environment() | {"RUSTC": str(self.bin / "rustc")}
        self.env["PATH"] = f"{self.bin}{os.pathsep}{self.env['PATH']}"

    def fetch_crates(self, *options: str) -> None:
        run([self.bin / "cargo", "fetch", "--target", self.target, *options], Unavailable, HERE, self.env)

    def build(self, name: str) -> bytes:
        guest = self.workspace.guests[name]
        target_dir = self.cargo(name, "build")
        return Path(target_dir, self.target, guest["profile"], guest["file"]).read_bytes()

    def lint(self, name: str) -> None:
        self.cargo(name, "clippy", "--", "--deny=warnings")

    def test(self, names: list[str]) -> None:
        """Runs clippy and the unit tests of the workloads and their libraries, natively."""
        options = ["--locked", *(f"--package={member}" for member in self.workspace.native_members(names))]
        env = self.env | {"CARGO_TARGET_DIR": str(CACHE / "workloads-native")}
        # Checkouts share the compiled dependencies, as in `cargo`.
        run([self.bin / "cargo", "clean", "--workspace"], Failed, HERE, env)
        run([self.bin / "cargo", "clippy", *options, "--all-targets", "--", "--deny=warnings"], Failed, HERE, env)
        run([self.bin / "cargo", "test", *options, "--no-fail-fast"], Failed, HERE, env)

    def cargo(self, name: str, command: str, *arguments: str) -> Path:
        """Runs a cargo command for a workload, and returns the target directory."""
        guest = self.workspace.guests[name]
        env = self.cargo_environment(name)
        target_dir = Path(env["CARGO_TARGET_DIR"])
        options = ["--target", self.target, "--profile", guest["profile"]]
        # Checkouts share the compiled dependencies. Cargo compares only modification times, so it
        # could mistake another checkout's build of a workspace member for ours.
        checkout = target_dir / guest["profile"] / "checkout"
        if not checkout.exists() or checkout.read_text() != str(HERE):
            if checkout.exists():
                run([self.bin / "cargo", "clean", "--workspace", *options], Failed, HERE, env)
            checkout.parent.mkdir(parents=True, exist_ok=True)
            checkout.write_text(str(HERE))
        run([self.bin / "cargo", command, *options, "--package", guest["package"], *arguments], Failed, HERE, env)
        return target_dir

    def cargo_environment(self, name: str) -> dict[str, str]:
        """Returns cargo's environment. No value names the checkout, or each checkout would recompile all crates."""
        guest, toolchain = self.workspace.guests[name], self.workspace.toolchain
        rustflags = toolchain["rustflags"] + guest.get("rustflags", [])
        target_dir = CACHE / f"workloads-{digest(rustflags, [], HERE)[:16]}"
        # Panic messages name source files. Cargo passes those of workspace members as relative paths.
        remaps = [f"{target_dir}=/target", *registry_remaps()]
        cflags = [toolchain["cflags"], f"-I{simd_headers()}", *(f"-ffile-prefix-map={remap}" for remap in remaps)]
        suffix = self.target.replace("-", "_")
        return self.env | {
            "CARGO_TARGET_DIR": str(target_dir),
            "CARGO_ENCODED_RUSTFLAGS": "\x1f".join(rustflags + [f"--remap-path-prefix={remap}" for remap in remaps]),
            # Zig's target names differ from those of the crate `cc`, so the manifest has all flags.
            "CRATE_CC_NO_DEFAULTS": "1",
            f"CC_{suffix}": f"{self.zig} cc",
            f"AR_{suffix}": f"{self.zig} ar",
            f"CFLAGS_{suffix}": " ".join(cflags),
            "CODEC_PREFIXES": os.pathsep.join(str(self.library(library)) for library in guest.get("libraries", [])),
        }

    def library(self, library: str) -> Path:
        """Returns the directory of a C library such as `libaom decoder`, which its script builds the first time."""
        name, *options = library.split()
        script = HERE / CODECS / f"{name}.sh"
        # Cargo compiles the shim.
        sources = [file for file in library_files(script) if "shim" not in (file.stem, file.parent.name)]
        key = digest([self.workspace.toolchain["zig"], SIMDE.sha256, options], [*sources, *source_files(SIMD)], HERE)

        def make(directory: Path) -> None:
            directory.mkdir()
            fetch(script, directory, self.env)
            run([script, "build", *options], Failed, directory, self.env | {"ZIG": str(self.zig)})

        return fetched(f"{name}-{key[:16]}", make)


def simd_headers() -> Path:
    """Returns a copy of the SIMD headers whose path changes with their contents, so that cargo notices."""

    def copy(directory: Path) -> None:
        shutil.copytree(SIMD, directory)

    return fetched(f"simd-{digest(None, source_files(SIMD), HERE)[:16]}", copy)


def check(workspace: Workspace, names: list[str]) -> bool:
    stale = [name for name in names if workspace.sources_digest(name) != workspace.guests[name]["sources_blake3"]]
    for name in names:
        print(f"{'STALE' if name in stale else 'up to date'}: {name}.wasm")
    if stale:
        print(f"run `python3 workloads/build.py {' '.join(stale)}`, and commit `workloads/dist`", file=sys.stderr)
    return not stale


def rebuild(builder: Builder, names: list[str]) -> bool:
    all_same = True
    for name in names:
        same = blake3(builder.build(name)) == builder.workspace.guests[name]["blake3"]
        print(f"{'same' if same else 'DIFFERS'}: {name}.wasm", flush=True)
        all_same &= same
    return all_same


def main() -> bool:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--check", action="store_true", help="compare the digests of sources and flags; no toolchain")
    mode.add_argument("--rebuild", action="store_true", help="build, and compare the modules' digests; writes nothing")
    mode.add_argument("--out", type=Path, metavar="DIR", help="write the modules to DIR, and leave `dist/` alone")
    mode.add_argument("--clippy", action="store_true", help="run clippy for the WASI target instead of building")
    mode.add_argument("--test", action="store_true", help="only run clippy and the unit tests, natively")
    parser.add_argument("names", nargs="*", metavar="NAME", help="a workload (default: all)")
    arguments = parser.parse_args()

    workspace = Workspace(HERE)
    names = arguments.names or list(workspace.guests)
    for name in set(names) - set(workspace.guests):
        parser.error(f"unknown workload `{name}`; the workloads are {', '.join(workspace.guests)}")
    if arguments.check:
        return check(workspace, names)
    builder = Builder(workspace)
    # Only a trial build may update the lock file.
    builder.fetch_crates(*([] if arguments.out or arguments.clippy else ["--locked"]))
    if arguments.rebuild:
        return rebuild(builder, names)
    if not (arguments.out or arguments.clippy):
        builder.test(names)
    if arguments.test:
        return True
    for name in names:
        file = f"{name}.wasm"
        if arguments.clippy:
            builder.lint(name)
        elif arguments.out:
            arguments.out.mkdir(parents=True, exist_ok=True)
            (arguments.out / file).write_bytes(builder.build(name))
        else:
            # Taken first, so that an edit during the build leaves the module stale.
            sources = workspace.sources_digest(name)
            if f"bin/{name}" not in workspace.cargo["workspace"]["default-members"]:
                builder.lint(name)  # the native `cargo clippy` omits it
            module = builder.build(name)
            (HERE / "dist" / file).write_bytes(module)
            record(HERE / "dist/manifest.toml", file, module, sources_blake3=sources)
    return True


if __name__ == "__main__":
    try:
        sys.exit(0 if main() else 1)
    except Unavailable as error:
        sys.exit(f"build.py: cannot download a toolchain or a source: {error}")
    except Failed as error:
        sys.exit(f"build.py: {error}")
