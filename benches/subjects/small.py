"""The cost of many small items. Times are CPU times of all processes, except for the long jobs.

The courier sends files of one line over loopback, without a serving sender. Its memory is the peak
resident size of one `flush` that delivers the whole queue. `run` counts the words of such files,
each time on a new node that has optimised code. The long jobs are eight loops of about a second.

A call counts the vowels in 32 new bytes, in a new instance, and the client's time is left out. The
node runs the plugin of `plugins` and stores a proof; the peer runs a [handler](handler/wasi2.rs).
"""

import os
import shutil
import socket
import sys
import time
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from statistics import median

from harness import ROOT, Node, wait_until
from measuring import CACHE, WASMTIME, Bench, Row, compute, cpu_ms_of_children, cpu_ms_of_servers, timed
from plugins import build_example
from small_requests import posts, send_all

from subjects.commands import LOOP, NUMBERS, RUN_WORDS, WORDS, new_file, new_files
from subjects.delivery import Link, Tool, courier, free_port, output, rsync, running

# So many paths fit on a command line.
FILES_OF_A_SEND = 5_000
# A process inherits the peak of its parent, so a small one starts it.
PRINT_PEAK_KIB = """import resource, subprocess, sys
subprocess.run(sys.argv[1:], stdout=subprocess.DEVNULL, check=True)
print(resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss)"""


def rows(bench: Bench) -> Iterator[Row]:
    yield from queues(bench)
    yield from small_files(bench)
    yield from batches(bench)
    yield long_jobs(bench)
    yield from calls(bench)


def direct_link() -> Link:
    """Returns a link without its relay."""
    link = Link()
    link.near = link.far
    return link


def queue_figures(bench: Bench, receipts: int) -> tuple[float, float]:
    """Returns the MB of a flush of so many receipts, and the ms of one `send` beside them."""
    work = bench.directory()
    laptop = [bench.program, f"--data-dir={work}/laptop", "courier"]
    with courier(bench, work, direct_link()):
        for sent in range(0, receipts, FILES_OF_A_SEND):
            files = new_files(bench, min(FILES_OF_A_SEND, receipts - sent))
            timed(*laptop, "send", "--files", *files.iterdir())
            shutil.rmtree(files)
        [send_ms] = bench.medians(21, lambda: timed(*laptop, "send", new_file(work)).cpu_ms)
        peak_kib = int(timed(sys.executable, "-c", PRINT_PEAK_KIB, *laptop, "flush", "--retry-for=2h").stdout)
    if len(os.listdir(work / "office/in/laptop")) < receipts:
        sys.exit("the flush has not delivered all files")
    shutil.rmtree(work)
    return peak_kib * 1024 / 1e6, send_ms


def queues(bench: Bench) -> Iterator[Row]:
    long, short = bench.count(200_000, quick=200), bench.count(2_000, quick=20)
    (long_mb, long_ms), (short_mb, short_ms) = queue_figures(bench, long), queue_figures(bench, short)
    yield Row(f"memory of a `flush` of {long:,} receipts", "MB", long_mb, short_mb, f"of {short:,}", 1.25)
    yield Row(f"one `send` beside {long:,} receipts", "ms", long_ms, short_ms, f"beside {short:,}", 3)


def small_files(bench: Bench) -> Iterator[Row]:
    count = bench.count(5_000, quick=50)
    files = new_files(bench, count)

    def both_sides_ms(send: Callable[[list[Path]], None]) -> float:
        began = cpu_ms_of_children() + cpu_ms_of_servers()
        send(list(files.iterdir()))
        # The receiver may work on after its last answer.
        time.sleep(0.5)
        return cpu_ms_of_children() + cpu_ms_of_servers() - began

    def twice_ms(tool: Tool) -> list[float]:
        work = bench.directory()
        with tool(bench, work, direct_link()) as send:
            times = [both_sides_ms(send), both_sides_ms(send)]
        timed("diff", "-rq", "--exclude=.*", files, work / "office/in/laptop")
        return times

    bench.peer_builds.add(f"Debian's rsync {output('rsync', '--version').split()[2]}, with `-ac --fsync`")
    rounds = [twice_ms(courier) + twice_ms(partial(rsync, flags="-ac --fsync")) for _ in range(bench.count(5))]
    ours, ours_again, theirs, theirs_again = map(median, zip(*rounds, strict=True))
    yield Row(f"`send --files` and `flush` of {count:,} files, both sides", "ms", ours, theirs, "rsync", 3)
    yield Row("the same files again", "ms", ours_again, theirs_again, "rsync")


