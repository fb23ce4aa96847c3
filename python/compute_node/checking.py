"""Checks proofs, without a node."""

from __future__ import annotations

import json
import os
from base64 import b64decode, b64encode
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from . import video_proof
from .proof import JSON_BYTES_MAX, MAGIC, Fields, InvalidProof, read_json, read_proof, to_json
from .rules import contradiction
from .sources import Source, decode, digest_of, opener
from .tree import archive, files_in
from .video_proof import VideoProof

# Fields that a response of the node, or a line of `run --json`, has beside the proof.
BESIDE_PROOF = ("file", "source", "log")
BASE64_BEGIN = b64encode(MAGIC[:6]).decode()


@dataclass(frozen=True)
class Checked:
    """Content of a valid proof. It is true if the given files and signer are those of the proof."""

    signer: str
    """Public key of the node that has signed the proof, as `key show` prints it."""
    outcome: str
    """How the guest ended: `done`, or the code of its failure."""
    input: bool | None
    """Whether the given input is that of the proof; None if none was given."""
    output: bool | None
    """Whether the given output is that of the proof; None if none was given."""
    is_by_signer: bool | None
    """Whether the given key has signed the proof; None if none was given."""
    fields: dict[str, Any]
    """All fields of the proof, in its JSON format. A video has `to`, `signer` and `jobs`."""

    def __bool__(self) -> bool:
        return False not in (self.input, self.output, self.is_by_signer)


def check(
    proof: Source | dict[str, Any],
    *,
    input: Source | None = None,
    output: Source | Mapping[str, Source] | None = None,
    signer: str | None = None,
) -> Checked:
    """Checks the signature of a proof, and whether it belongs to the given files.

    The proof is a file or its bytes, in binary or JSON, a response of the node, or the text of
    a header `Slice-Proof`. Raises `InvalidProof` if its signer has not signed it.

    If the program wrote several files, `output` is their folder, or a dictionary with the name that
    the program gave to each.

    For the proof of a video, `input` is the source and `output` the new video. `signer` must have
    signed all its jobs.

    A signature does not make a claim true: run the slice again for that.
    """
    content = read_any(proof)
    if isinstance(content, VideoProof):
        return check_video(content, input, output, signer)
    fields = consistent(content)
    return Checked(
        signer=fields["signer"],
        outcome=fields["outcome"]["code"],
        input=None if input is None else digest_of(input) == fields["job"]["input"],
        output=None if output is None else is_output(output, fields),
        is_by_signer=None if signer is None else signer == fields["signer"],
        fields=fields,
    )


def check_video(
    video: VideoProof,
    input: Source | None,
    output: Source | Mapping[str, Source] | None,
    signer: str | None,
) -> Checked:
    if isinstance(output, Mapping):
        raise ValueError("the proof of a video is about one file; give that file as `output`")
    jobs = [consistent(job) for job in video.jobs]
    return Checked(
        signer=jobs[-1]["signer"],
        outcome=jobs[-1]["outcome"]["code"],
        input=None if input is None else video.has_source(input),
        output=None if output is None else video.has_output(output),
        is_by_signer=None if signer is None else all(job["signer"] == signer for job in jobs),
        fields={"to": video.to, "signer": jobs[-1]["signer"], "jobs": jobs},
    )


def consistent(proof: Fields) -> Fields:
    """Returns the JSON format of a proof that does not contradict itself."""
    fields = to_json(proof)
    if broken := contradiction(fields):
        raise InvalidProof(f"the proof is damaged: {broken}")
    return fields


def is_output(output: Source | Mapping[str, Source], fields: dict[str, Any]) -> bool:
    """Returns whether a file, or all files of a tree, are what the program wrote."""
    world = fields["job"]["world"]
    if isinstance(output, (str, os.PathLike)) and os.path.isdir(output):
        output = files_in(output)
    if isinstance(output, Mapping):
        output = archive(output, world["time_unix_ms"] // 1000)
    elif world["output"] == "tree" and digest_of(output) != fields["output"]:
        raise ValueError(
            "the program wrote several files, and the proof is about all of them together; give "
            "their folder, or a dictionary such as {'small.webp': 'lake-small.webp', ...}"
        )
    is_same: bool = digest_of(output) == fields["output"]
    return is_same


def read_any(proof: Source | dict[str, Any]) -> Fields | VideoProof:
    """Reads a proof in any of its forms."""
    if isinstance(proof, dict):
        return read_response(proof)
    if isinstance(proof, str) and proof.startswith(BASE64_BEGIN):
        proof = proof.encode()
    read = bytearray()
    for piece in opener(proof)().pieces:
        read += piece
        is_video = read.startswith(video_proof.MAGIC)
        if len(read) > (video_proof.BYTES_MAX if is_video else JSON_BYTES_MAX):
            raise InvalidProof("the data is longer than any proof")
    data = bytes(read)
    if data.startswith(video_proof.MAGIC):
        return VideoProof(data)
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
