"""A run of a guest on a slice, and its result."""

from __future__ import annotations

import os
import secrets
from base64 import b64decode
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from decimal import Decimal
from functools import cached_property
from pathlib import Path
from typing import IO
from urllib.parse import quote

import httpx

from . import proof as proofs
from .connection import Connection, error_of
from .job import Job, body, query
from .sources import FileName, Source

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
        return int(proofs.read_proof(self.proof)["gas"])

    @property
    def output(self) -> bytes:
        """The output of the guest."""
        return self._content if self.path is None else self.path.read_bytes()

    @cached_property
    def log(self) -> str:
        """The end of the guest's log, as the node has stored it; it is fetched at the first use."""
        path = f"/v1/slices/{quote(self._slice_id, safe='')}/log"
        return self._connection.read("GET", path).decode()


def run_slice(
    connection: Connection,
    guest: str,
    slice: Source,
    out: FileName | None,
    fail: bool,
    job: Job,
    root: str | None = None,
) -> Result:
    """Runs a guest, and receives its output and its proof. `root` names a stored root tree."""
    params = [*query(guest, job), *([("asset_name", "/")] if root else [])]
    headers, open_body = body(slice, job, [root] if root else [])

    def attempt() -> tuple[httpx.Headers, Path | None, bytes]:
        with connection.open(
            "POST",
            "/v1/slices",
            params=[*params, ("fail", str(fail).lower())],
            headers={**headers, **order, "Accept": "application/octet-stream"},
            body=open_body,
        ) as response:
            if "Slice-Outcome" not in response.headers or "Slice-Id" not in response.headers:
                response.read()
                raise error_of(response)
            is_done = response.headers["Slice-Outcome"] == "done"
            return response.headers, *receive(response, out if is_done else None)

    with connection.order() as order:
        received, path, content = connection.repeat(attempt)
    slice_id, header = received["Slice-Id"], received.get("Slice-Proof")
    # The node leaves out the header if it would be long.
    proof = b64decode(header) if header else read_proof(connection, slice_id)
    cost = Decimal(received["Slice-Cost"]) if "Slice-Cost" in received else None
    return Result(received["Slice-Outcome"], proof, path, content, slice_id, connection, cost)


def receive(response: httpx.Response, out: FileName | None) -> tuple[Path | None, bytes]:
    """Returns the body of a response, or writes it to a file if one is given."""
    if out is None:
        content = response.read()
        check_length(response, len(content))
        return None, content
    with replace_file(out) as file:
        for piece in response.iter_raw():
            file.write(piece)
        check_length(response, file.tell())
    return Path(out), b""


def check_length(response: httpx.Response, length: int) -> None:
    """Detects a cut body that a proxy has sent without a length, so that the run is repeated."""
    header = response.headers.get("Slice-Proof")
    if header and "Content-Length" not in response.headers:
        proof = proofs.read_proof(b64decode(header))
        if proof["outcome"]["code"] == "done" and length < int(proof["output"]["bytes"]):
            raise httpx.ReadError("the output is incomplete")


def read_proof(connection: Connection, slice_id: str) -> bytes:
    """Returns the stored proof of a slice, in binary format."""
    path = f"/v1/proofs/{quote(slice_id, safe='')}"
    return connection.read("GET", path, headers={"Accept": PROOF})


@contextmanager
def replace_file(name: FileName) -> Iterator[IO[bytes]]:
    """Opens a temporary file, which gets its name once its content is complete."""
    temporary = Path(name).with_name(f".compute_node-{secrets.token_hex(8)}")
    try:
        with open(temporary, "xb") as file:
            yield file
        os.replace(temporary, name)
    except BaseException:
        temporary.unlink(missing_ok=True)
        raise
