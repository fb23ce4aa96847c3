"""`courier send --incremental` and `flush` of a folder that grows for 14 days: photos, small tables,
a log and a database, 17 MB at scale 1. The link cuts each connection after 1 MB times the scale.
CPU time is that of both sides. The slow link has 128 kbit/s, and one run.
"""

import random
import socket
import sqlite3
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, closing, contextmanager, suppress
from math import inf
from pathlib import Path
from statistics import median

from harness import wait_until
from measuring import Bench, Row, cpu_ms_of_children, timed

FIGURES = [
    ("on the wire", "MB", 1.05),
    ("the receiver's disk", "MB", 2),
    ("then one more line in the log", "kB", 1),
    ("then a renamed subfolder", "kB", 0.02),
    ("CPU time", "ms", 2),
]


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as probe:
        return int(probe.getsockname()[1])


class Link:
    """A relay that counts bytes. Its connections share `rate` towards the receiver."""

    def __init__(self, *, cut_after: float = inf, rate: float = inf) -> None:
        self.cut_after, self.rate, self.bytes = cut_after, rate, 0
        self.lock, self.free_at = threading.Lock(), 0.0
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.near, self.far = self.listener.getsockname()[1], free_port()
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self) -> None:
        while True:
            near, far = self.listener.accept()[0], socket.create_connection(("127.0.0.1", self.far))
            for direction in (near, far, self.rate), (far, near, inf):
                direction[0].setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                threading.Thread(target=self.pump, args=direction, daemon=True).start()

    def pump(self, source: socket.socket, sink: socket.socket, rate: float) -> None:
        carried = 0
        with suppress(OSError):
            while carried <= self.cut_after and (data := source.recv(65536 if rate == inf else 1024)):
                with self.lock:
                    self.bytes += len(data)
                    self.free_at = due = max(self.free_at, time.monotonic()) + len(data) / rate
                time.sleep(max(0, due - time.monotonic()))
                sink.sendall(data)
                carried += len(data)
        for end, how in (sink, socket.SHUT_WR), (source, socket.SHUT_RDWR):
            with suppress(OSError):
                end.shutdown(how)
        source.close()


# Serves `office/in` below a directory, and yields a function that sends paths to `laptop` there.
Tool = Callable[[Bench, Path, Link], AbstractContextManager[Callable[[list[Path]], None]]]


def succeeds(*command: object) -> bool:
    return subprocess.run(list(map(str, command)), capture_output=True).returncode == 0


def output(*command: object) -> str:
    return subprocess.run(list(map(str, command)), capture_output=True, text=True, check=True).stdout.strip()


