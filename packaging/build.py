#!/usr/bin/env python3
"""Builds the packages of the program: a Debian package, a Python wheel, an archive, and the sources.

    packaging/build.py deb wheel tarball source runtimes

Publish `source` with the others: FFmpeg's licence requires that. `runtimes` has the third parties'
wheels that `module get` needs, which their owners can delete from PyPI.

The packages go to target/packages, and SHA256SUMS there has the digest of each. The wheel needs
maturin (`pip install maturin`), the Debian package `dpkg-deb`, and all need binutils.
`--profile dev` reuses the build of the tests, which is larger and slower.

`--machine aarch64` builds packages for another kind of machine. It needs Debian's packages
`g++-aarch64-linux-gnu` and `qemu-user-static`, and Rust's target `aarch64-unknown-linux-gnu`.
"""

from __future__ import annotations

import argparse
import base64
import gzip
import hashlib
import json
import os
import platform
import re
import shutil
import subprocess
import sys
import tempfile
import time
import zipfile
from dataclasses import dataclass
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent
NAME = "compute-node"
MANIFEST = HERE / NAME / "Cargo.toml"
NOTICES = ROOT / "NOTICES"
# Debian's names of processors.
ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}
# Completion scripts of the shells, below `share`. Debian's zsh reads those of packages elsewhere.
COMPLETIONS = {
    "bash": f"bash-completion/completions/{NAME}",
    "fish": f"fish/vendor_completions.d/{NAME}.fish",
    "zsh": f"zsh/site-functions/_{NAME}",
}
DEBIAN_ZSH = f"zsh/vendor-completions/_{NAME}"

# The sources that pin the wheels of `module get`.
WHEEL_PINS = ["host/agents/python_data/version.rs", "host/agents/known.rs"]

# PyPI's default limit for a file.
WHEEL_BYTES_MAX = 100 * 2**20

CONTROL = """\
Package: {name}
Version: {version}
Architecture: {architecture}
Maintainer: compute-host
Installed-Size: {kibibytes}
Depends: libc6 (>= {glibc}), libgcc-s1
Recommends: ca-certificates
Section: utils
Priority: optional
Description: {description}
"""


@dataclass(frozen=True)
class Machine:
    """The kind of machine that the packages are for, by the name that `uname -m` prints."""

    name: str

    @property
    def is_this(self) -> bool:
        return self.name == platform.machine()

    @property
    def target(self) -> list[str]:
        """Cargo's option for it."""
        return [] if self.is_this else ["--target", f"{self.name}-unknown-linux-gnu"]

    @property
    def emulator(self) -> list[str]:
        """Words before a command that runs one of its programs here."""
        return [] if self.is_this else [f"qemu-{self.name}-static", "-L", f"/usr/{self.name}-linux-gnu"]

    def tool(self, name: str) -> str:
        """Returns the compiler or the tool of binutils with this name."""
        return name if self.is_this else f"{self.name}-linux-gnu-{name}"

    def settings(self) -> dict[str, str]:
        """Returns the environment of Cargo and `add_code.sh`."""
        linker = f"CARGO_TARGET_{self.name.upper()}_UNKNOWN_LINUX_GNU_LINKER"
        linkers = {} if self.is_this else {linker: self.tool("gcc")}
        return linkers | {"EMULATOR": " ".join(self.emulator), "OBJCOPY": self.tool("objcopy")} | os.environ


@dataclass(frozen=True)
class Build:
    """A built program, and where its packages go."""

    # Stripped, and with the native code of its modules.
    program: Path
    machine: Machine
    version: str
    description: str
    profile: str
    out: Path

    @property
    def is_quick(self) -> bool:
        """Packages of the tests' program are not for download, so they are packed quickly."""
        return self.profile == "dev"


def run(*command: str | Path, env: dict[str, str] | None = None) -> str:
    """Runs a command to its end in the root of the sources, and returns what it printed."""
    return subprocess.run(command, cwd=ROOT, env=env, check=True, text=True, stdout=subprocess.PIPE).stdout


