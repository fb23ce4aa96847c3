"""Runs, their options, and tasks."""

from __future__ import annotations

import copy
import gzip
import io
import json
import os
import threading
from pathlib import Path
from unittest.mock import patch

import httpx
from support import ROOT, VECTORS, NodeTest, Server, run_program

from compute_node import ComputeError, GuestFailed, Node, NodeError, Run, check, job

# Writes `a` and `b/c` into /out, each with two bytes.
TWO_FILES = b"""(module
    (import "wasi_snapshot_preview1" "path_open"
        (func $open (param i32 i32 i32 i32 i32 i64 i64 i32 i32) (result i32)))
    (import "wasi_snapshot_preview1" "path_create_directory"
        (func $folder (param i32 i32 i32) (result i32)))
    (import "wasi_snapshot_preview1" "fd_write"
        (func $write (param i32 i32 i32 i32) (result i32)))
    (memory (export "memory") 1)
    (data (i32.const 0) "out/a" "out/b/c" "hi")
    (data (i32.const 16) "\\0c\\00\\00\\00\\02\\00\\00\\00")
    (func $file (param i32 i32)
        (drop (call $open (i32.const 3) (i32.const 0) (local.get 0) (local.get 1) (i32.const 1)
            (i64.const 64) (i64.const 0) (i32.const 0) (i32.const 32)))
        (drop (call $write (i32.load (i32.const 32)) (i32.const 16) (i32.const 1) (i32.const 36))))
    (func (export "_start")
        (drop (call $folder (i32.const 3) (i32.const 5) (i32.const 5)))
        (call $file (i32.const 0) (i32.const 5))
        (call $file (i32.const 5) (i32.const 7))))"""


