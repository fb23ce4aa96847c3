"""Ends a run whose result would be wrong."""

import os
import sys
import traceback
from types import FrameType

from . import files, notes

# `session.rs` knows this exit code.
WRONG_RESULT = 65


def fail(message: str, frame: FrameType | None = None) -> None:
    """An exception would not do: code can catch it, and a variable or a file may have the wrong value already."""
    try:
        files.flush_streams()
        stack = traceback.extract_stack(frame) if frame else []
        lines = traceback.format_list([it for it in stack if not it.filename.startswith(("/runtime/", "<string>"))])
        if notes.users_frame(frame):
            message = "".join(["Traceback (most recent call last):\n", *lines, message])
        notes.stream.write(f"{message}\n".encode(errors="backslashreplace"))
    finally:
        os._exit(WRONG_RESULT)


def is_own(frame: FrameType) -> bool:
    """Returns whether a frame has the user's code, also in `eval`."""
    return notes.is_users(frame) or frame.f_globals is vars(sys.modules["__main__"])
