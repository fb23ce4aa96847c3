"""Videos that the node converts."""

from __future__ import annotations

from support import ROOT, NodeTest

from compute_node import NodeError

LAKE = ROOT / "examples/videos/lake.mp4"


class VideoTest(NodeTest):
    def test_a_video_is_converted_with_progress_and_proof(self) -> None:
        video = self.node.convert_video(LAKE, "webm 96")
        states = [status["state"] for status in video.progress()]
        self.assertEqual(states[-1], "done")
        new = self.node.video(video.id).wait(out=self.here / "lake.webm")
        self.assertEqual((new.frames, new.notes, new.path), (180, [], self.here / "lake.webm"))
        self.assertTrue(new.output.startswith(b"\x1a\x45\xdf\xa3"))
        self.assertEqual((self.here / "lake.webm.proof").read_bytes(), new.proof)
        self.assertEqual(video.wait().output, new.output)
        video.remove()
        with self.assertRaisesRegex(NodeError, "no video with this id"):
            video.status()

    def test_a_video_that_cannot_be_converted_says_why(self) -> None:
        with self.assertRaisesRegex(NodeError, "unknown video format"):
            self.node.convert_video(b"<!doctype html>", "webm").wait()
        with self.assertRaisesRegex(NodeError, "`to` is empty"):
            self.node.convert_video(LAKE, "")
