#!/usr/bin/env python3
"""Tries packages as their users do: installs each outside of the sources and converts an image.

    packaging/try_packages.py target/packages --base target/image/trixie

The Debian package is unpacked. With `--base`, `dpkg` also installs it in a copy of that root file
system, for which the user must be root; packaging/try_image.py leaves one in its cache. The wheel
goes into a new virtual environment. The script prints the seconds from the package to the first
result.
"""

from __future__ import annotations

import argparse
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "tests/support"))
from harness import require

HERE = Path(__file__).resolve().parent
NAME = "compute-node"
IMAGE = HERE.parent / "examples/images/lake.jpg"
DIGITS = HERE.parent / "examples/digits"
NOTICED = ["wasmtime", "jemalloc", "jpeg-encoder", "WebM", "GNU LESSER GENERAL", f"{NAME}-VERSION-source.tar.xz"]
# Longest time of one command: a wheel fetches its dependencies.
TIMEOUT_S = 300


def run(
    *command: str | Path,
    cwd: Path | None = None,
    env: dict[str, str] | None = None,
    timeout_s: float = TIMEOUT_S,
) -> str:
    """Runs a command to its end, and returns what it printed."""
    ran = subprocess.run(command, cwd=cwd, env=env, text=True, capture_output=True, timeout=timeout_s)
    assert ran.returncode == 0, f"{command} ended with {ran.returncode}: {ran.stdout}{ran.stderr}"
    return ran.stdout


def convert(programs: Path, home: Path) -> bytes:
    """Converts an image by the program in a folder, in an empty directory, for a new user, and runs
    a model."""
    place = home / "images"
    place.mkdir(parents=True)
    shutil.copy(IMAGE, place)
    env = {"HOME": str(home), "PATH": f"{programs}:{os.environ['PATH']}"}
    run(NAME, "compute", "convert", IMAGE.name, "--to", "webp 400", cwd=place, env=env)
    output = run(NAME, "compute", "infer", DIGITS / "digits.onnx", DIGITS / "drawn-7.png", cwd=place, env=env)
    assert "seven 0.99" in output, output
    data = home / ".local/share" / NAME
    assert (data / "state").is_dir(), "the data has its place at home"
    cached = {file.name for file in data.glob("cache/*")}
    assert cached <= {"outputs"}, f"the package brings the native code of both modules: {cached}"
    assert sorted(file.name for file in place.iterdir()) == ["lake.jpg", "lake.webp"]
    usage = run(NAME, "--help", env=env)
    assert f"Usage: {NAME} " in usage and not re.search(r"(`|  )node ", usage), usage
    statistics = env | {"_RJEM_MALLOC_CONF": "stats_print:true"}
    assert "jemalloc statistics" in run("sh", "-c", f"{NAME} --version 2>&1", env=statistics), "jemalloc allocates"
    version = run("npm", "--version", env=env)
    assert re.fullmatch(r"[0-9.]+\n", version), f"npm still runs: {version}"
    return (place / "lake.webp").read_bytes()


def check_licenses(folder: Path, pattern: str) -> None:
    """Checks that a package has the licences of the libraries, also of those in its modules."""
    [file] = folder.glob(pattern)
    text = file.read_text()
    assert all(name in text for name in NOTICED), file


def try_deb(package: Path, scratch: Path) -> bytes:
    run("dpkg-deb", "-x", package, scratch / "root")
    usr = scratch / "root/usr"
    assert (usr / f"share/man/man1/{NAME}-run.1.gz").exists()
    assert (usr / f"lib/systemd/system/{NAME}.service").exists()
    run("bash", "-n", usr / f"share/bash-completion/completions/{NAME}")
    check_licenses(usr, f"share/doc/{NAME}/copyright")
    return convert(usr / "bin", scratch / "home")


def install_deb(package: Path, base: Path, scratch: Path) -> None:
    """Installs the package in a copy of the base image, runs it there, and removes it."""
    root = scratch / "image"
    run("cp", "-a", base, root)
    shutil.copy(package, root / "package.deb")
    run("chroot", root, "dpkg", "--install", "/package.deb")
    assert run("chroot", root, NAME, "--version").startswith(f"{NAME} ")
    run("chroot", root, "dpkg", "--purge", NAME)
    assert not (root / f"usr/bin/{NAME}").exists()


def try_tarball(package: Path, scratch: Path) -> bytes:
    run("tar", "-x", "-f", package, "-C", scratch)
    [unpacked] = scratch.iterdir()
    check_licenses(unpacked, f"share/doc/{NAME}/LICENSE")
    return convert(unpacked / "bin", scratch / "home")


def try_wheel(package: Path, scratch: Path) -> bytes:
    run(sys.executable, "-m", "venv", scratch / "venv")
    python = scratch / "venv/bin/python"
    run(python, "-m", "pip", "install", "-q", package)
    run(python, "-c", "import compute_node", cwd=scratch)
    check_licenses(scratch / "venv/lib", "python3*/site-packages/compute_node-*.dist-info/licenses/NOTICES")
    declared = run(python, "-c", f"import importlib.metadata as m; print(m.metadata('{NAME}')['License-Expression'])")
    assert "LGPL-2.1-or-later" in declared, declared
    return convert(python.parent, scratch / "home")


def try_source(package: Path, scratch: Path) -> None:
    """Checks that the archive has the sources of the built-in modules, with those of the C libraries."""
    run("tar", "-x", "-f", package, "-C", scratch)
    [unpacked] = scratch.iterdir()
    run(sys.executable, unpacked / "workloads/build.py", "--check")
    archives = [Path(line) for line in run(sys.executable, unpacked / "workloads/archives.py").splitlines()]
    assert all(archive.is_relative_to(unpacked) for archive in archives), f"none is downloaded: {archives}"
    assert any(archive.name.startswith("ffmpeg_") for archive in archives), archives


TRIALS = {".deb": try_deb, ".xz": try_tarball, ".gz": try_tarball, ".whl": try_wheel}


def main() -> None:
    parser = argparse.ArgumentParser(description="Tries packages as their users do.")
    parser.add_argument("packages", type=Path, help="directory that packaging/build.py has filled")
    parser.add_argument("--base", type=Path, help="root file system of a Debian")
    arguments = parser.parse_args()
    require("dpkg-deb", "npm")
    run("sha256sum", "--check", "SHA256SUMS", cwd=arguments.packages)
    sources = list(arguments.packages.glob("*-source.tar.*"))
    assert len(sources) == 1, "the packages need one source archive: run `packaging/build.py source`"
    with tempfile.TemporaryDirectory() as scratch:
        try_source(sources[0], Path(scratch).resolve())
    print(f"  ok     {sources[0].name}")
    packages = [file for file in sorted(arguments.packages.iterdir()) if file.suffix in TRIALS and file not in sources]
    results = set()
    for package in packages:
        with tempfile.TemporaryDirectory() as scratch:
            began = time.monotonic()
            results.add(TRIALS[package.suffix](package.resolve(), Path(scratch)))
            print(f"{time.monotonic() - began:5.1f} s  {package.name}")
    assert len(results) == 1, "each package converts the image to the same bytes"
    if arguments.base:
        require("mount")
        [package] = arguments.packages.glob("*.deb")
        with tempfile.TemporaryDirectory() as scratch:
            install_deb(package, arguments.base, Path(scratch))
        print(f"  ok     {package.name}, installed by dpkg")


if __name__ == "__main__":
    main()
