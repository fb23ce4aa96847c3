"""Keeps the world of the imports out of the memory image, which serves jobs with other worlds."""

import os
import sys
from typing import Any


def forget_world() -> None:
    """The end of the imports."""
    # Wheels are added to a root tree after its image is made.
    sys.path_importer_cache.pop("/site", None)
    # A job that starts from the image has no file that the imports wrote. The list of fonts is in memory.
    for entry in list(os.scandir(os.environ["MPLCONFIGDIR"])):
        os.remove(entry.path)


def resume() -> None:
    """The beginning of a script. Standard output was the log, and may now be a file, which can seek."""
    # Modules have references to this stream, so it stays the same object.
    text: Any = sys.stdout
    raw = text.buffer.raw
    raw.__init__(1, "wb", closefd=False)
    raw.name = "<stdout>"
    text.buffer.__init__(raw)
    text.__init__(text.buffer, text.encoding, text.errors, "\n", line_buffering=raw.isatty())
