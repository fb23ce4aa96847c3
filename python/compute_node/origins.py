"""The file to which a result of `map` belongs. The hidden file `.NAME.from` has its path."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from .inputs import printable
from .new_files import EVERYONE, replace_file
from .proof import PROOF_BYTES_MAX, InvalidProof, read_proof
from .sources import digest_of

# PATH_MAX of Linux.
RECORD_BYTES_MAX = 4096


@contextmanager
def claimed_place(file: Path, output: Path, proof: Path) -> Iterator[None]:
    """Records that a result belongs to `file`. Fails if that would replace another file's."""
    record = proof.with_name(f".{proof.stem}.from")
    # A relative path stays true if inputs and results move together.
    own = os.fsencode(relative_path(file.resolve(), proof.parent.resolve()))
    recorded = b""
    with suppress(FileNotFoundError), record.open("rb") as opened:
        recorded = opened.read(RECORD_BYTES_MAX)
    if recorded != own:
        if (output.exists() or proof.exists()) and not is_proof_of(proof, file):
            other = os.path.normpath(proof.parent / os.fsdecode(recorded))
            source = f"`{printable(other)}`" if recorded else "an unknown file"
            remedy = "choose another `out`, or remove it and its proof"
            raise FileExistsError(f"`{output}` is the result of {source}; {remedy}")
        # The record comes first, so that a killed call leaves no output without one.
        with replace_file(record, EVERYONE) as written:
            written.write(own)
    try:
        yield
    finally:
        if not output.exists() and not proof.exists():
            record.unlink(missing_ok=True)


def relative_path(path: Path, start: Path) -> str:
    try:
        return os.path.relpath(path, start)
    except ValueError:
        # On Windows, the two can be on different drives.
        return str(path)


def is_proof_of(proof: Path, file: Path) -> bool:
    digest = digest_of(file)
    try:
        with proof.open("rb") as opened:
            fields = read_proof(opened.read(PROOF_BYTES_MAX + 1))
    except (FileNotFoundError, InvalidProof):
        return False
    return bool(fields["job.input"] == digest)
