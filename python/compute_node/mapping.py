"""Runs a guest on many files at once."""

from __future__ import annotations

import json
import os
import sys
import time
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor, as_completed
from dataclasses import replace
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import quote

from .checking import check
from .connection import Connection
from .errors import ComputeError, MapFailed, NodeError
from .job import WORKLOADS, Job, arguments, asset_list, asset_names, environment, hold_assets
from .proof import InvalidProof, digest
from .run import Result, replace_file, run_slice
from .sources import FileName, digest_of

# Errors of a file or its run. Any other one, such as a wrong token, concerns all files.
STATUSES_OF_ONE = (408, 409, 413, 422, 504)
# Settings of a WASI program's world, and their defaults.
WORLD = {"time_unix_ms": 946_684_800_000, "seed": None, "input_name": "slice", "output": "stdout"}
BAR_CHARS = 30
# Extension of outputs, unless the caller chooses another.
OUTPUT = ".output"
# Built-in workloads whose names a stored module can override.
BUILT_IN = ("image", "audio", "video", "mux", "language")
# Workloads whose argument begins with the format of the output.
CONVERTERS = ("image", "audio", "media", "sound")


class Item(NamedTuple):
    """A file, and the files of its result."""

    file: Path
    target: Path | None = None
    proof: Path | None = None
    named: Path | None = None
    """The target under a name by which viewers know an image or an audio file."""


def run_files(
    connection: Connection,
    guest: str,
    files: FileName | Iterable[FileName],
    out: FileName | None,
    suffix: str,
    jobs: int,
    job: Job,
) -> list[Result]:
    listed = list_files(files, out)
    if out is None:
        items = [Item(file) for _, file in listed]
    else:
        extension = format_of(guest, job) if suffix == OUTPUT else None
        items = place(listed, Path(out), suffix, extension)
    job = hold_assets(job)
    wanted = {} if out is None else expected(connection, guest, job)
    own = connection.another()

    def run_item(item: Item) -> Result:
        if item.target is None or item.proof is None:
            return run_slice(own, guest, item.file, None, True, job)
        result = find_result(connection, item.file, item.target, item.proof, wanted)
        if result is None:
            if item.named and is_same_file(item.target, item.named):
                item.named.unlink()
            item.target.parent.mkdir(parents=True, exist_ok=True)
            result = run_slice(own, guest, item.file, item.target, True, job)
            with replace_file(item.proof) as proof:
                proof.write(result.proof)
        if item.named is None:
            return result
        if not item.named.exists():
            os.link(item.target, item.named)
        elif not is_same_file(item.target, item.named):
            raise FileExistsError(f"`{item.named}` is another file; choose another `out`")
        return replace(result, path=item.named)

    errors: dict[Path, Exception] = {}
    progress = Progress(len(items))
    with own.client, ThreadPoolExecutor(jobs) as pool:
        running = {pool.submit(run_item, item): item.file for item in items}
        try:
            for ended, run in enumerate(as_completed(running), 1):
                error = run.exception()
                if isinstance(error, (ComputeError, OSError)) and concerns_one(error):
                    errors[running[run]] = error
                elif error:
                    raise error
                progress.show(ended)
        except BaseException:
            # An error of all files, or Ctrl-C.
            for run in running:
                run.cancel()
            own.abort()
            raise
        finally:
            progress.end()
    if errors:
        raise MapFailed(errors, len(items))
    return [replace(run.result(), _connection=connection) for run in running]


def concerns_one(error: Exception) -> bool:
    """Returns whether other files may have results, unlike after the refusal of a token."""
    return not isinstance(error, NodeError) or error.status in STATUSES_OF_ONE


def list_files(
    files: FileName | Iterable[FileName], out: FileName | None
) -> list[tuple[str, Path]]:
    """Returns each file with the name of its result: its path below the folder, or its own name."""
    if not isinstance(files, (str, os.PathLike)):
        return [(file.name, file) for file in map(Path, files)]
    if not os.path.isdir(files):
        return [(Path(files).name, Path(files))]
    results = None if out is None else os.path.abspath(out)
    if results == os.path.abspath(files):
        raise ValueError(f"the results would be among the files in {files}; choose another `out`")
    found: list[Path] = []
    for folder, folders, names in os.walk(files):
        inner = [name for name in folders if os.path.abspath(Path(folder, name)) != results]
        folders[:] = sorted(name for name in inner if not name.startswith("."))
        found += [Path(folder, name) for name in sorted(names) if not name.startswith(".")]
    return [(str(file.relative_to(files)), file) for file in found if file.is_file()]