def build(machine: Machine, profile: str, out: Path | None, scratch: Path) -> Build:
    command = ["cargo", "build", "--locked", "--profile", profile, "--manifest-path", str(MANIFEST)]
    run(*command, *machine.target, env=machine.settings())
    shown = run("cargo", "metadata", "--no-deps", "--format-version=1", "--manifest-path", MANIFEST)
    metadata = json.loads(shown)
    [package] = [package for package in metadata["packages"] if package["name"] == NAME]
    target = Path(metadata["target_directory"])
    built = target.joinpath(*machine.target[1:], "debug" if profile == "dev" else profile, NAME)
    program = scratch / NAME
    run(HERE / "add_code.sh", built, program, env=machine.settings())
    run(machine.tool("strip"), program)
    out = out or target / "packages"
    out.mkdir(parents=True, exist_ok=True)
    return Build(program, machine, package["version"], package["description"], profile, out.resolve())


def oldest_glibc(built: Build) -> str:
    """Returns the oldest version of the C library that has all functions of the program."""
    versions = re.findall(r"GLIBC_([0-9.]+)", run(built.machine.tool("objdump"), "-T", built.program))
    return str(max(versions, key=lambda version: [int(part) for part in version.split(".")]))


def install(built: Build, prefix: Path) -> None:
    """Writes the program and all that belongs to it below a prefix such as /usr."""
    program = prefix / "bin" / NAME
    program.parent.mkdir(parents=True)
    shutil.copy(built.program, program)
    ours: list[str | Path] = [*built.machine.emulator, program]
    run(*ours, "man", prefix / "share/man/man1")
    for page in (prefix / "share/man/man1").iterdir():
        # Without a name and a time, the same page gives the same bytes.
        page.with_name(f"{page.name}.gz").write_bytes(gzip.compress(page.read_bytes(), mtime=0))
        page.unlink()
    for shell, file in COMPLETIONS.items():
        script = prefix / "share" / file
        script.parent.mkdir(parents=True)
        script.write_text(run(*ours, "completions", shell))
    unit = prefix / f"lib/systemd/system/{NAME}.service"
    unit.parent.mkdir(parents=True)
    shutil.copyfile(HERE / unit.name, unit)
    license = prefix / f"share/doc/{NAME}/LICENSE"
    license.parent.mkdir(parents=True)
    shutil.copyfile(NOTICES, license)


def deb(built: Build, scratch: Path) -> Path:
    root = scratch / "deb"
    install(built, root / "usr")
    share = root / "usr/share"
    (share / DEBIAN_ZSH).parent.mkdir()
    (share / COMPLETIONS["zsh"]).rename(share / DEBIAN_ZSH)
    (share / COMPLETIONS["zsh"]).parent.rmdir()
    (share / f"doc/{NAME}/LICENSE").rename(share / f"doc/{NAME}/copyright")
    size = sum(file.stat().st_size for file in root.rglob("*") if file.is_file())
    architecture = ARCHITECTURES[built.machine.name]
    control = CONTROL.format(
        name=NAME,
        version=built.version,
        architecture=architecture,
        kibibytes=size // 1024,
        glibc=oldest_glibc(built),
        description=built.description.rstrip("."),
    )
    shutil.copytree(HERE / "debian", root / "DEBIAN")
    (root / "DEBIAN/control").write_text(control)
    package = built.out / f"{NAME}_{built.version}_{architecture}.deb"
    packed = ["-Zgzip", "-z1"] if built.is_quick else ["-Zxz", "-z9"]
    run("dpkg-deb", "--root-owner-group", *packed, "--build", root, package)
    return package


def pack(built: Build, directory: Path) -> Path:
    """Returns an archive with the name of a directory."""
    package = built.out / f"{directory.name}.tar.{'gz' if built.is_quick else 'xz'}"
    seconds = os.environ.get("SOURCE_DATE_EPOCH", int(time.time()))
    owner = ["--owner=0", "--group=0", "--numeric-owner", "--sort=name", f"--mtime=@{seconds}"]
    packed = "gzip -1" if built.is_quick else "xz -9"
    run("tar", "-c", "-C", directory.parent, *owner, "-I", packed, "-f", package, directory.name)
    return package


def tarball(built: Build, scratch: Path) -> Path:
    root = scratch / f"{NAME}-{built.version}-{built.machine.name}-linux"
    install(built, root)
    return pack(built, root)


def source(built: Build, scratch: Path) -> Path:
    """Packs the tracked files as they were built, and the archives of FFmpeg and the other C libraries."""
    root = scratch / f"{NAME}-{built.version}-source"
    for name in run("git", "ls-files", "-z").split("\0")[:-1]:
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / name, root / name, follow_symlinks=False)
    (root / "workloads/archives").mkdir()
    for archive in run(sys.executable, "workloads/archives.py").splitlines():
        shutil.copy(archive, root / "workloads/archives")
    return pack(built, root)


