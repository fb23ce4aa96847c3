"""Runs a guest on many files at once."""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor, as_completed
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Callable, NamedTuple

from .checking import JobProof
from .errors import ComputeError, FalseResponse, MapFailed, NodeError
from .inputs import LOG, InputFile, InputFilter, earlier_results, first_of, list_files
from .job import Job, arguments, asset_list, hold_assets
from .new_files import Readers, narrow, replace_file
from .order import CONVERTERS, Order, accept
from .origins import claimed_place
from .peer import Guest, Peer
from .proof import PROOF_BYTES_MAX, InvalidProof, read_proof
from .run import Result, fetch_proof, run_slice
from .sources import FileName, digest_of, refuse_url
from .withdrawn import find_suspects

# Errors of a file or its run. Any other one, such as a wrong token, concerns all files.
STATUSES_OF_ONE = (408, 409, 413, 422, 504)
BAR_CHARS = 30
# Extension of outputs, unless the caller chooses another.
OUTPUT = ".output"


class Item(NamedTuple):
    """A file, and the files of its result."""

    file: Path
    target: Path | None = None
    proof: Path | None = None
    named: Path | None = None
    """The target under a name by which viewers know an image or an audio file."""
    directories: tuple[Path, ...] = ()
    """The directories whose modes protect the file."""

    def unlink_named(self) -> None:
        if self.target and self.named and is_same_file(self.target, self.named):
            self.named.unlink()

    def remove_output(self) -> None:
        """Removes a withdrawn output, whose replacement may fail. A dispute needs the proof."""
        self.unlink_named()
        if self.target:
            self.target.unlink(missing_ok=True)


def run_files(
    peer: Peer,
    guest: str,
    files: FileName | Iterable[FileName],
    filter: InputFilter,
    out: FileName | None,
    suffix: str,
    jobs: int,
    job: Job,
) -> list[Result]:
    refuse_url(files)
    refuse_url(out)
    listed = list_files(files, out, filter)
    for note in filter.notes():
        LOG.warning(note)
    if out is None:
        items = [Item(input.source) for input in listed]
    else:
        extension = format_of(guest, job) if suffix == OUTPUT else None
        items = place(listed, Path(out), suffix, extension)
        if earlier := earlier_results(listed, Path(out)):
            rule = "earlier results stay under other names, and may be stale"
            LOG.warning("%s: %s; remove them, or choose another `out`", rule, first_of(earlier))
    job = hold_assets(job)
    # A result on disk must be of the module that has the name now.
    peer.current_module(Guest.named(guest))
    order = Order.of(peer, Guest.named(guest), job)
    if out is not None:
        order = order.having({"job.assets": [digest_of(it)["blake3"] for it in asset_list(job)]})
    own = peer.another()
    reused: set[Item] = set()

    def run_item(item: Item, reuses: bool) -> Result:
        if item.target is None or item.proof is None:
            return run_slice(own, guest, item.file, None, True, job)
        item.target.parent.mkdir(parents=True, exist_ok=True)
        readers = Readers.of(item.file, *item.directories)
        with claimed_place(item.file, item.target, item.proof):
            result = find_result(own, order, item.file, item.target, item.proof) if reuses else None
            if result is None:
                item.unlink_named()
                result = run_slice(own, guest, item.file, item.target, True, job, readers=readers)
                with replace_file(item.proof, readers) as proof:
                    proof.write(result.proof)
            else:
                reused.add(item)
                narrow(item.target, readers)
                narrow(item.proof, readers)
        if item.named is None:
            return result
        if not item.named.exists():
            os.link(item.target, item.named)
        elif not is_same_file(item.target, item.named):
            raise FileExistsError(f"`{item.named}` is another file; choose another `out`")
        return replace(result, path=item.named)

    with own.connection.client:
        ends = run_all(own, partial(run_item, reuses=not job.get("no_cache")), items, jobs)
        # The node may expel a member at any time, also during this call.
        done = {index: end for index, end in enumerate(ends) if isinstance(end, Result)}
        withdrawn, unknown = find_suspects(own.connection, done)
        for index in withdrawn:
            items[index].remove_output()
        # Another token may have got a saved result, so only a run can confirm it.
        if suspects := withdrawn + [index for index in unknown if items[index] in reused]:
            again = [items[index] for index in suspects]
            rule = "the node may have withdrawn the results of these files, so they run again"
            LOG.warning("%s: %s", rule, first_of([str(item.file) for item in again]))
            new = run_all(own, partial(run_item, reuses=False), again, jobs)
            for index, end in zip(suspects, new):
                ends[index] = end
    errors = {item.file: end for item, end in zip(items, ends) if isinstance(end, Exception)}
    if errors:
        raise MapFailed(errors, len(items))
    return [replace(end, _connection=peer.connection) for end in ends if isinstance(end, Result)]


def run_all(
    own: Peer, run_item: Callable[[Item], Result], items: Sequence[Item], jobs: int
) -> list[Result | Exception]:
    """Returns the result or the error of each item. An error of all items aborts the connection."""

    def end_of(item: Item) -> Result | Exception:
        try:
            return run_item(item)
        except (ComputeError, OSError) as error:
            if concerns_one(error):
                return error
            raise

    progress = Progress(len(items))
    with ThreadPoolExecutor(jobs) as pool:
        running = [pool.submit(end_of, item) for item in items]
        try:
            for ended, run in enumerate(as_completed(running), 1):
                run.result()
                progress.show(ended)
        except BaseException:
            # An error of all files, or Ctrl-C.
            for run in running:
                run.cancel()
            own.connection.abort()
            raise
        finally:
            progress.end()
    return [run.result() for run in running]


def concerns_one(error: Exception) -> bool:
    """Returns whether other files may have results, unlike after the refusal of a token."""
    if isinstance(error, FalseResponse):
        return False
    return not isinstance(error, NodeError) or error.status in STATUSES_OF_ONE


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
    listed: list[InputFile], out: Path, suffix: str, extension: str | None = None
) -> list[Item]:
    """Returns each file with those of its result. None of them may replace another file."""

    def item_of(file: Path, name: str, directories: tuple[Path, ...]) -> Item:
        named = None if extension is None else out / f"{name}.{extension}"
        return Item(file, out / f"{name}{suffix}", out / f"{name}.proof", named, directories)

    items = [item_of(*input) for input in listed]
    used = {os.path.abspath(input.source) for input in listed}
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


def find_result(peer: Peer, order: Order, file: Path, target: Path, saved: Path) -> Result | None:
    """Returns a result that is on disk, if it passes the checks of a new one."""
    try:
        with saved.open("rb") as opened:
            data = opened.read(PROOF_BYTES_MAX + 1)
        proof = JobProof(read_proof(data))
        slice_id = proof.fields["slice_id"]
        if not peer.keys:
            # Only the node can say which key is its own.
            peer.accept_signer(read_proof(fetch_proof(peer.connection, slice_id))["signer"])
        accept(peer, proof, [order], target, source=file)
    except (OSError, InvalidProof, NodeError):
        return None
    if proof.outcome != "done":
        return None
    return Result("done", data, target, b"", slice_id, peer.connection)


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
