#!/usr/bin/env python3
"""Build guests, or check that the built modules match their sources.

Each folder of guests has a file `dist/manifest.toml`, which lists the guests, their sources, and how to build them.
Only the toolchains that the manifests pin are used, because another version makes other bytes. apt-get,
pip, npm, rustup and cargo download them once, into `compute-guests` in the user's cache folder; nothing is installed.

A file whose name ends in `.gz` is compressed. The manifest has the length and the digest of the module in it.
"""

import argparse
import gzip
import os
import shlex
import shutil
import sys
import tempfile
import tomllib
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parent.parent / "workloads"))

from debian_packages import unpack
from inputs import check_listed, sources_digest
from toolchains import CACHE, ROOT, Failed, Unavailable, blake3, environment, fetched, record, registry_remaps, run, rust, zig

HERE = Path(__file__).resolve().parent
FOLDERS = ["guest-workloads", "benches/kernels", "javascript"]


class Cargo:
    """A Rust toolchain. A subclass sets the command `cargo`, and adds to its environment `settings`."""

    def __init__(self, toolchain: dict, guests: Path) -> None:
        self.guests = guests
        self.workspace = guests / toolchain.get("workspace", ".")
        # Cargo compares only modification times, so it could mistake another checkout's build for ours.
        self.target = CACHE / f"target-{blake3(bytes(ROOT))[:16]}"
        self.settings = environment() | {"RUSTC_BOOTSTRAP": "1", "CARGO_TARGET_DIR": str(self.target)}

    def build(self, command: str, guest: dict, output: Path) -> None:
        _cargo, *rest = shlex.split(command.format(**guest))
        run([*self.cargo, *rest], Failed, cwd=self.workspace, env=self.settings)
        artefact = guest.get("binary") or guest["package"].replace("-", "_")
        module = self.target / f"wasm32-unknown-unknown/release/{artefact}.wasm"
        check_listed(self.guests, guest, module.with_suffix(".d"))
        shutil.copyfile(module, output)


class Rustup(Cargo):
    """A release of Rust, as for the built-in workloads."""

    def __init__(self, toolchain: dict, guests: Path) -> None:
        super().__init__(toolchain, guests)
        programs = rust(toolchain["version"])
        self.cargo = [programs / "cargo"]
        self.settings |= {"RUSTC": str(programs / "rustc"), "RUSTC_WRAPPER": str(HERE / "portable_rustc.py")}
        run([*self.cargo, "fetch", "--locked"], Unavailable, cwd=self.workspace, env=self.settings)
        remaps = [f"--remap-path-prefix={remap}" for remap in registry_remaps()]
        self.settings["CARGO_ENCODED_RUSTFLAGS"] = "\x1f".join(toolchain.get("rustflags", []) + remaps)


class Rust(Cargo):
    """Debian's Rust packages, unpacked, used by the installed cargo."""

    def __init__(self, toolchain, guests):
        super().__init__(toolchain, guests)
        version, packages = toolchain["version"], toolchain["packages"]
        folder = fetched(packages[0].replace("=", "-"), lambda folder: unpack(folder, packages))
        run([folder / "usr/bin/rustc", "--version"], Unavailable, env=dict(os.environ, **self.libraries(folder)))
        # The packages have the sources of `std` and its dependencies, but no build of it for
        # wasm32.
        crates = self.crates(folder / f"usr/src/rustc-{version}/library/vendor")
        self.cargo = ["cargo", "--config", 'source.crates-io.replace-with="packaged"']
        self.cargo += ["--config", f"source.packaged.directory='{crates}'"]
        # A panic message names its source file, but must not contain this machine's paths. The last
        # matching prefix applies.
        remapped = [(crates, "/crates"), (folder, "/rust"), (guests, "/guests")]
        flags = [f"--remap-path-prefix={here}={there}" for here, there in remapped]
        self.settings |= self.libraries(folder) | {
            "RUSTC": str(folder / "usr/bin/rustc"),
            "CARGO_NET_OFFLINE": "true",
            "CARGO_TARGET_WASM32_UNKNOWN_UNKNOWN_LINKER": str(folder / "usr/bin/wasm-ld-22"),
            "CARGO_ENCODED_RUSTFLAGS": "\x1f".join(flags),
        }

    @staticmethod
    def libraries(folder):
        return {"LD_LIBRARY_PATH": str(folder / "usr/lib/x86_64-linux-gnu")}

    def crates(self, packaged):
        """Returns the folder of all crates' sources: those of the lock file and the packaged ones. Cargo accepts only one."""
        lock = (self.workspace / "Cargo.lock").read_bytes()
        if b"\nsource = " not in lock:
            return packaged

        def fetch(folder):
            vendor = ["cargo", "vendor", "--quiet", "--locked", "--versioned-dirs", folder]
            run(vendor, Unavailable, cwd=self.workspace, env=self.settings)
            for crate in packaged.iterdir():
                if not (folder / crate.name).exists():
                    (folder / crate.name).symlink_to(crate)

        # The links point into one toolchain, so the name depends on it.
        return fetched(f"crates-{blake3(bytes(packaged) + lock)[:16]}", fetch)


