"""Films that the node converts."""

from __future__ import annotations

from support import ROOT, NodeTest

from compute_node import NodeError

LAKE = ROOT / "examples/videos/lake.mp4"


class FilmTest(NodeTest):
    def test_a_film_is_converted_with_progress_and_proof(self) -> None:
        film = self.node.convert_film(LAKE, "webm 96")
        states = [status["state"] for status in film.progress()]
        self.assertEqual(states[-1], "done")
        new = self.node.film(film.id).wait(out=self.here / "lake.webm")
        self.assertEqual((new.frames, new.notes, new.path), (180, [], self.here / "lake.webm"))
        self.assertTrue(new.output.startswith(b"\x1a\x45\xdf\xa3"))
        self.assertEqual((self.here / "lake.webm.proof").read_bytes(), new.proof)
        self.assertEqual(film.wait().output, new.output)
        film.remove()
        with self.assertRaisesRegex(NodeError, "no film with this id"):
            film.status()

    def test_a_film_that_cannot_be_converted_says_why(self) -> None:
        with self.assertRaisesRegex(NodeError, "no film"):
            self.node.convert_film(b"<!doctype html>", "webm").wait()
        with self.assertRaisesRegex(NodeError, "`to` is empty"):
            self.node.convert_film(LAKE, "")
