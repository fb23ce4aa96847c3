"""The parts that the proofs of videos and of split jobs share: host/split/container.rs."""

from __future__ import annotations

import zlib
from collections.abc import Iterable, Sequence
from typing import IO, Callable, TypeVar

from .proof import Fields, InvalidProof, Reader
from .sources import digest_of_pieces, read_pieces

# Longest contents, as in the node.
BYTES_MAX = 512 << 20
NUMBER_BYTES_MAX = 10

T = TypeVar("T")


class Postcard(Reader):
    """Values in the postcard format, behind magic bytes."""

    def __init__(self, data: bytes, magic: bytes = b"") -> None:
        super().__init__(data)
        require(self.take(len(magic)) == magic, "a part has an unknown version")

    def number(self) -> int:
        value = 0
        for index in range(NUMBER_BYTES_MAX):
            (byte,) = self.take(1)
            value |= (byte & 127) << 7 * index
            if byte < 128:
                break
        require(byte < 128 and value < 1 << 63, "a number is too large")
        return value

    def blob(self) -> bytes:
        return self.take(self.number())

    def each(self, read: Callable[[], T]) -> list[T]:
        return [read() for _ in range(self.number())]

    def optional(self, read: Callable[[], T]) -> T | None:
        flag = self.number()
        require(flag < 2, "a flag is neither 0 nor 1")
        return read() if flag else None

    def end(self) -> None:
        require(self.position == len(self.data), "there are bytes after its end")


def require(condition: bool, fault: str) -> None:
    if not condition:
        raise InvalidProof(f"the proof is damaged: {fault}")


def decompress(data: bytes, magic: bytes) -> bytes:
    require(data.startswith(magic), "it is another kind of proof")
    gzip = zlib.decompressobj(16 + zlib.MAX_WBITS)
    try:
        contents = gzip.decompress(data[len(magic) :], BYTES_MAX)
    except zlib.error:
        contents = b""
    require(gzip.eof, "it is truncated or too long, or cannot be decompressed")
    require(not gzip.unused_data, "there are bytes after its end")
    return contents


def read_range(file: IO[bytes], part: range) -> Iterable[bytes]:
    """Reads a range, as far as the file has it."""
    stop = min(part.stop, file.seek(0, 2))
    return read_pieces(file, stop - file.seek(min(part.start, stop)))


def made(recipe: Sequence[bytes | range], source: IO[bytes]) -> Fields:
    """Returns digest and length of the file that a recipe makes."""
    parts = ([piece] if isinstance(piece, bytes) else read_range(source, piece) for piece in recipe)
    return digest_of_pieces(piece for part in parts for piece in part)


def has_outputs(joined: IO[bytes], jobs: Sequence[Fields]) -> bool:
    """Returns whether a file has the outputs of these jobs in their order, and nothing else."""
    end = 0
    for job in jobs:
        start, end = end, end + job["output"]["bytes"]
        if made([range(start, end)], joined) != job["output"]:
            return False
    return joined.seek(0, 2) == end
