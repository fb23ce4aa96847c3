"""New files. A result gets no reader that its input lacks: host/files/privacy.rs."""

from __future__ import annotations

import os
import secrets
import stat
import struct
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import IO, NamedTuple

from .sources import FileName, Source

READ_BY_ALL = 0o044
POSIX_ACL = "system.posix_acl_access"
# The tags of an ACL's entries for named users, groups and their mask.
NOT_IN_MODE = 0x1E


class Readers(NamedTuple):
    """Who may read a new file beside its owner."""

    bits: int
    """The bits of `READ_BY_ALL` that it may have."""
    group: int | None = None
    """The only group with which it may have them, if they depend on one."""

    @classmethod
    def of(cls, *sources: Source) -> Readers:
        """Returns those who can read each regular file and each directory among the sources."""
        limited = {readers_of(source) for source in sources} - {EVERYONE}
        return NOBODY if len(limited) > 1 else next(iter(limited), EVERYONE)

    def mode_in(self, directory: Path) -> int:
        """Returns the mode of a new file, before the umask."""
        bits = self.bits if self.group is None or self.group == group_in(directory) else 0
        return 0o600 | bits | bits >> 1


EVERYONE = Readers(READ_BY_ALL)
NOBODY = Readers(0)


def readers_of(source: Source) -> Readers:
    if isinstance(source, (bytes, bytearray, memoryview)):
        return EVERYONE
    try:
        file = source if isinstance(source, (str, os.PathLike)) else source.fileno()
        found = os.stat(file)
    except (AttributeError, OSError):
        # A stream may have no descriptor, and the upload reports a missing file.
        return EVERYONE
    bits = found.st_mode & READ_BY_ALL
    if stat.S_ISDIR(found.st_mode):
        bits &= found.st_mode << 2
    elif not stat.S_ISREG(found.st_mode):
        return EVERYONE
    if has_denying_acl(file, needed=0o5 if stat.S_ISDIR(found.st_mode) else 0o4):
        return NOBODY
    # With another group, the same bits would stand for other users.
    return EVERYONE if bits == READ_BY_ALL else Readers(bits, found.st_gid)


def has_denying_acl(file: FileName | int, needed: int) -> bool:
    """Returns whether an ACL keeps a user or a group from reading, which the mode does not show."""
    try:
        entries = struct.iter_unpack("<HHI", os.getxattr(file, POSIX_ACL)[4:])
    except (AttributeError, OSError):
        return False
    return any(tag & NOT_IN_MODE and rights & needed != needed for tag, rights, _ in entries)


def directories_to(top: FileName, path: str) -> tuple[Path, ...]:
    """Returns a named directory, and those between it and the file at `path` below it."""
    return tuple(Path(top, above) for above in Path(path).parents)


def group_in(directory: Path) -> int:
    """Returns the group of a new file. On macOS and BSD, that is always the directory's."""
    found = directory.stat()
    is_inherited = found.st_mode & stat.S_ISGID or sys.platform != "linux"
    return found.st_gid if is_inherited else os.getegid()


def create_file(name: Path, mode: int) -> IO[bytes]:
    return open(name, "xb", opener=lambda path, flags: os.open(path, flags, mode))


@contextmanager
def replace_file(name: FileName, readers: Readers) -> Iterator[IO[bytes]]:
    """Opens a temporary file, which gets its name once its content is complete."""
    temporary = Path(name).with_name(f".compute_node-{secrets.token_hex(8)}")
    # The user may have closed the former file to others.
    mode = readers.mode_in(temporary.parent) & readers_of(name).mode_in(temporary.parent)
    try:
        with create_file(temporary, mode) as file:
            yield file
        os.replace(temporary, name)
    except BaseException:
        temporary.unlink(missing_ok=True)
        raise


def narrow(file: Path, readers: Readers) -> None:
    """Removes the rights of an existing file that a new one would not get."""
    mode = stat.S_IMODE(file.stat().st_mode)
    if excess := mode & 0o066 & ~readers.mode_in(file.parent):
        file.chmod(mode & ~excess)
