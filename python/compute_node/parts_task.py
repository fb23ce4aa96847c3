"""Tasks of many parts: the common base of videos and split jobs."""

from __future__ import annotations

import json
import time
from collections.abc import Iterator
from contextlib import suppress
from typing import Any
from urllib.parse import quote

from .errors import NodeError
from .peer import Peer
from .sources import Source, digest_of
from .tasks import ENDED, POLL_SECONDS_MAX, POLL_SECONDS_MIN


class PartsTask:
    def __init__(self, peer: Peer, collection: str, id: str) -> None:
        self.id = quote(id, safe="")
        self._path = f"/v1/{collection}/{self.id}"
        self._peer = peer
        self._connection = peer.connection

    def __repr__(self) -> str:
        return f"{type(self).__name__}({self.id!r})"

    def status(self) -> dict[str, Any]:
        """Returns the status: its `state` is `waiting`, `running`, `done` or `failed`."""
        return dict(json.loads(self._connection.read("GET", self._path)))

    def progress(self) -> Iterator[dict[str, Any]]:
        """Yields the status at each change, up to the end of the task."""
        status: dict[str, Any] = {}
        pause = POLL_SECONDS_MIN
        while status.get("state") not in ENDED:
            if status:
                time.sleep(pause)
                pause = min(1.5 * pause, POLL_SECONDS_MAX)
            former, status = status, self.status()
            if status != former:
                yield status

    def cancel(self) -> dict[str, Any]:
        """Cancels the task, unless it has ended, and returns its status."""
        try:
            self._connection.read("POST", f"/v1/runs/{self.id}/cancel")
        except NodeError:
            if self.status()["state"] not in ENDED:
                raise
        return self.status()

    def remove(self) -> None:
        """Stops the task, and deletes its input, its output and its proof from the node."""
        self._connection.read("DELETE", self._path, can_repeat=False)

    def _done(self) -> dict[str, Any]:
        """Waits for the last status. A failure raises `NodeError`."""
        *_, status = self.progress()
        if status["state"] == "failed":
            error = status["error"]
            raise NodeError({"code": error["code"], "detail": error["message"]})
        return status


def unchanged(source: Source, sent: object) -> Source | None:
    """Returns the source, unless its file was changed or removed after the upload."""
    with suppress(OSError):
        if digest_of(source) == sent:
            return source
    return None