class RunTest(NodeTest):
    def test_several_files_are_compared_with_their_proof_together(self) -> None:
        self.node.add_module(TWO_FILES, "two-files")
        result = self.node.run("two-files", b"", output="tree")
        (self.here / "b").mkdir()
        (self.here / "a").write_bytes(b"hi")
        (self.here / "b/c").write_bytes(b"hi")
        for output in (result.output, self.here, {"a": b"hi", "b/c": self.here / "b/c"}):
            self.assertIs(check(result.proof, output=output).output, True)
        with self.assertRaisesRegex(ValueError, "several files"):
            check(result.proof, output=self.here / "a")
        (self.here / "b/c").write_bytes(b"ha")
        self.assertIs(check(result.proof, output=self.here).output, False)

    def test_a_run_returns_output_and_proof(self) -> None:
        result = self.node.run("word-count", b"two words")
        self.assertEqual(json.loads(result.output), {"lines": 0, "words": 2})
        self.assertEqual((result.outcome, result.log), ("done", ""))
        self.assertTrue(check(result.proof, input=b"two words", output=result.output))
        digest = check(result.proof).fields["job"]["module"]
        self.assertEqual(self.node.run(digest, b"two words").output, result.output)
        self.assertEqual(check(self.node.run("transcode", b"a").proof, input=b"a").outcome, "done")

    def test_slices_of_any_kind_arrive_complete(self) -> None:
        long = os.urandom(3_000_001)
        (self.here / "long").write_bytes(long)
        (self.here / "empty").touch()
        (self.here / "a b\n\u00fc").write_bytes(b"odd name")
        with gzip.open(self.here / "packed", "wb") as packed:
            packed.write(long[:2_000_000])
        part = io.BytesIO(b"not this, but this")
        part.seek(10)
        reader, writer = os.pipe()
        os.write(writer, b"from a pipe")
        os.close(writer)
        with open(reader, "rb") as pipe, gzip.open(self.here / "packed") as unpacked:
            for slice, expected in [
                (b"", b""),
                (bytearray(b"bytes"), b"bytes"),
                (long, long),
                (self.here / "long", long),
                (str(self.here / "long"), long),
                (self.here / "empty", b""),
                (self.here / "a b\n\u00fc", b"odd name"),
                ("/proc/version", Path("/proc/version").read_bytes()),
                (part, b"but this"),
                (pipe, b"from a pipe"),
                (unpacked, long[:2_000_000]),
            ]:
                result = self.node.run("echo", slice)
                self.assertTrue(result.output == expected, slice)
                self.assertTrue(check(result.proof, input=expected, output=expected))
        with self.assertRaisesRegex(TypeError, "mode 'rb'"), open(self.here / "long") as text:
            self.node.run("echo", text)  # type: ignore[arg-type]
        with self.assertRaisesRegex(TypeError, "cannot send a list; give bytes"):
            self.node.run("echo", [[0.5]])  # type: ignore[arg-type]
        for name, error in [("absent", FileNotFoundError), (".", IsADirectoryError)]:
            with self.assertRaises(error):
                self.node.run("echo", self.here / name)

    def test_arguments_and_assets_reach_the_guest(self) -> None:
        (self.here / "asset").write_bytes(b"b" * 300_000)
        assets = [b"first", self.here / "asset"]
        result = self.node.run("tour", b"slice", args=["read"], assets=assets)
        self.assertTrue(result.output.endswith(b"300000 false " + b"b" * 300_000 + b"|"))
        self.assertIn(b"5 false first|", result.output)
        file = self.here / "asset"
        for one in (str(file), file, file.read_bytes(), io.BytesIO(file.read_bytes())):
            result = self.node.run("tour", b"slice", args="read", assets=one)
            self.assertTrue(result.output.endswith(b"300000 false " + b"b" * 300_000 + b"|"))
        result = self.node.run("tour", self.here / "asset", args="log")
        self.assertEqual(result.log, "a line\n")
        sorted_by = self.node.run(
            "sort-lines",
            b"b\na\n",
            args=["-r", ""],
            assets={"names": b"a", "other": b"b"},
            env={"LANG": "C"},
            seed=7,
            gas=5_000_000,
            timeout_ms=None,  # type: ignore[arg-type]
            memory_bytes=1 << 27,
            no_cache=True,
            here=True,
        )
        described = check(sorted_by.proof).fields["job"]
        self.assertEqual(described["world"]["asset_names"], ["names", "other"])
        self.assertEqual(described["world"]["seed"], 7)
        self.assertEqual(described["limits"]["gas"], 5_000_000)
        self.assertEqual(self.node.run("tour", b"", args=b"log").log, "a line\n")
        with self.assertRaisesRegex(TypeError, "`gass` is not an option"):
            self.node.run("echo", b"", gass=1)  # type: ignore[call-arg]

    def test_options_are_those_of_the_api(self) -> None:
        api = json.loads((VECTORS / "openapi.json").read_text())
        request = api["paths"]["/v1/slices"]["post"]
        names = {each["name"] for each in request["parameters"] if each["in"] == "query"}
        ours = set(job.Job.__annotations__) - {"args", "assets"} | {"arg", "asset_name"}
        self.assertEqual(ours, names - {"module", "workload", "fail"})
        workloads = api["components"]["schemas"]["ReferenceWorkload"]["enum"]
        self.assertLessEqual(set(job.WORKLOADS), set(workloads))

    def test_an_output_file_is_whole_or_untouched(self) -> None:
        file = self.here / "output"
        result = self.node.run("echo", b"a" * 1_000_000, out=file)
        self.assertEqual((result.path, result.output), (file, b"a" * 1_000_000))
        self.assertEqual(file.stat().st_mode & 0o700, 0o600)
        with self.assertRaises(GuestFailed):
            self.node.run("tour", b"", args=["code"], out=file)
        self.node.run("tour", b"", args=["code"], out=file, fail=False)
        self.assertEqual(file.stat().st_size, 1_000_000)
        self.assertEqual(os.listdir(self.here), ["output"])

    def test_a_failed_guest_is_an_error_or_a_result(self) -> None:
        with self.assertRaisesRegex(GuestFailed, "a panic of 5 words") as raised:
            self.node.run("tour", b"", args=["panic"])
        self.assertEqual(raised.exception.outcome, "trap_unreachable")
        self.assertIn("a panic of 5 words", raised.exception.log)
        result = self.node.run("tour", b"", args=["panic"], fail=False)
        self.assertEqual(check(result.proof, input=b"").outcome, "trap_unreachable")
        self.assertIn("a panic of 5 words", result.log)

    def test_a_long_proof_is_fetched(self) -> None:
        result = self.node.run("echo", b"a", assets=[b"%d" % index for index in range(100)])
        self.assertGreater(len(result.proof), 3 << 10)
        self.assertTrue(check(result.proof, input=b"a", output=b"a"))

    def test_errors_carry_the_problem(self) -> None:
        with self.assertRaisesRegex(NodeError, "no module `absent` is stored") as raised:
            self.node.run("absent", b"")
        self.assertEqual((raised.exception.status, raised.exception.code), (404, "no_such_module"))
        with self.assertRaisesRegex(NodeError, "is not WebAssembly") as raised:
            self.node.add_module(b"no module")
        self.assertEqual(raised.exception.problem["title"], "Unprocessable Entity")
        stopped = Server(self.here / "stopped")
        stopped.kill()
        with self.assertRaisesRegex(NodeError, "does not respond.*start the node"):
            Node(stopped.url).run("echo", b"")

    def test_a_refusal_ends_a_long_upload(self) -> None:
        slice = bytes(100_000_000)
        with self.assertRaisesRegex(NodeError, "no module `absent`"):
            self.node.run("absent", slice)
        with self.assertRaisesRegex(NodeError, "no module `absent`"):
            self.node.run("absent", io.BytesIO(slice), assets=[b"a"])

    def test_a_task_ends_and_has_a_result(self) -> None:
        task = self.node.submit("word-count", b"two words", no_cache=True)
        result = self.node.task(task.id).wait(60)
        self.assertEqual(json.loads(result.output)["words"], 2)
        self.assertTrue(check(result.proof, input=b"two words", output=result.output))
        self.assertEqual(self.node.submit("tour", b"", args="log").wait().log, "a line\n")
        self.assertEqual([event["state"] for event in task.events()], ["done"])
        failed = self.node.submit("tour", b"", args=["panic"])
        with self.assertRaisesRegex(GuestFailed, "a panic of 5 words"):
            failed.wait()
        self.assertEqual(failed.wait(fail=False).outcome, "trap_unreachable")
        starved = self.node.submit("word-count", b"two words", gas=10)
        self.assertEqual(starved.wait(fail=False).outcome, "out_of_gas")
        self.assertEqual(starved.retry(gas=10**9, timeout=60).wait().outcome, "done")

    def test_a_task_is_followed_and_cancelled(self) -> None:
        task = self.node.submit("echo", b"spin")
        with self.assertRaises(TimeoutError):
            task.wait(0.01)
        states = []
        for event in task.events():
            states.append(event["state"])
            if event["state"] == "running":
                task.cancel()
        self.assertEqual((states[-1], task.status()["error"]["code"]), ("failed", "cancelled"))
        with self.assertRaisesRegex(NodeError, "cancel"):
            task.wait()

    def test_runs_are_listed_in_pages_and_by_filters(self) -> None:
        for index in range(120):
            self.node.run("word-count", b"%d" % index)
        task = self.node.submit("tour", b"", args=["panic"], id="a-panic")
        task.wait(fail=False)
        everything = list(self.node.runs())
        self.assertGreater(len(everything), 120)
        self.assertEqual(len({run.slice_id for run in everything}), len(everything))
        found = list(self.node.runs(failed=True, module="tour", id="a-panic"))
        self.assertEqual([run.task for run in found], [task.id])
        self.assertEqual((found[0].state, found[0].outcome), ("done", "trap_unreachable"))
        self.assertIn("a panic", found[0].reason or "")
        self.assertEqual(list(self.node.runs(state="running")), [])

    def test_a_run_is_found_by_its_file_name(self) -> None:
        self.node.run("word-count", b"a named input", file_name="letter 7.txt")
        found = [run.file_name for run in self.node.runs(search="letter 7")]
        self.assertEqual(found, ["letter 7.txt"])

    def test_the_list_has_the_filters_and_fields_of_the_api(self) -> None:
        api = json.loads((VECTORS / "openapi.json").read_text())
        request = api["paths"]["/v1/runs"]["get"]
        names = {each["name"] for each in request["parameters"]} - {"max", "after", "kind"}
        self.assertEqual(set(Node.runs.__annotations__) - {"return"}, names)
        fields = api["components"]["schemas"]["RunSummary"]["properties"]
        self.assertEqual(set(Run.__annotations__), set(fields))

    def test_a_damaged_body_is_fetched_again(self) -> None:
        send = httpx.HTTPTransport.handle_request
        damages: list[dict[str, str]] = []

        def damage(transport: httpx.HTTPTransport, request: httpx.Request) -> httpx.Response:
            response = send(transport, request)
            if request.method != "POST" or not damages:
                return response
            body = httpx.ByteStream(response.read()[:-1])
            response.headers.pop("Content-Length", None)
            response.headers.update(damages.pop())
            return httpx.Response(200, headers=response.headers, stream=body)

        self.enterContext(patch.object(httpx.HTTPTransport, "handle_request", damage))
        for out in None, self.here / "out":
            damages += [{}, {"Content-Encoding": "gzip"}]
            self.assertEqual(self.node.run("echo", b"a slice", out=out).output, b"a slice")
            self.assertEqual(damages, [])

    def test_a_task_survives_the_node(self) -> None:
        server = Server(self.here / "data")
        self.addCleanup(server.kill)
        with Node(server.url) as node:
            node.add_module(ROOT / "guest-workloads/dist/word-count-rust.wasm", "word-count")
            tasks = [node.submit("word-count", b"word " * count) for count in range(20)]
            followed = threading.Thread(target=lambda: list(tasks[-1].events()))
            followed.start()
            server.kill()
            server.start()
            counts = [json.loads(task.wait().output)["words"] for task in tasks]
            followed.join()
        self.assertEqual(counts, list(range(20)))


