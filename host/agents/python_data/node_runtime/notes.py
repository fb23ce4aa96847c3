"""Notes to the reader of a result. They are no warnings, because code often silences those."""

import io
import os
import sys
from types import FrameType
from typing import Any

USER_FILES = ("<cell ", "/assets/", "/mnt/data/")

given: set[str] = set()


class Tee(io.RawIOBase):
    """Writes to the log, which survives a run that ends at a limit, and to a file of the output."""

    # A stream can outlive its step, as in a logging handler.
    file = 0

    def writable(self) -> bool:
        return True

    def fileno(self) -> int:
        return 1

    def write(self, data: Any) -> int:  # noqa: ANN401
        os.write(1, data)
        return os.write(Tee.file, data)


# The stream of notes, whatever the code does with `sys.stderr`.
stream: io.RawIOBase = io.FileIO(2, "w", closefd=False)


def tee(path: str, *streams: str) -> None:
    global stream
    Tee.file = os.open(path, os.O_WRONLY | os.O_CREAT)
    text = io.TextIOWrapper(io.BufferedWriter(Tee()), "utf-8", "backslashreplace", line_buffering=True)
    for name in streams:
        vars(sys)[name] = vars(sys)[f"__{name}__"] = text
    if "stderr" in streams:
        stream = Tee()


def note(text: str) -> None:
    """Prints a note, once in each run."""
    if text not in given:
        given.add(text)
        stream.write(f"[{text}]\n".encode(errors="backslashreplace"))


def is_users(frame: FrameType) -> bool:
    return frame.f_code.co_filename.startswith(USER_FILES)


def users_frame(frame: FrameType | None) -> FrameType | None:
    """Returns the innermost frame that is not of a library."""
    while frame and not is_users(frame):
        frame = frame.f_back
    return frame
