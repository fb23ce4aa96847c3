"""Videos that the node converts, and finishes even if it is killed meanwhile."""

from __future__ import annotations

import json
import time
import weakref
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from urllib.parse import quote

from .errors import NodeError, reading_response
from .order import Order, accept
from .peer import Guest, Peer
from .run import receive, replace_file
from .sources import FileName, Source, Upload, digest_of, rereadable
from .tasks import ENDED, POLL_SECONDS_MAX, POLL_SECONDS_MIN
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

    def jobs(self, peer: Peer, proof: VideoProof) -> list[Order]:
        planned = [
            Order.of(peer, Guest(step.workload, is_workload=True), {"args": step.args})
            for step in proof.steps[1:]
        ]
        return [self.split, *planned]

    def unchanged_source(self) -> Source | None:
        """Returns the source, unless its file was changed or removed after the upload."""
        with suppress(OSError):
            if digest_of(self.source) == self.split.fields["job.input"]:
                return self.source
        return None


def convert(peer: Peer, source: Source, to: str) -> Video:
    with ExitStack() as copies:
        kept = copies.enter_context(rereadable(source))
        split = Order.of(peer, Guest("mux", is_workload=True), {"args": ["cut", to]})
        upload = Upload(kept)
        status = peer.connection.read(
            "POST", "/v1/videos", params=[("to", to)], body=upload.open, can_repeat=False
        )
        order = VideoOrder(split.having({"job.input": upload.digest()}), kept)
        video = Video(peer, json.loads(status)["video"], order)
        weakref.finalize(video, copies.pop_all().close)
        return video


class Video:
    """A video that a node converts. `Node.video` returns it by its id."""

    def __init__(self, peer: Peer, id: str, order: VideoOrder | None = None) -> None:
        self.id = quote(id, safe="")
        self._peer = peer
        self._connection = peer.connection
        self._order = order

    def __repr__(self) -> str:
        return f"Video({self.id!r})"

    def status(self) -> dict[str, Any]:
        """Returns the status: its `state` is `waiting`, `running`, `done` or `failed`."""
        return dict(json.loads(self._connection.read("GET", f"/v1/videos/{self.id}")))

    def progress(self) -> Iterator[dict[str, Any]]:
        """Yields the status at each change, up to the end of the conversion.

        While the video is `running`, it has `frames`, `frames_done` and `frames_per_second`, each
        as soon as it is known.
        """
        status: dict[str, Any] = {}
        pause = POLL_SECONDS_MIN
        while status.get("state") not in ENDED:
            if status:
                time.sleep(pause)
                pause = min(1.5 * pause, POLL_SECONDS_MAX)
            former, status = status, self.status()
            if status != former:
                yield status

    def wait(self, *, out: FileName | None = None) -> NewVideo:
        """Waits for the end of the conversion, and returns the new video with its proof.

        The video goes to the file `out`, if one is given, whole or not at all, and its proof beside
        it: that of `new.webm` to `new.webm.proof`. A video that cannot be converted raises
        `NodeError`.
        """
        *_, status = self.progress()
        if status["state"] == "failed":
            error = status["error"]
            raise NodeError({"code": error["code"], "detail": error["message"]})
        signed = self._connection.read("GET", f"/v1/videos/{self.id}/proof")
        with reading_response():
            proof = VideoProof(signed)
        orders = self._order.jobs(self._peer, proof) if self._order else None
        source = self._order.unchanged_source() if self._order else None

        def check(output: Source) -> None:
            accept(self._peer, proof, orders, output, source=source, cost=status.get("cost"))

        def attempt() -> NewVideo:
            with self._connection.open("GET", f"/v1/videos/{self.id}/output") as response:
                path, content = receive(response, out, proof.output_bytes, check)
                return NewVideo(proof.frames, status.get("notes", []), path, signed, content)

        video = self._connection.repeat(attempt)
        if video.path is not None:
            with replace_file(f"{video.path}.proof") as file:
                file.write(signed)
        return video

    def remove(self) -> None:
        """Stops the conversion, and deletes the video, the new one and its proof from the node."""
        self._connection.read("DELETE", f"/v1/videos/{self.id}", can_repeat=False)


# Released names.
Film = Video
NewFilm = NewVideo
