"""`courier send --incremental` and `flush` of a folder that grows for 14 days: photos, small tables,
a log and a database, 17 MB at scale 1. The link cuts each connection after 1 MB times the scale.
CPU time is that of both sides. The slow link has 128 kbit/s, and one run.

Scattered changes are 100 rows with random keys in an SQLite database of 25 MB, and 100 replaced
files of 2,000 in an ext4 image of 256 MiB. The daily `prune` has `--older-than 0s --versions`. The
catalog is that of eight files of 25 MB, after 14 days with 100 changed pages each. A backlog
arrives in one `flush`, and each of its increments has a new file and one more line of a log.
"""

import os
import random
import shutil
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
from measuring import Bench, Row, cpu_ms_of_children, cpu_ms_of_servers, timed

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


def disk_megabytes(directory: Path) -> float:
    return sum(path.lstat().st_blocks for path in directory.rglob("*")) * 512 / 1e6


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
def rsync(_: Bench, work: Path, link: Link, flags: str = "-az --partial") -> Iterator[Callable[[list[Path]], None]]:
    def send(paths: list[Path]) -> None:
        command = ["rsync", *flags.split(), *paths, f"rsync://127.0.0.1:{link.near}/in/laptop/"]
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
        disk = disk_megabytes(work / "office")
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


def database(bench: Bench, work: Path) -> Iterator[None]:
    """Yields after writing the first version of a file in `work/field`, and after changing it."""
    chance = random.Random(1)
    for count in bench.count(100_000, quick=10_000), 100:
        with closing(sqlite3.connect(work / "field/samples.db")) as samples, samples:
            samples.execute("create table if not exists samples(id primary key, value)")
            values = [(chance.randbytes(16).hex(), chance.randbytes(80).hex()) for _ in range(count)]
            samples.executemany("insert into samples values(?, ?)", values)
        yield


def disk_image(bench: Bench, work: Path) -> Iterator[None]:
    """Yields like `database`."""
    chance, image, count = random.Random(1), work / "field/disk.img", bench.count(2_000, quick=200)
    mkfs, debugfs = (shutil.which(name, path="/usr/sbin:/sbin") or name for name in ("mkfs.ext4", "debugfs"))
    for number in range(count):
        (work / f"tree/{number % 50}").mkdir(parents=True, exist_ok=True)
        (work / f"tree/{number % 50}/{number}").write_bytes(chance.randbytes(chance.randrange(100_000)))
    output(mkfs, "-b", 4096, "-d", work / "tree", image, f"{bench.count(256, quick=32)}M")
    yield
    commands = []
    for number in chance.sample(range(count), 100):
        (work / f"new-{number}").write_bytes(chance.randbytes(4_000))
        commands += [f"cd /{number % 50}", f"rm {number}", f"write {work}/new-{number} {number}"]
    (work / "commands").write_text("\n".join(commands))
    output(debugfs, "-w", "-f", work / "commands", image)
    yield


def scattered_kilobytes(bench: Bench, tool: Tool, versions: Callable[[Bench, Path], Iterator[None]]) -> float:
    work, link = bench.directory(), Link()
    (field := work / "field").mkdir()
    with tool(bench, work, link) as send:
        for day, _ in enumerate(versions(bench, work)):
            # rsync skips a file of the same length and second.
            os.utime(next(field.iterdir()), (day, day))
            link.bytes = 0
            send([field])
    timed("diff", "-rq", field, work / "office/in/laptop/field")
    return link.bytes / 1e3


def scattered_rows(bench: Bench) -> Iterator[Row]:
    for case, versions in ("an SQLite database", database), ("a disk image", disk_image):
        ours, theirs = (scattered_kilobytes(bench, tool, versions) for tool in (courier, rsync))
        yield Row(f"scattered changes in {case}", "kB", ours, theirs, "rsync", ratio_max=2)