def batches(bench: Bench) -> Iterator[Row]:
    template = bench.optimised_node("module", "add", WORDS, "--name=words")
    count = bench.count(20_000, quick=20)
    inputs = new_files(bench, count)
    plain, with_out, hashed = bench.medians(
        5,
        lambda: compute(bench.node(template), *RUN_WORDS, inputs).cpu_ms,
        lambda: compute(bench.node(template), *RUN_WORDS, inputs, "--out", bench.directory()).cpu_ms,
        lambda: timed("b3sum", *inputs.iterdir()).cpu_ms,
    )
    yield Row(f"`run` of a module on {count:,} files", "ms", plain, hashed, "`b3sum`", 7)
    yield Row("the same with `--out`", "ms", with_out, hashed, "`b3sum`", 20)
    yield proofs(bench, template)
    yield store_check(bench, bench.node(template), inputs)


def store_check(bench: Bench, node: Node, inputs: Path) -> Row:
    compute(node, *RUN_WORDS, inputs)
    files = [path for path in (node.data / "state").rglob("*") if path.is_file()]
    ours, theirs = bench.medians(
        9, lambda: timed(node.program, "--data-dir", node.data, "fsck").cpu_ms, lambda: timed("b3sum", *files).cpu_ms
    )
    return Row(f"`fsck` of {len(os.listdir(inputs)):,} proofs", "ms", ours, theirs, "`b3sum` of the state")


def proofs(bench: Bench, template: Node) -> Row:
    count = bench.count(1_000, quick=20)
    inputs = new_files(bench, count)

    def run_and_verify_ms() -> list[float]:
        node, out = bench.node(template), bench.directory()
        ran = compute(node, *RUN_WORDS, inputs, "--out", out)
        return [ran.cpu_ms, compute(node, "verify", out, inputs).cpu_ms]

    ran, verified = map(median, zip(*(run_and_verify_ms() for _ in range(bench.count(9))), strict=True))
    return Row(f"`verify` of {count:,} proofs", "ms", verified, ran, "their `run --out`", 2)


def long_jobs(bench: Bench) -> Row:
    inputs, out, module = bench.directory(), bench.directory(), bench.directory() / "loop.wat"
    module.write_text(LOOP)
    node = bench.optimised_node("module", "add", module, "--name=loop")
    for _ in range(8):
        new_file(inputs, bench.count(10**9, quick=10**8).to_bytes(8, "little"))
    compute(node, "run", "--module=loop", inputs, "--out", out)

    def verify_s(cores: int) -> float:
        taskset = ["taskset", "-c", ",".join(map(str, sorted(os.sched_getaffinity(0))[:cores]))]
        return timed(*taskset, node.program, "--data-dir", node.data, "verify", out, inputs).wall_ms / 1000

    two, one = bench.medians(3, partial(verify_s, 2), partial(verify_s, 1))
    return Row("`verify` of long jobs on two cores, wall time", "s", two, one, "on one core", 0.55)


def build_handler(name: str) -> Path:
    options = [f"--manifest-path={ROOT}/benches/handler/Cargo.toml", f"--target-dir={CACHE}/handler"]
    timed("cargo", "build", "--locked", "--release", "--target=wasm32-wasip2", f"--example={name}", *options)
    return CACHE / f"handler/wasm32-wasip2/release/examples/{name}.wasm"


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def call_us(url: str, count: int, connections: int) -> float:
    texts = [f"has five vowels{next(NUMBERS):17}" for _ in range(count)]
    requests, began = posts(url, "Accept: application/octet-stream", texts), cpu_ms_of_servers()
    if b'"count":5' not in (response := send_all(url, requests, connections)):
        sys.exit(f"the response is wrong:\n{response.decode()}")
    return 1000 * (cpu_ms_of_servers() - began) / count


def calls(bench: Bench) -> Iterator[Row]:
    plugin, port = build_example(CACHE / "programs", "count_vowels"), free_port()
    node = bench.optimised_node("module", "add", plugin, "--invoke=count_vowels", "--name=vowels")
    bench.peer_builds.add(" ".join(output(WASMTIME, "--version").split()[:2]))
    serve = ["serve", "-Scli", "-Ccache=n", "--max-instance-reuse-count=1", f"--addr=127.0.0.1:{port}"]
    # A clock tick has 10 ms, so even a quick run needs many calls.
    count = bench.count(8_000, quick=1_000)
    with node.serving() as url, running(WASMTIME, *serve, build_handler("wasi2")):
        wait_until("wasmtime", partial(is_listening, port))
        urls = [f"{url}/v1/slices?module=vowels&fail=true", f"http://127.0.0.1:{port}/"]
        for case, connections, aim in ("a call, with 32 connections", 32, 2), ("the same, with one connection", 1, 5):
            ways = [partial(call_us, url, count, connections) for url in urls]
            bench.medians(1, *ways)
            ours, theirs = bench.medians(5, *ways)
            yield Row(case, "µs", ours, theirs, "`wasmtime serve`", aim)
