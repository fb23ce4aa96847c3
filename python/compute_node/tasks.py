"""Tasks: slices that the node has accepted, and runs to an end even if it is killed meanwhile."""

from __future__ import annotations

import json
import time
from collections.abc import Iterator
from dataclasses import dataclass, fields, replace
from typing import Any
from urllib.parse import quote

from .errors import GuestFailed, NodeError, reading_response
from .new_files import NOBODY, Readers
from .order import Order
from .peer import Peer
from .run import Result, Stated, fetch_proof, receive_result
from .sources import FileName, refuse_url

ENDED = ("done", "failed")
POLL_SECONDS_MIN, POLL_SECONDS_MAX = 0.01, 1.0


@dataclass(frozen=True)
class Run:
    """A task, or a run that has ended. Fields that do not apply to it are None."""

    state: str
    """`waiting`, `running`, `done` or `failed`. A run is `done` even if its guest has failed."""
    module: str
    input_bytes: int
    started_unix_ms: int
    slice_id: str | None = None
    task: str | None = None
    """The id for `Node.task`; None if no task has requested the run."""
    outcome: str | None = None
    """How the guest ended, or the code of the error if there was no run."""
    reason: str | None = None
    """Why the guest or the task failed."""
    output_bytes: int | None = None
    gas: int | None = None
    duration_us: int | None = None
    kind: str = "slice"
    cost: str | None = None
    """The charges of a task so far, as a decimal; None if it is free."""
    file_name: str | None = None
    mark: str | None = None
    """`failed` or `refused` for a cell of an agent, and `withdrawn` after an expulsion."""

    @classmethod
    def from_json(cls, record: dict[str, Any]) -> Run:
        known = {field.name for field in fields(cls)}
        return cls(**{name: value for name, value in record.items() if name in known})


class Task:
    """A task of a node. `Node.task` returns it by its id."""

    def __init__(
        self, peer: Peer, id: str, order: Order | None = None, readers: Readers = NOBODY
    ) -> None:
        self.id = quote(id, safe="")
        self._peer = peer
        self._connection = peer.connection
        self._order = order
        self._readers = readers

    def __repr__(self) -> str:
        return f"Task({self.id!r})"

    def status(self) -> dict[str, Any]:
        """Returns the status: its `state` is `waiting`, `running`, `done` or `failed`."""
        return dict(json.loads(self._connection.read("GET", f"/v1/slices/{self.id}")))

    def cancel(self) -> dict[str, Any]:
        """Cancels the task, unless it has ended, and returns its status."""
        return dict(json.loads(self._connection.read("POST", f"/v1/slices/{self.id}/cancel")))

    def retry(self, *, gas: int | None = None, timeout: float | None = None) -> Task:
        """Submits a failed task once more, also with other limits, and returns the new one."""
        order = None if self._order is None else retried(self._peer, self._order, gas)
        new = resubmit(self._peer, f"/v1/slices/{self.id}", gas, timeout)
        return Task(self._peer, new, order, self._readers)

    def events(self) -> Iterator[dict[str, Any]]:
        """Yields the status at each change, up to the end of the task."""
        status: dict[str, Any] = {}
        while status.get("state") not in ENDED:
            try:
                with self._connection.open("GET", f"/v1/slices/{self.id}/events") as response:
                    for line in response.iter_lines():
                        if line.startswith("data:"):
                            status = json.loads(line[len("data:") :])
                            yield status
            except NodeError as error:
                if error.retry_after is None:
                    raise
                time.sleep(error.retry_after)
                # Waits for a node that restarts.
                self.status()

    def wait(
        self, timeout: float | None = None, *, out: FileName | None = None, fail: bool = True
    ) -> Result:
        """Waits for the end of the task, and returns its result as `Node.run` does.

        Raises `TimeoutError` after `timeout` seconds. The task then goes on.
        """
        refuse_url(out)
        deadline, pause = time.monotonic() + (timeout or 0), POLL_SECONDS_MIN
        while (status := self.status())["state"] not in ENDED:
            left = pause if timeout is None else deadline - time.monotonic()
            if left <= 0:
                raise TimeoutError(f"task {self.id} is {status['state']} after {timeout} s")
            time.sleep(min(left, pause))
            pause = min(1.5 * pause, POLL_SECONDS_MAX)
        if status["state"] == "failed":
            error = status["error"]
            raise NodeError({"code": error["code"], "detail": error["message"]})
        if fail and (outcome := status["outcome"]) != "done":
            raise GuestFailed(f"the guest ended as `{outcome}`", outcome, status.get("log", ""))
        return self._result(status, out)

    def _result(self, status: dict[str, Any], out: FileName | None) -> Result:
        with reading_response():
            proof = fetch_proof(self._connection, status["slice_id"])
            stated = Stated(proof, status["outcome"], status.get("cost"))

        def attempt() -> Result:
            with self._connection.open("GET", f"/v1/runs/{self.id}/output") as response:
                return receive_result(self._peer, self._order, stated, response, out, self._readers)

        return replace(self._connection.repeat(attempt), _slice_id=self.id, cost=None)


def retried(peer: Peer, order: Order, gas: int | None) -> Order:
    """Returns the order of a retry, which has the present prices."""
    options = order.options if gas is None else {**order.options, "gas": gas}
    return replace(order, options=options, prices=peer.current_prices())


def resubmit(peer: Peer, path: str, gas: int | None, timeout: float | None) -> str:
    """Retries the task at `path`, and returns the id of the new one."""
    limits = {"gas": gas, "timeout_ms": None if timeout is None else round(1000 * timeout)}
    given = [(name, limit) for name, limit in limits.items() if limit is not None]
    response = peer.connection.read("POST", f"{path}/retry", params=given, can_repeat=False)
    return str(json.loads(response)["task"])
