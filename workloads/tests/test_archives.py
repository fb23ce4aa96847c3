"""The scripts get their pinned sources after Debian has replaced each with a newer version."""

import dataclasses
import hashlib
import os
import shutil
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path
from unittest.mock import patch

WORKLOADS = Path(__file__).resolve().parent.parent
sys.path.insert(0, str(WORKLOADS))

import archives  # noqa: E402
import toolchains  # noqa: E402

# Each script, the directory of its package in Debian's pool, and whether it needs SIMDe and patches.
SCRIPTS = [
    ("ffmpeg", "f/ffmpeg", False),
    ("libaom", "a/aom", True),
    ("libvpx", "libv/libvpx", True),
    ("openh264", "o/openh264", False),
]

PATCH = "--- a/encoder.c\n+++ b/encoder.c\n@@ -1 +1 @@\n-overflow\n+fixed\n"

# Has only the version 99 of each package.
APT_GET = """#!/bin/sh
for package; do :; done
case "$*" in
*--print-uris*) echo "'newer' ${package}_99.orig.tar.xz 6 SHA256:${CURRENT_SHA256:-0}" ;;
*" source "*) echo newer >"${package}_99.orig.tar.xz" ;;
*" download "*) cp "$NEWER_SIMDE" "${package}_99_all.deb" ;;
esac
"""


class Notices(unittest.TestCase):
    def test_they_name_the_pinned_ffmpeg(self) -> None:
        [ffmpeg] = archives.pinned_by(WORKLOADS / "lib/codecs-sys/ffmpeg.sh")
        upstream = ffmpeg.name.replace("_", "-").replace(".orig", "")
        notices = (WORKLOADS.parent / "NOTICES").read_text()
        self.assertTrue(f"/{upstream}\n    SHA-256 {ffmpeg.sha256}\n" in notices, "edit packaging/licenses.py")


class UpdatedDebian(unittest.TestCase):
    def setUp(self) -> None:
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.pool = self.root / "snapshot/pool/main"
        apt_get = self.write("bin/apt-get", APT_GET)
        apt_get.chmod(0o755)
        self.env = {"PATH": f"{apt_get.parent}:{os.environ['PATH']}", "NEWER_SIMDE": str(self.deb("newer"))}
        simde = self.publish("s/simde", archives.SIMDE, self.deb("pinned"))
        pools = [f"copy:{self.root / name}/pool" for name in ("current", "snapshot")]
        self.enterContext(patch.multiple(archives, POOLS=pools, ENCLOSED=self.root / "enclosed", SIMDE=simde))
        self.enterContext(patch.object(toolchains, "CACHE", self.root / "cache"))

    def write(self, name: str, text: str) -> Path:
        file = self.root / name
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)
        return file

    def deb(self, text: str) -> Path:
        self.write(f"{text}/header", text)
        self.write(f"{text}/DEBIAN/control", "Package: simde\nVersion: 1\nArchitecture: all\n")
        subprocess.run(["dpkg-deb", "--build", text], cwd=self.root, check=True, capture_output=True)
        return self.root / f"{text}.deb"

    def publish(self, directory: str, archive: archives.Archive, file: Path) -> archives.Archive:
        """Puts a file in the place of an archive in the snapshot."""
        (self.pool / directory).mkdir(parents=True, exist_ok=True)
        shutil.copy(file, self.pool / directory / archive.name)
        return dataclasses.replace(archive, sha256=hashlib.sha256(file.read_bytes()).hexdigest())

    def script(self, name: str, directory: str) -> Path:
        """Returns a copy of a script that pins tiny archives, which only the snapshot has."""
        original = WORKLOADS / f"lib/codecs-sys/{name}.sh"
        text, pins = original.read_text(), archives.pinned_by(original)
        tree = pins[0].name.split(".orig")[0].replace("_", "-")
        self.write("sources", name)
        self.write(f"{tree}/encoder.c", "overflow\n")
        self.write("debian/patches/series", f"{name}.patch\n")
        self.write(f"debian/patches/{name}.patch", PATCH)
        for real in pins:
            members = ["debian"] if ".debian." in real.name else ["sources", tree]
            subprocess.run(["tar", "-caf", real.name, *members], cwd=self.root, check=True)
            text = text.replace(real.sha256, self.publish(directory, real, self.root / real.name).sha256)
        shutil.copy(original.with_name("debian.sh"), self.root)
        script = self.write(original.name, text)
        script.chmod(0o755)
        return script

    def fetch(self, script: Path) -> Path:
        directory = Path(tempfile.mkdtemp(dir=self.root))
        archives.fetch(script, directory, self.env)
        return directory

    def test_the_snapshot_has_the_sources(self) -> None:
        for name, directory, needs_simde in SCRIPTS:
            with self.subTest(name):
                unpacked = self.fetch(self.script(name, directory))
                self.assertEqual((unpacked / "sources").read_text(), name)
                if needs_simde:
                    self.assertEqual((unpacked / "simde/header").read_text(), "pinned")
                    self.assertEqual(next(unpacked.glob("*/encoder.c")).read_text(), "fixed\n")

    def test_replaced_sources_are_named(self) -> None:
        current, *others, _simde = pinned = archives.all_archives()
        self.assertEqual(archives.replaced(pinned, self.env | {"CURRENT_SHA256": current.sha256}), others)

    def test_a_release_has_the_sources(self) -> None:
        script = self.script("ffmpeg", "f/ffmpeg")
        (self.pool / "f/ffmpeg").rename(self.root / "aside")
        with self.assertRaisesRegex(toolchains.Unavailable, "from the source archive of a release"):
            self.fetch(script)
        (self.root / "aside").rename(archives.ENCLOSED)
        self.assertEqual((self.fetch(script) / "sources").read_text(), "ffmpeg")
        (archives.ENCLOSED / archives.pinned_by(script)[0].name).write_text("damaged")
        with self.assertRaisesRegex(toolchains.Failed, "does not have the SHA-256"):
            self.fetch(script)
