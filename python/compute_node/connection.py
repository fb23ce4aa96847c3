"""Requests to a node, repeated while it is busy or restarts."""

from __future__ import annotations

import socket
import ssl
import threading
import time
import weakref
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any, Callable, TypeVar, Union

import httpx

from .errors import GuestFailed, NodeError
from .sources import Body, FileName

T = TypeVar("T")
Params = list[tuple[str, Union[str, int, float, bool, None]]]

# Statuses after which the same request may succeed.
BUSY = (429, 503)
RETRY_SECONDS, RESTART_SECONDS, CONNECT_SECONDS = 1.0, 0.2, 10.0
KEEP_ALIVE_SECONDS = 60


class Connection:
    """Connections to one node. Several threads may use them."""

    def __init__(
        self, url: str, headers: dict[str, str], certificate: FileName | None, patience: float
    ) -> None:
        self.settings = (url, headers, certificate, patience)
        self.url, self.patience = url, patience
        self.was_reached = False
        self.stopped = threading.Event()
        self.lock = threading.Lock()
        self.sockets: weakref.WeakSet[socket.socket] = weakref.WeakSet()
        # Authorities take a quarter of a second to load.
        verify: Any = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        if httpx.URL(url).scheme == "https":
            verify = ssl.create_default_context(cafile=certificate) if certificate else True
        # A proxy cannot reach the node of this machine.
        is_local = httpx.URL(url).host in ("localhost", "127.0.0.1", "::1")
        self.client = httpx.Client(
            base_url=url,
            headers={"Accept-Encoding": "identity", "User-Agent": "compute_node", **headers},
            timeout=httpx.Timeout(None, connect=CONNECT_SECONDS),
            verify=verify,
            trust_env=not is_local,
            limits=httpx.Limits(max_connections=None),
        )

    def another(self) -> Connection:
        """Returns a connection to the same node that can be aborted alone."""
        other = Connection(*self.settings)
        other.was_reached = self.was_reached
        return other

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
        if event not in ("connection.connect_tcp.complete", "connection.start_tls.complete"):
            return
        connected = info["return_value"].get_extra_info("socket")
        # A run may take hours, so requests have no time limit. With this option, the system notices
        # when the other machine is gone.
        connected.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        if hasattr(socket, "TCP_KEEPIDLE"):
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

        `can_repeat` is false for a request that must not arrive twice.
        """
        headers = dict(headers or {})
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
                if not response.is_success:
                    response.read()
                    raise error_of(response)
                yield response
        except httpx.TransportError as cause:
            is_safe = can_repeat or isinstance(cause, (httpx.ConnectError, httpx.ConnectTimeout))
            is_unknown = "certificate verify failed" in str(cause)
            remedy = "name its `certificate`" if is_unknown else "check the address; start the node"
            detail = f"{self.url} does not respond: {cause}; {remedy}"
            problem = {"code": "unreachable", "detail": detail}
            retry_after = RESTART_SECONDS if self.was_reached and is_safe else None
            raise NodeError(problem, retry_after=retry_after) from cause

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

    def read(self, method: str, path: str, **request: Any) -> bytes:  # noqa: ANN401
        """Returns the body of a response."""

        def attempt() -> bytes:
            with self.open(method, path, **request) as response:
                return response.read()

        return self.repeat(attempt)


def error_of(response: httpx.Response) -> Exception:
    """Returns the error that a response describes."""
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
    if response.status_code in BUSY:
        given = response.headers.get("Retry-After", "")
        retry_after = float(given) if given.isdigit() else RETRY_SECONDS
    return NodeError(problem, response.status_code, retry_after)
