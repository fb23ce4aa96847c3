"""Reads what a node signs beside proofs: docs/design/formats.md, *Signed statements*."""

from __future__ import annotations

import json

from .proof import BYTES, TEXT, U32, U64, Fields, InvalidProof, Reader, digest, read_proof, verifies

PRICE_LIST = "compute-host price list v1"
STATEMENT = "compute-host statement v1"
ROTATION = "compute-host key rotation v1"
CERTIFICATE = "compute-host certificate v1"
CERTIFICATE_MAGIC = b"SLCCERT1"


def check_signature(purpose: str, data: bytes, key: str, signature: str) -> None:
    message = purpose.encode() + digest(data, purpose)
    if not verifies(bytes.fromhex(key), message, bytes.fromhex(signature)):
        raise InvalidProof(f"the signature of its `{purpose}` is invalid")


def signer_of(purpose: str, document: object, seal: Fields) -> str:
    """Returns the key that has signed a price list or a statement."""
    text = json.dumps(document, ensure_ascii=False, separators=(",", ":"))
    check_signature(purpose, text.encode(), seal["key"], seal["signature"])
    return str(seal["key"])


def read_rotation(text: str) -> set[str]:
    """Returns the former key and its successor, both of which have signed the rotation."""
    signed, _, signatures = text.partition("signed-by-former ")
    by_former, _, by_successor = signatures.split()
    fields = dict(line.split(" ", 1) for line in signed.splitlines())
    check_signature(ROTATION, signed.encode(), fields["former"], by_former)
    check_signature(ROTATION, signed.encode(), fields["successor"], by_successor)
    return {fields["former"], fields["successor"]}


def read_certificate(data: bytes) -> tuple[str, dict[str, Fields]]:
    """Returns the signer of a quorum's certificate, and the proof of each owner."""
    reader = Reader(data)
    if reader.take(len(CERTIFICATE_MAGIC)) != CERTIFICATE_MAGIC:
        raise InvalidProof("its certificate has an unknown format")
    proofs = {}
    for _ in range(U32.read(reader)):
        owner = TEXT.read(reader)
        _pay = U64.read(reader)
        proofs[owner] = read_proof(BYTES.read(reader))
    signer = reader.take(32).hex()
    check_signature(CERTIFICATE, data[: reader.position], signer, data[reader.position :].hex())
    return signer, proofs
