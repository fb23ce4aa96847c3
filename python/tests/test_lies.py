"""The client rejects each false response of a proxy, and keeps no file of it."""

from __future__ import annotations

import gzip
import io
import itertools
import json
from base64 import b64decode, b64encode
from functools import partial
from typing import Any, Callable
from unittest.mock import patch

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from proxy import Lie, Message, Proxy, in_body, in_field, in_request
from support import ECHO, GUESTS, ROOT, VECTORS, NodeTest, Server, run_program
from test_node import TWO_FILES
from test_proofs import SECRET, changed, sign
from test_videos import flipped

from compute_node import FalseResponse, GuestFailed, Node, NodeError, check, proof, signed

TEXT = b"ship 12 crates\n"
CLIP = ROOT / "tests/releases/37d1d10b/clip.mp4"
JOB: dict[str, Any] = {
    "args": "by-sea",
    "assets": {"tariff": b"low rates"},
    "env": {"PORT": "Oslo"},
    "seed": 7,
    "time_unix_ms": 5000,
    "input_name": "letter",
    "gas": "50M",
    "memory_bytes": "64MiB",
}
OTHER_JOBS = {
    "the module": in_request("module=echo", "module=word-count"),
    "input": in_request("ship 12", "ship 97"),
    "job.args": in_request("by-sea", "by-air"),
    "job.assets": in_request("low rates", "top rates"),
    "asset_names": in_request("tariff", "other"),
    "environment": in_request("Oslo", "Riga"),
    "seed": in_request("seed=7", "seed=0"),
    "time_unix_ms": in_request("&time_unix_ms=5000", ""),
    "input_name": in_request("=letter", "=other"),
    "limits.gas": in_request("gas=50M", "gas=60M"),
    "limits.memory_bytes": in_request("64MiB", "32MiB"),
}


def encoded(change: Callable[[bytes], bytes]) -> Callable[[str], str]:
    return lambda text: b64encode(change(b64decode(text))).decode()


def in_proof(change: Callable[[bytes], bytes]) -> list[Lie]:
    return [in_field("Slice-Proof", encoded(change)), in_body("/v1/proofs/", change)]


def in_output(change: Callable[[bytes], bytes]) -> Lie:
    return in_body("/v1/", lambda body: change(body) if body == TEXT else body)


def in_container(old: bytes, new: bytes) -> Callable[[bytes], bytes]:
    return lambda data: data[:8] + gzip.compress(gzip.decompress(data[8:]).replace(old, new, 1))


def signed_again(data: bytes, **changes: object) -> bytes:
    return sign(changed(data, **changes))