def wheel(built: Build, scratch: Path) -> Path:
    # To strip would link the program once more. The one in `built` takes its place.
    command = ["maturin", "build", "--locked", "--profile", built.profile, "--strip", "false"]
    command += ["--compression-level", "1", *built.machine.target]
    run(*command, "--out", scratch / "wheel", env=built.machine.settings())
    [made] = (scratch / "wheel").iterdir()
    package = built.out / made.name
    script = f"/scripts/{NAME}"
    program = built.program.read_bytes()
    digest = base64.urlsafe_b64encode(hashlib.sha256(program).digest()).decode().rstrip("=")
    with zipfile.ZipFile(made) as old, zipfile.ZipFile(package, "w") as new:
        for entry in old.infolist():
            content = program if entry.filename.endswith(script) else old.read(entry)
            if entry.filename.endswith("/RECORD"):
                line = f"{script},sha256={digest},{len(program)}"
                content = re.sub(f"{script},.*", line, content.decode()).encode()
            new.writestr(entry, content, compresslevel=1 if built.is_quick else 9)
    if (size := package.stat().st_size) > WHEEL_BYTES_MAX and not built.is_quick:
        sys.exit(f"{package} has {size:,} bytes, and PyPI takes {WHEEL_BYTES_MAX:,}; make the program smaller")
    return package


def runtimes(built: Build, scratch: Path) -> Path:
    """Packs the wheels of all interpreters, for `module get --from`. pip checks their digests."""
    text = "".join((ROOT / file).read_text() for file in WHEEL_PINS)
    pins = dict(re.findall(r'file: "(.+\.whl)",\s+sha256: "(\w+)"', text))
    if len(pins) != text.count('.whl"'):
        sys.exit(f"cannot find the SHA-256 of each wheel in {' and '.join(WHEEL_PINS)}")
    package = built.out / f"{NAME}-{built.version}-wheels.zip"
    requirement = scratch / "requirement.txt"
    options = ["-q", "--no-deps", "--only-binary=:all:", "--ignore-requires-python"]
    # One call for each, because two runtimes may pin two versions of a package.
    for file, digest in pins.items():
        requirement.write_text(f"{'=='.join(file.split('-')[:2])} --hash=sha256:{digest}")
        run(sys.executable, "-m", "pip", "download", *options, "--dest", scratch, "-r", requirement)
    with zipfile.ZipFile(package, "w") as archive:
        for file in sorted(pins):
            archive.writestr(zipfile.ZipInfo(file), (scratch / file).read_bytes())
    return package


FORMS = {"deb": deb, "tarball": tarball, "wheel": wheel, "source": source, "runtimes": runtimes}


def main() -> None:
    parser = argparse.ArgumentParser(description="Builds packages of the program.")
    parser.add_argument("forms", nargs="+", choices=sorted(FORMS), metavar="FORM", help=", ".join(FORMS))
    parser.add_argument("--profile", default="dist", help="Cargo's profile: dist, or dev for tests")
    parser.add_argument(
        "--machine",
        choices=sorted(ARCHITECTURES),
        default=platform.machine(),
        help="kind of machine that runs the packages [this one]",
    )
    parser.add_argument("--out", type=Path, help="directory for the packages [target/packages]")
    arguments = parser.parse_args()
    if run(HERE / "licenses.py") != NOTICES.read_text():
        sys.exit("NOTICES does not match the dependencies; run `packaging/licenses.py > NOTICES`")
    with tempfile.TemporaryDirectory() as scratch:
        built = build(Machine(arguments.machine), arguments.profile, arguments.out, Path(scratch))
        for form in arguments.forms:
            (place := Path(scratch, form)).mkdir()
            package = FORMS[form](built, place)
            print(f"{package.stat().st_size / 1e6:6.1f} MB  {package}")
    packages = sorted(file for file in built.out.iterdir() if file.name != "SHA256SUMS")
    lines = [f"{hashlib.sha256(file.read_bytes()).hexdigest()}  {file.name}\n" for file in packages]
    (built.out / "SHA256SUMS").write_text("".join(lines))


if __name__ == "__main__":
    main()
