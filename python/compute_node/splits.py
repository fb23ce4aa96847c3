"""Jobs of many parts: the node cuts the data, maps each part, and reduces the outputs."""

from __future__ import annotations

import json
import os
import warnings
import weakref
from base64 import b64decode
from collections.abc import Sequence
from contextlib import ExitStack
from copy import copy
from dataclasses import dataclass, replace
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from .cut import RecordRule
from .errors import FalseResponse, reading_response
from .job import Job, RunBody, number, query
from .new_files import NOBODY, Readers, replace_file
from .order import Order, accept
from .parts_task import PartsTask, unchanged
from .peer import Guest, Peer
from .proof import Fields, digest
from .run import receive
from .sources import FileName, Source, refuse_url, rereadable
from .split_proof import SplitProof
from .split_result import SplitResult
from .tasks import resubmit, retried

# Name of the last asset of a reduce step.
LENGTHS = "part-lengths"


@dataclass(frozen=True)
class SplitSteps:
    """The arguments of `Node.split` that a single run lacks."""

    part_bytes: int
    records: str | None
    record_lines: int | None
    header_lines: int | None
    reduce: str | None
    reduce_args: str | Sequence[str]


class SplitRequest:
    """A request for a split job. It holds the data as long as a result may need checking."""

    def __init__(self, peer: Peer, guest: str, data: Source, steps: SplitSteps, job: Job) -> None:
        name = data if isinstance(data, (str, os.PathLike)) else getattr(data, "name", "")
        suffix = Path(str(name).lower().removesuffix(".gz")).suffix
        self.steps = steps
        self.readers = Readers.of(data)
        self.records = steps.records
        self.record_lines = steps.record_lines
        if not self.records and self.record_lines is None:
            self.records = {".csv": "csv", ".tsv": "tsv"}.get(suffix)
            self.record_lines = {".fastq": 4, ".fq": 4}.get(suffix)
        args = [steps.reduce_args] if isinstance(steps.reduce_args, str) else steps.reduce_args
        self.params = [*query(guest, job), ("split_bytes", steps.part_bytes)]
        self.params += [("records", self.records)] if self.records else []
        self.params += [] if self.record_lines is None else [("record_lines", self.record_lines)]
        self.params += [] if steps.header_lines is None else [("header_lines", steps.header_lines)]
        self.params += [("reduce", steps.reduce)] if steps.reduce else []
        self.params += [("reduce_arg", arg) for arg in args]
        self.map = Order.of(peer, Guest.named(guest), job)
        self.reduce = Order.of(peer, Guest(steps.reduce), {"args": args}) if steps.reduce else None
        with ExitStack() as copies:
            self.source = copies.enter_context(rereadable(data))
            self.body = RunBody(self.source, job)
            weakref.finalize(self.body, copies.pop_all().close)

    def orders(self, proof: SplitProof) -> list[Order]:
        """Checks the cut of a proof, and returns the order of each step."""
        header_lines = self.steps.header_lines
        lines = None if header_lines is None else number("header_lines", header_lines)
        if self.record_lines is not None:
            rule = RecordRule("record_lines", lines, number("record_lines", self.record_lines))
        elif self.records:
            rule = RecordRule(self.records, lines)
        else:
            rule = guessed_rule(proof, lines)
        check_unsigned(proof, number("bytes", self.steps.part_bytes), rule)
        part = self.map.having({"job.assets": self.body.sent()["job.assets"]})
        last = [self.reduce.having(inherited(proof))] if self.reduce else []
        return [part] * len(proof.parts) + last

    def run(self, peer: Peer) -> SplitResult:
        response = peer.connection.fetch(
            "POST", "/v1/splits", params=self.params, headers=self.body.headers, body=self.body.open
        )
        with reading_response():
            found = response.json()
            signed = b64decode(found["proof"])
            output = b64decode(found["output"])
            part_outputs = b64decode(found["part_outputs"]) if self.reduce else None
            proof = SplitProof(signed, part_outputs)
        cost = response.headers.get("Slice-Cost")
        accept(peer, proof, self.orders(proof), output, source=self.source, cost=cost)
        said = warn(found.get("warnings", ())), tuple(found.get("notes", ()))
        counts = len(proof.parts), gas_of(proof)
        return SplitResult(*counts, output, part_outputs, signed, *said, self.readers)

    def submit(self, peer: Peer) -> SplitTask:
        status = peer.connection.read(
            "POST",
            "/v1/splits",
            params=self.params,
            headers={**self.body.headers, "Prefer": "respond-async"},
            body=self.body.open,
            can_repeat=False,
        )
        with reading_response():
            return SplitTask(peer, json.loads(status)["task"], self)


