"""State that belongs to one process: locks, sockets and child processes."""

from __future__ import annotations

import os
import threading
import weakref
from typing import Any


class PerProcess:
    """An object whose attributes in `_OWN` start afresh in a copy, and after a `fork`."""

    _OWN: tuple[str, ...] = ()

    def __init__(self) -> None:
        self._reset()
        LIVE.add(self)

    def _reset(self) -> None:
        """Sets the attributes in `_OWN`."""
        raise NotImplementedError

    def _disown(self) -> None:
        """Closes inherited descriptors, without a lock and without an effect on the parent."""

    def __getstate__(self) -> dict[str, Any]:
        return {**vars(self), **dict.fromkeys(self._OWN)}

    def __setstate__(self, state: dict[str, Any]) -> None:
        vars(self).update(state)
        PerProcess.__init__(self)


class ProcessLock(PerProcess):
    """A lock that is free in a copy, and after a `fork`."""

    _OWN = ("_lock",)

    def _reset(self) -> None:
        self._lock = threading.Lock()

    def __enter__(self) -> None:
        self._lock.acquire()

    def __exit__(self, *_: object) -> None:
        self._lock.release()


LIVE: weakref.WeakSet[PerProcess] = weakref.WeakSet()


def reset_all() -> None:
    for inherited in list(LIVE):
        inherited._disown()
        inherited._reset()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=reset_all)
