"""Each change makes exactly the guests stale that it can affect."""

import re
import shutil
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path[:0] = [str(ROOT / "guest-workloads"), str(ROOT / "workloads")]

from inputs import check_listed  # noqa: E402
from toolchains import Failed  # noqa: E402

APPEND = (rb"\Z", b"\n")

# File, substitution, and the stale guests.
CHANGES = [
    ("host/matmul/lib.rs", APPEND, "verify"),
    ("host/decoder/tests/main.rs", APPEND, ""),
    ("Cargo.toml", (rb'(\nwasmparser = .*), "simd"', rb"\1"), "verify"),
    ("Cargo.toml", (rb"\ntokio = ", b"\nother = "), ""),
    ("javascript/Cargo.lock", APPEND, "verify"),
    ("javascript/dist/manifest.toml", (b"detail=none", b"detail=line"), "verify"),
    ("guest-workloads/rust/wasi-adapter/build.rs", APPEND, "wasi-adapter-v3"),
    ("guest-workloads/c/sort-lines.c", APPEND, "sort-lines-c"),
    ("benches/kernels/rust/src/bin/fib.rs", APPEND, "fib"),
]


class StaleGuests(unittest.TestCase):
    def test_each_change(self) -> None:
        root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        shutil.copy(ROOT / "Cargo.toml", root)
        for folder in ["guest-workloads", "benches/kernels", "javascript", "host", "workloads"]:
            shutil.copytree(ROOT / folder, root / folder, ignore=shutil.ignore_patterns("target"))
        check = [sys.executable, root / "guest-workloads/build.py", "--check"]
        for file, (pattern, replacement), expected in CHANGES:
            with self.subTest(file=file, pattern=pattern):
                original = (root / file).read_bytes()
                changed = re.sub(pattern, replacement, original)
                self.assertNotEqual(changed, original)
                (root / file).write_bytes(changed)
                ran = subprocess.run(check, capture_output=True, text=True)
                (root / file).write_bytes(original)
                self.assertEqual("".join(re.findall(r"build\.py (.*)`", ran.stderr)), expected)
                self.assertEqual(ran.returncode, 1 if expected else 0, ran.stderr)

    def test_a_build_fails_for_a_source_that_is_not_listed(self) -> None:
        dep_info = Path(self.enterContext(tempfile.TemporaryDirectory()), "guest.d")
        dep_info.write_text("guest.wasm: " + str(ROOT / "LICENSE").replace(" ", "\\ "))
        check_listed(ROOT, {"file": "guest.wasm", "sources": ["LICENSE"]}, dep_info)
        with self.assertRaisesRegex(Failed, "depends on .*LICENSE"):
            check_listed(ROOT, {"file": "guest.wasm", "sources": ["NOTICES"]}, dep_info)
