"""Support for constructors that also take the deprecated parameters of 0.3.0."""

from __future__ import annotations

from typing import Any

from .connection import Connection
from .peer import Peer

# The default of a parameter that has two names, and of the required ones after it.
UNSET: Any = object()


def require(**arguments: object) -> None:
    for name, value in arguments.items():
        if value is UNSET:
            raise TypeError(f"the argument `{name}` is required")


def peer_of(peer: Peer | Connection, connection: Connection | None) -> Peer:
    """Returns the first argument of a constructor, which was `connection` up to 0.3.0."""
    given = connection or peer
    require(peer=given)
    return Peer(given, keys=None) if isinstance(given, Connection) else given
