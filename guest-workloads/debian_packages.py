"""Unpacks pinned packages of Debian 12 without root, also after Debian has replaced them."""

from pathlib import Path
from tempfile import TemporaryDirectory

from archives import snapshot_of
from toolchains import Unavailable, run

SNAPSHOT_SOURCES = f"""\
deb [check-valid-until=no] {snapshot_of("debian")} bookworm main
deb [check-valid-until=no] {snapshot_of("debian-security")} bookworm-security main
"""


def unpack(folder: Path, packages: list[str]) -> None:
    """Takes the packages from apt's sources, or else from the snapshot."""
    with TemporaryDirectory() as temporary:
        downloads = Path(temporary)
        try:
            download(packages, downloads, [])
        except Unavailable:
            sources = downloads / "snapshot.list"
            sources.write_text(SNAPSHOT_SOURCES)
            download(packages, downloads, [f"Dir::Etc::SourceList={sources}", "Dir::Etc::SourceParts=/dev/null"])
        for package in sorted(downloads.glob("*.deb")):
            run(["dpkg", "-x", package, folder], Unavailable)


def download(packages: list[str], directory: Path, settings: list[str]) -> None:
    """Keeps apt's lists in `directory` too, so that those of the system stay unchanged."""
    for name in ("lists/partial", "cache/archives/partial"):
        (directory / name).mkdir(parents=True, exist_ok=True)
    own = [f"Dir::State::Lists={directory}/lists", f"Dir::Cache={directory}/cache", "APT::Sandbox::User="]
    apt = ["apt-get", "-qq", *(f"--option={setting}" for setting in own + settings)]
    run([*apt, "update"], Unavailable)
    run([*apt, "download", *packages], Unavailable, cwd=directory)
