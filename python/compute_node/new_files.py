"""New files. A result gets no reader that its input lacks: host/files/privacy.rs."""

from __future__ import annotations

import os
import secrets
import stat
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import IO

from .sources import FileName, Source

# The mode of a new file, before the umask.
SHARED = 0o666
READ_BY_ALL = 0o044


def result_mode(*sources: Source) -> int:
    """Removes the rights of the group and of others unless they can read each regular file."""
    read = READ_BY_ALL
    for source in sources:
        if isinstance(source, (bytes, bytearray, memoryview)):
            continue
        # A stream may have no descriptor, and the upload reports a missing file.
        with suppress(AttributeError, OSError):
            file = source if isinstance(source, (str, os.PathLike)) else source.fileno()
            if stat.S_ISREG(mode := os.stat(file).st_mode):
                read &= mode
    return 0o600 | read | read >> 1


def create_file(name: FileName, mode: int) -> IO[bytes]:
    return open(name, "xb", opener=lambda path, flags: os.open(path, flags, mode))


@contextmanager
def replace_file(name: FileName, mode: int) -> Iterator[IO[bytes]]:
    """Opens a temporary file, which gets its name once its content is complete."""
    temporary = Path(name).with_name(f".compute_node-{secrets.token_hex(8)}")
    try:
        with create_file(temporary, mode) as file:
            yield file
        os.replace(temporary, name)
    except BaseException:
        temporary.unlink(missing_ok=True)
        raise
