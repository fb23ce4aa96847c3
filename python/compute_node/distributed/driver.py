"""Submits batches of names to an engine, and counts what became of them."""

from __future__ import annotations

import math
import os
import random
import sys
import time
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from concurrent.futures import FIRST_COMPLETED, BrokenExecutor, Executor, Future, wait
from copy import copy
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Callable

from ..inputs import LOG, InputFilter, below_common_directory, first_of
from ..job import Job, given
from ..sources import FileName
from .listing import InputObject, list_objects
from .recipe import Recipe
from .storage import Folder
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
    hidden: bool
    """True also takes hidden files and directories."""
    exclude: str | Iterable[str]
    """Patterns of the objects to leave out, in the syntax of `.gitignore`."""
    replace: bool
    """True lets a result replace that of another object with the same name."""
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
    stale: dict[str, str] = field(default_factory=dict)
    """The results that stay in `out` but should not be used, each with the reason."""

    def __str__(self) -> str:
        counts = f"{self.done} done, {self.skipped} skipped, {len(self.failed)} failed"
        stale = f"; {len(self.stale)} results are stale" if self.stale else ""
        return f"{self.total} objects: {counts}{stale}"

    def _add(self, input: InputObject, ending: Ending) -> None:
        if ending.state == "failed":
            self.failed[input.name] = ending.detail
            if ".proof" in input.result_tags and not ending.is_current:
                self.stale[input.name] = "its object has failed, so it is from an earlier call"
            return
        if ending.stale:
            self.stale[input.name] = ending.stale
        self.done += ending.state == "done"
        self.skipped += ending.state == "skipped"
        self.signers[ending.detail] += 1


def map_files(
    engine: Client | Executor,
    guest: FileName,
    files: FileName | Iterable[FileName],
    *,
    out: FileName,
    **options: Unpack[Options],
) -> Report:
    """Runs a guest on each object that has no current result in `out`.

    `guest` is a module or script on the driver, a built-in workload, or a module that each worker
    has stored. `files` is a pattern, a directory, one object or a list of objects. Failures are in
    `Report.failed`, and leave earlier results as they are.
    """
    return drive(engine, Batch.run, guest, files, out, 1.0, options)


def verify_files(
    engine: Client | Executor,
    guest: FileName,
    files: FileName | Iterable[FileName],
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
    action: Callable[[Batch, list[InputObject]], None],
    guest: FileName,
    files: FileName | Iterable[FileName],
    out: FileName,
    sample: float,
    options: Options,
) -> Report:
    storage = options.pop("storage_options", None)
    is_list = not isinstance(files, (str, os.PathLike))
    named = [files] if isinstance(files, (str, os.PathLike)) else list(files)
    if not named:
        raise ValueError("`files` is an empty list; name at least one object")
    inputs = Folder(named[0], storage)
    keys = None
    if is_list:
        inputs.root, keys = keys_of(named, inputs)
    is_alike = protocol_of(named[0]) == protocol_of(out)
    results = Folder(out, options.pop("out_options", storage if is_alike else None))
    data_dir = options.pop("data_dir", None)
    program = options.pop("program", None)
    progress = options.pop("progress", True)
    filter = InputFilter(options.pop("hidden", False), options.pop("exclude", None))
    replace = options.pop("replace", False)
    recipe = Recipe(guest, given(options))

    client: Any = engine
    is_dask = hasattr(client, "get_executor")
    executor: Executor = client.get_executor(pure=False) if is_dask else client
    listing = executor.submit(list_objects, inputs, keys, results, filter).result()
    for note in listing.notes:
        LOG.warning(note)
    inputs.root = listing.root
    objects = listing.objects
    count = sample if isinstance(sample, int) else math.ceil(sample * len(objects))
    if count < len(objects):
        objects = random.SystemRandom().sample(objects, count)
    plan = Plan(action, recipe, inputs, results, data_dir, program, replace)
    if is_dask:
        # The result of a task reaches each worker once. Unlike scattered data, it survives them.
        plan = client.submit(copy, plan, pure=False)
    report = Report(len(objects))
    follow(endings(executor, plan, objects), report, progress)
    succeeded = {input.name for input in objects} - report.failed.keys()
    for former, name in listing.former_names.items():
        if name in succeeded:
            report.stale[former] = f"it has an earlier name of the result `{name}`"
    summarize(report, progress)
    return report


def protocol_of(url: FileName) -> str:
    return str(url).rpartition("://")[0]


def keys_of(named: list[FileName], first: Folder) -> tuple[str, list[str]]:
    """Returns the common directory of objects, and their paths below it."""
    protocol = protocol_of(named[0])
    for url in named:
        if protocol_of(url) != protocol:
            raise ValueError(f"`{url}` has another protocol than `{named[0]}`; use two calls")
    # A worker has another working directory.
    paths = [first.fs._strip_protocol(os.fspath(url)) for url in named]
    paths = list(dict.fromkeys(map(os.path.normpath, paths) if first.is_local else paths))
    keys = below_common_directory(paths)
    return paths[0].removesuffix(keys[0]).removesuffix("/"), keys


def follow(ended: Iterator[tuple[InputObject, Ending]], report: Report, progress: bool) -> None:
    shown = time.monotonic()
    archives = []
    for input, ending in ended:
        report._add(input, ending)
        if ending.archive:
            archives.append(ending.archive)
        if progress and ending.state == "failed" and len(report.failed) <= FAILURES_SHOWN_MAX:
            print(f"failed: `{input.name}`: {ending.detail}", file=sys.stderr)
        if progress and time.monotonic() - shown > PROGRESS_INTERVAL_S:
            shown = time.monotonic()
            print(report, file=sys.stderr)
    if archives:
        LOG.warning("replaced results of unknown sources; `out` has them in %s", first_of(archives))


def summarize(report: Report, progress: bool) -> None:
    if report.stale:
        LOG.warning("stale results stay in `out`: %s; see `Report.stale`", first_of(report.stale))
    if progress:
        signers = [f"signer: {key}: {count} results" for key, count in report.signers.items()]
        print(report, *signers, sep="\n", file=sys.stderr)


def batches(objects: list[InputObject]) -> Iterator[list[InputObject]]:
    length = min(BATCH_OBJECTS_MAX, math.ceil(len(objects) / BATCHES_MIN))
    batch: list[InputObject] = []
    held = 0
    for input in objects:
        if batch and (len(batch) == length or held + input.size > BATCH_BYTES_MAX):
            yield batch
            batch = []
            held = 0
        batch.append(input)
        held += input.size
    yield batch


def endings(
    executor: Executor, plan: Plan, objects: list[InputObject]
) -> Iterator[tuple[InputObject, Ending]]:
    """Yields the ending of every object, also if the executor breaks."""
    running: dict[Future[dict[str, Ending]], list[InputObject]] = {}

    def collect(left: int) -> Iterator[tuple[InputObject, Ending]]:
        while len(running) > left:
            for future in wait(running, return_when=FIRST_COMPLETED).done:
                error = future.exception()
                for input in running.pop(future):
                    yield input, Ending.of_error(error) if error else future.result()[input.name]

    try:
        for batch in batches(objects):
            try:
                running[executor.submit(work, plan, batch)] = batch
            except BrokenExecutor as error:
                for input in batch:
                    yield input, Ending.of_error(error)
            yield from collect(FUTURES_MAX - 1)
        yield from collect(0)
    finally:
        for future in running:
            future.cancel()
