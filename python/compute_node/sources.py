"""Data of users: bytes, the name of a file, or an open file."""

from __future__ import annotations

import io
import json
import os
from collections.abc import Iterable, Iterator
from typing import IO, Callable, NamedTuple, Union

from blake3 import blake3

Source = Union[bytes, bytearray, memoryview, str, "os.PathLike[str]", IO[bytes]]
FileName = Union[str, "os.PathLike[str]"]

# Longer data is sent in pieces of this length.
PIECE_BYTES = 256 << 10


class Body(NamedTuple):
    """Bytes of a request, and their number if it is known."""

    length: int | None
    pieces: Iterable[bytes]


def opener(source: Source) -> Callable[[], Body]:
    """Returns a function that opens the data from its start, for each attempt to send it."""
    if isinstance(source, (bytes, bytearray, memoryview)):
        data = bytes(source)
        return lambda: Body(len(data), [data])
    if isinstance(source, (str, os.PathLike)):
        return lambda: open_file(source)
    if isinstance(source, io.TextIOBase):
        raise TypeError("the file is open as text; open it with mode 'rb'")
    if not hasattr(source, "read"):
        raise TypeError(
            f"cannot send a {type(source).__name__}; give bytes, a path or a binary file, "
            "such as the .npy file that numpy.save writes for an array"
        )
    file, start = source, source.tell() if source.seekable() else None
    attempts = iter([True])

    def open_again() -> Body:
        if start is not None:
            file.seek(start)
        elif not next(attempts, False):
            raise OSError("the data must be sent again, but its source can be read only once")
        # The length of the file can differ from that of its content, as for `gzip.open`.
        return Body(None, read_pieces(file))

    return open_again


def open_file(name: FileName) -> Body:
    file = open(name, "rb")
    # Some files, such as those in /proc, have a content but no length.
    length = os.fstat(file.fileno()).st_size or None
    if length is not None and length <= PIECE_BYTES:
        with file:
            data = file.read()
        return Body(len(data), [data])
    return Body(length, close_after(file, length))


def close_after(file: IO[bytes], length: int | None) -> Iterator[bytes]:
    with file:
        yield from read_pieces(file, length)


def read_pieces(file: IO[bytes], length: int | None = None) -> Iterator[bytes]:
    """Reads a file to its end, or `length` bytes of it."""
    left = length
    while piece := file.read(PIECE_BYTES if left is None else min(left, PIECE_BYTES)):
        yield piece
        left = None if left is None else left - len(piece)
    if left:
        raise OSError(f"`{file.name}` has become shorter while it was read")


def decode(data: bytes) -> str:
    """Decodes a text as editors and shells save it: in UTF-8 or UTF-16, with or without a mark."""
    return data.decode(json.detect_encoding(data))


def digest_of(source: Source) -> dict[str, object]:
    """Returns digest and length of the data, as a proof has them."""
    return digest_of_pieces(opener(source)().pieces)


def digest_of_pieces(pieces: Iterable[bytes]) -> dict[str, object]:
    hasher, length = blake3(), 0
    for piece in pieces:
        hasher.update(piece)
        length += len(piece)
    return {"blake3": hasher.hexdigest(), "bytes": length}
