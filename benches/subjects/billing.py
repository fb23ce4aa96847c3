"""Time per request for new slices of 64 bytes over 32 connections, each with a durable proof. The
client shares the cores. A tenth less throughput is a ratio of 1.11.
"""

import itertools
import json
import re
import selectors
import socket
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack
from urllib.parse import urlsplit

from harness import TIMEOUT_S, Node
from measuring import Bench, Row

CONNECTIONS, REQUESTS = 32, 8_000
MARKET = """
[market]
unit = "EUR"
prices.default = { run = "0.00001", gas = "0.0002", bytes = "0.01" }"""
NUMBERS = itertools.count()


def response_from(client: socket.socket) -> bytes:
    received = b""
    while piece := client.recv(1 << 16):
        received += piece
        head, _, body = received.partition(b"\r\n\r\n")
        if (length := re.search(rb"content-length: (\d+)\r", head + b"\r")) and len(body) == int(length[1]):
            break
    return received


def microseconds(url: str, secret: str, count: int) -> float:
    """Sends requests on bare sockets, because a client library would be slower than the node."""
    address = urlsplit(url)
    head = f"Host: {address.netloc}\r\nAuthorization: Bearer {secret}\r\nContent-Length: 64"
    requests = [
        f"POST /v1/slices?workload=transcode HTTP/1.1\r\n{head}\r\n\r\n{next(NUMBERS):64}".encode()
        for _ in range(count)
    ]
    with ExitStack() as stack, selectors.DefaultSelector() as selector:
        began = time.perf_counter()
        for _ in range(CONNECTIONS):
            client = stack.enter_context(socket.create_connection((address.hostname, address.port or 0)))
            selector.register(client, selectors.EVENT_READ, client)
            client.sendall(requests.pop())
        while selector.get_map():
            for ready, _ in selector.select(TIMEOUT_S) or sys.exit("the node does not respond"):
                if not (response := response_from(ready.data)).startswith(b"HTTP/1.1 200"):
                    sys.exit(f"the node responds:\n{response.decode()}")
                if requests:
                    ready.data.sendall(requests.pop())
                else:
                    selector.unregister(ready.data)
        return 1e6 * (time.perf_counter() - began) / count


def new_token(node: Node, *options: str) -> str:
    secret, _, config = node.output("token", "new", "shop", "--permission=run", *options).partition("\n")
    # The default rate limit would bound both sides.
    node.configure(config[config.index("[tokens") :] + "requests_per_second = 1_000_000")
    return secret


def rows(bench: Bench) -> Iterator[Row]:
    seller, free, count = bench.node(), bench.node(), bench.count(REQUESTS, quick=100)
    seller.configure(MARKET)
    paying, plain = new_token(seller, "--account=shop"), new_token(free)
    seller.output("account", "deposit", "shop", 100, "--reference=bench")
    with seller.serving() as seller_url, free.serving() as free_url:
        ways = (lambda: microseconds(seller_url, paying, count), lambda: microseconds(free_url, plain, count))
        bench.medians(1, *ways)
        ours, theirs = bench.medians(5, *ways)
    if float(json.loads(seller.output("account", "show", "shop", "--json"))["used"]) == 0:
        sys.exit("the node has charged nothing")
    yield Row("a small slice that is billed", "us", ours, theirs, "without `[market]`", ratio_max=1.11)
