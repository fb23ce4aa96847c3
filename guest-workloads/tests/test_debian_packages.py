"""A pinned package is found after apt's sources have replaced it."""

import hashlib
import os
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path
from unittest.mock import patch

ROOT = Path(__file__).resolve().parents[2]
sys.path[:0] = [str(ROOT / "guest-workloads"), str(ROOT / "workloads")]

import debian_packages  # noqa: E402
from toolchains import Unavailable  # noqa: E402


def repository(directory: Path, version: str) -> str:
    """Returns apt's source for one version of the package `pinned`."""
    control = f"Package: pinned\nVersion: {version}\nArchitecture: all\n"
    (directory / "tree/DEBIAN").mkdir(parents=True)
    (directory / "tree/DEBIAN/control").write_text(control)
    (directory / "tree/version").write_text(version)
    subprocess.run(["dpkg-deb", "--build", "tree", "pinned.deb"], cwd=directory, check=True, capture_output=True)
    content = (directory / "pinned.deb").read_bytes()
    file = f"Filename: pinned.deb\nSize: {len(content)}\nSHA256: {hashlib.sha256(content).hexdigest()}\n"
    (directory / "Packages").write_text(control + file)
    return f"deb [trusted=yes] copy:{directory} ./\n"


class Pins(unittest.TestCase):
    def test_each_version_comes_from_the_source_that_has_it(self) -> None:
        root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        (root / "sources.list").write_text(repository(root / "current", "2"))
        (root / "settings").write_text(f'Dir::Etc "{root}";\n')
        self.enterContext(patch.dict(os.environ, APT_CONFIG=str(root / "settings")))
        self.enterContext(patch.object(debian_packages, "SNAPSHOT_SOURCES", repository(root / "snapshot", "1")))
        for version in "12":
            debian_packages.unpack(root / version, [f"pinned={version}"])
            self.assertEqual((root / version / "version").read_text(), version)
        with self.assertRaisesRegex(Unavailable, "pinned=3"):
            debian_packages.unpack(root / "3", ["pinned=3"])
