"""Jobs of many parts: the node cuts the data, maps each part, and reduces the outputs."""

from __future__ import annotations

import json
import os
from base64 import b64decode
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path

from .connection import Connection
from .job import Job, body, query
from .sources import FileName, Source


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
    connection: Connection,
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
    headers, open_body = body(data, job)
    text = connection.read("POST", "/v1/splits", params=params, headers=headers, body=open_body)
    found = json.loads(text)
    reduced = found["part_outputs"]
    return SplitResult(
        parts=found["parts"],
        gas=found["gas"],
        output=b64decode(found["output"]),
        part_outputs=None if reduced is None else b64decode(reduced),
        proof=b64decode(found["proof"]),
    )
