"""Each change makes exactly the modules stale that it can affect."""

import re
import shutil
import sys
import tempfile
import unittest
from pathlib import Path

WORKLOADS = Path(__file__).resolve().parent.parent
sys.path.insert(0, str(WORKLOADS))

from sources import Workspace  # noqa: E402

ALL = "image audio video mux onnx language"
APPEND = (r"\Z", "\n")


def checksum_of(crate: str) -> tuple[str, str]:
    return rf'(name = "{crate}"\n.*\n.*\nchecksum = ")', r"\1x"


# File, substitution, and the stale modules.
CHANGES = [
    ("bin/audio/src/main.rs", APPEND, "audio"),
    ("bin/video/kernels/src/lib.rs", APPEND, "video"),
    ("lib/runtime/src/lib.rs", APPEND, ALL),
    ("lib/audio-decode/src/lib.rs", APPEND, "audio language"),
    ("lib/image-decode/src/lib.rs", APPEND, "image onnx"),
    ("lib/codecs-sys/libvpx.sh", APPEND, "video"),
    ("lib/codecs-sys/simd/emmintrin.h", APPEND, "image audio video mux language"),
    ("lib/runtime/src/tests.rs", APPEND, ""),
    ("bin/image/src/tests/arguments.rs", APPEND, ""),
    ("bin/image/Cargo.toml", ("aom-encoder", "aom-decoder"), "image"),
    ("bin/image/Cargo.toml", ('"tiff"', '"tga"'), ""),
    ("Cargo.lock", checksum_of("rubato"), "audio language"),
    ("Cargo.lock", checksum_of("flac-codec"), "audio"),
    ("Cargo.lock", checksum_of("tract-core"), "onnx"),
    ("Cargo.toml", ("tract-linalg.opt-level = 3", "tract-linalg.opt-level = 2"), "onnx"),
    ("Cargo.toml", ('lto = "fat"', 'lto = "thin"'), ALL),
    ("Cargo.toml", (r"(libwebp-sys = .*)false", r"\1true"), "image video"),
    ("Cargo.toml", ("language.opt-level = 1", "language.opt-level = 2"), ""),
    ("dist/manifest.toml", ("threshold=700", "threshold=701"), "video"),
    ("dist/manifest.toml", ('rust = "', 'rust = "0'), ALL),
    ("dist/manifest.toml", ("\nbytes = ", "\nbytes = 0x"), ""),
]


def digests(root: Path) -> dict[str, str]:
    workspace = Workspace(root)
    return {name: workspace.sources_digest(name) for name in workspace.guests}


class StaleModules(unittest.TestCase):
    def test_each_change(self) -> None:
        root = Path(self.enterContext(tempfile.TemporaryDirectory())) / "copy"
        shutil.copytree(WORKLOADS, root, ignore=shutil.ignore_patterns("target", "*.wasm"))
        before = digests(root)
        self.assertEqual(before, digests(WORKLOADS), "the digests depend on the directory")
        for file, (pattern, replacement), expected in CHANGES:
            with self.subTest(file=file, pattern=pattern):
                original = (root / file).read_text()
                changed = re.sub(pattern, replacement, original)
                self.assertNotEqual(changed, original)
                (root / file).write_text(changed)
                after = digests(root)
                (root / file).write_text(original)
                self.assertEqual({name for name in before if after[name] != before[name]}, set(expected.split()))

    def test_the_build_of_some_module_tests_each_native_package(self) -> None:
        workspace = Workspace(WORKLOADS)
        self.assertCountEqual(workspace.native_members(ALL.split()), workspace.members.keys() - {"onnx"})
        self.assertNotIn("image", workspace.native_members(["audio"]))
