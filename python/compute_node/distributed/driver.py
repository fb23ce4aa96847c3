"""Submits batches of names to an engine, and counts what became of them."""

from __future__ import annotations

import math
import random
import sys
import time
from collections import Counter
from collections.abc import Iterator, Mapping
from concurrent.futures import FIRST_COMPLETED, BrokenExecutor, Executor, Future, wait
from copy import copy
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Callable

from ..job import Job, given
from ..sources import FileName
from .recipe import Recipe
from .storage import Folder, match
from .worker import Batch, Ending, Plan, work

if TYPE_CHECKING:
    from distributed import Client
    from typing_extensions import Unpack

BATCH_OBJECTS_MAX = 32
BATCH_BYTES_MAX = 64 << 20
# Few objects get smaller batches, so that this many workers have one.
BATCHES_MIN = 32
FUTURES_MAX = 1_024
FAILURES_SHOWN_MAX = 20
PROGRESS_INTERVAL_S = 2


class Options(Job, total=False):
    """The options of a run, and those of storage and workers."""

    storage_options: Mapping[str, Any]
    """fsspec's options for the inputs, and for an `out` of the same protocol."""
    out_options: Mapping[str, Any]
    """fsspec's options for `out`, if they differ."""
    data_dir: FileName
    program: FileName
    """With `data_dir`, the node of each worker, as for `Node.local`."""
    progress: bool
    """False prints neither counts nor failures to standard error."""


@dataclass
class Report:
    """What became of the objects of a call."""

    total: int
    done: int = 0
    skipped: int = 0
    failed: dict[str, str] = field(default_factory=dict)
    """The reason of each failure, by the name of the object."""
    signers: Counter[str] = field(default_factory=Counter)
    """The number of results that each public key has signed, skipped ones included."""

    def __str__(self) -> str:
        counts = f"{self.done} done, {self.skipped} skipped, {len(self.failed)} failed"
        return f"{self.total} objects: {counts}"

    def _add(self, name: str, ending: Ending) -> None:
        if ending.state == "failed":
            self.failed[name] = ending.detail
            return
        self.done += ending.state == "done"
        self.skipped += ending.state == "skipped"
        self.signers[ending.detail] += 1


def map_files(
    engine: Client | Executor,
    guest: FileName,
    files: FileName,
    *,
    out: FileName,
    **options: Unpack[Options],
) -> Report:
    """Runs a guest on each object that has no current result in `out`.

    `guest` is a module or script on the driver, a built-in workload, or a module that each worker
    has stored. `files` is a pattern, a directory or one object. Failures are in `Report.failed`.
    """
    return drive(engine, Batch.run, guest, files, out, 1.0, options)


def verify_files(
    engine: Client | Executor,
    guest: FileName,
    files: FileName,
    *,
    out: FileName,
    sample: float = 1.0,
    **options: Unpack[Options],
) -> Report:
    """Runs the jobs of `map_files` again, and compares them with the proofs and outputs in `out`.

    `sample` is a number of random objects, such as 10, or a share, such as 0.05.
    """
    if not (sample > 0 and (isinstance(sample, int) or sample <= 1)):
        raise ValueError(f"`sample` is {sample}; give a positive integer, or a share up to 1.0")
    return drive(engine, Batch.verify, guest, files, out, sample, options)


def drive(
    engine: Client | Executor,
    action: Callable[[Batch, list[str]], None],
    guest: FileName,
    files: FileName,
    out: FileName,
    sample: float,
    options: Options,
) -> Report:
    storage = options.pop("storage_options", None)
    is_alike = str(files).rpartition("://")[0] == str(out).rpartition("://")[0]
    inputs = Folder(files, storage)
    results = Folder(out, options.pop("out_options", storage if is_alike else None))
    data_dir = options.pop("data_dir", None)
    program = options.pop("program", None)
    progress = options.pop("progress", True)
    recipe = Recipe(guest, given(options))

    client: Any = engine
    is_dask = hasattr(client, "get_executor")
    executor: Executor = client.get_executor(pure=False) if is_dask else client
    inputs.root, sizes = executor.submit(match, inputs, results).result()
    count = sample if isinstance(sample, int) else math.ceil(sample * len(sizes))
    if count < len(sizes):
        sizes = {name: sizes[name] for name in random.SystemRandom().sample(list(sizes), count)}
    plan = Plan(action, recipe, inputs, results, data_dir, program)
    if is_dask:
        # The result of a task reaches each worker once. Unlike scattered data, it survives them.
        plan = client.submit(copy, plan, pure=False)

    report = Report(len(sizes))
    shown = time.monotonic()
    for name, ending in endings(executor, plan, sizes):
        report._add(name, ending)
        if progress and ending.state == "failed" and len(report.failed) <= FAILURES_SHOWN_MAX:
            print(f"failed: `{name}`: {ending.detail}", file=sys.stderr)
        if progress and time.monotonic() - shown > PROGRESS_INTERVAL_S:
            shown = time.monotonic()
            print(report, file=sys.stderr)
    if progress:
        signers = [f"signer: {key}: {count} results" for key, count in report.signers.items()]
        print(report, *signers, sep="\n", file=sys.stderr)
    return report


def batches(sizes: dict[str, int]) -> Iterator[list[str]]:
    length = min(BATCH_OBJECTS_MAX, math.ceil(len(sizes) / BATCHES_MIN))
    batch: list[str] = []
    held = 0
    for name, size in sizes.items():
        if batch and (len(batch) == length or held + size > BATCH_BYTES_MAX):
            yield batch
            batch = []
            held = 0
        batch.append(name)
        held += size
    yield batch


def endings(executor: Executor, plan: Plan, sizes: dict[str, int]) -> Iterator[tuple[str, Ending]]:
    """Yields the ending of every object, also if the executor breaks."""
    running: dict[Future[dict[str, Ending]], list[str]] = {}

    def collect(left: int) -> Iterator[tuple[str, Ending]]:
        while len(running) > left:
            for future in wait(running, return_when=FIRST_COMPLETED).done:
                names = running.pop(future)
                error = future.exception()
                ended = dict.fromkeys(names, Ending.of_error(error)) if error else future.result()
                yield from ended.items()

    try:
        for names in batches(sizes):
            try:
                running[executor.submit(work, plan, names)] = names
            except BrokenExecutor as error:
                yield from dict.fromkeys(names, Ending.of_error(error)).items()
            yield from collect(FUTURES_MAX - 1)
        yield from collect(0)
    finally:
        for future in running:
            future.cancel()
