"""Time per request for new slices of 64 bytes over 32 connections, each with a durable proof. The
client shares the cores. A tenth less throughput is a ratio of 1.11.
"""

import itertools
import json
import sys
import time
from collections.abc import Iterator

from harness import Node
from measuring import Bench, Row
from small_requests import posts, send_all

CONNECTIONS, REQUESTS = 32, 8_000
MARKET = """
[market]
unit = "EUR"
prices.default = { run = "0.00001", gas = "0.0002", bytes = "0.01" }"""
NUMBERS = itertools.count()


def microseconds(url: str, secret: str, count: int) -> float:
    slices = [f"{next(NUMBERS):64}" for _ in range(count)]
    requests = posts(f"{url}/v1/slices?workload=transcode", f"Authorization: Bearer {secret}", slices)
    began = time.perf_counter()
    send_all(url, requests, CONNECTIONS)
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
