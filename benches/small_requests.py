"""Sends small HTTP requests on bare sockets, because a client library would be slower than the node."""

import re
import selectors
import socket
import sys
from contextlib import ExitStack
from urllib.parse import urlsplit

from harness import TIMEOUT_S


def response_from(client: socket.socket) -> bytes:
    received = b""
    while piece := client.recv(1 << 16):
        received += piece
        head, _, body = received.partition(b"\r\n\r\n")
        if (length := re.search(rb"content-length: (\d+)\r", head + b"\r")) and len(body) == int(length[1]):
            break
    return received


def posts(url: str, header: str, bodies: list[str]) -> list[bytes]:
    address = urlsplit(url)
    head = f"POST {address.path}?{address.query} HTTP/1.1\r\nHost: {address.netloc}\r\n{header}"
    return [f"{head}\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode() for body in bodies]


def send_all(url: str, requests: list[bytes], connections: int) -> bytes:
    """Empties `requests`, which must all succeed. Returns the last response."""
    address, response = urlsplit(url), b""
    with ExitStack() as stack, selectors.DefaultSelector() as selector:
        for _ in range(connections):
            client = stack.enter_context(socket.create_connection((address.hostname, address.port or 0)))
            selector.register(client, selectors.EVENT_READ, client)
            client.sendall(requests.pop())
        while selector.get_map():
            for ready, _ in selector.select(TIMEOUT_S) or sys.exit("the server does not respond"):
                if not (response := response_from(ready.data)).startswith(b"HTTP/1.1 200"):
                    sys.exit(f"the server responds:\n{response.decode()}")
                if requests:
                    ready.data.sendall(requests.pop())
                else:
                    selector.unregister(ready.data)
    return response