def format_of(guest: str, job: Job) -> str | None:
    """Returns the format of a new image or audio, which its name should end with."""
    args = arguments(job)
    if guest not in CONVERTERS or len(args) != 1:
        return None
    options = args[0].decode(errors="replace").split()
    return options[0].rpartition(".")[2].lower() if options else None


def is_same_file(one: Path, other: Path) -> bool:
    return one.exists() and other.exists() and one.samefile(other)


def place(
    listed: list[tuple[str, Path]], out: Path, suffix: str, extension: str | None = None
) -> list[Item]:
    """Returns each file with those of its result. None of them may replace another file."""

    def item_of(name: str, file: Path) -> Item:
        named = None if extension is None else out / f"{name}.{extension}"
        return Item(file, out / f"{name}{suffix}", out / f"{name}.proof", named)

    items = [item_of(name, file) for name, file in listed]
    used = {os.path.abspath(file) for _, file in listed}
    for item in items:
        for path in (item.target, item.proof, item.named):
            if path is None:
                continue
            name = os.path.abspath(path)
            if name in used:
                raise ValueError(
                    f"the result of {item.file} would replace {path}; "
                    "choose another `out` or `suffix`"
                )
            used.add(name)
    return items


def expected(connection: Connection, guest: str, job: Job) -> dict[str, Any]:
    """Returns those fields of a job that the proof of its result must have."""
    given: dict[str, Any] = dict(job)
    fields = {
        "args": digest(b"\0".join(arguments(job))).hex(),
        "assets": [digest_of(asset)["blake3"] for asset in asset_list(job)],
        "world": {
            **{name: given.get(name, default) for name, default in WORLD.items()},
            "environment": digest("\0".join(environment(job)).encode()).hex(),
            "asset_names": asset_names(job),
        },
        "limits": {name: given[name] for name in ("gas", "memory_bytes") if name in given},
    }
    if guest not in WORKLOADS:
        try:
            record = connection.read("GET", f"/v1/modules/{quote(guest, safe='')}")
            fields["module"] = json.loads(record)["digest"]
        except NodeError as error:
            # A built-in workload has no record.
            if error.code != "no_such_module" or guest not in BUILT_IN:
                raise
    return fields


def find_result(
    connection: Connection, file: Path, target: Path, proof: Path, wanted: dict[str, Any]
) -> Result | None:
    """Returns a result that is on disk, if its proof is one of this job."""
    try:
        checked = check(proof, input=file, output=target)
        data = proof.read_bytes()
    except (OSError, ValueError, InvalidProof):
        return None
    job = checked.fields["job"]
    limits = {name: job["limits"][name] for name in wanted["limits"]}
    found = {**{name: job[name] for name in wanted}, "limits": limits}
    if not checked or checked.outcome != "done" or found != wanted:
        return None
    return Result("done", data, target, b"", checked.fields["slice_id"], connection)


class Progress:
    """Shows on a terminal how many files are done."""

    def __init__(self, count: int) -> None:
        self.count, self.began, self.shown = count, time.monotonic(), 0.0
        self.is_visible = sys.stderr is not None and sys.stderr.isatty()

    def show(self, done: int) -> None:
        now = time.monotonic()
        if not self.is_visible or (now < self.shown + 0.1 and done < self.count):
            return
        self.shown, rate = now, done / max(now - self.began, 0.001)
        bar = "#" * (BAR_CHARS * done // self.count)
        left = f"{(self.count - done) / rate:.0f} s left"
        line = f"\r[{bar:{BAR_CHARS}}] {done}/{self.count}, {rate:.0f}/s, {left}\033[K"
        print(line, end="", file=sys.stderr, flush=True)

    def end(self) -> None:
        if self.is_visible and self.shown:
            print(file=sys.stderr)