class AccessTest(NodeTest):
    def test_tokens_and_certificates_are_used(self) -> None:
        data = self.here / "data"
        data.mkdir()
        made = run_program(data, "token", "new", "alice", "--permission", "run").stdout
        secret, _, config = made.partition("\n")
        key = VECTORS / "tls/key.pem"
        (self.here / "key.pem").write_bytes(key.read_bytes())
        (self.here / "key.pem").chmod(0o600)
        certificate = VECTORS / "tls/certificate.pem"
        serve = f'[serve]\ntls_certificate = "{certificate}"\ntls_key = "{self.here}/key.pem"\n'
        (data / "config.toml").write_text(serve + config)
        server = Server(data)
        self.addCleanup(server.kill)
        # The certificate is for this name.
        url = server.url.replace("127.0.0.1", "localhost")
        (self.here / "token").write_text(made, encoding="utf-16")
        environment = {
            "COMPUTE_NODE_URL": url,
            "COMPUTE_NODE_TOKEN": secret,
            "COMPUTE_NODE_CERTIFICATE": str(certificate),
        }
        with patch.dict(os.environ, environment):
            with Node() as node:
                self.assertEqual(node.run("transcode", b"").outcome, "done")
        with Node(url, token_file=self.here / "token", certificate=certificate) as node:
            with copy.copy(node) as other:
                self.assertEqual(list(other.runs()), list(node.runs()))
            self.assertEqual(node.run("transcode", b"").outcome, "done")
        with self.assertRaises(NodeError) as raised:
            with Node(url, token="other", certificate=certificate) as node:
                node.run("transcode", b"")
        self.assertEqual(raised.exception.status, 401)
        with self.assertRaisesRegex(ComputeError, "name its `certificate`"):
            Node(url, token=secret).run("transcode", b"")