def pruning_rows(bench: Bench) -> Iterator[Row]:
    scale, wire = bench.count(10), []
    for daily in ["list"], ["prune", "--older-than=0s", "--versions"]:
        work, link = bench.directory(), Link()
        with courier(bench, work, link) as send:
            for day in range(14):
                add_day(work / "field", day, scale)
                send([work / "field"])
                output(bench.program, f"--data-dir={work}/office/data", "courier", *daily)
        timed("diff", "-rq", work / "field", work / "office/in/laptop/field")
        wire.append(link.bytes / 1e6)
    yield Row(f"scale {scale} with a daily `prune`: bytes", "MB", wire[1], wire[0], "without it", ratio_max=1.05)
    disk, folder = disk_megabytes(work / "office"), disk_megabytes(work / "field")
    yield Row("then the receiver's store and inbox", "MB", disk, folder, "the folder", ratio_max=1.2)


def catalog_rows(bench: Bench) -> Iterator[Row]:
    work, chance, pages = bench.directory(), random.Random(1), bench.count(6_100, quick=300)
    (field := work / "field").mkdir()
    files = [field / str(number) for number in range(8)]
    for file in files:
        file.write_bytes(chance.randbytes(4096 * pages))
    with courier(bench, work, Link()) as send:
        send([field])
        for _ in range(bench.count(14)):
            for _ in range(100):
                with chance.choice(files).open("r+b") as changed:
                    os.pwrite(changed.fileno(), chance.randbytes(4096), 4096 * chance.randrange(pages))
            send([field])
    catalog, folder = disk_megabytes(work / "laptop/state/courier/catalogs-v1"), disk_megabytes(field)
    # A printed ratio is too coarse for an aim of 0.01.
    aim = round(folder / 100, 1)
    yield Row("the sender's catalog of large files", "MB", catalog, folder, "the folder", ours_max=aim)


def backlog_ms(bench: Bench, count: int) -> float:
    """Returns the receiver's CPU time for each increment."""
    work = bench.directory()
    laptop = [bench.program, f"--data-dir={work}/laptop", "courier"]
    (field := work / "field").mkdir()
    with courier(bench, work, Link()):
        for number in range(count):
            (field / f"{number}.csv").write_text(f"{number}\n")
            with (field / "station.log").open("a") as log:
                log.write(f"reading {number}\n")
            output(*laptop, "send", "--incremental", field)
        began = cpu_ms_of_servers()
        output(*laptop, "flush", "--retry-for=10m")
        cpu_ms = cpu_ms_of_servers() - began
    timed("diff", "-rq", field, work / "office/in/laptop/field")
    return cpu_ms / count


def backlog_rows(bench: Bench) -> Iterator[Row]:
    short = bench.count(90, quick=9)
    ours, theirs = bench.medians(3, lambda: backlog_ms(bench, 10 * short), lambda: backlog_ms(bench, short))
    case = f"the receiver's CPU time for each of {10 * short} increments"
    yield Row(case, "ms", ours, theirs, f"a backlog of {short}", ratio_max=1.5)


def rows(bench: Bench) -> Iterator[Row]:
    tools: list[Tool] = [courier, rsync]
    bench.peer_builds.add(f"Debian's rsync {output('rsync', '--version').split()[2]}, with `-az --partial`")
    for scale in (1, 10)[: bench.count(2)]:
        rounds = [[two_weeks(bench, tool, scale) for tool in tools] for _ in range(bench.count(3))]
        for index, (case, unit, aim) in enumerate(FIGURES):
            ours, theirs = (median(it[side][index] for it in rounds) for side in (0, 1))
            ratio_max = None if (unit, scale) == ("ms", 1) else aim
            yield Row(f"scale {scale}: {case}", unit, ours, theirs, "rsync", ratio_max=ratio_max)
    for part in scattered_rows, pruning_rows, catalog_rows, backlog_rows:
        yield from part(bench)
    # Both mostly wait, each for its own link.
    with ThreadPoolExecutor() as pool:
        ours, theirs = pool.map(lambda tool: slow_seconds(bench, tool), tools)
    yield Row("40 single files of 135 kB on the slow link", "s", ours, theirs, "rsync", ratio_max=1.1)
