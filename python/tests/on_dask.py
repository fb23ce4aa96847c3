"""Tests `compute_node.distributed`: python python/tests/run.py target/debug/node on_dask"""

from __future__ import annotations

import os
import re
import tempfile
import unittest
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
from contextlib import chdir
from multiprocessing import get_context
from pathlib import Path
from unittest.mock import patch

import s3fs
from bucket import cluster, s3_server
from support import ECHO, GUESTS, PROGRAM, ROOT, run_program

from compute_node.distributed import Report, map_files, verify_files
from compute_node.distributed.storage import Folder

# Creates the file /out/f.
TREE = """(module
    (import "wasi_snapshot_preview1" "path_open"
        (func $open (param i32 i32 i32 i32 i32 i64 i64 i32 i32) (result i32)))
    (memory (export "memory") 1)
    (data (i32.const 0) "out/f")
    (func (export "_start")
        (drop (call $open (i32.const 3) (i32.const 0) (i32.const 0) (i32.const 5) (i32.const 1)
            (i64.const 64) (i64.const 0) (i32.const 0) (i32.const 8)))))"""


def die_before_a_proof(mark: Path) -> None:
    """Makes this worker end between an output and its proof, unless another has done so."""
    put = Folder.put

    def put_or_die(folder: Folder, file: Path, name: str) -> str:
        if name.endswith(".proof") and not mark.exists():
            mark.touch()
            os._exit(1)
        return put(folder, file, name)

    Folder.put = put_or_die


