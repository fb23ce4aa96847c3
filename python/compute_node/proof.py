"""Reads and writes proofs: docs/design/formats.md, version 2.

The fields of a proof have the names and values of its JSON format. `job.limits.gas` is the field
`gas` of `limits` of `job`. Digests are hexadecimal digits.
"""

from __future__ import annotations

import json
from functools import reduce
from operator import getitem
from typing import Any, Callable, NamedTuple

from blake3 import blake3
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey

MAGIC, VERSION, PROOF_BYTES_MAX, BATCH_MAX, ASSETS_MAX = b"SLCPROOF", 2, 64 << 10, 256, 1_000
JSON_BYTES_MAX = 512 << 10
PURPOSE = "compute-host slice proof v2"

Fields = dict[str, Any]


class InvalidProof(Exception):
    """The data is no proof, or its signer has not signed it."""


class Reader:
    """Bytes that are not read yet."""

    def __init__(self, data: bytes) -> None:
        self.data, self.position = data, 0

    def take(self, count: int) -> bytes:
        self.position += count
        if self.position > len(self.data):
            raise InvalidProof("the proof is damaged: it is too short")
        return self.data[self.position - count : self.position]


class Codec(NamedTuple):
    """Reads a value from its bytes, and writes it."""

    read: Callable[[Reader], Any]
    write: Callable[[Any], bytes]


def number(size: int, signed: bool = False) -> Codec:
    return Codec(
        lambda reader: int.from_bytes(reader.take(size), "little", signed=signed),
        lambda value: value.to_bytes(size, "little", signed=signed),
    )


def hexadecimal(size: int) -> Codec:
    return Codec(lambda reader: reader.take(size).hex(), bytes.fromhex)


def sized(read: Callable[[bytes], Any], write: Callable[[Any], bytes]) -> Codec:
    def write_sized(value: object) -> bytes:
        data = write(value)
        return U32.write(len(data)) + data

    return Codec(lambda reader: read(reader.take(U32.read(reader))), write_sized)


def optional(codec: Codec) -> Codec:
    def read(reader: Reader) -> object | None:
        flag = U8.read(reader)
        if flag > 1:
            raise InvalidProof("the proof is damaged: a flag is neither 0 nor 1")
        return codec.read(reader) if flag else None

    return Codec(read, lambda value: b"\0" if value is None else b"\1" + codec.write(value))


def listed(codec: Codec) -> Codec:
    def read(reader: Reader) -> list[object]:
        count = U32.read(reader)
        if count > ASSETS_MAX:
            raise InvalidProof("the proof is damaged: it has more assets than a job may have")
        return [codec.read(reader) for _ in range(count)]

    return Codec(read, lambda values: U32.write(len(values)) + b"".join(map(codec.write, values)))


def read_outcome(reader: Reader) -> Fields:
    code, failure = TEXT.read(reader), FAILURE.read(reader)
    return {"code": code} if failure is None else {"code": code, "failure": failure}


U8, U16, U32, U64 = number(1), number(2), number(4), number(8)
BYTES, TEXT, DIGEST = sized(bytes, bytes), sized(bytes.decode, str.encode), hexadecimal(32)
FAILURE = optional(number(4, signed=True))
BLOB = Codec(
    lambda reader: {"blake3": DIGEST.read(reader), "bytes": U64.read(reader)},
    lambda blob: DIGEST.write(blob["blake3"]) + U64.write(blob["bytes"]),
)
OUTCOME = Codec(
    read_outcome,
    lambda outcome: TEXT.write(outcome["code"]) + FAILURE.write(outcome.get("failure")),
)

CLAIM = {
    "slice_id": TEXT,
    "job.workload": TEXT,
    "job.module": DIGEST,
    "job.input": BLOB,
    "job.args": DIGEST,
    "job.world.environment": DIGEST,
    "job.world.time_unix_ms": U64,
    "job.world.seed": optional(U64),
    "job.world.input_name": TEXT,
    "job.world.output": TEXT,
    "job.limits.gas": U64,
    "job.limits.memory_bytes": U64,
    "job.limits.output_bytes": U64,
    "job.assets": listed(DIGEST),
    "job.world.asset_names": listed(TEXT),
    "job.profile": DIGEST,
    "outcome": OUTCOME,
    "proof": optional(DIGEST),
    "output": BLOB,
    "gas": U64,
}
OBSERVED = {
    "observed.started_unix_ms": U64,
    "observed.duration_us": U64,
    "observed.memory_bytes": U64,
    "observed.engine": TEXT,
}
PLACE = {"batch.salt": hexadecimal(16), "batch.size": U32, "batch.index": U32}


def read_table(table: dict[str, Codec], data: bytes) -> Fields:
    reader = Reader(data)
    fields = {name: codec.read(reader) for name, codec in table.items()}
    if reader.position != len(data):
        raise InvalidProof("the proof is damaged: a part of it is too long")
    return fields


def write_table(table: dict[str, Codec], fields: Fields) -> bytes:
    return b"".join(codec.write(fields[name]) for name, codec in table.items())


def digest(data: bytes, domain: str | None = None) -> bytes:
    hasher = blake3(data) if domain is None else blake3(data, derive_key_context=domain)
    return hasher.digest()


def claim_digest(fields: Fields) -> str:
    return digest(write_table(CLAIM, fields), "compute-host slice proof claim v2").hex()


