"""Several files as the archive that the node makes of them, whose digest is in the proof."""

from __future__ import annotations

import os
from collections.abc import Mapping
from pathlib import Path

from .sources import FileName, Source, opener

BLOCK_BYTES = 512
NAME_BYTES_MAX = 100


def header(name: str, size: int, time_s: int) -> bytes:
    """Returns a header in the format of GNU tar, without owners."""
    path = os.fsencode(name)
    if len(path) > NAME_BYTES_MAX:
        raise ValueError(f"the name `{name}` is too long to compare it; run the program again")
    is_folder = name.endswith("/")
    fields = [
        path.ljust(NAME_BYTES_MAX, b"\0"),
        b"%07o\0" % (0o755 if is_folder else 0o644),
        b"%07o\0" % 0,
        b"%07o\0" % 0,
        b"%011o\0" % size,
        b"%011o\0" % time_s,
    ]
    before, after = b"".join(fields), (b"5" if is_folder else b"0") + bytes(100) + b"ustar  \0"
    # The checksum counts its own eight bytes as spaces.
    checksum = b"%07o\0" % (sum(before) + sum(after) + 8 * ord(" "))
    return (before + checksum + after).ljust(BLOCK_BYTES, b"\0")


def archive(files: Mapping[str, Source], time_s: int) -> bytes:
    """Returns the archive of files by their names, in the order in which the node has them."""
    folders = {f"{parent}/" for name in files for parent in Path(name).parents if parent.name}
    written = b""
    for name in sorted({*files, *folders}, key=lambda name: name.rstrip("/").split("/")):
        data = b"".join(opener(files[name])().pieces) if name in files else b""
        written += header(name, len(data), time_s) + data
        written += bytes(-len(data) % BLOCK_BYTES)
    return written + bytes(2 * BLOCK_BYTES)


def files_in(folder: FileName) -> dict[str, Source]:
    """Returns all files below a folder, by their paths there. That of a folder ends in `/`."""
    found: dict[str, Source] = {}
    for path in Path(folder).rglob("*"):
        name = path.relative_to(folder).as_posix()
        if path.is_dir():
            found[f"{name}/"] = b""
        elif not path.is_symlink():
            found[name] = path
    return found
