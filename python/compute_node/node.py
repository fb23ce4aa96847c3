"""The client of a node."""

from __future__ import annotations

import json
import os
from collections.abc import Iterable, Iterator, Mapping, Sequence
from copy import deepcopy
from decimal import Decimal
from pathlib import Path
from typing import TYPE_CHECKING, Any
from urllib.parse import quote

from .builds import StoredModule, recorded_inputs, recording_path, upload
from .connection import Connection, Params
from .errors import FalseResponse, NodeError
from .inputs import InputFilter
from .job import Job, Policy, RunBody, given, query
from .local import LocalNode
from .mapping import OUTPUT, run_files
from .new_files import Readers
from .order import Order
from .pages import list_runs, list_statements
from .peer import Guest, Peer
from .run import Result, run_slice
from .sessions import PythonResult, Session, check_choice
from .sources import FileName, Source, decode
from .split_result import SplitResult
from .splits import SplitRequest, SplitSteps, SplitTask
from .tasks import Run, Task
from .videos import Video, convert

if TYPE_CHECKING:
    from typing_extensions import Unpack

URL = "http://127.0.0.1:7700"
RUNTIME = "python-data"
# The memory limit of Python on this machine, as for `node mcp`.
LOCAL_MEMORY_BYTES = 2 << 30


