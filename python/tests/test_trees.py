"""`check` compares a directory with the archive that a proof names."""

from __future__ import annotations

import io
import os
import shutil
import tarfile

from support import NodeTest

from compute_node import check

# Creates the directories that its slice names, each behind a byte with the length of its path.
DIRECTORIES = b"""(module
    (import "compute" "input_read" (func $read (param i32 i64 i32) (result i32)))
    (import "wasi_snapshot_preview1" "path_create_directory"
        (func $create (param i32 i32 i32) (result i32)))
    (memory (export "memory") 1)
    (func (export "_start") (local $at i32) (local $length i32)
        (drop (call $read (i32.const 0) (i64.const 0) (i32.const 60000)))
        (loop $next
            (local.set $length (i32.load8_u (local.get $at)))
            (local.set $at (i32.add (local.get $at) (i32.const 1)))
            (drop (call $create (i32.const 3) (local.get $at) (local.get $length)))
            (local.set $at (i32.add (local.get $at) (local.get $length)))
            (br_if $next (local.get $length)))))"""


class TreeTest(NodeTest):
    def test_long_names_and_late_times_are_confirmed(self) -> None:
        names = ["a", "a/b", "a-b", "x" + "\u00fc" * 60]
        for length in range(96, 103):
            names += ["n" * length + inner for inner in ("", "/.hidden", "/..b", "/\u20ac")]
        for name in names:
            (self.here / name).mkdir()
        paths = [f"out/{name}".encode() for name in names]
        slice = b"".join(bytes([len(path)]) + path for path in paths)
        module = self.node.add_module(DIRECTORIES)
        for time_ms in 0, 9 * 10**12:
            result = self.node.run(module, slice, output="tree", time_unix_ms=time_ms)
            with tarfile.open(fileobj=io.BytesIO(result.output)) as archive:
                self.assertCountEqual(archive.getnames(), names)
            self.assertIs(check(result.proof, output=self.here).output, True)

    def test_any_added_entry_is_refuted(self) -> None:
        result = self.node.run(self.node.add_module(DIRECTORIES), b"\5out/a", output="tree")
        out = self.here / "out"
        for add in os.mkdir, os.mkfifo, os.mknod, lambda path: os.symlink(__file__, path):
            (out / "a").mkdir(parents=True)
            self.assertTrue(check(result.proof, output=out))
            add(out / "a/.added")
            self.assertIs(check(result.proof, output=out).output, False)
            shutil.rmtree(out)
        self.assertIs(check(result.proof, output=b"b" + result.output[1:]).output, False)

    def test_an_output_of_a_failed_run_is_refuted(self) -> None:
        for source in "stdout", "tree":
            result = self.node.run("word-count", b"a", gas=1, output=source, fail=False)
            for output in b"invented", self.here, {"a": b"invented"}:
                self.assertIs(check(result.proof, output=output).output, False)
