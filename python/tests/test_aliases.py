"""The constructors of 0.3.0, beside those of 0.4.0."""

from dataclasses import asdict, replace

from support import NodeTest

import compute_node
from compute_node import NodeError, Session, SplitResult, Task, Video


class AliasTest(NodeTest):
    def test_each_exported_name_loads(self) -> None:
        for name in compute_node.__all__:
            self.assertTrue(callable(getattr(compute_node, name)))

    def test_a_split_result_has_both_names_of_its_outputs(self) -> None:
        result = SplitResult(1, 2, b"out", b"parts", b"proof")
        for output, parts in ("output", "part_outputs"), ("_output", "_part_outputs"):
            keywords = {"parts": 1, "gas": 2, output: b"out", parts: b"parts", "proof": b"proof"}
            self.assertEqual(SplitResult(**keywords), result)
            self.assertLessEqual(keywords.items(), asdict(result).items())
            changed = replace(result, **{output: b"", parts: None})
            self.assertEqual((changed.output, changed.part_outputs), (b"", None))
        self.assertRaisesRegex(TypeError, "`proof`", SplitResult, 1, 2, b"out", None)

    def test_a_copy_of_a_split_result_keeps_its_file(self) -> None:
        path = self.here / "split.output"
        path.write_bytes(b"out")
        result = SplitResult(1, 2, path, None, b"proof")
        self.assertEqual(replace(result, gas=3).path, path)
        self.assertEqual(SplitResult(**asdict(result)), result)
        self.assertIsNone(replace(result, output=b"other").path)

    def test_tasks_videos_and_sessions_take_a_connection(self) -> None:
        connection = self.node._connection
        id = self.node.submit("echo", b"words").id
        for task in Task(connection, id), Task(connection=connection, id=id):
            self.assertEqual(task.wait().output, b"words")
        self.assertRaises(NodeError, Video(connection, "absent").status)
        with self.assertRaises(NodeError) as refused:
            Session(connection, "absent", {}, {})
        self.assertEqual(refused.exception.code, "no_such_runtime")
