"""Jobs of many parts."""

from __future__ import annotations

import io
import os
import random
import warnings

from support import NodeTest

from compute_node import FalseResponse, GuestFailed, InvalidProof, NodeError, SplitTask, check

COPY = b"""(module
  (import "compute" "input_read" (func $read (param i32 i64 i32) (result i32)))
  (import "compute" "output_write" (func $write (param i32 i32)))
  (memory (export "memory") 1)
  (func (export "run") (result i32)
    (call $write (i32.const 0) (call $read (i32.const 0) (i64.const 0) (i32.const 999)))
    (i32.const 0)))"""


class SplitTest(NodeTest):
    def test_a_csv_file_is_mapped_and_reduced(self) -> None:
        module = self.node.add_module(COPY)
        table = self.here / "table.CSV"
        table.write_bytes(b"a,b\n1,bbbbbbbb\n2,cccccccc\n")
        result = self.node.split(module, table, 16, reduce=module)
        self.assertEqual((result.parts, result.output), (2, b"a,b\n1,bbbbbbbb\na,b\n2,cccccccc\n"))
        result.save(self.here / "out/table")
        self.assertEqual((self.here / "out/table.parts").read_bytes(), result.output)
        joined = self.node.split(module, table.read_bytes(), 16, records="lines")
        self.assertEqual((joined.output, joined.part_outputs), (table.read_bytes(), None))
        with self.assertRaisesRegex(GuestFailed, "part 1: .* gas"):
            self.node.split(module, table, 16, gas=1)

    def test_a_queued_job_is_retried_saved_and_removed(self) -> None:
        text = b"first\nsecond\n"
        failed = self.node.submit_split("echo", io.BytesIO(text), 8, reduce="word-count", gas=1)
        self.assertRaisesRegex(NodeError, "part 1: .* gas", failed.wait)
        self.assertEqual(failed.cancel()["error"]["code"], "guest_failed")
        job = failed.retry(gas=10**8)
        del failed
        result = job.wait(out=self.here / "queued/text")
        self.assertEqual((result.output, result.part_outputs), (b'{"lines":2,"words":2}\n', text))
        names = sorted(os.listdir(self.here / "queued"))
        self.assertEqual(names, ["text.output", "text.parts", "text.proof"])
        self.assertEqual(self.node.split_task(job.id).wait().output, result.output)

        other = self.node.submit_split("echo", text.upper(), 8, reduce="word-count")
        with self.assertRaisesRegex(FalseResponse, "another input"):
            SplitTask(job._peer, job.id, other._request).wait(out=self.here / "false/text")
        self.assertEqual(os.listdir(self.here / "false"), [])
        job.remove()
        self.assertRaises(NodeError, job.status)

    def test_a_table_without_a_name_is_cut_by_its_content(self) -> None:
        table = b"city,count\n" + b"Oslo,12\nRome,7\n" * 9
        with self.assertWarnsRegex(UserWarning, "the same line"):
            result = self.node.split("echo", table, 64)
        self.assertEqual((result.parts, result.output.count(b"city,count\n")), (3, 3))
        with self.assertWarnsRegex(UserWarning, "the same line"):
            queued = self.node.submit_split("echo", table, 64).wait()
        self.assertEqual((queued.output, queued.warnings), (result.output, result.warnings))

    def test_fastq_is_cut_between_its_records(self) -> None:
        reads = self.here / "reads.fq"
        reads.write_text("".join(f"@{name}\nACGT\n+\nFFFF\n" for name in "abc"))
        queued = self.node.submit_split("echo", reads, 29).wait(out=self.here / "reads")
        for result in self.node.split("echo", reads, 29), queued:
            self.assertEqual((result.parts, result.warnings), (3, ()))
            self.assertIn("not tested on a sample", result.notes[0])
        with self.assertWarnsRegex(UserWarning, "ends within a record"):
            self.node.split("echo", b"one\ntwo\nthree\n", 8, record_lines=2)
        for rule in {"record_lines": 0}, {"record_lines": 2, "records": "csv"}:
            with self.assertRaisesRegex(NodeError, "record_lines"):
                self.node.split("echo", reads, 29, **rule)

    def test_a_split_proof_fits_only_its_files(self) -> None:
        text = b"first\nsecond\n"
        result = self.node.split("echo", text, 8, reduce="word-count")
        files = {"input": text, "output": result.output, "part_outputs": text}
        self.assertTrue(check(result.proof, **files))
        for name, data in files.items():
            for other in data.upper(), data[:6], data + b"third\n":
                self.assertFalse(check(result.proof, **{**files, name: other}))
        with self.assertRaisesRegex(ValueError, "needs `part_outputs`"):
            check(result.proof, output=result.output)
        for damaged in result.proof[:-1], result.proof + b"\0":
            self.assertRaises(InvalidProof, check, damaged)

    def test_the_client_cuts_random_texts_as_the_node_does(self) -> None:
        warnings.filterwarnings("ignore", category=UserWarning, module=__name__)
        pick = random.Random(1)
        pieces = [*'ab"",,;|\t\n\n\r\u0a22', "\r\n", ',"', "\\", "\\"]
        starts = ["", "", "", "\n", "sep=;\n", '"sep=^"\r\n', 'sep="\n']
        marks = [("", "utf-8"), *(("\ufeff", it) for it in ("utf-8", "utf-16-le", "utf-16-be"))]
        count = 1_000 if os.environ.get("FULL_TESTS") == "1" else 100
        parts = 0
        for _ in range(count):
            mark, encoding = pick.choice(marks)
            text = mark + pick.choice(starts) + "".join(pick.choices(pieces, k=pick.randrange(50)))
            data = text.encode(encoding) + pick.choice([b"", b"x"])
            size = pick.randrange(1, 60)
            rule = {
                "records": pick.choice(["lines", "csv", "csv", "tsv", "escaped"]),
                "header_lines": pick.choice([None, 0, 1, 2]),
            }
            if pick.random() < 0.3:
                rule.update(records=None, record_lines=pick.randrange(1, 5))
            try:
                parts += self.node.split("transcode", data, size, **rule).parts
            except NodeError as error:
                self.assertEqual(error.code, "malformed", (data, size, rule))
        self.assertGreater(parts, count)
