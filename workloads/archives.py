"""Finds the source archives of the C libraries, also after Debian has replaced them.

The scripts in `lib/codecs-sys` pin the digests of their archives, but ask Debian for its current
version. So each script gets its pinned archives before it asks.
"""

import argparse
import hashlib
import os
import re
import shutil
import subprocess
import tempfile
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import quote

from toolchains import Failed, Unavailable, fetched, run

# The source archive of a release has the archives here.
ENCLOSED = Path(__file__).resolve().parent / "archives"
SCRIPTS = Path(__file__).resolve().parent / "lib/codecs-sys"


def snapshot_of(archive: str) -> str:
    """Returns the address of an archive of Debian as of a day on which all pins were current."""
    return f"https://snapshot.debian.org/archive/{archive}/20261226T000000Z"


# The first two have only current versions.
POOLS = [
    "http://deb.debian.org/debian/pool",
    "http://deb.debian.org/debian-security/pool/updates",
    f"{snapshot_of('debian')}/pool",
    f"{snapshot_of('debian-security')}/pool/updates",
]


@dataclass(frozen=True)
class Archive:
    """A file of one of Debian's source packages."""

    package: str
    name: str
    sha256: str

    def path(self) -> Path:
        """Returns the enclosed file, or else a cached download."""
        file = ENCLOSED / self.name
        if not file.exists():
            file = fetched(f"archive-{self.sha256[:16]}", self.download) / self.name
        if hashlib.sha256(file.read_bytes()).hexdigest() != self.sha256:
            raise Failed(f"`{file}` does not have the SHA-256 {self.sha256}; replace or remove it")
        return file

    def download(self, directory: Path) -> None:
        directory.mkdir()
        initial = self.package[: 4 if self.package.startswith("lib") else 1]
        errors = []
        for pool in POOLS:
            url = f"{pool}/main/{initial}/{self.package}/{quote(self.name)}"
            # Unlike urllib, this obeys apt's settings for proxies.
            helper = ["/usr/lib/apt/apt-helper", "-o", "APT::Sandbox::User=", "download-file"]
            try:
                return run([*helper, url, directory / self.name, f"SHA256:{self.sha256}"], Unavailable)
            except Unavailable as error:
                errors.append(str(error))
        remedy = f"copy `{self.name}` from the source archive of a release to `{ENCLOSED}`"
        raise Unavailable("\n".join([remedy, *errors]))


# The scripts of libaom and libvpx unpack these headers to `simde`, and name no version.
SIMDE = Archive(
    "simde", "libsimde-dev_0.8.2-3_all.deb", "277dcde3fb84223b7026174042646e236da42adce2fcb77031807ede8166a51e"
)


def pinned_by(script: Path) -> list[Archive]:
    """Returns the archives whose digests a script checks: the sources, and then any patches."""
    text = script.read_text()
    (version,) = re.findall(r"^version=(\S+)$", text, re.MULTILINE)
    pins = re.findall(r"^([0-9a-f]{64})  (\S+)$", text, re.MULTILINE)
    return [Archive(name.split("_")[0], name.replace("$version", version), sha256) for sha256, name in pins]


def fetch(script: Path, directory: Path, env: Mapping[str, str]) -> None:
    """Unpacks the pinned sources of a script in an empty directory."""
    for archive in pinned_by(script):
        shutil.copy(archive.path(), directory)
    run([script, "fetch"], Unavailable, directory, env)
    if (directory / "simde").exists():
        shutil.rmtree(directory / "simde")
        run(["dpkg", "-x", SIMDE.path(), directory / "simde"], Failed)


def all_archives() -> list[Archive]:
    """Returns the archives of all C libraries."""
    scripts = sorted(SCRIPTS.glob("*.sh"))
    return [*(archive for script in scripts if script.with_suffix("").is_dir() for archive in pinned_by(script)), SIMDE]


def replaced(archives: list[Archive], env: Mapping[str, str]) -> list[Archive]:
    """Returns the sources and patches that Debian's current packages lack, often for a security fix."""
    sources = [archive for archive in archives if archive != SIMDE]
    script = SCRIPTS / "debian.sh"
    command = ["sh", "-ec", '. "$0"; debian source --print-uris "$@"', str(script), *{it.package for it in sources}]
    with tempfile.TemporaryDirectory() as lists:
        current = subprocess.run(command, cwd=lists, env=env, stdout=subprocess.PIPE, text=True, check=True).stdout
    return [archive for archive in sources if archive.sha256 not in current]


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description="Prints the path of each pinned archive.")
    parser.add_argument("--newer", action="store_true", help="name those that Debian has replaced instead")
    if parser.parse_args().newer:
        for archive in replaced(all_archives(), os.environ):
            print(f"Debian has replaced {archive.name}: update its pin in workloads/lib/codecs-sys")
    else:
        for archive in all_archives():
            print(archive.path())
