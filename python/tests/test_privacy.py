"""A result on disk has no reader that its input lacks."""

from __future__ import annotations

import os
import shutil
import struct
import sys
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from unittest import skipUnless

from support import PROGRAM, ROOT, NodeTest

from compute_node.distributed import map_files
from compute_node.new_files import EVERYONE, NOBODY, POSIX_ACL, Readers
from compute_node.sessions import Session

TEXT = ROOT / "rustfmt.toml"


class PrivacyTest(NodeTest):
    def assert_modes(self, write: Callable[[Path, Path], None], content: Path = TEXT) -> None:
        """`write` gets an input, and a directory for its results."""
        self.addCleanup(os.umask, os.umask(0o022))
        for mode in 0o600, 0o640, 0o604, 0o644:
            top = self.here / f"{mode:o}"
            (top / "out").mkdir(parents=True)
            file = Path(shutil.copy(content, top))
            file.chmod(mode)
            write(file, top / "out")
            results = [it for it in (top / "out").rglob("[!.]*") if it.is_file()]
            self.assertEqual({it.stat().st_mode & 0o777 for it in results}, {mode}, results)

    def test_map(self) -> None:
        self.assert_modes(lambda file, out: self.node.map("echo", [file], out=out))

    def test_a_repeat_narrows_a_result_and_never_widens_it(self) -> None:
        def write(file: Path, out: Path) -> None:
            mode = file.stat().st_mode
            for each in 0o644, mode:
                file.chmod(each)
                self.node.map("echo", [file], out=out)
            self.node.run("echo", b"public", out=out / f"{file.name}.output")

        self.assert_modes(write)

    def test_an_unknown_input_counts_as_private(self) -> None:
        result = self.node.task(self.node.submit("echo", b"public").id).wait(out=self.here / "out")
        self.assertEqual(result.path.stat().st_mode & 0o777, 0o600)

    def test_the_rights_of_a_group_pass_only_to_that_group(self) -> None:
        self.assertEqual(Readers(0o040, os.getegid()).mode_in(self.here), 0o660)
        self.assertEqual(Readers(0o040, os.getegid() + 1).mode_in(self.here), 0o600)

    @skipUnless(sys.platform == "linux", "other systems have other ACLs")
    def test_an_acl_counts_only_if_it_denies(self) -> None:
        file = Path(shutil.copy(TEXT, self.here))
        cases = {(4, 0, 0): NOBODY, (0, 4, 4): NOBODY, (6, 4, 4): EVERYONE}
        for (user, group, others), readers in cases.items():
            entries = [(1, 6, -1), (2, user, 54_321), (4, group, -1), (16, 4, -1), (32, others, -1)]
            acl = b"".join(struct.pack("<HHi", *entry) for entry in entries)
            os.setxattr(file, POSIX_ACL, struct.pack("<I", 2) + acl)
            self.assertEqual(Readers.of(file), readers)

    def map_files(self, files: Path, out: Path) -> None:
        with ThreadPoolExecutor(1) as pool:
            options = {"data_dir": self.server.data, "program": PROGRAM, "progress": False}
            map_files(pool, "echo", files, out=out, **options)

    def test_map_files(self) -> None:
        self.assert_modes(self.map_files)

    def test_a_private_directory_protects_its_files_unless_they_are_named(self) -> None:
        self.addCleanup(os.umask, os.umask(0o022))
        deep = self.here / "in/closed/deep"
        deep.mkdir(parents=True)
        file = Path(shutil.copyfile(TEXT, deep / "file"))
        deep.parent.chmod(0o700)
        cases = {self.here / "in": 0o600, deep.parent: 0o600, deep: 0o644, file: 0o644}
        for write in self.map_files, lambda files, out: self.node.map("echo", files, out=out):
            for named, mode in cases.items():
                write(named, out := self.here / "out")
                self.assertEqual({it.stat().st_mode & 0o777 for it in out.rglob("file.*")}, {mode})
                shutil.rmtree(out)

    def test_runs_and_tasks(self) -> None:
        def write(file: Path, out: Path) -> None:
            self.node.run("echo", file, out=out / "named")
            with file.open("rb") as opened:
                self.node.run("echo", opened, out=out / "opened")
            self.node.submit("echo", file).wait(out=out / "task")
            failed = self.node.submit("echo", file, gas=1)
            failed.wait(fail=False)
            failed.retry(gas=10**8).wait(out=out / "retried")

        self.assert_modes(write)

    def test_split_jobs(self) -> None:
        def write(file: Path, out: Path) -> None:
            options = {"records": "lines", "reduce": "echo"}
            self.node.split("echo", file, 999, **options).save(out / "saved")
            queued = self.node.submit_split("echo", file, 999, **options).wait(out=out / "queued")
            queued.save(out / "copied")

        self.assert_modes(write)

    def test_videos(self) -> None:
        def write(file: Path, out: Path) -> None:
            self.node.convert_video(file, "jpg 32").wait(out=out / "still.jpg")

        self.assert_modes(write, ROOT / "examples/videos/lake.mp4")

    def test_sessions(self) -> None:
        def write(file: Path, out: Path) -> None:
            Session(self.node._peer, {"args": []}, {"a": file, "b": b""}, {}).save(out / "saved")

        self.assert_modes(write)