class SplitTask(PartsTask):
    """A split job that a node runs. `Node.split_task` returns it by its id.

    While it is `running`, its status has `parts` and `parts_done`.
    """

    def __init__(self, peer: Peer, id: str, request: SplitRequest | None = None) -> None:
        super().__init__(peer, "splits", id)
        self._request = request
        self._readers = request.readers if request else NOBODY

    def wait(self, *, out: FileName | None = None) -> SplitResult:
        """Waits for the end of the job. A job without a result raises `NodeError`.

        With `out`, the result goes to `OUT.output`, `.parts` and `.proof` instead of memory, once
        it has passed all checks.
        """
        refuse_url(out)
        status = self._done()
        if out is None:
            return self._receive(status, None)
        Path(out).parent.mkdir(parents=True, exist_ok=True)
        name = os.fspath(out)
        with TemporaryDirectory(prefix=".compute_node-", dir=Path(out).parent) as directory:
            result = self._receive(status, Path(directory))
            with replace_file(Path(directory, "proof"), self._readers) as proof:
                proof.write(result.proof)
            files = {it.name: it.replace(f"{name}.{it.name}") for it in Path(directory).iterdir()}
        return replace(result, _output=files["output"], _part_outputs=files.get("parts"))

    def retry(self, *, gas: int | None = None, timeout: float | None = None) -> SplitTask:
        """Submits a failed job once more, also with other limits, and returns the new one."""
        request = copy(self._request)
        if request is not None:
            request.map = retried(self._peer, request.map, gas)
        new = resubmit(self._peer, f"/v1/runs/{self.id}", gas, timeout)
        return SplitTask(self._peer, new, request)

    def _receive(self, status: dict[str, Any], directory: Path | None) -> SplitResult:
        signed = self._connection.read("GET", f"/v1/runs/{self.id}/proof")
        with reading_response():
            proof = SplitProof(signed, None)
        request = self._request
        orders = request.orders(proof) if request else None
        source = unchanged(request.source, request.body.sent()["job.input"]) if request else None
        length = sum(part["output"]["bytes"] for part in proof.parts)
        parts = None
        if proof.reduce:
            parts = proof.part_outputs = self._fetch(f"{self._path}/parts", length, directory)
            length = proof.reduce["output"]["bytes"]
        output = self._fetch(f"/v1/runs/{self.id}/output", length, directory)
        accept(self._peer, proof, orders, output, source=source, cost=status.get("cost"))
        said = warn(status.get("warnings", ())), tuple(status.get("notes", ()))
        counts = len(proof.parts), gas_of(proof)
        return SplitResult(*counts, output, parts, signed, *said, self._readers)

    def _fetch(self, route: str, length: int, directory: Path | None) -> bytes | Path:
        """Downloads a file, into `directory` if one is given. The caller checks it."""
        out = None if directory is None else directory / Path(route).name

        def attempt() -> bytes | Path:
            with self._connection.open("GET", route) as response:
                path, content = receive(response, out, self._readers, length, lambda _: None)
                return path or content

        return self._connection.repeat(attempt)


def gas_of(proof: SplitProof) -> int:
    return sum(step["gas"] for step in proof.jobs)


def warn(texts: Sequence[str]) -> tuple[str, ...]:
    """Issues warnings at the line that has called the client."""
    for text in texts:
        warnings.warn(text, stacklevel=4)
    return tuple(texts)


def guessed_rule(proof: SplitProof, header_lines: int | None) -> RecordRule:
    """Returns the rule that the node has chosen, with the header of the order if that has one."""
    rule = proof.rules[0] if proof.rules else None
    if rule is None:
        raise FalseResponse("its proof has another cut than the order")
    return rule if header_lines is None else rule._replace(header_lines=header_lines)


def check_unsigned(proof: SplitProof, part_bytes: int, rule: RecordRule) -> None:
    """Checks the values in a proof that no signature covers."""
    if proof.part_bytes != part_bytes or proof.rules != [rule]:
        raise FalseResponse("its proof has another cut than the order")
    texts = {digest(text).hex() for text in [b"", *proof.texts]}
    if any(step["job.args"] not in texts for step in proof.jobs):
        raise FalseResponse("its proof lacks the arguments of a step")


def inherited(proof: SplitProof) -> Fields:
    """Returns the world and the assets that the reduce step has from the map step."""
    part = proof.parts[0]
    assets = part["job.assets"]
    names = part["job.world.asset_names"]
    return {
        **{name: value for name, value in part.items() if name.startswith("job.world.")},
        "job.assets": [*assets, proof.lengths_digest],
        "job.world.asset_names": [*names, *map(str, range(len(names), len(assets))), LENGTHS],
    }