class C:
    """Zig, downloaded by pip."""

    def __init__(self, toolchain, guests):
        self.guests = guests
        self.zig = zig(toolchain["version"])
        self.settings = environment() | {"PYTHONPATH": str(self.zig.parent.parent)}

    def build(self, command, guest, output):
        _zig, *rest = shlex.split(command.format(source=guest["sources"][0], output=output))
        flags = [f"-ffile-prefix-map={self.guests}=/guests"]
        run([sys.executable, "-m", "ziglang", *rest, *flags], Failed, cwd=self.guests, env=self.settings)


class AssemblyScript:
    """The AssemblyScript compiler, downloaded by npm."""

    def __init__(self, toolchain, guests):
        self.guests = guests
        name = f"assemblyscript@{toolchain['version']}"
        npm = ["npm", "install", "--loglevel=error", "--no-audit", "--no-fund", "--ignore-scripts", "--prefix"]
        self.folder = fetched(name, lambda folder: run([*npm, folder, name], Unavailable))

    def build(self, command, guest, output):
        _asc, *rest = shlex.split(command.format(source=guest["sources"][0], output=output))
        run(["node", self.folder / "node_modules/assemblyscript/bin/asc.js", *rest], Failed, cwd=self.guests)


LANGUAGES = {"rustup": Rustup, "rust": Rust, "c": C, "wasi-c": C, "assemblyscript": AssemblyScript}


class Folder:
    """A folder of guests: sources, and `dist/`."""

    def __init__(self, path, toolchains):
        self.path = path
        self.dist = path / "dist"
        manifest = tomllib.loads((self.dist / "manifest.toml").read_text())
        self.guests = {guest["file"].split(".")[0]: guest for guest in manifest["guest"]}
        self.toolchains = {name: toolchains.get(name, {}) | own for name, own in manifest["toolchain"].items()}
        # Taken first, so that an edit during a build leaves the module stale.
        self.digests = {
            guest["file"]: sources_digest(path, guest, self.toolchains[guest["language"]]) for guest in manifest["guest"]
        }

    def stale(self) -> list[str]:
        """Returns the guests whose sources have changed since their build."""
        return [name for name, guest in self.guests.items() if self.digests[guest["file"]] != guest["sources_blake3"]]

    def built(self, names, output):
        """Yields each guest with its built bytes."""
        ready = {}
        for guest in (guest for name, guest in self.guests.items() if name in names):
            language = guest["language"]
            toolchain = self.toolchains[language]
            if language not in ready:
                ready[language] = LANGUAGES[language](toolchain, self.path)
            ready[language].build(toolchain["command"], guest, output)
            yield guest, output.read_bytes()

    def check(self, results):
        """Prints for each guest whether it matches its sources, and returns whether all do."""
        differ = False
        for guest, result in results:
            same = blake3(result) == guest["blake3"]
            differ |= not same
            print(f"{'same' if same else 'DIFFERS'}: {guest['file']}", flush=True)
        return not differ

    def write(self, results):
        """Writes the built modules to `dist/`, and their digests to the manifest."""
        for guest, result in results:
            is_packed = guest["file"].endswith(".gz")
            (self.dist / guest["file"]).write_bytes(gzip.compress(result, mtime=0) if is_packed else result)
            record(self.dist / "manifest.toml", guest["file"], result, sources_blake3=self.digests[guest["file"]])
        return True


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--check", action="store_true", help="compare the digests of sources and flags; no toolchain")
    mode.add_argument("--rebuild", action="store_true", help="build elsewhere, and compare with the manifest's digests")
    parser.add_argument("--folder", choices=FOLDERS, help="the guests of this folder only (default: of all)")
    parser.add_argument("names", nargs="*", metavar="NAME", help="a guest, as its file is called (default: all)")
    arguments = parser.parse_args()

    toolchains = tomllib.loads((HERE / "dist/manifest.toml").read_text())["toolchain"]
    folders = [Folder(ROOT / path, toolchains) for path in FOLDERS if arguments.folder in (None, path)]
    known = [name for folder in folders for name in folder.guests]
    for name in arguments.names:
        if name not in known:
            parser.error(f"there is no guest `{name}`; there are {', '.join(known)}")

    names = arguments.names or known
    if arguments.check:
        if stale := [name for folder in folders for name in folder.stale() if name in names]:
            sys.exit(f"stale modules: run `python3 guest-workloads/build.py {' '.join(stale)}`, and commit its output")
        print(f"up to date: {len(names)} guests")
        return 0

    well = True
    with tempfile.TemporaryDirectory() as elsewhere:
        try:
            for folder in folders:
                results = folder.built(names, Path(elsewhere) / "guest.wasm")
                well &= folder.check(results) if arguments.rebuild else folder.write(results)
        except Unavailable as error:
            sys.exit(f"build.py: a toolchain is not available: {error}")
        except Failed as error:
            sys.exit(f"build.py: {error}")
    return 0 if well else 1


if __name__ == "__main__":
    sys.exit(main())
