"""A proxy in front of a test's node, which changes requests and responses."""

from __future__ import annotations

import json
import threading
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from email.message import Message as Headers
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any, Callable


@dataclass
class Message:
    path: str
    headers: Headers
    body: bytes
    status: int = 0
    """0 in a request."""


Lie = Callable[[Message], None]


def in_request(old: str, new: str) -> Lie:
    """Orders another job, of which the node then signs a true proof."""

    def lie(message: Message) -> None:
        if not message.status:
            message.path = message.path.replace(old, new)
            message.body = message.body.replace(old.encode(), new.encode())

    return lie


def in_body(path: str, change: Callable[[bytes], bytes]) -> Lie:
    def lie(message: Message) -> None:
        if message.status and path in message.path:
            message.body = change(message.body)

    return lie


def in_field(name: str, change: Callable[[Any], object]) -> Lie:
    """Changes a header of each response, or a field of its JSON."""

    def lie(message: Message) -> None:
        if name in message.headers:
            message.headers.replace_header(name, str(change(message.headers[name])))
        elif message.headers["Content-Type"] == "application/json":
            found = json.loads(message.body)
            if name in found:
                message.body = json.dumps({**found, name: change(found[name])}).encode()

    return lie


class Proxy(ThreadingHTTPServer):
    def __init__(self, node_address: str) -> None:
        super().__init__(("127.0.0.1", 0), Relay)
        self.node_address = node_address
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.lies: tuple[Lie, ...] = ()
        threading.Thread(target=self.serve_forever, args=[0.01]).start()

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()

    @contextmanager
    def lying(self, *lies: Lie) -> Iterator[None]:
        self.lies = lies
        try:
            yield
        finally:
            self.lies = ()

    def changed(self, message: Message) -> Message:
        for lie in self.lies:
            lie(message)
        del message.headers["Content-Length"]
        del message.headers["Transfer-Encoding"]
        message.headers["Content-Length"] = str(len(message.body))
        return message


class Relay(BaseHTTPRequestHandler):
    server: Proxy
    # A response is written at once, so a client that rejects its head breaks no pipe.
    wbufsize = 1 << 20

    def do_GET(self) -> None:
        request = self.server.changed(Message(self.path, self.headers, self.read_body()))
        with closing(HTTPConnection(self.server.node_address)) as node:
            node.request(self.command, request.path, request.body, dict(request.headers))
            true = node.getresponse()
            response = self.server.changed(Message(self.path, true.msg, true.read(), true.status))
        self.send_response_only(response.status)
        for name, value in response.headers.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(response.body)

    do_POST = do_GET

    def read_body(self) -> bytes:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        has_chunks = "Transfer-Encoding" in self.headers
        while has_chunks:
            size = int(self.rfile.readline(), 16)
            body += self.rfile.read(size)
            self.rfile.readline()
            has_chunks = size > 0
        return body
