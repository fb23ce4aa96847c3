"""The variables that Python shares with `state.wat`."""

from types import SimpleNamespace
from typing import Any

import numpy as np

HEAD_OFFSET, LAYER_DESCRIPTOR, PAGES_MAX, PAGES_NEEDED, KEPT_LAYERS = range(5)

# Bytes of a page in a layer.
PAGE_BYTES = 4096 + 12


def memory(address: int, count: int, kind: str) -> Any:  # noqa: ANN401
    view = {"data": (address, False), "shape": (count,), "typestr": kind, "version": 3}
    return np.asarray(SimpleNamespace(__array_interface__=view))


words = memory(2048, 5, "<i4")

# How each descriptor was last opened.
modes = memory(3072, 1024, "u1")
APPEND, READ, WRITE = 1, 2, 64
