"""Jobs of many parts: the node cuts the data, maps each part, and reduces the outputs."""

from __future__ import annotations

import os
from base64 import b64decode
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path

from .cut import RecordRule
from .errors import FalseResponse, reading_response
from .job import Job, RunBody, number, query
from .order import Order, accept
from .peer import Guest, Peer
from .proof import Fields, digest
from .sources import FileName, Source, rereadable
from .split_proof import SplitProof

# Name of the last asset of a reduce step.
LENGTHS = "part-lengths"


@dataclass(frozen=True)
class SplitResult:
    """The result of a job of many parts."""

    parts: int
    gas: int
    output: bytes = field(repr=False)
    """The output of the reduce step, or else the outputs of the parts in their order."""
    part_outputs: bytes | None = field(repr=False)
    """The outputs of the parts, if they were reduced."""
    proof: bytes = field(repr=False)
    """The proof of all steps, for `node verify`."""

    def save(self, path: FileName) -> None:
        """Writes the files that `node verify` needs: `PATH.output`, `.parts` and `.proof`."""
        Path(path).parent.mkdir(parents=True, exist_ok=True)
        files = {".output": self.output, ".parts": self.part_outputs, ".proof": self.proof}
        for suffix, content in files.items():
            if content is not None:
                Path(os.fspath(path) + suffix).write_bytes(content)


def run_split(
    peer: Peer,
    guest: str,
    data: Source,
    part_bytes: int,
    records: str | None,
    header_lines: int | None,
    reduce: str | None,
    reduce_args: str | Sequence[str],
    job: Job,
) -> SplitResult:
    name = data if isinstance(data, (str, os.PathLike)) else getattr(data, "name", "")
    by_name = {".csv": "csv", ".tsv": "tsv"}.get(Path(str(name)).suffix.lower(), "lines")
    params = [*query(guest, job), ("split_bytes", part_bytes), ("records", records or by_name)]
    params += [] if header_lines is None else [("header_lines", header_lines)]
    params += [("reduce", reduce)] if reduce else []
    several = [reduce_args] if isinstance(reduce_args, str) else reduce_args
    params += [("reduce_arg", arg) for arg in several]
    map_order = Order.of(peer, Guest.named(guest), job)
    reduce_order = Order.of(peer, Guest(reduce), {"args": several}) if reduce else None

    with rereadable(data) as source:
        body = RunBody(source, job)
        response = peer.connection.fetch(
            "POST", "/v1/splits", params=params, headers=body.headers, body=body.open
        )
        with reading_response():
            found = response.json()
            signed = b64decode(found["proof"])
            output = b64decode(found["output"])
            part_outputs = b64decode(found["part_outputs"]) if reduce else None
            proof = SplitProof(signed, part_outputs)
        lines = None if header_lines is None else number("header_lines", header_lines)
        check_unsigned(proof, number("bytes", part_bytes), RecordRule(records or by_name, lines))
        orders = [map_order.having({"job.assets": body.sent()["job.assets"]})] * len(proof.parts)
        if reduce_order:
            orders.append(reduce_order.having(inherited(proof)))
        accept(peer, proof, orders, output, source=source, cost=response.headers.get("Slice-Cost"))
    gas = sum(step["gas"] for step in proof.jobs)
    return SplitResult(len(proof.parts), gas, output, part_outputs, signed)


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
