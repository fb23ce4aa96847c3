"""Keeps files open from step to step. Descriptors are the only state outside the memory."""

import itertools
import os
import stat
import zlib
from contextlib import suppress
from typing import NamedTuple

from . import files, mailbox
from .notes import Tee, note

PIECE_BYTES = 1 << 20


class OpenFile(NamedTuple):
    path: str
    mode: int
    offset: int
    # `None` if a change does no harm.
    checksum: int | None


# What takes the place of a lost file or directory. Its use fails, and reaches no other file.
NO_FILE = OpenFile("/", mailbox.READ, 0, None)
NO_DIRECTORY = OpenFile("/dev/null", mailbox.READ, 0, None)

left_open: dict[int, OpenFile] = {}

# SQLite's lock on a database is a directory. Among the user's files, it would outlast a reset.
locks: list[str] = []


def open_now() -> dict[int, os.stat_result]:
    found = {}
    for descriptor in mailbox.modes.nonzero()[0].tolist():
        with suppress(OSError):
            found[descriptor] = os.fstat(descriptor)
    found.pop(Tee.file, None)
    return found


def suspend() -> None:
    """Flushes, records and closes the descriptors of the code."""
    if any(mailbox.modes[descriptor] & mailbox.WRITE for descriptor in open_now()):
        files.flush_files()
    found = open_now()
    paths = paths_of({status.st_ino for status in found.values()})
    left_open.clear()
    for descriptor, status in found.items():
        path = paths.get(status.st_ino, "")
        mode = int(mailbox.modes[descriptor])
        if stat.S_ISDIR(status.st_mode):
            left_open[descriptor] = NO_FILE if path == NO_FILE.path else NO_DIRECTORY
        else:
            offset = os.lseek(descriptor, 0, os.SEEK_CUR) if stat.S_ISREG(status.st_mode) else 0
            is_compared = path.startswith(f"{files.WORK}/") and not mode & mailbox.APPEND
            left_open[descriptor] = OpenFile(path, mode, offset, checksum_of(path) if is_compared else None)
        os.close(descriptor)
    locks.clear()
    for lock in {f"{file.path}.lock" for file in left_open.values()}:
        with suppress(OSError):
            os.rmdir(lock)
            locks.append(lock)


def paths_of(inodes: set[int]) -> dict[int, str]:
    """Searches the likely places first, and only until all are found."""
    known = [NO_FILE.path, *(file.path for file in left_open.values() if file.path)]
    former = ((os.stat(path).st_ino, path) for path in known if os.path.exists(path))
    entries = itertools.chain.from_iterable(files.walk(top, set()) for top in (files.WORK, "/"))
    candidates = itertools.chain(former, ((entry.inode(), entry.path) for entry in entries))
    paths: dict[int, str] = {}
    while len(paths) < len(inodes) and (candidate := next(candidates, None)):
        if candidate[0] in inodes:
            paths[candidate[0]] = candidate[1]
    return paths


def checksum_of(path: str) -> int:
    checksum = 0
    with open(path, "rb", buffering=0) as file:
        while piece := file.read(PIECE_BYTES):
            checksum = zlib.crc32(piece, checksum)
    return checksum


def resume() -> list[str]:
    """Opens each file again, with its number and its offset. Returns the paths of those that are lost."""
    lost = []
    fillers = []
    for descriptor, file in left_open.items():
        while (free := reopen(NO_FILE)) < descriptor:
            fillers.append(free)
        os.close(free)
        try:
            reopen(file)
        except OSError:
            reopen(NO_FILE)
            lost.append(file.path)
    for filler in fillers:
        os.close(filler)
    for lock in locks:
        if lock.removesuffix(".lock") not in lost:
            os.makedirs(lock, exist_ok=True)
    return lost


def reopen(file: OpenFile) -> int:
    if not file.path or (file.checksum is not None and checksum_of(file.path) != file.checksum):
        raise OSError("the file is changed or gone")
    descriptor = os.open(file.path, flags_of(file.mode))
    if file.offset:
        os.lseek(descriptor, file.offset, os.SEEK_SET)
    return descriptor


def flags_of(mode: int) -> int:
    if not mode & mailbox.WRITE:
        return os.O_RDONLY
    return (os.O_RDWR if mode & mailbox.READ else os.O_WRONLY) | (os.O_APPEND if mode & mailbox.APPEND else 0)


def report(lost: list[str]) -> None:
    for path in lost:
        name = f"`{path.removeprefix(f'{files.WORK}/')}`" if path else "a temporary file"
        note(f"{name} was left open, and is now changed or gone; open it again")
