"""Times the stores beside an earlier program, and prints their start times and sizes.

python3 benches/stores.py NODE EARLIER_NODE
"""

import asyncio
import itertools
import re
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory

ROUNDS = 7
NUMBERS = itertools.count()


class Node:
    def __init__(self, program: str, data: Path) -> None:
        self.command = [program, f"--data-dir={data}"]
        self.data = data
        self.port = 0
        self.start_seconds = 0.0

    def run(self, *arguments: str) -> str:
        return subprocess.run([*self.command, *arguments], check=True, capture_output=True, text=True).stdout

    @contextmanager
    def serving(self) -> Iterator[subprocess.Popen[bytes]]:
        log, start = self.data.with_suffix(".log"), time.monotonic()
        command = [*self.command, "serve", "--listen=127.0.0.1:0"]
        with log.open("w") as file, subprocess.Popen(command, stderr=file) as process:
            try:
                while not (listening := re.search(r"listening on http://[\d.]+:(\d+)", log.read_text())):
                    assert process.poll() is None, log.read_text()
                    time.sleep(0.002)
                self.port, self.start_seconds = int(listening[1]), time.monotonic() - start
                yield process
            finally:
                process.terminate()

    def slices(self, count: int, clients: int, as_tasks: bool = False) -> None:
        async def client() -> None:
            reader, writer = await asyncio.open_connection("127.0.0.1", self.port)

            async def request(line: str, headers: str = "", body: str = "") -> str:
                head = f"{line} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len(body)}\r\n{headers}"
                writer.write(f"{head}\r\n{body}".encode())
                head = (await reader.readuntil(b"\r\n\r\n")).decode()
                assert head.startswith("HTTP/1.1 20"), head
                return head + (await reader.readexactly(int(re.findall(r"content-length: (\d+)", head)[0]))).decode()

            prefer = "Prefer: respond-async\r\n" if as_tasks else ""
            for _ in range(count // clients):
                last = await request("POST /v1/slices?workload=transcode", prefer, f"{next(NUMBERS):100}")
            while as_tasks and '"done"' not in await request("GET " + re.findall(r"location: (\S+)", last)[0]):
                await asyncio.sleep(0.005)
            writer.close()

        async def all_clients() -> None:
            await asyncio.gather(*(client() for _ in range(clients)))

        asyncio.run(all_clients())

    def bundles(self, count: int, commands: int = 1) -> None:
        for _ in range(commands):
            with TemporaryDirectory() as folder:
                files = [Path(folder, str(next(NUMBERS))) for _ in range(count)]
                for file in files:
                    file.write_text(file.name)
                self.run("courier", "send", "--files", "--to=bob", *map(str, files))

    def proof_mib(self) -> float:
        return sum(file.stat().st_blocks for file in self.data.glob("state/proofs/**/*")) / 2048

    def start(self, after_kill: bool = False) -> float:
        if after_kill:
            with self.serving() as process:
                process.kill()
        with self.serving():
            return self.start_seconds


def compare(name: str, nodes: list[Node], work: Callable[[Node], object]) -> None:
    def seconds(node: Node) -> float:
        start = time.monotonic()
        work(node)
        return time.monotonic() - start

    _, *rounds = ([seconds(node) for node in nodes] for _ in range(ROUNDS + 1))
    new, old = map(median, zip(*rounds, strict=True))
    print(f"{name}: {new:.3f} s, earlier {old:.3f} s, ratio {new / old:.2f}", flush=True)


def small_work(programs: list[str], folder: Path) -> None:
    nodes = [Node(program, folder / f"small-{side}") for side, program in enumerate(programs)]
    with nodes[0].serving(), nodes[1].serving():
        compare("500 slices, 1 client", nodes, lambda node: node.slices(500, 1))
        compare("2,000 slices, 16 clients", nodes, lambda node: node.slices(2000, 16))
        compare("500 tasks, 1 client", nodes, lambda node: node.slices(500, 1, as_tasks=True))
        compare("800 tasks, 16 clients", nodes, lambda node: node.slices(800, 16, as_tasks=True))
    peers = [Node(program, folder / f"peer-{side}") for side, program in enumerate(programs)]

    def deliver(node: Node) -> None:
        node.bundles(500)
        node.run("courier", "flush")

    with peers[0].serving(), peers[1].serving():
        for node, peer in zip(nodes, peers, strict=True):
            peer.run("courier", "peer", "add", "alice", node.run("key", "show").split()[1])
            node.run("courier", "peer", "add", "bob", peer.run("key", "show").split()[1], f"http://127.0.0.1:{peer.port}")
        compare("10 commands with a bundle each", nodes, lambda node: node.bundles(1, commands=10))
        compare("500 bundles, sent and flushed", nodes, deliver)
        compare("10 such commands after 4,000 deliveries", nodes, lambda node: node.bundles(1, commands=10))


def many_proofs(programs: list[str], folder: Path, count: int) -> None:
    new, earlier = (Node(program, folder / f"{count}-{side}") for side, program in enumerate(programs))
    for name, node in ("now", new), ("earlier", earlier):
        with node.serving():
            node.slices(count, 50)
        size = node.proof_mib()
        clean, killed = (median(node.start(after_kill) for _ in range(3)) for after_kill in (False, True))
        print(f"{count} proofs, {name}: {size:.0f} MiB, start {clean:.2f} s, after a kill {killed:.2f} s", flush=True)
    migrated = Node(programs[0], Path(shutil.move(earlier.data, folder / f"{count}-migrated")))
    print(f"{count} proofs: migration {migrated.start():.2f} s")
    (new.data / "config.toml").write_text(f"store.proofs_max = {count // 10}")
    print(f"{count} proofs: start with a tenth of the limit {new.start():.2f} s, then {new.proof_mib():.0f} MiB")


if __name__ == "__main__":
    with TemporaryDirectory() as name:
        small_work(sys.argv[1:], Path(name))
        for proofs in 10_000, 100_000:
            many_proofs(sys.argv[1:], Path(name), proofs)
