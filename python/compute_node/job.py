"""The request for a run: guest, options and data."""

from __future__ import annotations

import os
import secrets
import string
from collections.abc import Mapping, Sequence
from fractions import Fraction
from itertools import chain
from typing import TypedDict, Union, cast

from .connection import Params
from .proof import Fields
from .sources import Body, Source, Upload, opener

# Guests that come with the node. Any other name is that of a stored module.
# Names that always select a built-in workload. `image`, `audio` and the others are sent as modules,
# so that a stored module of that name takes precedence.
WORKLOADS = ("transcode", "inference", "onnx")


Argument = Union[str, bytes, "os.PathLike[str]"]


class Policy(TypedDict, total=False):
    """Where a job may run. docs/cluster.md describes the options."""

    quorum: int
    here: bool
    owners: str | Sequence[str]
    audit_one_in: int
    price_max: int


class Job(Policy, TypedDict, total=False):
    """Options of a run. docs/service.md describes them."""

    args: Argument | Sequence[Argument]
    """An argument for the guest, or several."""
    assets: Source | Sequence[Source] | Mapping[str, Source]
    """A file that the guest may read beside its slice, or several, or a mapping with names."""
    env: Mapping[str, str]
    """Environment of a WASI program."""
    time_unix_ms: int
    seed: int
    input_name: str
    output: str
    """Which bytes are the output: `stdout`, `file:NAME`, `file:/PATH` or `tree`."""
    id: str
    file_name: str
    """The name by which the run is listed and found. It is no part of the job."""
    gas: int
    memory_bytes: int
    timeout_ms: int
    no_cache: bool


def given(job: Job) -> Job:
    """Returns the options without those that are None. Refuses unknown names."""
    if unknown := set(job) - set(Job.__annotations__):
        names = ", ".join(Job.__annotations__)
        raise TypeError(f"`{min(unknown)}` is not an option of a run; the options are {names}")
    return cast(Job, {name: value for name, value in job.items() if value is not None})


def number(option: str, value: object) -> int:
    """Returns a number that the node has accepted, such as 5000, 2e9, `100M` or `64MiB`."""
    text = str(value).strip().lower().replace("_", "")
    digits = text.rstrip(string.ascii_lowercase)
    power = {"k": 1, "m": 2, "g": 3, "t": 4}.get(text.removeprefix(digits)[:1], 0)
    return int(Fraction(digits) * (1024 if "bytes" in option else 1000) ** power)


def arguments(job: Job) -> list[bytes]:
    args = job.get("args", [])
    several = [args] if isinstance(args, (str, bytes, os.PathLike)) else args
    return [os.fspath(arg).encode() if not isinstance(arg, bytes) else arg for arg in several]


def asset_list(job: Job) -> list[Source]:
    assets = job.get("assets", [])
    if isinstance(assets, Mapping):
        return list(assets.values())
    is_one = isinstance(assets, (str, bytes, bytearray, memoryview, os.PathLike))
    if is_one or hasattr(assets, "read"):
        return [cast(Source, assets)]
    return list(cast("Sequence[Source]", assets))


def asset_names(job: Job) -> list[str]:
    assets = job.get("assets", [])
    return list(assets) if isinstance(assets, Mapping) else []


def hold_assets(job: Job) -> Job:
    """Reads assets that are open files, so that several threads can send them."""
    assets = asset_list(job)
    held = [b"".join(opener(each)().pieces) if hasattr(each, "read") else each for each in assets]
    names = asset_names(job)
    return {**job, "assets": dict(zip(names, held)) if names else held}


def environment(job: Job) -> list[str]:
    return [f"{name}={value}" for name, value in job.get("env", {}).items()]


def query(guest: str, job: Job) -> Params:
    """Returns the query of a request to run. Arguments and assets are in its body."""
    return [("workload" if guest in WORKLOADS else "module", guest), *parameters(job)]


def parameters(job: Job) -> Params:
    found: Params = [("asset_name", name) for name in asset_names(job)]
    found += [("env", variable) for variable in environment(job)]
    for name, value in job.items():
        if name == "owners":
            owners = job["owners"]
            found.append((name, owners if isinstance(owners, str) else ",".join(owners)))
        elif name not in ("args", "assets", "env"):
            found.append((name, str(value).lower() if isinstance(value, bool) else str(value)))
    return found


class RunBody:
    """The body of a request to run: the slice, or a form with arguments and assets before it."""

    def __init__(self, slice: Source, job: Job, stored: Sequence[str] = ()) -> None:
        """`stored` has the digests of assets that the node has. They follow those of the job."""
        self._slice = Upload(slice)
        self._assets = [Upload(asset) for asset in asset_list(job)]
        self._stored = stored
        self._parts = [("arg", opener(arg)) for arg in arguments(job)]
        self._parts += [("asset", asset.open) for asset in self._assets]
        self._parts += [("asset_digest", opener(digest.encode())) for digest in stored]
        self._boundary = secrets.token_hex(16)
        form = f"multipart/form-data; boundary={self._boundary}"
        self.headers = {"Content-Type": form if self._parts else "application/octet-stream"}

    def __getstate__(self) -> dict[str, object]:
        """A copy can tell what was sent, but cannot send it."""
        return {**vars(self), "_parts": None}

    def open(self) -> Body:
        """Opens the body for one attempt to send it."""
        if not self._parts:
            return self._slice.open()
        pieces, length = [], 0
        is_known = True
        for name, open_part in [*self._parts, ("slice", self._slice.open)]:
            head = f'--{self._boundary}\r\nContent-Disposition: form-data; name="{name}"\r\n\r\n'
            part = open_part()
            pieces += [[head.encode()], part.pieces, [b"\r\n"]]
            length += len(head) + (part.length or 0) + 2
            is_known = is_known and part.length is not None
        end = f"--{self._boundary}--\r\n".encode()
        return Body(length + len(end) if is_known else None, chain(*pieces, [end]))

    def sent(self) -> Fields:
        """Returns the fields by which a proof names the data that was sent."""
        assets = [asset.digest()["blake3"] for asset in self._assets]
        return {"job.input": self._slice.digest(), "job.assets": [*assets, *self._stored]}
