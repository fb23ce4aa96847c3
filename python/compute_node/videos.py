"""Videos that the node converts, and finishes even if it is killed meanwhile."""

from __future__ import annotations

import json
import time
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from .connection import Connection
from .errors import NodeError
from .run import receive
from .sources import FileName
from .tasks import ENDED, POLL_SECONDS_MAX, POLL_SECONDS_MIN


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


class Video:
    """A video that a node converts. `Node.video` returns it by its id."""

    def __init__(self, connection: Connection, id: str) -> None:
        self._connection, self.id = connection, id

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
        proof = self._connection.read("GET", f"/v1/videos/{self.id}/proof")

        def attempt() -> NewVideo:
            with self._connection.open("GET", f"/v1/videos/{self.id}/output") as response:
                path, content = receive(response, out)
                return NewVideo(status["frames"], status.get("notes", []), path, proof, content)

        video = self._connection.repeat(attempt)
        if video.path is not None:
            video.path.with_name(f"{video.path.name}.proof").write_bytes(proof)
        return video

    def remove(self) -> None:
        """Stops the conversion, and deletes the video, the new one and its proof from the node."""
        self._connection.read("DELETE", f"/v1/videos/{self.id}", can_repeat=False)


# Released names.
Film = Video
NewFilm = NewVideo