class LieTest(NodeTest):
    def setUp(self) -> None:
        super().setUp()
        self.proxy = self.enterContext(Proxy(self.server.address))
        self.key = check(self.node.run("echo", b"").proof).signer
        self.client = self.enterContext(Node(self.proxy.url, key=self.key))
        self.file = self.here / "order.txt"
        self.file.write_bytes(TEXT)
        self.out = self.here / "out"
        self.out.mkdir()

    def paths(self) -> dict[str, Callable[[], Any]]:
        """Returns each way to get the result of one job."""
        client, file, out = self.client, self.file, self.out
        return {
            "run": lambda: client.run("echo", TEXT, **JOB),
            "stream": lambda: client.run("echo", io.BytesIO(TEXT), out=out / "a", **JOB),
            "map": lambda: client.map("echo", [file], **JOB)[0],
            "map to disk": lambda: client.map("echo", [file], out=out, **JOB)[0],
            "task": lambda: client.submit("echo", file, **JOB).wait(out=out / "b"),
        }

    def assert_rejected(self, call: Callable[[], object], reason: str, *lies: Lie) -> None:
        with self.subTest(reason), self.proxy.lying(*lies):
            self.assertRaisesRegex(FalseResponse, reason, call)
            self.assertEqual(list(self.out.iterdir()), [])

    def test_each_path_rejects_the_result_of_another_job(self) -> None:
        paths = self.paths()
        paths["split"] = lambda: self.client.split("echo", self.file, 8, reduce="echo", **JOB)
        for (name, call), (reason, lie) in itertools.product(paths.items(), OTHER_JOBS.items()):
            with self.subTest(name):
                self.assert_rejected(call, reason, lie)
        for call in paths.values():
            self.assertEqual(call().output, TEXT)

    def test_each_path_rejects_a_changed_output_or_proof(self) -> None:
        for name, call in self.paths().items():
            with self.subTest(name):
                rejects = partial(self.assert_rejected, call)
                rejects("its output is not", in_output(bytes.upper))
                rejects("its output is not", in_output(lambda it: it[:-1]))
                rejects("its output has more", in_output(lambda it: it + b"!"))
                rejects("damaged", *in_proof(lambda it: it[:-1]))
                rejects("not signed", *in_proof(lambda it: proof.close(flipped(it[:-32], -9))))
                rejects("the pinned key", *in_proof(signed_again))

    def test_an_option_that_was_not_given_has_its_default(self) -> None:
        call = partial(self.client.run, "echo", TEXT, args=["a", "b"], assets=[b"a", b"b"])
        for option in "seed=0", "output=tree", "asset_name=a", "env=A%3Db":
            lie = in_request("module=echo", f"module=echo&{option}")
            self.assert_rejected(call, f"job.world.{option[:3]}", lie)
        self.assert_rejected(partial(call, id="mine"), "slice_id", in_request("=mine", "=other"))

    def test_a_signer_cannot_name_unknown_rules(self) -> None:
        call = partial(self.enterContext(Node(self.proxy.url)).run, "echo", TEXT)
        lies = in_proof(partial(signed_again, job_profile="00" * 32))
        self.assert_rejected(call, "execution profile", *lies)
        self.assert_rejected(call, "more gas", *in_proof(partial(signed_again, gas=2**63)))

    def test_a_failed_run_is_not_taken_for_a_result(self) -> None:
        starve = in_request("module=echo", "module=echo&gas=1")
        hide = in_request("fail=true", "fail=false")
        done = [in_field(name, lambda _: "done") for name in ("Slice-Outcome", "outcome")]
        run = partial(self.client.run, "echo", TEXT, out=self.out / "a")
        for call in run, lambda: self.client.submit("echo", TEXT).wait():
            self.assert_rejected(call, "its proof 'out_of_gas'", starve, hide, *done)
        with self.proxy.lying(starve, hide):
            self.assertRaises(GuestFailed, run)

    def test_a_retried_or_looked_up_task_is_checked(self) -> None:
        task = self.client.submit("echo", TEXT, gas=1)
        task.wait(fail=False)
        self.assertEqual(task.retry().wait(fail=False).outcome, "out_of_gas")
        lie = in_request("gas=5", "gas=6")
        self.assert_rejected(lambda: task.retry(gas=5_000_000).wait(), "limits.gas", lie)
        found = self.client.task(task.retry(gas=5_000_000).id)
        self.assert_rejected(found.wait, "its output", in_output(bytes.upper))
        self.assert_rejected(found.wait, "the pinned key", *in_proof(signed_again))

    def test_a_module_is_the_uploaded_or_the_named_one(self) -> None:
        add = partial(self.client.add_module, GUESTS / "word-count-rust.wasm", "mine")
        self.assert_rejected(add, "not the uploaded", in_field("digest", lambda _: "00" * 32))
        for guest in add(), "mine":
            call = partial(self.client.run, guest, TEXT)
            self.assert_rejected(call, "the module", in_request(guest, "echo"))
        for guest in "module=image", "workload=onnx", "workload=transcode":
            call = partial(self.client.run, guest.partition("=")[2], TEXT)
            self.assert_rejected(call, "the module", in_request(guest, "module=echo"))
        for module in ECHO, GUESTS / "sort-lines-c.wasm":
            self.node.add_module(module, "replaced")
            self.assertEqual(self.client.run("replaced", TEXT).output, TEXT)

    def test_the_conventions_of_built_in_workloads_are_true(self) -> None:
        image = ROOT / "examples/digits/drawn-7.png"
        job = check(self.client.run("image", image, args=["webp", "png"]).proof).fields["job"]
        self.assertEqual(job["world"]["output"], "tree")
        self.client.run(job["module"], image, args=["webp", "png"])
        result = self.client.run("onnx", b"", assets=[b"a", b"b"], fail=False)
        self.assertEqual(check(result.proof).fields["job"]["world"]["seed"], 0)
        self.client.run("inference", TEXT, gas=2e9, memory_bytes="1.5 mb", seed="1_000")

    def test_the_first_signer_counts_until_it_is_rotated(self) -> None:
        server = Server(self.here / "data")
        self.addCleanup(server.kill)
        self.proxy.node_address = server.address
        run = partial(self.enterContext(Node(self.proxy.url)).run, "transcode")
        first = check(run(b"a").proof).signer
        run_program(server.data, "key", "rotate")
        self.assert_rejected(partial(run, b"b"), "earlier ones", *in_proof(signed_again))
        second = check(run(b"b").proof).signer
        self.assertNotEqual(first, second)
        stranger = check(signed_again(run(b"a").proof)).signer
        forged = in_body("rotations", lambda it: it.replace(second.encode(), stranger.encode()))
        self.assert_rejected(partial(run, b"b"), "is invalid", forged, *in_proof(signed_again))
        with patch.dict("os.environ", COMPUTE_NODE_KEY=first), Node(server.url) as pinned:
            self.assert_rejected(partial(pinned.run, "transcode", b"b"), "the pinned key")
        with Node(server.url, key=[first, second]) as pinned:
            pinned.run("transcode", b"b")
        for key in "", [], first[:16]:
            self.assertRaisesRegex(ValueError, "64 digits", Node, server.url, key=key)

    def test_a_map_resumes_only_from_results_of_its_node(self) -> None:
        (true,) = self.client.map("echo", [self.file], out=self.out)
        blob = {"blake3": proof.digest(b"forged").hex(), "bytes": 6}
        for key in None, self.key:
            (self.out / "order.txt.output").write_bytes(b"forged")
            (self.out / "order.txt.proof").write_bytes(signed_again(true.proof, output=blob))
            # The lie would show if the true result ran again.
            for lies in [], [OTHER_JOBS["input"]]:
                with Node(self.proxy.url, key=key) as client, self.proxy.lying(*lies):
                    self.assertEqual(client.map("echo", [self.file], out=self.out)[0].output, TEXT)

    def test_a_quorum_needs_its_certificate(self) -> None:
        vector = (VECTORS / "certificate-v1.certificate").read_bytes()
        self.assertGreater(len(signed.read_certificate(vector)[1]), 1)
        key = Ed25519PrivateKey.from_private_bytes(SECRET)
        public = key.public_key().public_bytes_raw()
        true, other = (self.node.run("echo", text).proof for text in (TEXT, b"other"))

        def certified(*owners: tuple[str, bytes]) -> list[Lie]:
            data = signed.CERTIFICATE_MAGIC + proof.U32.write(len(owners))
            for owner, claim in owners:
                data += proof.TEXT.write(owner) + bytes(8) + proof.BYTES.write(claim)
            data += public
            data += key.sign(signed.CERTIFICATE.encode() + proof.digest(data, signed.CERTIFICATE))

            def lie(message: Message) -> None:
                if message.status and "/v1/proofs/" in message.path:
                    message.status, message.body = 200, data

            return [in_request("&quorum=2", ""), lie]

        client = self.enterContext(Node(self.proxy.url, key=[self.key, public.hex()]))
        call = partial(client.run, "echo", TEXT, quorum=2)
        both = certified(("a", true), ("b", true))
        with self.proxy.lying(*both):
            call()
        self.assert_rejected(call, "2 owners", *certified(("a", true), ("a", true)))
        self.assert_rejected(call, "2 owners", *certified(("a", true), ("b", other)))
        self.assert_rejected(call, "invalid", *both, in_body("proofs", lambda it: flipped(it, -9)))
        self.assert_rejected(partial(self.client.run, "echo", TEXT, quorum=2), "pinned", *both)

    def test_a_split_job_has_the_ordered_cut_and_steps(self) -> None:
        table = b'name\n"one\nrecord"\nanother\n'
        joined = partial(self.client.split, "echo", table, 12, records="csv")
        reduced = partial(joined, reduce="echo", reduce_args="total")
        for call, field in (joined, "output"), (reduced, "output"), (reduced, "part_outputs"):
            self.assert_rejected(call, "its output", in_field(field, encoded(bytes.upper)))
        rejects = partial(self.assert_rejected, reduced)
        rejects("the module", in_request("reduce=echo", "reduce=word-count"))
        rejects("job.args", in_request("=total", "=other"))
        rejects("lacks the arg", in_field("proof", encoded(in_container(b"total", b"other"))))
        rejects("truncated", in_field("proof", encoded(lambda it: it[:-1])))
        rejects("malformed", in_body("splits", lambda _: b"[]"))
        self.assert_rejected(joined, "other steps", in_request("=csv", "=csv&reduce=echo"))
        by_lines = in_request("=csv", "=lines&header_lines=1")
        rejects("another cut", by_lines)
        as_csv = in_container(bytes([12, 1, 1, 0, 1, 1]), bytes([12, 1, 1, 1, 0]))
        rejects("other parts", by_lines, in_field("proof", encoded(as_csv)))
        true = reduced()
        with self.proxy.lying(in_field("gas", lambda _: 1), in_field("parts", lambda _: 9)):
            self.assertEqual(reduced(), true)

    def test_a_video_is_the_ordered_conversion_of_its_source(self) -> None:
        clip = CLIP.read_bytes()

        def call() -> object:
            return self.client.convert_video(io.BytesIO(clip), "mp4 32").wait(out=self.out / "a")

        def other_source(message: Message) -> None:
            message.body = message.body.replace(clip, clip + b"\0\0\0\x08free")

        self.assert_rejected(call, "job.args", in_request("mp4+32", "mp4+16"))
        self.assert_rejected(call, "job.input", other_source)
        self.assert_rejected(call, "its output", in_body("/output", lambda it: flipped(it, -9)))
        self.assert_rejected(call, "truncated", in_body("/proof", lambda it: it[:-1]))
        self.file.write_bytes(clip)
        video = self.client.convert_video(self.file, "mp4 32")
        self.file.unlink()
        self.assertTrue(check(video.wait().proof, input=clip))
        with Node(self.proxy.url, key="00" * 32) as other:
            self.assert_rejected(other.video(video.id).wait, "the pinned key")

    def test_a_false_step_does_not_enter_a_session(self) -> None:
        module = self.node.add_module(TWO_FILES)
        runtime = ["runtime", "add", "plain", "--module", module, "--root", self.here]
        run_program(self.server.data, *runtime).check_returncode()
        session = self.client.session({"a": TEXT}, runtime="plain", seed=7)
        call = partial(session.run_python, "1")
        for reason in "input", "seed":
            self.assert_rejected(call, reason, OTHER_JOBS[reason])
        self.assert_rejected(call, "its output", in_body("slices?", lambda it: flipped(it, 512)))
        call()
        session.save(self.out / "saved")
        self.assertEqual((self.out / "saved/.session/last").read_text(), "1\n")
        self.assertEqual((self.out / "saved/.session/.gitignore").read_text(), "*\n")

    def test_a_list_ends_whatever_cursors_the_node_sends(self) -> None:
        run = {"state": "done", "module": "a", "input_bytes": 1, "started_unix_ms": 1}
        self.enterContext(patch.multiple("compute_node.pages", PAGES_MAX=20, IDLE_PAGES_MAX=5))

        def count_pages(page: Callable[[int], object]) -> int:
            numbers = itertools.count()
            endless = in_body("runs", lambda _: json.dumps(page(next(numbers))).encode())
            with self.proxy.lying(in_request("after=", "id="), endless):
                self.assertRaisesRegex(NodeError, "does not end", list, self.client.runs())
            return next(numbers)

        self.assertEqual(count_pages(lambda _: {"runs": [], "next": "a"}), 2)
        self.assertEqual(count_pages(lambda at: {"runs": [], "next": at}), 5)
        self.assertEqual(count_pages(lambda at: {"runs": [run], "next": at}), 6)
        self.assertEqual(count_pages(lambda at: {"runs": [{**run, "gas": at}], "next": at}), 20)
