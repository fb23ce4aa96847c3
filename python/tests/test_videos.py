"""Videos that the node converts."""

from __future__ import annotations

import gzip
import io

from support import ROOT, NodeTest
from test_proofs import changed, sign

from compute_node import InvalidProof, NodeError, check
from compute_node.container import Postcard
from compute_node.video_proof import VideoProof, restore

LAKE = ROOT / "examples/videos/lake.mp4"


def flipped(data: bytes, index: int) -> bytes:
    changed = bytearray(data)
    changed[index] ^= 1
    return bytes(changed)


def blob(data: bytes) -> bytes:
    """Encodes bytes for postcard."""
    length, head = len(data), b""
    while length > 127:
        head += bytes([length & 127 | 128])
        length >>= 7
    return head + bytes([length]) + data


class VideoTest(NodeTest):
    def test_a_video_is_converted_with_progress_and_proof(self) -> None:
        video = self.node.convert_video(LAKE, "webm 96 speed=8")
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
        with self.assertRaisesRegex(NodeError, "unknown format `avi`"):
            self.node.convert_video(LAKE, "avi")

    def test_the_proof_of_a_video_fits_only_its_files(self) -> None:
        for to in ("mp4 64 to=1s", "jpg 64 at=1s"):
            new = self.node.convert_video(LAKE, to).wait()
            signer = check(new.proof).signer
            checked = check(new.proof, input=LAKE, output=new.output, signer=signer)
            self.assertEqual((checked.input, checked.output, checked.is_by_signer), (True,) * 3)
            self.assertEqual((checked.outcome, checked.fields["to"]), ("done", to))
            for other in (new.output[:-1], flipped(new.output, 20), flipped(new.output, -9)):
                self.assertIs(check(new.proof, output=other).output, False)
            self.assertIs(check(new.proof, input=flipped(LAKE.read_bytes(), 99)).input, False)
            self.assertIs(check(new.proof, signer="0" * 64).is_by_signer, False)

    def test_a_released_proof_is_valid_until_it_is_changed(self) -> None:
        released = ROOT / "tests/releases/37d1d10b"
        proof = (released / "clip.webm.proof").read_bytes()
        self.assertTrue(check(proof, input=released / "clip.mp4", output=released / "clip.webm"))
        contents = gzip.decompress(proof[8:])
        parts = [b"webm", b"SLCPROOF", b"filmpln1", b"recipe 1"]
        changed = [flipped(contents, contents.index(part) + len(part)) for part in parts]
        for other in (proof[:-9], *(proof[:8] + gzip.compress(it) for it in changed)):
            self.assertRaises(InvalidProof, check, other)

    def test_no_part_of_a_video_proof_can_be_replaced(self) -> None:
        released = ROOT / "tests/releases/37d1d10b"
        proof = (released / "clip.webm.proof").read_bytes()
        stored = Postcard(gzip.decompress(proof[8:]))
        _to, split, _plan = stored.blob(), stored.blob(), stored.blob()
        _jobs, _last = stored.each(stored.blob), stored.blob()
        tail = stored.data[stored.position :]

        def replaced(old: bytes, new: bytes) -> bytes:
            return proof[:8] + gzip.compress(stored.data.replace(old, new))

        mixed = replaced(blob(split), blob(sign(changed(split))))
        self.assertNotEqual(check(mixed).signer, check(proof).signer)
        self.assertFalse(check(mixed, signer=check(proof).signer))
        with self.assertRaisesRegex(InvalidProof, "assets or settings"):
            check(replaced(blob(split), blob(sign(changed(split, job_world_seed=1)))))
        # The signed output of the last job is the recipe, which is no video.
        read, joined = VideoProof(proof), io.BytesIO()
        with open(released / "clip.webm", "rb") as video:
            restore(read.recipe, video, read.rest, read.jobs[-1]["job.input"]["bytes"], joined)
        without_recipe = replaced(tail, b"\0" + blob(joined.getvalue()))
        with self.assertRaisesRegex(InvalidProof, "its recipe"):
            check(without_recipe, output=stored.optional(stored.blob))
