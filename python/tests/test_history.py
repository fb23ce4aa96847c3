"""The builds of a module's name: their upload, their trial and their history."""

from __future__ import annotations

from support import GUESTS, NodeTest

from compute_node import GuestFailed, NodeError

FAILING = b'(module (memory (export "memory") 1) (func (export "run") (result i32) (i32.const 1)))'
VECTORS = GUESTS.parents[1] / "tests/vectors"


class HistoryTest(NodeTest):
    def test_a_plugin_is_stored_with_its_function(self) -> None:
        for driver in [None, "extism"]:
            plugin = VECTORS / "link-library.wat"
            stored = self.node.add_module(plugin, "shout", invoke="shout", driver=driver)
            self.assertIn("extism:host/user#lookup", stored.warnings[0])
            self.assertEqual(self.node.run("shout", b"quiet").output, b"QUIET")
        self.node.add_module(plugin, "shout", driver=FAILING)
        self.assertRaises(GuestFailed, self.node.run, "shout", b"quiet")

    def test_a_new_build_is_tried_on_recorded_calls(self) -> None:
        words = GUESTS / "word-count-rust.wasm"
        self.node.add_module(words, "tried")
        self.node.record("tried", last=2)
        for text in [b"a", b"", b"a b"]:
            output = self.node.run("tried", text).output
        self.assertEqual(list(self.node.recorded_inputs("tried")), [b"", b"a b"])
        with self.assertRaises(NodeError) as refused:
            self.node.add_module(FAILING.replace(b"const 1", b"const 7"), "tried", if_equal=True)
        report = refused.exception.problem["report"]
        self.assertEqual((refused.exception.code, report["differing"]), ("not_equal", 2))
        with_section = words.read_bytes() + b"\0\2\1x"
        stored = self.node.add_module(with_section, "tried", if_equal=True)
        self.assertEqual((stored.trial or {})["calls"], 2)
        self.assertEqual(self.node.run("tried", b"a b").output, output)
        self.assertIn(report["digest"], self.node.prune_builds(keep=0))
        self.node.stop_recording("tried")
        with self.assertRaisesRegex(NodeError, "is not recorded"):
            list(self.node.recorded_inputs("tried"))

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
