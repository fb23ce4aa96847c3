"""`compare --search` on [pairs](pairs/) of released crates with a known difference. The search was
tuned on the first five; the next three were chosen afterwards. Each side gets the same seeds,
inputs of up to 5,000 bytes, and 60 s of CPU time, which for this program include its
compilation. Each has one trial, and 60 s means that it found nothing. On both sides, any difference
counts, not only the known one. The last rows have pairs that need a word without any seed, an entry
of a table, and a record with its own length; they count inputs, and have no peer. Those counts
depend on the compiler of the pairs, and `inf` means that one seed found nothing.
"""

import json
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from functools import partial

from harness import Node
from measuring import Bench, Row, compute, cpu_ms_of_children, usage_of
from pair_builds import LIBFUZZER, PAIRS, Pair, built

REQUIRED = ["shell-quote", "csv-mark", "yaml-depth"]
TUNED = [*REQUIRED, "xml-cdata", "markdown-panic"]
LATER = ["http-path", "json-zero", "time-unit"]
HARD = ["method-query", "text-decompose"]
SECONDS = 60
INPUTS_MAX = 300_000
HARD_INPUTS_MAX = 100_000


@dataclass
class Search:
    cpu_s: float
    found_at: int | None


def search(bench: Bench, pair: Pair, *options: str) -> Search:
    """Searches with a new node, which has no compiled code."""
    node, before_ms = bench.node(), cpu_ms_of_children()
    report = json.loads(node.run("compare", *pair.modules, pair.seeds, "--engines=winch", "--json", *options).stdout)
    differing = {it["input"] for it in report["differences"] if it["aspects"]}
    numbers = [it["found_at"] for it in report["search"]["findings"] if it["path"] in differing]
    assert 0 not in numbers, "the seeds must agree"
    return Search((cpu_ms_of_children() - before_ms) / 1e3, min(numbers, default=None))


def first_finding(bench: Bench, pair: Pair, seed: int, *limit: str) -> int | None:
    """A short search is a prefix of a long one, and often enough."""
    for options in (["--search=1000"], ["--search=30000"], list(limit))[: bench.count(3)]:
        if found_at := search(bench, pair, f"--search-seed={seed}", *options).found_at:
            return found_at
    return None


def first_findings(bench: Bench, pair: Pair, inputs_max: int) -> list[int | None]:
    """Returns the number of the first finding for each of three seeds."""
    return [first_finding(bench, pair, seed, f"--search={inputs_max}") for seed in range(bench.count(3))]


def inputs_to_finding(bench: Bench, pair: Pair, inputs_max: int) -> Row:
    most = max(number or float("inf") for number in first_findings(bench, pair, inputs_max))
    return Row(f"`{pair.name}`, found with each of three seeds", "inputs", most, inputs_max, "the aim", 1)


def our_seconds(bench: Bench, pair: Pair) -> float:
    found_at = first_finding(bench, pair, 0, "--search", "--jobs=2", f"--search-time={SECONDS // 2}s")
    return min(SECONDS, search(bench, pair, f"--search={found_at}", "--jobs=1").cpu_s) if found_at else SECONDS


def peer_seconds(bench: Bench, pair: Pair) -> float:
    work, before_ms = bench.directory(), cpu_ms_of_children()
    options = ["-seed=1", "-max_len=5000", f"-max_total_time={bench.count(SECONDS)}"]
    ran = subprocess.run([pair.fuzzer, *options, work, pair.seeds], cwd=work, capture_output=True)
    assert (ran.returncode != 0) == (b"panicked" in ran.stderr), ran.stderr
    return (cpu_ms_of_children() - before_ms) / 1e3 if ran.returncode else SECONDS


def findings(bench: Bench, node: Node, pairs: list[Pair], label: str) -> Iterator[Row]:
    times = []
    for pair in pairs:
        assert node.run("compare", *pair.modules, PAIRS / pair.name / "known", "--engines=winch").returncode == 1
        times.append((our_seconds(bench, pair), peer_seconds(bench, pair)))
        yield Row(f"`{pair.name}`, CPU time to the finding", "s", *times[-1], "libFuzzer")
    ours, theirs = (sum(seconds >= SECONDS for seconds in side) for side in zip(*times, strict=True))
    if theirs:
        yield Row(f"{label}, not found", "pairs", ours, theirs, "libFuzzer", 0.99)


def speed(bench: Bench, node: Node, pair: Pair) -> Iterator[Row]:
    """Compares a version with itself, so that all time goes into the search."""
    command = ["compare", pair.modules[0], pair.modules[0], pair.seeds, "--engines=cranelift"]
    count, cpu_ms = bench.count(100_000, 500), []

    def wall_s(jobs: int) -> float:
        ran = compute(node, *command, f"--search={count}", f"--jobs={jobs}")
        cpu_ms.extend([ran.cpu_ms] if jobs == 1 else [])
        return ran.wall_ms / 1e3

    one, two = bench.medians(3, partial(wall_s, 1), partial(wall_s, 2))
    yield Row(f"`{pair.name}`, {count:,} inputs on two cores", "s", two, one, "one core", 1 / 1.7)
    inputs, seed = bench.directory(), min(pair.seeds.iterdir()).read_text()
    for number in range(count // 20):
        (inputs / str(number)).write_text(f"{number} {seed}")
    (plain_ms,) = bench.medians(3, lambda: compute(node, *command, inputs).cpu_ms * 20)
    ours, plain = (1e3 * ms / count for ms in (sorted(cpu_ms)[len(cpu_ms) // 2], plain_ms))
    yield Row("its CPU time for one input", "µs", ours, plain, "plain `compare`", ours_max=227)
    program = [node.program, "--data-dir", node.data]
    few, many = (usage_of(*program, *command, f"--search={n}") for n in (count, 10 * count))
    yield Row(f"its memory for {10 * count:,} inputs", "MB", many.ru_maxrss / 1e3, few.ru_maxrss / 1e3, "a tenth", 1.25)


def rows(bench: Bench) -> Iterator[Row]:
    flags = "`-Copt-level=2 -Ctarget-cpu=native`, traced comparisons and `bcmp`, and no sanitizer"
    bench.peer_builds.add(f"libFuzzer of libfuzzer-sys {LIBFUZZER} on native builds of both versions, with\n{flags}")
    node, pairs = bench.node(), {name: built(name) for name in TUNED + LATER}
    yield from speed(bench, node, pairs["shell-quote"])
    yield from (inputs_to_finding(bench, pairs[name], INPUTS_MAX) for name in REQUIRED)
    yield from findings(bench, node, [pairs[name] for name in TUNED], "these five")
    yield from findings(bench, node, [pairs[name] for name in LATER], "these three")
    yield from (inputs_to_finding(bench, built(name), HARD_INPUTS_MAX) for name in HARD)
    found = first_findings(bench, built("tar-size"), HARD_INPUTS_MAX)
    yield Row(f"`tar-size`, not found in {HARD_INPUTS_MAX:,} inputs", "seeds", found.count(None), len(found), "all")