def signed_part(fields: Fields) -> bytes:
    """Returns the bytes of a proof before its place in a batch."""
    parts = [BYTES.write(write_table(table, fields)) for table in (CLAIM, OBSERVED)]
    return b"".join([MAGIC, U16.write(VERSION), *parts, DIGEST.write(fields["signer"])])


def close(data: bytes) -> bytes:
    """Appends the checksum."""
    return data + digest(data, "compute-host proof file v2")


def read_path(leaf: bytes, size: int, index: int, reader: Reader) -> tuple[bytes, list[str]]:
    """Returns the root of the batch, and the siblings on the way to it.

    Size and index imply how many siblings there are.
    """
    node, path = leaf, []
    while size > 1:
        if index ^ 1 < size:
            sibling = reader.take(32)
            path.append(sibling.hex())
            pair = sibling + node if index & 1 else node + sibling
            node = digest(pair, "compute-host proof batch node v2")
        size, index = (size + 1) // 2, index // 2
    return node, path


def signed_message(signer: bytes, size: int, root: bytes) -> bytes:
    return PURPOSE.encode() + digest(signer + U32.write(size) + root, PURPOSE)


FIELD_PRIME = 2**255 - 19
# Coordinates y of the eight points of small order: a signature by such a key fits any message.
ORDER_8 = 0x7A03AC9277FDC74EC6CC392CFA53202A0F67100D760B3CBA4FD84D3D706A17C7
SMALL_ORDER = {0, 1, FIELD_PRIME - 1, ORDER_8, FIELD_PRIME - ORDER_8}


def is_valid_point(point: bytes) -> bool:
    """Returns whether the bytes canonically encode a point whose order is not small."""
    y = int.from_bytes(point, "little") & ~(1 << 255)
    return y < FIELD_PRIME and y not in SMALL_ORDER


def verifies(signer: bytes, message: bytes, signature: bytes) -> bool:
    """Verifies strictly: each key and each signature has one encoding.

    `cryptography` refuses second forms of signatures, but accepts points of small order, and second
    forms of keys.
    """
    try:
        Ed25519PublicKey.from_public_bytes(signer).verify(signature, message)
    except InvalidSignature:
        return False
    return is_valid_point(signer) and is_valid_point(signature[:32])


def read_proof(data: bytes) -> Fields:
    """Reads the binary format of a proof, and checks its structure and its signature."""
    if len(data) > PROOF_BYTES_MAX or not data.startswith(MAGIC):
        raise InvalidProof("the file is not a proof in binary format")
    reader = Reader(data)
    reader.take(len(MAGIC))
    if (version := U16.read(reader)) != VERSION:
        raise InvalidProof(f"the proof has version {version}, and this program reads {VERSION}")
    if close(data[:-32]) != data:
        raise InvalidProof("the proof is damaged: its checksum does not fit its bytes")
    try:
        fields = read_table(CLAIM, BYTES.read(reader))
        fields.update(read_table(OBSERVED, BYTES.read(reader)))
    except UnicodeDecodeError:
        raise InvalidProof("the proof is damaged: a text in it is not UTF-8") from None
    signer = reader.take(32)
    part = data[: reader.position]
    fields.update({name: codec.read(reader) for name, codec in PLACE.items()})
    size, index = fields["batch.size"], fields["batch.index"]
    if not index < size <= BATCH_MAX:
        raise InvalidProof("the proof is damaged: its place in the batch does not exist")
    leaf = digest(bytes.fromhex(fields["batch.salt"]) + part, "compute-host proof batch leaf v2")
    root, path = read_path(leaf, size, index, reader)
    signature = reader.take(64)
    if reader.position + 32 != len(data):
        raise InvalidProof("the proof is damaged: it is too long")
    if not verifies(signer, signed_message(signer, size, root), signature):
        raise InvalidProof("its signer has not signed the proof")
    fields.update({"batch.path": path, "signer": signer.hex(), "signature": signature.hex()})
    return {"version": VERSION, "claim": claim_digest(fields), **fields}


def to_json(fields: Fields) -> Fields:
    """Returns the JSON format."""
    document: Fields = {}
    for name, value in fields.items():
        *path, last = name.split(".")
        reduce(lambda place, part: place.setdefault(part, {}), path, document)[last] = value
    return document


def read_json(document: Fields) -> Fields:
    """Reads the JSON format. Each value must be written as the node writes it."""
    names = [*CLAIM, *OBSERVED, *PLACE, "batch.path", "signer", "signature"]
    if document.get("version", VERSION) != VERSION:
        raise InvalidProof(
            f"the proof has version {document['version']}, and this program reads {VERSION}"
        )
    try:
        fields: Fields = {name: reduce(getitem, name.split("."), document) for name in names}
        path = b"".join(map(DIGEST.write, fields["batch.path"]))
        data = signed_part(fields) + write_table(PLACE, fields) + path
        data = close(data + bytes.fromhex(fields["signature"]))
    except (LookupError, TypeError, ValueError, AttributeError, OverflowError):
        raise InvalidProof("the data is not the JSON format of a proof") from None
    read = read_proof(data)
    # As texts, 1 differs from 1.0 and from true.
    if json.dumps(to_json(read), sort_keys=True) != json.dumps(document, sort_keys=True):
        raise InvalidProof("a value differs from the JSON format that the node writes")
    return read
