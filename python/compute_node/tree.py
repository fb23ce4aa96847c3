"""Several files as the archive that the node makes of them, whose digest is in the proof."""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping
from pathlib import Path

from .sources import FileName, Source, opener

BLOCK_BYTES = 512
NAME_BYTES_MAX = 100
FILE, DIRECTORY, LONG_NAME = b"0", b"5", b"L"


def numeric(value: int) -> bytes:
    """Returns a size or a time in octal, or in base 256 if that is too long."""
    return b"%011o\0" % value if value < 8**11 else b"\x80" + value.to_bytes(11, "big")


def header(path: bytes, kind: bytes, size: int, time_s: int) -> bytes:
    """Returns a header in the format of GNU tar, without owners."""
    if len(path) > NAME_BYTES_MAX:
        name = path + b"\0"
        long = header(b"././@LongLink", LONG_NAME, len(name), 0) + name + padding(len(name))
        # The crate `tar` drops a cut character, and a last component `.`.
        short = path[:NAME_BYTES_MAX].decode(errors="ignore").removesuffix("/.")
        return long + header(short.encode(), kind, size, time_s)
    fields = [
        path.ljust(NAME_BYTES_MAX, b"\0"),
        b"%07o\0" % (0o755 if kind == DIRECTORY else 0o644),
        b"%07o\0" % 0,
        b"%07o\0" % 0,
        numeric(size),
        numeric(time_s),
    ]
    before, after = b"".join(fields), kind + bytes(100) + b"ustar  \0"
    # The checksum counts its own eight bytes as spaces.
    checksum = b"%07o\0" % (sum(before) + sum(after) + 8 * ord(" "))
    return (before + checksum + after).ljust(BLOCK_BYTES, b"\0")


def padding(size: int) -> bytes:
    return bytes(-size % BLOCK_BYTES)


def archive(files: Mapping[str, Source], time_s: int) -> Iterator[bytes]:
    """Yields the archive of files by their names, in the order in which the node has them."""
    folders = {f"{parent}/" for name in files for parent in Path(name).parents if parent.name}
    for name in sorted({*files, *folders}, key=lambda name: name.rstrip("/").split("/")):
        size, pieces = opener(files.get(name, b""))()
        if size is None:
            pieces = list(pieces)
            size = sum(map(len, pieces))
        yield header(os.fsencode(name), DIRECTORY if name.endswith("/") else FILE, size, time_s)
        yield from pieces
        yield padding(size)
    yield bytes(2 * BLOCK_BYTES)


def files_in(folder: FileName) -> dict[str, Source] | None:
    """Returns all files below a folder, by their paths there. That of a folder ends in `/`.

    Returns None if there is a link or a special file, which no output has.
    """
    found: dict[str, Source] = {}
    waiting = [Path(folder)]
    while waiting:
        # Unlike a glob, this fails for a folder that cannot be read.
        for path in waiting.pop().iterdir():
            name = path.relative_to(folder).as_posix()
            if path.is_symlink() or not (path.is_dir() or path.is_file()):
                return None
            if path.is_dir():
                found[f"{name}/"] = b""
                waiting.append(path)
            else:
                found[name] = path
    return found
