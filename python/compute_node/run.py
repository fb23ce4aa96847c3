"""A run of a guest on a slice, and its result."""

from __future__ import annotations

from base64 import b64decode
from collections.abc import Iterator
from dataclasses import dataclass, field
from decimal import Decimal
from pathlib import Path
from typing import Callable
from urllib.parse import quote

import httpx

from .checking import JobProof
from .connection import Connection, error_of
from .errors import FalseResponse, GuestFailed, NodeError, reading_response
from .job import Job, RunBody, query
from .new_files import Readers, replace_file
from .order import Order, accept
from .peer import Guest, Peer
from .proof import read_proof
from .sources import FileName, Source, refuse_url

PROOF = "application/vnd.compute-host.proof"


@dataclass(frozen=True)
class Result:
    """Result of a run."""

    outcome: str
    """How the guest ended: `done`, or the code of its failure."""
    proof: bytes = field(repr=False)
    """The signed proof, in binary format."""
    path: Path | None
    """The file with the output, if one was wanted."""
    _content: bytes = field(repr=False)
    _slice_id: str = field(repr=False)
    _connection: Connection = field(repr=False, compare=False)
    cost: Decimal | None = field(default=None, repr=False, compare=False)
    """The charge for the request; `None` if it was free, or if the result is that of a task."""

    @property
    def gas(self) -> int:
        """The gas that the proof states."""
        return int(read_proof(self.proof)["gas"])

    @property
    def output(self) -> bytes:
        """The output of the guest."""
        return self._content if self.path is None else self.path.read_bytes()

    @property
    def log(self) -> str:
        """The end of the guest's log, as the node has stored it; it is fetched at the first use."""
        # Before Python 3.12, `cached_property` has a lock, which a `fork` can leave held.
        if "log" not in vars(self):
            path = f"/v1/runs/{quote(self._slice_id, safe='')}/log"
            vars(self)["log"] = self._connection.read("GET", path).decode()
        return str(vars(self)["log"])

    def member_proof(self) -> bytes | None:
        """Fetches the proof of the cluster member that ran the job; `None` if the node ran it."""
        own = read_proof(self.proof)
        path = f"/v1/proofs/{quote(own['slice_id'], safe='')}"
        try:
            proof = self._connection.read(
                "GET", path, params=[("member", "true")], headers={"Accept": PROOF}
            )
        except NodeError as error:
            if error.code == "no_member_proof":
                return None
            raise
        with reading_response():
            found = read_proof(proof)
            # The node may have rotated its key since it signed the result.
            current = read_proof(fetch_proof(self._connection, own["slice_id"]))
        if found["claim"] != own["claim"]:
            raise FalseResponse("the member's proof makes another claim")
        if found["signer"] in (own["signer"], current["signer"]):
            raise FalseResponse(
                "the member's proof has the same signer as the result; upgrade the node, or let "
                "its proxy pass on `member=true`"
            )
        return proof


def run_slice(
    peer: Peer,
    guest: str,
    slice: Source,
    out: FileName | None,
    fail: bool,
    job: Job,
    root: str | None = None,
    readers: Readers | None = None,
) -> Result:
    """Runs a guest, and receives its output and its proof. `root` names a stored root tree."""
    refuse_url(out)
    connection = peer.connection
    params = [*query(guest, job), *([("asset_name", "/")] if root else [])]
    body = RunBody(slice, job, [root] if root else [])
    order = Order.of(peer, Guest.named(guest), job)
    if root:
        order = order.having({"job.world.asset_names": ["/"]})
    readers = readers or Readers.of(slice)

    def attempt() -> Result:
        with connection.open(
            "POST",
            "/v1/slices",
            params=[*params, ("fail", str(fail).lower())],
            headers={**body.headers, **key, "Accept": "application/octet-stream"},
            body=body.open,
        ) as response:
            headers = response.headers
            if "Slice-Outcome" not in headers or "Slice-Id" not in headers:
                response.read()
                raise error_of(response)
            with reading_response():
                proof = b64decode(headers.get("Slice-Proof", ""))
            # The node leaves out the header if it would be long.
            proof = proof or fetch_proof(connection, headers["Slice-Id"])
            stated = Stated(proof, headers["Slice-Outcome"], headers.get("Slice-Cost"))
            return receive_result(peer, order.having(body.sent()), stated, response, out, readers)

    with connection.order() as key:
        result = connection.repeat(attempt)
    if fail and result.outcome != "done":
        raise GuestFailed(f"the guest ended as `{result.outcome}`", result.outcome, result.log)
    return result


@dataclass(frozen=True)
class Stated:
    """The node's statements about a run, before they are checked."""

    proof: bytes
    outcome: str
    cost: str | None


def receive_result(
    peer: Peer,
    order: Order | None,
    stated: Stated,
    response: httpx.Response,
    out: FileName | None,
    readers: Readers,
) -> Result:
    """Receives and checks the output of a run or a task."""
    with reading_response():
        proof = JobProof(read_proof(stated.proof))
    if proof.outcome != stated.outcome:
        raise FalseResponse(f"it states {stated.outcome!r}, and its proof {proof.outcome!r}")
    path, content = receive(
        response,
        out if proof.outcome == "done" else None,
        readers,
        proof.fields["output"]["bytes"],
        lambda output: accept(peer, proof, [order] if order else None, output, cost=stated.cost),
    )
    cost = Decimal(stated.cost) if order and stated.cost else None
    slice_id = proof.fields["slice_id"]
    return Result(proof.outcome, stated.proof, path, content, slice_id, peer.connection, cost)


def receive(
    response: httpx.Response,
    out: FileName | None,
    readers: Readers,
    length: int,
    check: Callable[[Source], None],
) -> tuple[Path | None, bytes]:
    """Returns an output that passes `check`, or writes it to a file if one is given."""
    if out is None:
        content = b"".join(read_output(response, length))
        check(content)
        return None, content
    with replace_file(out, readers) as file:
        file.writelines(read_output(response, length))
        file.flush()
        check(file.name)
    return Path(out), b""


def read_output(response: httpx.Response, length: int) -> Iterator[bytes]:
    """Yields a body, up to the length that its proof names."""
    left = length
    for piece in response.iter_bytes():
        left -= len(piece)
        if left < 0:
            raise FalseResponse(f"its output has more than the {length} bytes of its proof")
        yield piece
    # A proxy has sent a cut body without a length. This error repeats the request.
    if left and "Content-Length" not in response.headers:
        raise httpx.ReadError("the output is incomplete")


def fetch_proof(connection: Connection, slice_id: str) -> bytes:
    """Returns the stored proof of a slice, in binary format."""
    path = f"/v1/proofs/{quote(slice_id, safe='')}"
    return connection.read("GET", path, headers={"Accept": PROOF})
