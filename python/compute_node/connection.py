"""Requests to a node, repeated while it is busy or restarts."""

from __future__ import annotations

import os
import re
import socket
import ssl
import threading
import time
import uuid
import warnings
import weakref
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from copy import copy
from decimal import Decimal
from pathlib import Path
from typing import Any, Callable, TypeVar, Union

import httpx

from .errors import FalseResponse, GuestFailed, NodeError
from .local import LocalNode
from .processes import PerProcess
from .sources import Body, FileName

T = TypeVar("T")
Params = list[tuple[str, Union[str, int, float, bool, None]]]

# Statuses after which the same request may succeed.
BUSY = (429, 503)
OF_PROXIES = (502, 504)
# Time for a request that follows a failure.
SHORT_SECONDS = 2.0
RETRY_SECONDS, RESTART_SECONDS, CONNECT_SECONDS = 1.0, 0.2, 10.0
KEEP_ALIVE_SECONDS = 60
CONNECTING = ("connection.connect_tcp", "connection.connect_unix_socket", "connection.start_tls")


class Connection(PerProcess):
    """Connections to one node. Several threads may use them; each process opens its own."""

    _OWN = ("stopped", "lock", "sockets", "_client")

    def __init__(
        self,
        url: str,
        headers: dict[str, str],
        certificate: FileName | None,
        patience: float,
        local: LocalNode | None = None,
    ) -> None:
        super().__init__()
        self.url, self.patience = url, patience
        self._headers = headers
        self._local = local
        # A copy may be on a machine without the file. An empty text would select all authorities.
        self._pem = None
        if certificate and httpx.URL(url).scheme == "https":
            self._pem = Path(certificate).read_text("ascii", "ignore") + "\n"
        self.was_reached = False
        self._client: httpx.Client | None = self._new_client()

    def _reset(self) -> None:
        self.stopped = threading.Event()
        self.lock = threading.Lock()
        self.sockets: weakref.WeakSet[socket.socket] = weakref.WeakSet()
        self._client = None

    def _disown(self) -> None:
        for inherited in list(self.sockets):
            with suppress(OSError):
                inherited.close()

    @property
    def client(self) -> httpx.Client:
        with self.lock:
            self._client = self._client or self._new_client()
            return self._client

    def close(self) -> None:
        if self._client:
            self._client.close()

    def _new_client(self) -> httpx.Client:
        url = self.url
        # Authorities take a quarter of a second to load.
        verify: Any = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        if httpx.URL(url).scheme == "https":
            verify = ssl.create_default_context(cadata=self._pem) if self._pem else True
        # A proxy cannot reach the node of this machine.
        is_local = httpx.URL(url).host in ("localhost", "127.0.0.1", "::1")
        limits = httpx.Limits(max_connections=None)
        unix_socket = self._local.socket() if self._local else None
        local = unix_socket and httpx.HTTPTransport(verify, uds=unix_socket, limits=limits)
        client = httpx.Client(
            base_url=url,
            headers={"Accept-Encoding": "identity", "User-Agent": "compute_node", **self._headers},
            timeout=httpx.Timeout(None, connect=CONNECT_SECONDS),
            verify=verify,
            trust_env=not is_local,
            limits=limits,
            transport=local or None,
        )
        # The copy of a result has no `close`. In a forked process, this client may be locked.
        owner = os.getpid()
        closer = weakref.finalize(self, lambda: client.close() if os.getpid() == owner else None)
        closer.atexit = False
        return client

    def another(self) -> Connection:
        """Returns a connection to the same node that can be aborted alone."""
        return copy(self)

    def abort(self) -> None:
        """Ends the requests of all threads with an error."""
        self.stopped.set()
        with self.lock:
            sockets = list(self.sockets)
        for connected in sockets:
            with suppress(OSError):
                connected.shutdown(socket.SHUT_RDWR)

    def _trace(self, event: str, info: dict[str, Any]) -> None:
        """Remembers the socket of a new connection."""
        if not event.endswith(".complete") or not event.startswith(CONNECTING):
            return
        connected = info["return_value"].get_extra_info("socket")
        # A run may take hours, so requests have no time limit. With this option, the system notices
        # when the other machine is gone.
        connected.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        if hasattr(socket, "TCP_KEEPIDLE") and "unix" not in event:
            connected.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, KEEP_ALIVE_SECONDS)
        with self.lock:
            self.sockets.add(connected)
        if self.stopped.is_set():
            self.abort()

    @contextmanager
    def open(
        self,
        method: str,
        path: str,
        *,
        params: Params | None = None,
        headers: dict[str, str] | None = None,
        body: Callable[[], Body] | None = None,
        can_repeat: bool = True,
    ) -> Iterator[httpx.Response]:
        """Sends one request. Raises `NodeError` unless the node accepts it.

        `can_repeat` is false for a request that must not arrive twice, unless its key covers that.
        """
        headers = dict(headers or {})
        is_order = "Idempotency-Key" in headers
        opened = body() if body else None
        if opened and opened.length is not None:
            headers["Content-Length"] = str(opened.length)
        try:
            with self.client.stream(
                method,
                path,
                params=params,
                headers=headers,
                content=opened.pieces if opened else None,
                extensions={"trace": self._trace},
            ) as response:
                self.was_reached = True
                if (cost := response.headers.get("Slice-Cost")) is not None:
                    check_cap(cost, self.client.headers.get("Cost-Max"), response.status_code)
                if warning := response.headers.get("Policy-Warning"):
                    warnings.warn(warning, stacklevel=1)
                if not response.is_success:
                    response.read()
                    is_cut = is_order and response.status_code in OF_PROXIES
                    raise error_of(response, is_cut and (can_repeat or self._has_keys()))
                yield response
        except httpx.RequestError as cause:
            is_unsent = isinstance(cause, (httpx.ConnectError, httpx.ConnectTimeout))
            is_keyed = is_order and not is_unsent and self._has_keys()
            is_safe = can_repeat or is_unsent or is_keyed
            is_unknown = "certificate verify failed" in str(cause)
            remedy = "name its `certificate`" if is_unknown else "check the address; start the node"
            detail = f"{self.url} does not respond: {cause}; {remedy}"
            problem = {"code": "unreachable", "detail": detail}
            retry_after = RESTART_SECONDS if self.was_reached and is_safe else None
            raise NodeError(problem, retry_after=retry_after) from cause

    def _has_keys(self) -> bool:
        """Returns whether the node takes the requests of one key as one order."""
        with suppress(httpx.HTTPError, ValueError, LookupError, TypeError):
            account = self.client.get("/v1/account", timeout=SHORT_SECONDS).json()
            has_keys = bool(account["key_lifetime_seconds"])
            self.was_reached = True
            return has_keys
        return False

    def repeat(self, attempt: Callable[[], T]) -> T:
        """Calls a function again while the node is busy or restarts, until patience ends."""
        deadline = None
        while True:
            try:
                return attempt()
            except NodeError as error:
                now = time.monotonic()
                deadline = deadline or now + self.patience
                if error.retry_after is None or now + error.retry_after > deadline:
                    raise
                if self.stopped.wait(error.retry_after):
                    raise

    @contextmanager
    def order(self) -> Iterator[dict[str, str]]:
        """Yields the header that makes all attempts of a run one order, which is charged once.

        A paid run outlives its connection, so it is cancelled if the caller gives up.
        """
        key = str(uuid.uuid4())
        try:
            yield {"Idempotency-Key": key}
        except BaseException as error:
            is_lost = isinstance(error, NodeError) and error.code in ("unreachable", "no_problem")
            is_interrupted = self.stopped.is_set() or not isinstance(error, Exception)
            if is_interrupted or (is_lost and self.was_reached):
                with suppress(httpx.HTTPError, RuntimeError):
                    self.client.post(f"/v1/orders/{key}/cancel", timeout=SHORT_SECONDS)
            raise

    def read(self, method: str, path: str, **request: Any) -> bytes:  # noqa: ANN401
        """Returns the body of a response."""
        return self.fetch(method, path, **request).content

    def fetch(self, method: str, path: str, **request: Any) -> httpx.Response:  # noqa: ANN401
        """Returns a whole response."""
        if method == "POST":
            # A proxy may repeat a request too.
            key = str(uuid.uuid4())
            request["headers"] = {**request.get("headers", {}), "Idempotency-Key": key}

        def attempt() -> httpx.Response:
            with self.open(method, path, **request) as response:
                response.read()
                return response

        return self.repeat(attempt)


