"""Videos that the node converts, and finishes even if it is killed meanwhile."""

from __future__ import annotations

import json
import weakref
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path
from typing import cast

from .errors import reading_response
from .job import Job, Policy, given, parameters
from .new_files import NOBODY, Readers, replace_file
from .order import Order, accept
from .parts_task import PartsTask, unchanged
from .peer import Guest, Peer
from .run import receive
from .sources import FileName, Source, Upload, refuse_url, rereadable
from .video_proof import VideoProof


@dataclass(frozen=True)
class NewVideo:
    """A converted video."""

    frames: int
    notes: list[str]
    """Remarks of the node, for example that the video was truncated."""
    path: Path | None
    """The file with the new video, if one was wanted."""
    proof: bytes = field(repr=False)
    """The proof of the whole video, for `check` and `node verify`."""
    _content: bytes = field(repr=False)

    @property
    def output(self) -> bytes:
        """The new video."""
        return self._content if self.path is None else self.path.read_bytes()


@dataclass(frozen=True)
class VideoOrder:
    split: Order
    """The first job. Its signed output is the plan of the others."""
    source: Source
    readers: Readers

    def jobs(self, peer: Peer, proof: VideoProof) -> list[Order]:
        planned = [
            Order.of(peer, Guest(step.workload, is_workload=True), {"args": step.args})
            for step in proof.steps[1:]
        ]
        return [self.split, *planned]


def convert(peer: Peer, source: Source, to: str, policy: Policy | None = None) -> Video:
    params = [("to", to), *parameters(given(cast(Job, policy or {})))]
    with ExitStack() as copies:
        kept = copies.enter_context(rereadable(source))
        split = Order.of(peer, Guest("mux", is_workload=True), {"args": ["cut", to]})
        upload = Upload(kept)
        status = peer.connection.read(
            "POST", "/v1/videos", params=params, body=upload.open, can_repeat=False
        )
        order = VideoOrder(split.having({"job.input": upload.digest()}), kept, Readers.of(source))
        video = Video(peer, json.loads(status)["video"], order)
        weakref.finalize(order, copies.pop_all().close)
        return video


class Video(PartsTask):
    """A video that a node converts. `Node.video` returns it by its id.

    While it is `running`, its status has `frames`, `frames_done` and `frames_per_second`, each as
    soon as it is known.
    """

    def __init__(self, peer: Peer, id: str, order: VideoOrder | None = None) -> None:
        super().__init__(peer, "videos", id)
        self._order = order

    def wait(self, *, out: FileName | None = None) -> NewVideo:
        """Waits for the end of the conversion, and returns the new video with its proof.

        The video goes to the file `out`, if one is given, whole or not at all, and its proof beside
        it: that of `new.webm` to `new.webm.proof`. A video that cannot be converted raises
        `NodeError`.
        """
        refuse_url(out)
        status = self._done()
        signed = self._connection.read("GET", f"/v1/runs/{self.id}/proof")
        with reading_response():
            proof = VideoProof(signed)
        order = self._order
        orders = order.jobs(self._peer, proof) if order else None
        source = unchanged(order.source, order.split.fields["job.input"]) if order else None
        readers = order.readers if order else NOBODY

        def check(output: Source) -> None:
            accept(self._peer, proof, orders, output, source=source, cost=status.get("cost"))

        def attempt() -> NewVideo:
            with self._connection.open("GET", f"/v1/runs/{self.id}/output") as response:
                path, content = receive(response, out, readers, proof.output_bytes, check)
                return NewVideo(proof.frames, status.get("notes", []), path, signed, content)

        video = self._connection.repeat(attempt)
        if video.path is not None:
            with replace_file(f"{video.path}.proof", readers) as file:
                file.write(signed)
        return video
