"""Jobs of many parts."""

from __future__ import annotations

from support import NodeTest

from compute_node import GuestFailed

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