class DaskTest(unittest.TestCase):
    @classmethod
    def setUpClass(cls) -> None:
        enter = cls.enterClassContext
        cls.here = Path(enter(tempfile.TemporaryDirectory(ignore_cleanup_errors=True)))
        (cls.here / "compute-node").symlink_to(PROGRAM)
        path = f"{cls.here}:{os.environ['PATH']}"
        data = str(cls.here / "data")
        enter(patch.dict(os.environ, PATH=path, NODE_DATA_DIR=data, TMPDIR=str(cls.here)))
        cls.s3 = enter(s3_server(cls.here / "s3"))
        cls.fs = s3fs.S3FileSystem(**cls.s3, use_listings_cache=False)
        cls.client = enter(cluster())
        # The workers have another directory, so only the driver finds these files.
        enter(chdir(cls.here))
        Path("echo.wat").write_bytes(ECHO)
        Path("words.wasm").symlink_to(GUESTS / "word-count-rust.wasm")

    def given(self, prefix: str, objects: dict[str, bytes]) -> None:
        for name, data in objects.items():
            self.fs.pipe_file(f"letters/{prefix}/{name}", data)
        self.call = {
            "engine": self.client,
            "guest": "echo.wat",
            "files": f"s3://letters/{prefix}/**",
            "out": f"s3://results/{prefix}",
            "storage_options": self.s3,
            "progress": False,
        }

    def check(self, report: Report, done: int, skipped: int = 0, failed: str = "") -> None:
        found = (report.done, report.skipped, sorted(report.failed))
        self.assertEqual(found, (done, skipped, failed.split()), report.failed)
        self.assertEqual(sum(report.signers.values()), done + skipped)

    def test_the_documented_example(self) -> None:
        self.given("2026", {"a.txt": b"one two\n", "b.txt": b"three\n", "c.md": b""})
        section = (ROOT / "docs/cluster.md").read_text().partition("## Dask")[2]
        names = {"client": self.client, "s3": self.s3}
        exec(re.findall(r"```python\n(.*?)```", section, re.DOTALL)[0], names)
        self.check(names["report"], 2)
        self.check(names["audit"], 1)
        self.assertIn(b'"words":2', self.fs.cat_file("results/words/a.txt.output"))

    def test_node_verify_accepts_nested_and_odd_names(self) -> None:
        objects = {"a/x": b"1", "b/x": b"2", "-[x]*? ü%20#": b"large" * (2 << 20)}
        self.given("odd", objects)
        self.check(map_files(**self.call | {"out": "odd"}), 3)
        for name, data in objects.items():
            self.assertEqual(Path(f"odd/{name}.output").read_bytes(), data)
            Folder("s3://letters/odd", self.s3).get(name, Path("inputs", name))
        ended = run_program(Path("data"), "verify", "echo.wat", "odd", "inputs", "--require-all")
        self.assertEqual(ended.returncode, 0, ended.stderr)

    def test_a_repeat_does_what_has_changed(self) -> None:
        self.given("r", dict.fromkeys(["*", "damaged", "deleted", "fails", "same"], b"1"))
        self.call.update(out="s3://letters/r/out", gas=10**6)
        self.check(map_files(**self.call), 5)
        for name, data in {"*": b"2", "out/damaged.output": b"2", "fails": b"loop"}.items():
            self.fs.pipe_file(f"letters/r/{name}", data)
        self.fs.rm_file("letters/r/out/deleted.output")
        self.check(verify_files(**self.call), 1, failed="* damaged deleted fails")
        report = map_files(**self.call)
        self.check(report, 3, 1, "fails")
        self.assertEqual(list(report.stale), ["fails"])
        self.assertEqual(self.fs.cat_file("letters/r/out/fails.output"), b"1")
        self.call["files"] = "s3://letters/r/same"
        for change in [{"args": "x"}, {"assets": {"a": "echo.wat"}}, {"guest": "words.wasm"}]:
            self.call.update(change)
            self.assertEqual(map_files(**self.call).skipped, 0)

    def test_a_built_in_workload_replaces_a_tree(self) -> None:
        Path("tree.wat").write_text(TREE)
        self.given("tree", {"p": b"1"})
        self.call.update(guest="tree.wat", output="tree")
        self.check(map_files(**self.call), 1)
        self.check(verify_files(**self.call), 1)
        self.check(map_files(**self.call), 0, 1)
        self.assertTrue(self.fs.isfile("results/tree/p.output/f"))
        self.check(map_files(**self.call | {"guest": "transcode", "output": None}), 1)
        names = [Path(path).name for path in self.fs.find("results/tree")]
        self.assertEqual(names, [".p.done", "p.proof"])
        self.check(verify_files(**self.call | {"guest": "transcode", "output": None}), 1)

    def test_runs_have_the_names_of_their_objects(self) -> None:
        objects = {".hidden.csv": b"h", ".hidden.csv.output": b"o"}
        objects |= {"a/sales.csv": b"a", "b/sales.csv": b"b"}
        self.given("named", objects)
        with patch("compute_node.distributed.driver.BATCHES_MIN", 2):
            self.check(map_files(**self.call), 4)
        for name, data in objects.items():
            self.assertEqual(self.fs.cat_file(f"results/named/{name}.output"), data)
        listed = run_program(Path("data"), "list", "--search", ".csv", "--json")
        for name in "sales.csv", ".hidden.csv":
            self.assertIn(name, str(listed.stdout))

    def requests(self, **change: object) -> list[str]:
        call = s3fs.S3FileSystem._call_s3
        with (
            patch.object(s3fs.S3FileSystem, "_call_s3", autospec=True, side_effect=call) as calls,
            ThreadPoolExecutor(2) as pool,
        ):
            self.assertEqual(map_files(**self.call | change | {"engine": pool}).failed, {})
        return [it.args[1] for it in calls.call_args_list]

    def test_an_object_costs_few_requests_and_no_deletion(self) -> None:
        count = 10
        self.given("cost", {f"{number}/a": b"%d" % number for number in range(count)})
        keys = [f"s3://letters/cost/{number}/a" for number in range(count)]
        listed = {"files": keys, "out": "s3://results/cost-of-keys"}
        # A first call, a repeat, and another job. The listings take fewer than `count` requests.
        for form, expected in ({}, [5, 1, 5]), (listed, [6, 2, 6]):
            calls = [self.requests(**form, **job) for job in ({}, {}, {"seed": 1})]
            self.assertEqual([len(call) // count for call in calls], expected, calls)
            self.assertNotIn("delete", str(calls))

    def test_an_empty_match_is_an_error(self) -> None:
        self.given("none", {})
        with self.assertRaisesRegex(FileNotFoundError, "no object matches"):
            map_files(**self.call)

    def test_workers_are_killed(self) -> None:
        self.given("kill", {"a": b"1", "b": b"2"})
        mark = self.here / "died"
        with ProcessPoolExecutor(1, get_context("spawn"), die_before_a_proof, (mark,)) as pool:
            self.check(map_files(**self.call | {"engine": pool}), 0, failed="a b")
        self.assertEqual(self.fs.find("results/kill"), ["results/kill/a.output"])
        mark.unlink()
        self.client.run(die_before_a_proof, mark)
        self.check(map_files(**self.call), 2)
        self.assertTrue(mark.exists())
        self.check(verify_files(**self.call), 2)
