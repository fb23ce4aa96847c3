"""One node for many tokens, each of which has a module that copies 32 new bytes.

The latency is that of one call every 5 ms. The CPU time is that of all processes of the node. The
pause is the longest call of one token, which calls without a break while the owner forgets a token
with five proofs, or while these calls make the node compact its proofs.
"""

import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from functools import partial
from itertools import count, cycle, islice
from urllib.parse import urlsplit

from harness import Node
from measuring import Bench, Row, cpu_ms_of_servers
from small_requests import posts, response_from, send_all

COPY = """(module
  (import "compute" "input_read" (func $read (param i32 i64 i32) (result i32)))
  (import "compute" "output_write" (func $write (param i32 i32)))
  (memory (export "memory") 1) (data (i32.const 99) "TOKEN")
  (func (export "run") (result i32)
    (call $write (i32.const 0) (call $read (i32.const 0) (i64.const 0) (i32.const 32)))
    (i32.const 0)))"""
ENDLESS = '(module (memory (export "memory") 1) (func (export "_start") (loop (br 0))))'
CONFIG = '[limits]\ngas = "1e15"\n[modules]\ntiering = false\n[store]\nproofs_max = {proofs}'
NUMBERS = count()


class Platform:
    """A serving node, and the secrets of its tokens."""

    def __init__(self, node: Node, url: str, secrets: list[str]) -> None:
        self.node, self.url, self.secrets = node, url, secrets

    def post(self, token: int, target: str, body: str) -> bytes:
        return posts(self.url + target, f"Authorization: Bearer {self.secrets[token]}", [body])[0]

    def call(self, token: int) -> bytes:
        return self.post(token, "/v1/slices?module=copy&fail=true", f"{next(NUMBERS):32}")

    def connect(self) -> socket.socket:
        address = urlsplit(self.url)
        return socket.create_connection((address.hostname, address.port or 0))

    def upload(self, token: int, name: str, module: str) -> None:
        with self.connect() as client:
            client.sendall(self.post(token, f"/v1/modules?name={name}", module))
            if not (response := response_from(client)).startswith(b"HTTP/1.1 20"):
                sys.exit(response.decode())

    def latencies_ms(self, goes_on: Callable[[int], bool], pause_s: float = 0) -> list[float]:
        """Returns the sorted times of the calls of the first token, while `goes_on` with their number."""
        times: list[float] = []
        with self.connect() as client:
            while not times or goes_on(len(times)):
                request, began = self.call(0), time.perf_counter()
                client.sendall(request)
                if not (response := response_from(client)).startswith(b"HTTP/1.1 200"):
                    sys.exit(response.decode())
                times.append(1000 * (time.perf_counter() - began))
                time.sleep(pause_s)
        return sorted(times)

    def p99_ms(self, calls: int, loops: int) -> float:
        with ExitStack() as stack:
            for token in range(1, loops + 1):
                stack.enter_context(self.connect()).sendall(self.post(token, "/v1/slices?module=endless", ""))
            time.sleep(2)
            return self.latencies_ms(lambda done: done < calls, 0.005)[(calls - 1) * 99 // 100]

    def call_us(self, calls: int, tokens: int, connections: int = 1) -> float:
        requests = [self.call(token) for token in islice(cycle(range(tokens)), calls)]
        began = cpu_ms_of_servers()
        send_all(self.url, requests, connections)
        return 1000 * (cpu_ms_of_servers() - began) / calls

    def pause_of_forget_ms(self, token: int) -> float:
        command = [str(self.node.program), "token", "forget", f"t{token}"]
        with subprocess.Popen(command, env=self.node.env, stdout=subprocess.DEVNULL) as forget:
            pause_ms = self.latencies_ms(lambda _: forget.poll() is None)[-1]
        return pause_ms if forget.returncode == 0 else sys.exit("`token forget` has failed")

    def pause_of_compaction_ms(self) -> float:
        def logs() -> set[str]:
            return {path.name for path in (self.node.data / "state/proofs").glob("log-*")}

        before = logs()
        return self.latencies_ms(lambda done: done % 100 != 0 or bool(before & logs()))[-1]


def rows(bench: Bench) -> Iterator[Row]:
    tokens, loops = bench.count(200, quick=4), bench.count(50, quick=2)
    proofs, node = bench.count(100_000, quick=1_000), bench.node()
    node.configure(CONFIG.format(proofs=proofs))
    secrets = []
    for token in range(tokens + 1):
        secrets.append(node.add_token(f"t{token}", "run", "upload"))
        node.configure("requests_per_second = 1000000")
    with node.serving() as url:
        platform = Platform(node, url, secrets)
        for token in range(tokens + 1):
            platform.upload(token, "copy", COPY.replace("TOKEN", str(token)))
        yield from measure(bench, platform, loops, proofs)


def measure(bench: Bench, platform: Platform, loops: int, proofs: int) -> Iterator[Row]:
    tokens = len(platform.secrets) - 1
    calls = bench.count(4_000, quick=1_000)
    ways = [partial(platform.call_us, calls, number) for number in (tokens, 1)]
    bench.medians(1, *ways)
    many, one = bench.medians(5, *ways)
    yield Row(f"CPU time of a call, {tokens} tokens in turn", "µs", many, one, "one token", 1.5)

    for token in range(1, loops + 1):
        platform.upload(token, "endless", ENDLESS)
    beside, alone = bench.medians(3, *(partial(platform.p99_ms, bench.count(600, quick=20), it) for it in (loops, 0)))
    yield Row(f"p99 of a call beside {loops} tokens in endless loops", "ms", beside, alone, "alone", 5)

    platform.call_us(proofs, tokens, connections=min(32, tokens))
    send_all(platform.url, [platform.call(tokens) for _ in range(5)], 1)
    usual = platform.latencies_ms(lambda done: done < calls)[-1]
    for case, pause_ms in [
        ("`token forget`", platform.pause_of_forget_ms(tokens)),
        ("a compaction", platform.pause_of_compaction_ms()),
    ]:
        yield Row(f"pause during {case}, beside {proofs:,} proofs", "ms", pause_ms, usual, "without", ours_max=200)
