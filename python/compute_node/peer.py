"""The client's knowledge of its node: keys, modules and prices."""

from __future__ import annotations

import json
import re
import time
from collections.abc import Sequence
from copy import copy
from typing import Any, NamedTuple
from urllib.parse import quote

from .connection import Connection
from .errors import FalseResponse, NodeError, reading_response
from .job import WORKLOADS
from .processes import ProcessLock
from .proof import Fields
from .signed import PRICE_LIST, read_rotation, signer_of

# A digest or a public key.
HEX_32 = re.compile("[0-9a-fA-F]{64}")
# The modules of the reference workloads are the same in all releases.
REFERENCES = {
    "transcode": "aebd4b9df092c1c52af3695d54fc7abf5679bd8e23d2a038c8102c108f1a05d3",
    "inference": "df748a3cb923fbc8ef6f90640fd1b197dbffc1d4f569827dead10ac1bc159e32",
}
# Age at which an order fetches the price list again.
PRICES_SECONDS_MAX = 60


class Guest(NamedTuple):
    name: str
    is_workload: bool = False
    """Whether the name selects a built-in workload, even if a stored module has it too."""

    @classmethod
    def named(cls, name: str) -> Guest:
        return cls(name, name in WORKLOADS)


class Peer:
    """A node, with all that its results are compared with. Several threads may use it."""

    def __init__(self, connection: Connection, keys: Sequence[str] | None) -> None:
        if keys is not None and not (keys and all(map(HEX_32.fullmatch, keys))):
            raise ValueError("`key` must have the 64 digits that `node key show` prints")
        self.connection = connection
        self.keys = {key.lower() for key in keys or ()}
        self.is_pinned = bool(keys)
        self.added: dict[Guest, str] = {}
        """The modules that this client has named."""
        self._stated: dict[Guest, str | None] = {}
        self._prices: Fields | None = None
        self._prices_until = float("-inf")
        self._lock = ProcessLock()

    def another(self) -> Peer:
        """Returns the same node, on a connection that can be aborted alone."""
        other = copy(self)
        other.connection = self.connection.another()
        return other

    def accept_signer(self, signer: str) -> None:
        """Requires a pinned key, or else the first signer or a key of its rotations."""
        with self._lock:
            if not self.keys:
                self.keys.add(signer)
        if signer not in self.keys and not self.is_pinned:
            self._follow_rotations()
        if signer not in self.keys:
            known = "the pinned key is" if self.is_pinned else "earlier ones are signed by"
            fault = f"it is signed by {signer}, and {known} {' or '.join(sorted(self.keys))}"
            raise FalseResponse(fault, "if you trust that signer, add it to `key`")

    def _follow_rotations(self) -> None:
        with reading_response():
            texts = json.loads(self._read_if_found("/v1/key-rotations") or "[]")
            pairs = [read_rotation(text) for text in texts]
        while linked := [pair for pair in pairs if len(pair & self.keys) == 1]:
            self.keys.update(*linked)

    def module(self, guest: Guest) -> str | None:
        """Returns the digest of a guest as it was last known."""
        if guest in self._stated and guest not in self.added:
            return self._stated[guest]
        return self.current_module(guest)

    def current_module(self, guest: Guest) -> str | None:
        """Returns the digest of a guest; None for a workload whose name a stored module hides."""
        if HEX_32.fullmatch(guest.name):
            return guest.name.lower()
        if guest.is_workload and guest.name in REFERENCES:
            return REFERENCES[guest.name]
        if guest in self.added:
            return self.added[guest]
        self._stated[guest] = digest = self._fetch_module(guest)
        return digest

    def _fetch_module(self, guest: Guest) -> str | None:
        try:
            record = self.connection.read("GET", f"/v1/modules/{quote(guest.name, safe='')}")
        except NodeError as error:
            # A built-in workload has no record, but the refusal names its digest.
            if error.code == "no_such_module" and (built_in := HEX_32.search(str(error))):
                return built_in[0]
            raise
        with reading_response():
            return None if guest.is_workload else str(json.loads(record)["digest"])

    def runtime(self, name: str) -> dict[str, Any]:
        """Returns the record of a runtime."""
        record = self.connection.read("GET", f"/v1/runtimes/{quote(name, safe='')}")
        return dict(json.loads(record))

    def prices(self) -> Fields | None:
        """Returns a recent price list; None if the node does not charge."""
        return self._prices if time.monotonic() < self._prices_until else self.current_prices()

    def current_prices(self) -> Fields | None:
        text = self._read_if_found("/v1/price-list")
        prices = None
        if text is not None:
            with reading_response():
                signed = json.loads(text)
                prices = dict(signed["price_list"])
                expires_ms = signed["expires_unix_ms"]
                self.accept_signer(signer_of(PRICE_LIST, [prices, expires_ms], signed["seal"]))
                if expires_ms < 1000 * time.time():
                    raise FalseResponse("its price list has expired", "check both clocks")
        self._prices = prices
        self._prices_until = time.monotonic() + PRICES_SECONDS_MAX
        return prices

    def _read_if_found(self, path: str) -> bytes | None:
        try:
            return self.connection.read("GET", path)
        except NodeError as error:
            if error.status != 404:
                raise
            return None
