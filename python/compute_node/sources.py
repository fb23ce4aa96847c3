"""Data of users: bytes, the name of a file, or an open file."""

from __future__ import annotations

import io
import json
import os
import re
import tempfile
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import IO, Callable, NamedTuple, Union

from blake3 import blake3

Source = Union[bytes, bytearray, memoryview, str, "os.PathLike[str]", IO[bytes]]
FileName = Union[str, "os.PathLike[str]"]

# Longer data is sent in pieces of this length.
PIECE_BYTES = 256 << 10
SCHEME = "[A-Za-z][A-Za-z0-9+.:-]*"


class Body(NamedTuple):
    """Bytes of a request, and their number if it is known."""

    length: int | None
    pieces: Iterable[bytes]


def refuse_url(name: object) -> None:
    """Raises `ValueError` for a URL, which the system would take for a directory such as `s3:`."""
    if not isinstance(name, (str, os.PathLike)):
        return
    text = os.fsdecode(name)
    # `Path` reduces `s3://` to `s3:/`. A single letter is a drive.
    reduced = None if isinstance(name, str) else re.match(f"(?!.:){SCHEME}:/", text)
    if re.match(f"(?!.:){SCHEME}://", text) or (reduced and not os.path.isdir(reduced[0])):
        raise ValueError(
            f"`{text}` is a URL, and a local path is expected; copy the data, or see "
            "docs/cluster.md#dask for files in a bucket"
        )


def opener(source: Source) -> Callable[[], Body]:
    """Returns a function that opens the data from its start, for each attempt to send it."""
    if isinstance(source, (bytes, bytearray, memoryview)):
        data = bytes(source)
        return lambda: Body(len(data), [data])
    if isinstance(source, (str, os.PathLike)):
        refuse_url(source)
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


class Upload:
    """Data that is hashed as it is sent, because a pipe is read once, and a file can change."""

    def __init__(self, source: Source) -> None:
        self._open = opener(source)
        self._sent: dict[str, object] | None = None

    def __getstate__(self) -> dict[str, object]:
        """A copy has only the digest."""
        return {"_sent": self.digest()}

    def open(self) -> Body:
        length, pieces = self._open()
        return Body(length, self._hashed(pieces))

    def _hashed(self, pieces: Iterable[bytes]) -> Iterator[bytes]:
        hasher, length = blake3(), 0
        for piece in pieces:
            hasher.update(piece)
            length += len(piece)
            yield piece
        self._sent = {"blake3": hasher.hexdigest(), "bytes": length}

    def digest(self) -> dict[str, object]:
        """Returns digest and length, also if the node has responded before the end of the data."""
        return self._sent or digest_of_pieces(self._open().pieces)


@contextmanager
def rereadable(source: Source) -> Iterator[bytes | str]:
    """Yields bytes or the path of a regular file. Other data is copied to a temporary file."""
    if isinstance(source, (bytes, bytearray, memoryview)):
        yield bytes(source)
    elif isinstance(source, (str, os.PathLike)) and has_length(source):
        yield str(Path(source).absolute())
    else:
        owner = os.getpid()
        descriptor, path = tempfile.mkstemp(prefix="compute_node-")
        try:
            with open(descriptor, "wb") as file:
                file.writelines(opener(source)().pieces)
            yield path
        finally:
            if os.getpid() == owner:
                os.unlink(path)


def has_length(name: FileName) -> bool:
    return os.path.isfile(name) and os.path.getsize(name) > 0


@contextmanager
def seekable(source: Source) -> Iterator[IO[bytes]]:
    """Yields a file that has the data, which may come from a pipe."""
    with rereadable(source) as kept:
        with io.BytesIO(kept) if isinstance(kept, bytes) else open(kept, "rb") as file:
            yield file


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
