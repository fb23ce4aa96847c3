"""Jobs of many parts."""

from __future__ import annotations

import os
import random

from support import NodeTest

from compute_node import GuestFailed, InvalidProof, NodeError, check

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
        joined = self.node.split(module, table.read_bytes(), 16)
        self.assertEqual((joined.output, joined.part_outputs), (table.read_bytes(), None))
        with self.assertRaisesRegex(GuestFailed, "part 1: .* gas"):
            self.node.split(module, table, 16, gas=1)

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
        pick = random.Random(1)
        pieces = [*'ab"",,;|\t\n\n\r\u0a22', "\r\n", ',"']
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
                "records": pick.choice(["lines", "csv", "csv", "tsv"]),
                "header_lines": pick.choice([None, 0, 1, 2]),
            }
            try:
                parts += self.node.split("transcode", data, size, **rule).parts
            except NodeError as error:
                self.assertEqual(error.code, "malformed", (data, size, rule))
        self.assertGreater(parts, count)
