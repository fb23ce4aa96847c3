"""`map_files` never destroys a true result. These tests need neither Dask nor S3."""

from __future__ import annotations

import json
import tarfile
import tempfile
import unittest
from concurrent.futures import ThreadPoolExecutor
from contextlib import chdir
from pathlib import Path
from unittest.mock import patch

from support import ECHO, PROGRAM, run_program

from compute_node import Node
from compute_node.distributed import Report, map_files
from compute_node.distributed.storage import Folder


def stored() -> dict[str, bytes]:
    return {str(it): it.read_bytes() for it in Path("out").rglob("*") if it.is_file()}


class MapFiles(unittest.TestCase):
    @classmethod
    def setUpClass(cls) -> None:
        top = cls.enterClassContext(tempfile.TemporaryDirectory(ignore_cleanup_errors=True))
        cls.data = Path(top, "data")
        cls.node = cls.enterClassContext(Node.local(cls.data, program=PROGRAM))
        cls.node.add_module(ECHO, "echo")

    def setUp(self) -> None:
        self.enterContext(chdir(self.enterContext(tempfile.TemporaryDirectory())))
        self.warnings = self.enterContext(patch("compute_node.inputs.LOG.warning"))
        for day in "1", "2", ".copy":
            Path("in", day).mkdir(parents=True)
            Path("in", day, "a").write_text(day)

    def map(self, files: object, guest: str = "echo", **options: object) -> Report:
        options |= {"data_dir": self.data, "program": PROGRAM, "progress": False}
        with ThreadPoolExecutor(1) as pool:
            return map_files(pool, guest, files, out="out", **options)

    def test_a_failure_leaves_the_result_and_says_if_it_is_stale(self) -> None:
        self.map("in/1")
        before = stored()
        report = self.map("in/1", gas=1)
        self.assertEqual((list(report.failed), list(report.stale)), (["a"], ["a"]))
        with patch.object(Folder, "put", side_effect=PermissionError):
            report = self.map("in/1", no_cache=True)
        self.assertEqual((list(report.failed), report.stale, stored()), (["a"], {}, before))
        self.assertEqual(self.map("in/1").skipped, 1)

    def test_only_the_same_source_replaces_a_result(self) -> None:
        self.map("in/1")
        before = stored()
        report = self.map("in/2")
        self.assertIn("in/1/a", report.failed["a"])
        self.assertEqual((report.stale, stored()), ({}, before))
        Path("in/1/a").write_text("changed")
        Path("link").symlink_to("in/1")
        self.assertEqual(self.map("link/*").done, 1)
        self.assertEqual(self.map("in/2", replace=True).done, 1)
        self.assertEqual((stored().keys(), stored()["out/a.output"]), (before.keys(), b"2"))

    def test_a_former_name_is_stale_only_beside_its_successor(self) -> None:
        stale = [list(self.map(files).stale) for files in ("in", "in/1", "in/2")]
        self.assertEqual(stale, [[], ["1/a"], []])

    def as_released(self) -> None:
        record = json.loads(Path("out/.a.done").read_text())
        del record["source"], record["runtime"]
        Path("out/.a.done").write_text(json.dumps(record))

    def test_a_released_record_gets_its_source(self) -> None:
        self.map("in/1")
        self.as_released()
        self.assertEqual(self.map("in/1").skipped, 1)
        self.assertEqual(list(self.map("in/2").failed), ["a"])

    def test_a_result_of_an_unknown_source_is_archived(self) -> None:
        self.map("in/1")
        for day in "in/1", "in/2":
            self.as_released()
            self.assertEqual(self.map(day, seed=1).done, 1)
        [archive] = Path("out").glob(".a.*.tar")
        with tarfile.open(archive) as files:
            self.assertEqual(files.extractfile("./a.output").read(), b"1")
        self.assertIn(archive.name, str(self.warnings.mock_calls))
        self.assertEqual(run_program(self.data, "verify", "out", "in/2").returncode, 0)

    def test_another_runtime_repeats_a_script(self) -> None:
        Path("inference.py").write_text("import pandas")
        for root, done in ("in/1", 1), ("in/1", 0), ("in/2", 1):
            run_program(self.data, "runtime", "add", "python-data", "--module=echo", "--root", root)
            report = self.map("in/1", "inference.py", output="stdout")
            self.assertEqual((report.done, report.failed), (done, {}))

    def test_a_list_is_named_as_by_run(self) -> None:
        self.map(["in/1/a"])
        report = self.map([Path("in/1/a"), "in/2/a", "in/2/a", "in/gone", "in/x"], exclude="x")
        self.assertEqual((report.done, [*report.failed], [*report.stale]), (2, ["gone"], ["a"]))
        self.assertEqual(stored()["out/2/a.output"], b"2")

    def test_node_map_mirrors_equal_names_and_warns(self) -> None:
        self.node.map("echo", ["in/1/a"], out="out")
        self.node.map("echo", ["in/1/a", "in/2/a"], out="out")
        self.assertEqual(stored()["out/2/a.output"], b"2")
        self.assertIn("`out/a.proof`", str(self.warnings.mock_calls))

    def test_a_name_in_a_warning_stays_on_its_line(self) -> None:
        Path("in/.é\n\x1b[31m").touch()
        self.node.map("echo", "in")
        self.assertIn(r"`.é\n\x1b[31m`", self.warnings.call_args.args[0])

    def test_a_pattern_enters_only_hidden_directories_that_it_names(self) -> None:
        totals = [self.map(files).total for files in ("in/*/a", "in/.*/a")]
        self.assertEqual([*totals, self.map("in/*/a", hidden=True).total], [2, 1, 3])
