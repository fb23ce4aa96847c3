#!/usr/bin/env python3
"""Build guests, or check that the built modules match their sources.

Each folder of guests has a file `dist/manifest.toml`, which lists the guests, their sources, and how to build them.
Only the toolchains in the manifest of guest-workloads are used, because another version makes other bytes. apt-get,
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

from toolchains import CACHE, ROOT, Failed, Unavailable, blake3, environment, fetched, record, run, zig

HERE = Path(__file__).resolve().parent
FOLDERS = ["guest-workloads", "benches/kernels", "javascript"]


class Rust:
    """Debian's Rust packages, unpacked, used by the installed cargo."""

    def __init__(self, toolchain, guests):
        version, packages = toolchain["version"], toolchain["packages"]
        folder = fetched(packages[0].replace("=", "-"), lambda folder: unpack(folder, packages))
        run([folder / "usr/bin/rustc", "--version"], Unavailable, env=dict(os.environ, **self.libraries(folder)))
        self.workspace = guests / toolchain.get("workspace", ".")
        self.settings = environment()
        # The packages have the sources of `std` and its dependencies, but no build of it for
        # wasm32.
        crates = self.crates(folder / f"usr/src/rustc-{version}/library/vendor")
        self.sources = ["--config", 'source.crates-io.replace-with="packaged"']
        self.sources += ["--config", f"source.packaged.directory='{crates}'"]
        # A panic message names its source file, but must not contain this machine's paths. The last
        # matching prefix applies.
        remapped = [(crates, "/crates"), (folder, "/rust")]
        if not toolchain.get("portable"):  # else each folder would compile all crates again
            remapped.append((guests, "/guests"))
        flags = toolchain.get("rustflags", []) + [f"--remap-path-prefix={here}={there}" for here, there in remapped]
        self.settings |= self.libraries(folder) | {
            "RUSTC": str(folder / "usr/bin/rustc"),
            "RUSTC_BOOTSTRAP": "1",
            "CARGO_NET_OFFLINE": "true",
            "CARGO_TARGET_DIR": str(CACHE / "target"),
            "CARGO_TARGET_WASM32_UNKNOWN_UNKNOWN_LINKER": str(folder / "usr/bin/wasm-ld-22"),
            "CARGO_ENCODED_RUSTFLAGS": "\x1f".join(flags),
        }
        if toolchain.get("portable"):
            self.settings["RUSTC_WRAPPER"] = str(HERE / "portable_rustc.py")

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

    def build(self, command, guest, output):
        cargo, *rest = shlex.split(command.format(**guest))
        run([cargo, *self.sources, *rest], Failed, cwd=self.workspace, env=self.settings)
        artefact = guest.get("binary") or guest["package"].replace("-", "_")
        shutil.copyfile(CACHE / f"target/wasm32-unknown-unknown/release/{artefact}.wasm", output)


def unpack(folder, packages):
    """Downloads and unpacks packages without root. Of apt's settings only the sources are used; its lists are separate."""
    downloads = folder / "downloads"
    for name in ("lists/partial", "cache/archives/partial"):
        (downloads / name).mkdir(parents=True)
    apt = ["apt-get", "-qq", "-o", f"Dir::State::Lists={downloads}/lists", "-o", f"Dir::Cache={downloads}/cache"]
    apt += ["-o", "APT::Sandbox::User="]
    run([*apt, "update"], Unavailable)
    run([*apt, "download", *packages], Unavailable, cwd=downloads)
    for package in sorted(downloads.glob("*.deb")):
        run(["dpkg", "-x", package, folder], Unavailable)
    shutil.rmtree(downloads)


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


LANGUAGES = {"rust": Rust, "c": C, "wasi-c": C, "assemblyscript": AssemblyScript}


class Folder:
    """A folder of guests: sources, and `dist/`."""

    def __init__(self, path, toolchains):
        self.path = path
        self.dist = path / "dist"
        manifest = tomllib.loads((self.dist / "manifest.toml").read_text())
        self.guests = {guest["file"].split(".")[0]: guest for guest in manifest["guest"]}
        self.toolchains = {name: toolchains.get(name, {}) | own for name, own in manifest["toolchain"].items()}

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
            record(self.dist / "manifest.toml", guest["file"], result)
        return True


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--check", action="store_true", help="build elsewhere, and compare with the manifest's digests")
    parser.add_argument("--folder", choices=FOLDERS, help="the guests of this folder only (default: of all)")
    parser.add_argument("names", nargs="*", metavar="NAME", help="a guest, as its file is called (default: all)")
    arguments = parser.parse_args()

    toolchains = tomllib.loads((HERE / "dist/manifest.toml").read_text())["toolchain"]
    folders = [Folder(ROOT / path, toolchains) for path in FOLDERS if arguments.folder in (None, path)]
    known = [name for folder in folders for name in folder.guests]
    for name in arguments.names:
        if name not in known:
            parser.error(f"there is no guest `{name}`; there are {', '.join(known)}")

    well = True
    with tempfile.TemporaryDirectory() as elsewhere:
        try:
            for folder in folders:
                results = folder.built(arguments.names or known, Path(elsewhere) / "guest.wasm")
                well &= folder.check(results) if arguments.check else folder.write(results)
        except Unavailable as error:
            sys.exit(f"build.py: a toolchain is not available: {error}")
        except Failed as error:
            sys.exit(f"build.py: {error}")
    return 0 if well else 1


if __name__ == "__main__":
    sys.exit(main())