def check_cap(cost: str, cap: str | None, status: int = 200) -> None:
    """Raises `FalseResponse` unless a charge is an amount within the cap."""
    if not re.fullmatch(r"[0-9]+(\.[0-9]+)?", cost):
        raise FalseResponse.of_charge(f"it charged `{cost}`, which is not an amount", status)
    if cap and Decimal(cost) > Decimal(cap):
        fault = f"it charged {cost} for a request with a cap of {cap}"
        raise FalseResponse.of_charge(fault, status)


def error_of(response: httpx.Response, is_cut: bool = False) -> Exception:
    """Returns the error that a response describes. `is_cut` repeats after a proxy's error."""
    try:
        problem = response.json()
        detail, code = problem["detail"], problem["code"]
    except (ValueError, LookupError, TypeError):
        # Another program has responded, such as a proxy.
        text = f"{response.url.copy_with(query=None)} responded with {response.status_code}"
        problem = {"code": "no_problem", "detail": f"{text}: {response.text[:200]}".rstrip(": ")}
        detail, code = problem["detail"], problem["code"]
    if code == "guest_failed":
        return GuestFailed(detail, problem["outcome"], problem.get("log", ""))
    retry_after = None
    if response.status_code in BUSY or (is_cut and code == "no_problem"):
        given = response.headers.get("Retry-After", "")
        retry_after = float(given) if given.isdigit() else RETRY_SECONDS
    return NodeError(problem, response.status_code, retry_after)
