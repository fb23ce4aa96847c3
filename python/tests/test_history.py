"""The history of a module's name."""

from __future__ import annotations

from support import GUESTS, NodeTest

from compute_node import NodeError

FAILING = b'(module (memory (export "memory") 1) (func (export "run") (result i32) (i32.const 1)))'


class HistoryTest(NodeTest):
    def test_a_name_moves_back(self) -> None:
        good = self.node.add_module(GUESTS / "word-count-rust.wasm", "plugin")
        output = self.node.run("plugin", b"a b").output
        self.assertEqual(self.node.earlier_builds("plugin"), [])
        with self.assertRaisesRegex(NodeError, "no such earlier build"):
            self.node.roll_back("plugin")
        bad = self.node.add_module(FAILING, "plugin")
        self.assertEqual([build["digest"] for build in self.node.earlier_builds("plugin")], [good])
        self.assertEqual(self.node.roll_back("plugin"), good)
        self.assertEqual(self.node.run("plugin", b"a b").output, output)
        self.assertEqual(self.node.roll_back("plugin", bad), bad)
