"""Checks proofs, without a node."""

from __future__ import annotations

import json
import os
from base64 import b64decode, b64encode
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Union

from . import container, split_proof, video_proof
from .proof import JSON_BYTES_MAX, MAGIC, Fields, InvalidProof, read_json, read_proof, to_json
from .rules import consistent
from .sources import Source, decode, digest_of, digest_of_pieces, opener
from .split_proof import SplitProof
from .tree import BLOCK_BYTES, archive, files_in
from .video_proof import VideoProof

# Fields that a response of the node, or a line of `run --json`, has beside the proof.
BESIDE_PROOF = ("file", "source", "log")
BASE64_BEGIN = b64encode(MAGIC[:6]).decode()


class JobProof:
    """The proof of one job, which does not contradict itself."""

    def __init__(self, fields: Fields) -> None:
        self.fields = consistent(fields)
        self.jobs = [fields]
        self.outcome: str = fields["outcome"]["code"]

    def has_source(self, source: Source) -> bool:
        return bool(digest_of(source) == self.fields["job.input"])

    def has_output(self, output: Source) -> bool:
        return bool(digest_of(output) == self.fields["output"])


AnyProof = Union[JobProof, SplitProof, VideoProof]


@dataclass(frozen=True)
class Checked:
    """Content of a valid proof. It is true if the given files and signer are those of the proof."""

    signer: str
    """Public key of the node that has signed the proof, as `key show` prints it.

    If the jobs of a video or a split job have several signers, it has all, separated by commas.
    """
    outcome: str
    """How the guest ended: `done`, or the code of its failure."""
    input: bool | None
    """Whether the given input is that of the proof; None if none was given."""
    output: bool | None
    """Whether the given output is that of the proof; None if none was given."""
    is_by_signer: bool | None
    """Whether the given key has signed the proof; None if none was given."""
    fields: dict[str, Any]
    """All fields of the proof, in its JSON format.

    A split job has `signer` and `jobs`, and a video also `to`.
    """

    def __bool__(self) -> bool:
        return False not in (self.input, self.output, self.is_by_signer)


def check(
    proof: Source | dict[str, Any],
    *,
    input: Source | None = None,
    output: Source | Mapping[str, Source] | None = None,
    signer: str | None = None,
    part_outputs: Source | None = None,
) -> Checked:
    """Checks the signature of a proof, and whether it belongs to the given files.

    The proof is a file or its bytes, in binary or JSON, a response of the node, or the text of
    a header `Slice-Proof`. Raises `InvalidProof` if its signer has not signed it.

    If the program wrote several files, `output` is their folder, or a dictionary with the name that
    the program gave to each.

    For the proof of a video, `input` is the source and `output` the new video. `signer` must have
    signed all its jobs. The same holds for a split job of one file; with a reduce step, its
    `output` needs `part_outputs`.

    A signature does not make a claim true: run the slice again for that.
    """
    read = read_any(proof, part_outputs)
    content = JobProof(read) if isinstance(read, dict) else read
    jobs = [to_json(job) for job in content.jobs]
    signers = ",".join(sorted({job["signer"] for job in jobs}))
    fields = jobs[0] if isinstance(content, JobProof) else {"signer": signers, "jobs": jobs}
    if isinstance(content, VideoProof):
        fields["to"] = content.to
    return Checked(
        signer=signers,
        outcome=jobs[-1]["outcome"]["code"],
        input=None if input is None else content.has_source(input),
        output=None if output is None else is_output(output, content),
        is_by_signer=None if signer is None else signer.lower() == signers,
        fields=fields,
    )


def is_output(output: Source | Mapping[str, Source], proof: AnyProof) -> bool:
    """Returns whether a file, or all files of a tree, are what the program wrote."""
    job = proof.jobs[-1]
    if isinstance(proof, SplitProof) and job["job.world.output"] == "tree":
        return proof.has_reduced() and is_output(output, JobProof(job))
    is_done = isinstance(proof, JobProof) and proof.outcome == "done"
    # A guest that has failed leaves no tree, but it has its changes.
    source: str = job["job.world.output"]
    is_tree = (is_done and source == "tree") or source == "changes"
    if isinstance(output, (str, os.PathLike)) and os.path.isdir(output):
        files = files_in(output) if is_tree else None
        return files is not None and is_output(files, proof)
    if isinstance(output, Mapping):
        if not isinstance(proof, JobProof):
            raise ValueError("the proof is about one file; give that file as `output`")
        packed = archive(output, job["job.world.time_unix_ms"] // 1000)
        return is_tree and digest_of_pieces(packed) == job["output"]
    if not is_tree:
        return proof.has_output(output)
    found: Fields = digest_of(output)
    if found["bytes"] % BLOCK_BYTES:
        raise ValueError(
            "the program wrote several files, and the proof is about all of them together; give "
            "their folder, or a dictionary such as {'small.webp': 'lake-small.webp', ...}"
        )
    return bool(found == job["output"])


def read_any(
    proof: Source | dict[str, Any], part_outputs: Source | None
) -> Fields | SplitProof | VideoProof:
    """Reads a proof in any of its forms."""
    if isinstance(proof, dict):
        return read_response(proof)
    if isinstance(proof, str) and proof.startswith(BASE64_BEGIN):
        proof = proof.encode()
    read = bytearray()
    for piece in opener(proof)().pieces:
        read += piece
        has_many = read.startswith((video_proof.MAGIC, split_proof.MAGIC))
        if len(read) > (container.BYTES_MAX if has_many else JSON_BYTES_MAX):
            raise InvalidProof("the data is longer than any proof")
    data = bytes(read)
    if data.startswith(video_proof.MAGIC):
        return VideoProof(data)
    if data.startswith(split_proof.MAGIC):
        return SplitProof(data, part_outputs)
    if data.startswith(MAGIC):
        return read_proof(data)
    try:
        text = decode(data).strip()
        if text.startswith(BASE64_BEGIN):
            return read_proof(b64decode(text, validate=True))
        return read_response(json.loads(text, object_pairs_hook=without_repetition))
    except (ValueError, TypeError, RecursionError):
        raise InvalidProof("the data is not a proof in the binary or JSON format") from None


def read_response(response: object) -> Fields:
    """Reads the JSON format of a proof, also in the node's response to a run."""
    if not isinstance(response, dict):
        raise InvalidProof("the data is not the JSON format of a proof")
    return read_json({key: response[key] for key in response if key not in BESIDE_PROOF})


def without_repetition(fields: list[tuple[str, Any]]) -> dict[str, Any]:
    found = dict(fields)
    if len(found) < len(fields):
        raise InvalidProof("a field of the JSON format is repeated")
    return found
