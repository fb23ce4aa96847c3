"""The client in copies and in other processes, its warnings, and URLs in place of paths."""

from __future__ import annotations

import copy
import io
import multiprocessing
import os
import pickle
import time
from contextlib import suppress
from pathlib import Path

from support import ECHO, PROGRAM, NodeTest

from compute_node import FalseResponse, GuestFailed, MapFailed, Node, NodeError, check
from compute_node.sessions import Session

COPIES = (copy.copy, copy.deepcopy, lambda thing: pickle.loads(pickle.dumps(thing)))
FORK = multiprocessing.get_context("fork")
WAIT_SECONDS = 30


def use_and_close(node: Node) -> None:
    with node:
        for index in range(5):
            data = b"run %d of %d" % (index, os.getpid())
            assert node.run("echo", data).output == data


def is_in_use(data: Path) -> bool:
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            if bytes(data) in (process / "cmdline").read_bytes():
                return True
    return False


class Processes(NodeTest):
    def test_errors_are_copied_whole(self) -> None:
        failed = GuestFailed("reason", "failed", "log")
        busy = NodeError({"code": "busy", "detail": "wait"}, 503, 1.0)
        for error in (failed, busy, FalseResponse("lie"), MapFailed({Path("a"): failed}, 2)):
            for new in (copied(error) for copied in COPIES):
                self.assertEqual(repr((new, vars(new))), repr((error, vars(error))))

    def test_copies_of_results_and_tasks_work(self) -> None:
        data = b"one\ntwo\n"
        task = self.node.submit("echo", data)
        split = self.node.submit_split("echo", io.BytesIO(data), 1000, args=["a"])
        session = Session(self.node._peer, {"args": []}, {"a": data}, {})
        for copied in COPIES:
            use_and_close(copied(self.node))
            result = copied(copied(task).wait())
            self.assertEqual((result.output, result.log), (data, ""))
            self.assertEqual(copied(check(result.proof)), check(result.proof))
            self.assertEqual(copied(copied(split).wait()).output, data)
            self.assertEqual(copied(session).files.pop("a"), data)

    def test_a_copy_keeps_the_pinned_key_and_the_token(self) -> None:
        for copied in COPIES:
            with copied(Node(self.server.url, key="0" * 64)) as node:
                self.assertRaises(FalseResponse, node.run, "echo", b"a")
            with copied(Node(self.server.url, token="secret")) as node:
                self.assertEqual(node._connection.client.headers["Authorization"], "Bearer secret")

    def test_children_leave_the_parent_its_node(self) -> None:
        with Node.local(self.here / "data", program=PROGRAM) as local:
            local.add_module(ECHO, "echo")
            for node in (self.node, local):
                node.run("echo", b"first")
                kinds = (FORK, FORK, multiprocessing.get_context("spawn"))
                children = [it.Process(target=use_and_close, args=(node,)) for it in kinds]
                with node._peer._lock, node._connection.lock:
                    for child in children:
                        child.start()
                        self.addCleanup(child.kill)
                for child in children:
                    child.join(WAIT_SECONDS)
                    self.assertEqual(child.exitcode, 0)
                self.assertEqual(node.run("echo", b"after").output, b"after")
        # The node ends with its last user, and then releases its data directory.
        deadline = time.monotonic() + WAIT_SECONDS
        while is_in_use(self.here / "data"):
            self.assertLess(time.monotonic(), deadline)
            time.sleep(0.02)

    def test_an_unused_policy_is_a_warning(self) -> None:
        with self.assertWarnsRegex(UserWarning, "without `owners`"):
            self.node.run("echo", b"a", owners="alice")

    def test_a_url_is_no_path(self) -> None:
        self.addCleanup(os.chdir, os.getcwd())
        os.chdir(self.here)
        for call in (
            lambda url: self.node.run("echo", url),
            lambda url: self.node.run("echo", b"a", out=url),
            lambda url: self.node.map("echo", [__file__], out=url),
            lambda url: self.node.task("a").wait(out=url),
            lambda url: self.node.split_task("a").wait(out=url),
            lambda url: self.node.video("a").wait(out=url),
            self.node.split("echo", b"a\n", 1000).save,
            Session(self.node._peer, {"args": []}, {}, {}).save,
            Node.local,
        ):
            for url in ("s3://bucket/x", Path("gs://bucket/x")):
                self.assertRaisesRegex(ValueError, "cluster.md#dask", call, url)
        self.assertEqual(os.listdir(), [])
        self.node.map("echo", [__file__], out="./s3:/x")
