"""Many files at once: what is there is skipped, and nothing stops but an error of all."""

from __future__ import annotations

import io
import os
import signal
import threading
import time
from contextlib import redirect_stderr
from typing import Callable
from unittest.mock import patch

import httpx
from support import ECHO, GUESTS, ROOT, NodeTest, Server, run_program

from compute_node import GuestFailed, MapFailed, Node, NodeError, check
from compute_node.withdrawn import Suspects


def when(condition: Callable[[], bool], action: Callable[[], object]) -> threading.Thread:
    """Does something as soon as a condition holds."""

    def wait() -> None:
        while not condition():
            time.sleep(0.001)
        action()

    thread = threading.Thread(target=wait)
    thread.start()
    return thread


class MapTest(NodeTest):
    def results(self) -> dict[str, int]:
        """Returns each result, and when it was written."""
        return {file.name: file.stat().st_mtime_ns for file in self.here.glob("out/[0-9]*")}

    def test_results_are_in_order_with_their_proofs(self) -> None:
        files, out = self.write_files(50), self.here / "out"
        in_memory = self.node.map("echo", files)
        on_disk = self.node.map("echo", self.here / "files", out=out)
        self.assertEqual([result.output for result in in_memory], [f.read_bytes() for f in files])
        self.assertEqual(len(on_disk), 50)
        for file in files:
            output = out / f"{file.name}.output"
            self.assertTrue(check(out / f"{file.name}.proof", input=file, output=output))
        self.assertEqual(self.node.map("echo", []), [])
        for _ in range(2):
            logged = self.node.map("tour", files[:1], out=self.here / "logged", args="log")
            self.assertEqual(logged[0].log, "a line\n")

    def test_no_cache_skips_no_result(self) -> None:
        files, out = self.write_files(2), self.here / "out"
        self.node.map("echo", files, out=out)
        before = self.results()
        self.node.map("echo", files, out=out, no_cache=True)
        self.assertEqual(self.results().keys(), before.keys())
        self.assertFalse(self.results().items() & before.items())

    def test_a_result_is_skipped_only_if_it_is_of_this_job(self) -> None:
        files, out = self.write_files(5), self.here / "out"
        self.node.map("echo", files, out=out)
        before = self.results()
        again = self.node.map("echo", files, out=out)
        self.assertEqual(self.results(), before)
        self.assertEqual(again[1].output, files[1].read_bytes())
        # Another input, a damaged proof, an output that was changed, and one that is gone.
        files[0].write_text("other words")
        proof = bytearray((out / "1.txt.proof").read_bytes())
        proof[100] ^= 1
        (out / "1.txt.proof").write_bytes(proof)
        (out / "2.txt.output").write_text("changed")
        (out / "3.txt.output").unlink()
        self.node.map("echo", files, out=out)
        after = self.results()
        written = {name for name in after if after[name] != before.get(name)}
        self.assertEqual({name.split(".")[0] for name in written}, {"0", "1", "2", "3"})
        self.assertEqual((out / "0.txt.output").read_text(), "other words")
        self.node.map("word-count", files, out=out)
        self.assertTrue((out / "4.txt.output").read_bytes().startswith(b"{"))
        before = self.results()
        self.node.map("word-count", files, out=out, gas=10_000_000)
        self.assertFalse(set(before.items()) & set(self.results().items()))

    def test_a_new_image_has_the_extension_of_its_format(self) -> None:
        files, out = self.write_files(1), self.here / "out"
        with patch("compute_node.mapping.CONVERTERS", ("echo",)):
            for args, name in [("webp 400", "0.txt.webp"), ("webp 400", "0.txt.webp")]:
                (result,) = self.node.map("echo", files, out=out, args=args)
                self.assertEqual((result.path, result.output), (out / name, files[0].read_bytes()))
                files[0].write_text("another image")
            self.assertTrue((out / "0.txt.output").samefile(out / "0.txt.webp"))
            # A file that no run has made stays.
            (out / "0.txt.jpg").write_text("a photograph")
            with self.assertRaises(MapFailed):
                self.node.map("echo", files, out=out, args="jpg")
            self.assertEqual((out / "0.txt.jpg").read_text(), "a photograph")

    def test_a_built_in_workload_runs_by_its_standard_name(self) -> None:
        image = ROOT / "examples/digits/drawn-7.png"
        (result,) = self.node.map("image", [image], out=self.here, args="webp")
        self.assertEqual(result.path, self.here / "drawn-7.png.webp")
        self.assertEqual(result.output[:4], b"RIFF")

    def test_a_folder_keeps_its_form(self) -> None:
        folder = self.here / "files"
        for name in ["a/x", "b/x", "b/.hidden", ".git/x"]:
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            (folder / name).write_text(name)
        # The second call does not take its results for files.
        for _ in range(2):
            results = self.node.map("echo", folder, out=folder / "out", suffix=".txt")
            self.assertEqual([result.output for result in results], [b"a/x", b"b/x"])
        self.assertEqual((folder / "out/b/x.txt").read_text(), "b/x")
        # The results may also be above the files.
        self.assertEqual(len(self.node.map("echo", folder / "a", out=folder)), 1)

    def test_no_result_replaces_another_file(self) -> None:
        files, out = self.write_files(3), self.here / "out"
        (self.here / "0.txt").write_text("another one")
        for given, folder, suffix in [
            ([files[0], files[0]], out, ".output"),
            (files, files[0].parent, ""),
            (files, out, ".proof"),
            (files[0].parent, files[0].parent, ".output"),
        ]:
            with self.assertRaisesRegex(ValueError, "choose another `out`"):
                self.node.map("echo", given, out=folder, suffix=suffix)
        self.assertEqual(len(self.node.map("echo", [files[0], self.here / "0.txt"])), 2)

    def test_the_result_of_another_file_stays(self) -> None:
        jan, feb, out = self.here / "jan/sales", self.here / "feb/sales", self.here / "out"
        for file in (jan, feb):
            file.parent.mkdir()
            file.write_text(file.parent.name)
        self.node.map("echo", [jan], out=out)
        for source in ("jan/sales", "an unknown file"):
            with self.assertRaises(MapFailed) as raised:
                self.node.map("echo", [feb], out=out)
            self.assertIn(source, str(raised.exception.errors[feb]))
            self.assertEqual((out / "sales.output").read_text(), "jan")
            # Release 0.7.0 wrote no record.
            (out / ".sales.from").unlink(missing_ok=True)
        for text in ("jan", "edited"):
            jan.write_text(text)
            self.assertEqual(self.node.map("echo", [jan], out=out)[0].output, text.encode())

    def test_a_result_that_may_be_withdrawn_runs_again(self) -> None:
        files, out = self.write_files(2), self.here / "out"
        self.node.map("echo", files, out=out)
        before = self.results()
        with patch("compute_node.mapping.find_suspects", lambda *_: Suspects([], [1])):
            with self.assertLogs("compute_node"):
                self.node.map("echo", files, out=out)
        written = dict(self.results().items() - before.items())
        self.assertEqual(written.keys(), {"1.txt.output", "1.txt.proof"})

    def test_an_open_asset_is_complete_in_each_run(self) -> None:
        asset = io.BytesIO(b"b" * 1_000_000)
        for result in self.node.map("tour", self.write_files(20), args="read", assets=[asset]):
            self.assertTrue(result.output.endswith(b"1000000 false " + b"b" * 1_000_000 + b"|"))

    def test_a_terminal_shows_the_progress(self) -> None:
        terminal = io.StringIO()
        with patch.object(terminal, "isatty", lambda: True), redirect_stderr(terminal):
            self.node.map("echo", self.write_files(20))
        shown = terminal.getvalue().split("\r")[-1]
        self.assertRegex(shown, r"^\[#{30}\] 20/20, \d+/s, 0 s left")

    def test_one_bad_file_does_not_stop_the_others(self) -> None:
        files, out = self.write_files(20), self.here / "out"
        files[3].unlink()
        files[5].write_text("spin")
        with self.assertRaises(MapFailed) as raised:
            self.node.map("echo", files, out=out, gas=10_000_000)
        errors = raised.exception.errors
        self.assertEqual(set(errors), {files[3], files[5]})
        self.assertIsInstance(errors[files[3]], FileNotFoundError)
        self.assertIsInstance(errors[files[5]], GuestFailed)
        self.assertEqual(len(list(out.glob("*.output"))), 18)
        with self.assertRaisesRegex(NodeError, "no module `absent`"):
            self.node.map("absent", files)

    def test_ctrl_c_ends_at_once_and_the_next_call_goes_on(self) -> None:
        files, out = self.write_files(20), self.here / "out"
        files[5].write_text("spin")
        # A shell that starts a program in the background lets it ignore Ctrl-C.
        former = signal.signal(signal.SIGINT, signal.default_int_handler)
        self.addCleanup(signal.signal, signal.SIGINT, former)
        threads = threading.active_count()
        watcher = when(
            lambda: len(list(out.glob("*.proof"))) == 19,
            lambda: os.kill(os.getpid(), signal.SIGINT),
        )
        with self.assertRaises(KeyboardInterrupt):
            self.node.map("echo", files, out=out)
        watcher.join()
        self.assertEqual(threading.active_count(), threads)
        before = self.results()
        self.assertEqual(len(before), 38)
        files[5].write_text("now it ends")
        self.assertEqual(self.node.map("echo", files, out=out)[5].output, b"now it ends")
        self.assertEqual({name: self.results()[name] for name in before}, before)

    def test_a_map_goes_on_when_the_node_restarts(self) -> None:
        server, files, out = Server(self.here / "data"), self.write_files(300), self.here / "out"
        self.addCleanup(server.kill)

        def restart() -> None:
            server.kill()
            server.start()

        with Node(server.url) as node:
            node.add_module(ECHO, "echo")
            watcher = when(lambda: any(out.glob("*.proof")), restart)
            results = node.map("echo", files, out=out)
            watcher.join()
        self.assertEqual([result.output for result in results], [f.read_bytes() for f in files])

    def test_a_busy_node_is_asked_again(self) -> None:
        data, files = self.here / "data", self.write_files(12)
        data.mkdir()
        permissions = ["--permission", "run", "--permission", "upload", "--permission", "admin"]
        made = run_program(data, "token", "new", "a", *permissions).stdout
        secret, _, config = made.partition("\n")
        (data / "config.toml").write_text(f"{config}\nrequests_per_second = 4\n")
        server = Server(data)
        self.addCleanup(server.kill)
        with Node(server.url, token=secret) as node:
            node.add_module(GUESTS / "word-count-rust.wasm", "word-count")
            self.assertEqual(len(node.map("word-count", files, jobs=12)), 12)
        metrics = httpx.get(
            f"{server.url}/metrics", headers={"Authorization": f"Bearer {secret}"}, trust_env=False
        )
        refused = [line for line in metrics.text.splitlines() if "too_many_requests_total{" in line]
        self.assertGreater(sum(int(line.split()[-1]) for line in refused), 0)
