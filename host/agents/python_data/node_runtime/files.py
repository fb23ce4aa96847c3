"""The files of the sandbox: which are a part of the result, and which are lost."""

import gc
import io
import os
import stat
import sys
from collections.abc import Iterator
from contextlib import suppress

from .notes import note

# The directory that other tools have taught models to use.
WORK = "/mnt/data"

# The runtime's own directories, and those of the world.
SYSTEM = {"/assets", "/dev", "/in", "/out", "/runtime", "/site", "/usr", WORK}

# Most files that a note names.
NAMED_MAX = 10


def link(path: str, target: str) -> None:
    """Lets an absolute path lead to a directory, unless something else needs that path."""
    path = os.path.normpath(f"/{path.lstrip('/')}")
    if not any(f"{path}/".startswith(f"{top}/") for top in SYSTEM - {WORK}) and not path.startswith(f"{target}/"):
        with suppress(OSError):
            os.makedirs(os.path.dirname(path), exist_ok=True)
            os.symlink(os.path.relpath(target, os.path.dirname(path)), path)


def walk(directory: str, skipped: set[str]) -> Iterator[os.DirEntry[str]]:
    """Yields each entry below a directory, and follows no link."""
    for entry in list(os.scandir(directory)):
        if entry.path not in skipped:
            yield entry
            if entry.is_dir(follow_symlinks=False):
                yield from walk(entry.path, skipped)


def report_lost(skipped: set[str]) -> list[str]:
    """Names the files that the code has written outside the working directory, and returns them."""
    lost = [entry.path for entry in walk("/", SYSTEM | skipped) if entry.is_file(follow_symlinks=False)]
    if lost:
        names = ", ".join(f"`{path}`" for path in lost[:NAMED_MAX])
        more = f" and {len(lost) - NAMED_MAX} more" if len(lost) > NAMED_MAX else ""
        note(f"not kept, because only files in the working directory are: {names}{more}")
    return lost


def versions() -> dict[str, tuple[int, int] | None]:
    """Returns each path in `WORK`, with a value that each change of a file alters. A directory ends in `/`."""
    found: dict[str, tuple[int, int] | None] = {}
    for entry in walk(WORK, set()):
        path = entry.path.removeprefix(f"{WORK}/")
        status = entry.stat(follow_symlinks=False)
        if stat.S_ISDIR(status.st_mode):
            found[f"{path}/"] = None
        elif stat.S_ISREG(status.st_mode):
            found[path] = status.st_ino, status.st_ctime_ns
        else:
            note(f"the link `{path}` is not kept")
    return found


def flush_streams() -> None:
    for stream in sys.stdout, sys.stderr, sys.__stdout__:
        with suppress(ValueError, AttributeError):  # It is closed, or no stream.
            stream.flush()  # type: ignore[union-attr]


def flush_files() -> None:
    """The interpreter is never finalized, which would do this."""
    for file in gc.get_objects():
        if type(file) in (io.TextIOWrapper, io.BufferedWriter, io.BufferedRandom):
            with suppress(ValueError, OSError):  # It is closed, or its file is gone.
                file.flush()