@contextmanager
def running(*command: object) -> Iterator[None]:
    with subprocess.Popen(list(map(str, command)), stdin=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as server:
        try:
            yield
        finally:
            server.terminate()


@contextmanager
def courier(bench: Bench, work: Path, link: Link) -> Iterator[Callable[[list[Path]], None]]:
    office = [bench.program, f"--data-dir={work}/office/data"]
    laptop = [bench.program, f"--data-dir={work}/laptop", "courier"]

    def send(paths: list[Path]) -> None:
        output(*laptop, "send", "--incremental" if paths[0].is_dir() else "--files", *paths)
        output(*laptop, "flush", "--retry-for=10m")

    options = ["--listen=127.0.0.1:0", f"--courier-listen=127.0.0.1:{link.far}", f"--inbox={work}/office/in"]
    with running("env", "NODE_NO_EAGER_COMPILE=1", *office, "serve", *options):
        wait_until("the node", lambda: succeeds(*office, "health"))
        invitation = output(*office, "courier", "invite", "laptop", f"--url=courier://127.0.0.1:{link.near}")
        output(*laptop, "peer", "add", "office", invitation, "--default")
        yield send


@contextmanager
def rsync(_: Bench, work: Path, link: Link) -> Iterator[Callable[[list[Path]], None]]:
    def send(paths: list[Path]) -> None:
        command = ["rsync", "-az", "--partial", *paths, f"rsync://127.0.0.1:{link.near}/in/laptop/"]
        if not any(succeeds(*command) for _ in range(60)):
            raise RuntimeError("rsync has failed 60 times")

    (work / "office/in").mkdir(parents=True)
    settings = ["use chroot=no", "reverse lookup=no", "log file=/dev/null", "read only=no"]
    settings += ["uid=0", "gid=0"] if work.stat().st_uid == 0 else []
    (work / "rsyncd").write_text("\n".join([*settings, "[in]", f"path={work}/office/in\n"]))
    options = [f"--config={work}/rsyncd", "--address=127.0.0.1", f"--port={link.far}"]
    with running("rsync", "--daemon", "--no-detach", *options):
        wait_until("rsync", lambda: succeeds("rsync", f"rsync://127.0.0.1:{link.far}/"))
        yield send


def add_day(field: Path, day: int, scale: int) -> None:
    chance = random.Random(day)
    for name in "photos", "readings":
        (field / f"{name}/{day}").mkdir(parents=True)
    for number in range(4 * scale):
        (field / f"photos/{day}/{number}.jpg").write_bytes(chance.randbytes(250_000))
    for number in range(150 * scale):
        lines = (f"{day},{row},{chance.random():.4f}\n" for row in range(30))
        (field / f"readings/{day}/{number}.csv").write_text("".join(lines))
    with (field / "station.log").open("a") as log:
        log.writelines(f"day {day} t={t} INFO sensor ok v={chance.random():.3f}\n" for t in range(2000 * scale))
    with closing(sqlite3.connect(field / "obs.db")) as database, database:
        database.execute("create table if not exists o(day, value, plot)")
        values = [(day, chance.random()) for _ in range(2000 * scale)]
        database.executemany("insert into o values(?, ?, 'north')", values)


def two_weeks(bench: Bench, tool: Tool, scale: int) -> list[float]:
    """Returns the `FIGURES`."""
    work, link, began = bench.directory(), Link(cut_after=scale * 10**6), cpu_ms_of_children()
    field, copy = work / "field", work / "office/in/laptop/field"
    with tool(bench, work, link) as send:

        def kilobytes() -> float:
            link.bytes = 0
            send([field])
            return link.bytes / 1e3

        wire = 0.0
        for day in range(14):
            add_day(field, day, scale)
            wire += kilobytes() / 1e3
        disk = sum(path.lstat().st_blocks for path in (work / "office").rglob("*")) * 512 / 1e6
        with (field / "station.log").open("a") as log:
            log.write("x\n")
        line = kilobytes()
        (field / "photos").rename(field / "sorted")
        renamed = kilobytes()
    cpu_ms = cpu_ms_of_children() - began
    timed("diff", "-rq", "--exclude=photos", field, copy)
    return [wire, disk, line, renamed, cpu_ms]


def slow_seconds(bench: Bench, tool: Tool) -> float:
    work = bench.directory()
    files = [work / f"{number}.jpg" for number in range(40)]
    for file in files:
        file.write_bytes(random.Random(file.name).randbytes(bench.count(135_000, quick=1_000)))
    with tool(bench, work, Link(rate=16_000)) as send:
        began = time.monotonic()
        send(files)
        return time.monotonic() - began


def rows(bench: Bench) -> Iterator[Row]:
    tools: list[Tool] = [courier, rsync]
    bench.peer_builds.add(f"Debian's rsync {output('rsync', '--version').split()[2]}, with `-az --partial`")
    for scale in (1, 10)[: bench.count(2)]:
        rounds = [[two_weeks(bench, tool, scale) for tool in tools] for _ in range(bench.count(3))]
        for index, (case, unit, aim) in enumerate(FIGURES):
            ours, theirs = (median(it[side][index] for it in rounds) for side in (0, 1))
            ratio_max = None if (unit, scale) == ("ms", 1) else aim
            yield Row(f"scale {scale}: {case}", unit, ours, theirs, "rsync", ratio_max=ratio_max)
    # Both mostly wait, each for its own link.
    with ThreadPoolExecutor() as pool:
        ours, theirs = pool.map(lambda tool: slow_seconds(bench, tool), tools)
    yield Row("40 single files of 135 kB on the slow link", "s", ours, theirs, "rsync", ratio_max=1.1)