class Node:
    """A node that runs guests on slices of data.

    Data can be bytes, the name of a file, or a file that is open in binary mode. A guest is the
    name or the digest of a stored module, or a workload of the node: `image`, `audio`, `onnx`,
    `transcode` or `inference`.

    Without parameters, the address and the token come from the environment: `COMPUTE_NODE_URL`,
    `COMPUTE_NODE_TOKEN` or `COMPUTE_NODE_TOKEN_FILE`, and `COMPUTE_NODE_CERTIFICATE`. The
    certificate is a PEM file with that of the node or its authority; without one, the node needs a
    certificate that browsers accept.

    A request is repeated for up to `patience` seconds while the node is busy or restarts. On a
    node that charges, `cost_max` is the most that each request may cost.

    Each result is compared with its order, and a false one raises `FalseResponse`. `key`, or
    `COMPUTE_NODE_KEY`, pins the node's public key, or several; without it, the first signer counts.
    """

    _local: LocalNode | None = None

    def __init__(
        self,
        url: str | None = None,
        *,
        token: str | None = None,
        token_file: FileName | None = None,
        certificate: FileName | None = None,
        patience: float = 60,
        cost_max: str | Decimal | None = None,
        key: str | Sequence[str] | None = None,
    ) -> None:
        url = url or os.environ.get("COMPUTE_NODE_URL") or URL
        if token is None and token_file is None:
            token = os.environ.get("COMPUTE_NODE_TOKEN")
            token_file = os.environ.get("COMPUTE_NODE_TOKEN_FILE")
        if token is None and token_file:
            # `token new` prints more lines after the token.
            token = decode(Path(token_file).read_bytes()).strip().partition("\n")[0]
        certificate = certificate or os.environ.get("COMPUTE_NODE_CERTIFICATE")
        url = url if "://" in url else f"http://{url}"
        token = (token or "").strip()
        headers = {"Authorization": f"Bearer {token}"} if token else {}
        if cost_max is not None:
            headers["Cost-Max"] = f"{Decimal(str(cost_max)):f}"
        self._connection = Connection(url, headers, certificate, patience)
        if key is None:
            key = os.environ.get("COMPUTE_NODE_KEY") or None
        keys = key.split(",") if isinstance(key, str) else key
        self._peer = Peer(self._connection, keys)

    @classmethod
    def local(cls, data_dir: FileName | None = None, *, program: FileName | None = None) -> Node:
        """Returns the node of this machine, as its owner. One is started if none runs.

        The data directory is by default that of the command `compute-node`. The first call of
        Python fetches `python-data` if that is missing.
        """
        node = cls.__new__(cls)
        node._local = LocalNode(data_dir, program)
        node._connection = Connection("http://localhost", {}, None, 60, node._local)
        node._peer = Peer(node._connection, None)
        return node

    def __copy__(self) -> Node:
        """Returns a client of the same node that can be closed alone."""
        return deepcopy(self)

    def __enter__(self) -> Node:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Closes the connections to the node. A local node ends with its last user."""
        self._connection.close()
        if self._local:
            self._local.close()

    def add_module(
        self,
        module: Source,
        name: str | None = None,
        *,
        invoke: str | None = None,
        driver: Source | None = None,
        if_equal: bool = False,
    ) -> StoredModule:
        """Stores a module, in binary or text format, and returns its digest.

        `invoke` is the function of a plugin. `driver` is `extism`, `libfuzzer`, or the driver of
        a library. With `if_equal`, the name moves only if none of its recorded calls differs;
        otherwise this raises `NodeError`, whose `problem["report"]` has the differences.
        """
        options = {"name": name, "invoke": invoke, "if_equal": "true" if if_equal else None}
        params: Params = [(key, value) for key, value in options.items() if value]
        stored = upload(self._connection, module, driver, params)
        if name:
            self._peer.added[Guest(name)] = stored
        return stored

    def record(self, name: str, last: int = 1000) -> None:
        """Lets the node keep the latest calls of one of your names, for `if_equal`."""
        self._connection.read("PUT", recording_path(name), params=[("last", str(last))])

    def stop_recording(self, name: str) -> None:
        """Ends a recording, and removes its calls."""
        self._connection.read("DELETE", recording_path(name))

    def recorded_inputs(self, name: str) -> Iterator[bytes]:
        """Yields the inputs of the recorded calls of a name, the oldest first."""
        return recorded_inputs(self._connection, name)

    def prune_builds(self, keep: int = 3) -> list[str]:
        """Removes your builds that have no name, except the latest. Returns their digests."""
        pruned = self._connection.read("DELETE", "/v1/modules", params=[("keep", str(keep))])
        return list(json.loads(pruned)["removed"])

    def earlier_builds(self, name: str) -> list[dict[str, Any]]:
        """Returns the stored builds that had a name before, the latest first.

        Each has the keys `digest`, `added_unix_ms` and `replaced_unix_ms`.
        """
        record = self._connection.read("GET", f"/v1/modules/{quote(name, safe='')}")
        return list(json.loads(record).get("earlier", []))

    def roll_back(self, name: str, to: str | None = None) -> str:
        """Moves a name to the digest `to`, or to its latest earlier build. Returns the digest."""
        path = f"/v1/modules/{quote(name, safe='')}/rollback"
        record = self._connection.read("POST", path, params=[] if to is None else [("digest", to)])
        stored = str(json.loads(record)["digest"])
        if to and stored != to.lower():
            raise FalseResponse(f"it names the module {stored!r}, which is not the requested one")
        self._peer.added[Guest(name)] = stored
        return stored

    def run(
        self,
        guest: str,
        slice: Source,
        *,
        out: FileName | None = None,
        fail: bool = True,
        **job: Unpack[Job],
    ) -> Result:
        """Runs a guest on a slice, and returns its output and its proof.

        The output goes to the file `out`, if one is given, whole or not at all. A guest that fails
        raises `GuestFailed`, unless `fail` is false: the failure is then a result, with a proof.

        `compute_node.job.Job` lists the other options, such as `args`, `assets`, `gas` and `seed`.
        """
        return run_slice(self._peer, guest, slice, out, fail, given(job))

    def map(
        self,
        guest: str,
        files: FileName | Iterable[FileName],
        *,
        out: FileName | None = None,
        suffix: str = OUTPUT,
        jobs: int = 8,
        hidden: bool = False,
        exclude: str | Iterable[str] | None = None,
        **job: Unpack[Job],
    ) -> list[Result]:
        """Runs a guest on each file, `jobs` at once, and returns the results in the files' order.

        `files` may also be a folder: all visible files below it, or with `hidden` all. `exclude`
        leaves out files, in the syntax of `.gitignore`.

        The output and the proof of `a.txt` go to `a.txt.output` and `a.txt.proof` in the folder
        `out`; `suffix` replaces `.output`. A new image or audio also has a name that ends in its
        format, such as `a.jpg.webp`. Without `out`, all outputs are in memory.

        A result that is there already is skipped, if its proof is of the same bytes, module,
        options and node. So after an error or Ctrl-C, the same call runs only what is missing.
        `no_cache` runs all again. A result that the node may have withdrawn runs again too. A file
        fails if `out` has the result of another file under its name.

        If some files have no result, the others are finished, and `MapFailed` then has the errors.
        """
        filter = InputFilter(hidden, exclude)
        return run_files(self._peer, guest, files, filter, out, suffix, jobs, given(job))

    def split(
        self,
        guest: str,
        data: Source,
        part_bytes: int,
        *,
        records: str | None = None,
        record_lines: int | None = None,
        header_lines: int | None = None,
        reduce: str | None = None,
        reduce_args: str | Sequence[str] = (),
        **job: Unpack[Job],
    ) -> SplitResult:
        """Cuts data into parts, runs a guest on each, and joins or reduces their outputs.

        `records` is a format such as `csv`, or `record_lines` the number of lines of a record. By
        default the name of a file decides, or else the content; docs/split.md has the rules.
        `reduce` is a stored module. A guest that fails raises `GuestFailed`.
        """
        steps = SplitSteps(part_bytes, records, record_lines, header_lines, reduce, reduce_args)
        return SplitRequest(self._peer, guest, data, steps, given(job)).run(self._peer)

    def submit_split(
        self,
        guest: str,
        data: Source,
        part_bytes: int,
        *,
        records: str | None = None,
        record_lines: int | None = None,
        header_lines: int | None = None,
        reduce: str | None = None,
        reduce_args: str | Sequence[str] = (),
        **job: Unpack[Job],
    ) -> SplitTask:
        """Queues the job of `split`, and returns as soon as the data is on the node's disk."""
        steps = SplitSteps(part_bytes, records, record_lines, header_lines, reduce, reduce_args)
        return SplitRequest(self._peer, guest, data, steps, given(job)).submit(self._peer)

    def split_task(self, id: str) -> SplitTask:
        """Returns the split job with this id. Only the signer and the output can be checked."""
        return SplitTask(self._peer, id)

    def session(
        self,
        files: Mapping[str, Source] | None = None,
        *,
        runtime: str = RUNTIME,
        variables: bool = True,
        **job: Unpack[Job],
    ) -> Session:
        """Begins a session, whose calls share files, and `variables`; see docs/agents.md."""
        job = given(job)
        if self._local:
            job.setdefault("memory_bytes", LOCAL_MEMORY_BYTES)
        try:
            record = self._peer.runtime(runtime)
        except NodeError as error:
            is_known = error.code == "no_such_runtime" and runtime.split("@")[0] == RUNTIME
            if not (self._local and is_known):
                raise
            self._local.get(runtime)
            record = self._peer.runtime(runtime)
        check_choice(runtime, record)
        return Session(self._peer, record, files or {}, job, variables)

    def run_python(
        self,
        code: str,
        files: Mapping[str, Source] | None = None,
        *,
        runtime: str = RUNTIME,
        **job: Unpack[Job],
    ) -> PythonResult:
        """Runs Python code in a directory with these files, as a session of one step."""
        return self.session(files, runtime=runtime, variables=False, **job).run_python(code)

    def submit(self, guest: str, slice: Source, **job: Unpack[Job]) -> Task:
        """Lets the node run a guest later, and returns as soon as the slice is on its disk."""
        job = given(job)
        body = RunBody(slice, job)
        # The name may have yet another module when the task ends.
        self._peer.current_module(Guest.named(guest))
        order = Order.of(self._peer, Guest.named(guest), job)
        status = self._connection.read(
            "POST",
            "/v1/slices",
            params=query(guest, job),
            headers={**body.headers, "Prefer": "respond-async"},
            body=body.open,
            can_repeat=False,
        )
        task = json.loads(status)["task"]
        return Task(self._peer, task, order.having(body.sent()), Readers.of(slice))

    def task(self, id: str) -> Task:
        """Returns the task with this id. Only the signer and the output can be checked."""
        return Task(self._peer, id)

    def convert_video(self, video: Source, to: str, **policy: Unpack[Policy]) -> Video:
        """Lets the node convert a video, and returns as soon as the video is on its disk.

        `to` has the format of the output and its options, as docs/video.md lists them: `webm 720`,
        `mp4 filesize=25MB fps=30`, `jpg 640 at=3s` or `opus`. Invalid options raise `NodeError`.
        `here`, `quorum` and the other options of a cluster's policy are those of `run`.
        """
        return convert(self._peer, video, to, policy)

    def video(self, id: str) -> Video:
        """Returns the video with this id. Only the signer and the output can be checked."""
        return Video(self._peer, id)

    def balance(self) -> Decimal:
        """Returns the balance of the token's account."""
        return Decimal(json.loads(self._connection.read("GET", "/v1/account"))["balance"])

    def statements(self, after: int = 0) -> Iterator[dict[str, Any]]:
        """Returns the signed statements with the entries of the account after the first `after`."""
        return list_statements(self._peer, after)

    def runs(
        self,
        *,
        state: str | None = None,
        failed: bool | None = None,
        outcome: str | None = None,
        module: str | None = None,
        id: str | None = None,
        since_unix_ms: int | None = None,
        until_unix_ms: int | None = None,
        token: str | None = None,
        search: str | None = None,
    ) -> Iterator[Run]:
        """Lists tasks and runs: those that have not ended first, then the newest.

        `failed` selects what ended otherwise than with the outcome `done`. `id` is the beginning of
        the id of a slice or a task. `token` names another token, and needs `admin`. `search` is
        a part of the file name or the arguments. The pages are fetched as they are needed.
        """
        wanted = {
            "state": state,
            "failed": None if failed is None else str(failed).lower(),
            "outcome": outcome,
            "module": module,
            "id": id,
            "since_unix_ms": since_unix_ms,
            "until_unix_ms": until_unix_ms,
            "token": token,
            "search": search,
        }
        params: Params = [(name, value) for name, value in wanted.items() if value is not None]
        return list_runs(self._connection, params)
