"""Python for agents: a session is a chain of proofs, with files and variables."""

from __future__ import annotations

import io
import json
import os
import tarfile
import time
from collections.abc import Iterable, Mapping
from copy import deepcopy
from dataclasses import dataclass, field
from decimal import Decimal
from pathlib import Path
from typing import Any

from .errors import ComputeError
from .job import Job
from .new_files import Readers, replace_file
from .peer import Peer
from .proof import claim_digest, digest, read_proof
from .run import Result, run_slice
from .sources import FileName, Source, opener, refuse_url
from .time_zone import local_zone

IMAGES = (".png", ".jpg", ".jpeg")
FILES_MAX = 10_000
FILES_BYTES_MAX = 200 << 20
# A node's default. Only a proof tells another limit.
OUTPUT_BYTES = 64 << 20
OUTDATED_MODULES = {
    "c9d9e9e45602101970d72d2a61d51f95235ffe92a64a86ed51fb33f51e42a768": "python-data@1",
    "8c499ad9ef85dbc381109f905d555c9682401586018ba91696e723405903683b": "python-data@2",
    "6de11a42ba5e1ca0f0185253e32a67ba0c1d059f3a24cbd7502aaa3e36eb937b": "python-data@3",
}


@dataclass(frozen=True)
class PythonResult:
    """The result of one call."""

    stdout: str
    """All that the code printed, its last value, and a traceback."""
    failed: bool
    """Whether the code raised an exception, or ended at a limit."""
    proof_id: str
    """The digest of the proof's claim, which the next step names."""
    images: list[bytes] = field(repr=False)
    """The figures, and the images among the new files."""
    files: dict[str, bytes] = field(repr=False)
    """The new and the changed files."""
    proof: bytes = field(repr=False)
    cost: Decimal | None = field(repr=False)


class Session:
    """Calls that share files and variables. The node keeps nothing of them but proofs."""

    files: dict[str, bytes]
    """The files of the next call, which you may change. The path of a directory ends in `/`."""

    def __init__(
        self,
        peer: Peer,
        runtime: Mapping[str, Any] | str,
        files: Mapping[str, Source],
        job: Job,
        variables: bool = False,
    ) -> None:
        if isinstance(runtime, str):
            name, runtime = runtime, peer.runtime(runtime)
            check_choice(name, runtime)
        if taken := {"args", "assets", "env", "output", "id"} & set(job):
            raise TypeError(f"`{min(taken)}` is not an option of a session")
        self.files = {path: b"".join(opener(file)().pieces) for path, file in files.items()}
        # The time of a file counts as long as it has this content.
        self._modified = {
            path: (self.files[path], max(os.stat(file).st_mtime_ns, 0) // 1_000_000)
            for path, file in files.items()
            if isinstance(file, (str, os.PathLike))
        }
        # Any file can have the content of any other.
        self._readers = Readers.of(*files.values())
        self._peer = peer
        self._runtime = runtime
        self._job: Job = {**job, "args": runtime["args"], "output": "tree"}
        self._output_bytes = OUTPUT_BYTES if variables else 0
        self._journal: dict[str, bytes] = {}
        self._layers: list[bytes] = []
        self._steps = 0
        self._previous: str | None = None

    def __copy__(self) -> Session:
        """Returns a session that continues from here, independently of this one."""
        return deepcopy(self, {id(self._peer): self._peer})

    def run_python(self, code: str, *, reset: bool = False) -> PythonResult:
        """Runs code, with `reset` without the variables of earlier calls.

        Raises `FalseResponse` if the result is not of this call.
        """
        files = self._checked_files()
        layers = [] if reset else self._layers
        now = time.time_ns() // 1_000_000
        for path, data in files:
            if path not in self._modified or self._modified[path][0] != data:
                self._modified[path] = data, now
        head: dict[str, object] = {
            "version": 2,
            "previous": self._previous,
            "time_unix_ms": now,
            "code": code,
            "files": [
                {"path": path, **blob(data), "modified_unix_ms": self._modified[path][1]}
                for path, data in files
            ],
            "state": [blob(layer) for layer in layers],
            "reset": reset,
            "nonce": os.urandom(32).hex(),
        }
        if self._runtime.get("step_version", 2) > 2:
            head.update(version=3, time_zone=local_zone())
        module, root = self._runtime["module"], self._runtime["root"]
        while True:
            assumed = self._output_bytes
            line = json.dumps({**head, "output_bytes": assumed}).encode() + b"\n"
            slice = b"".join([*layers, line, *(data for _, data in files)])
            result = run_slice(self._peer, module, slice, None, False, self._job, root)
            claim = read_proof(result.proof)
            self._output_bytes = assumed and claim["job.limits.output_bytes"]
            # The variables must not cost a call its files.
            if result.outcome != "output_limit" or self._output_bytes >= assumed:
                break

        self._steps += 1
        self._previous = claim_digest(claim)
        self._layers = layers
        # The empty list says that no content is cut from the output.
        parts = {"json": line, "output": b"[]\n" + result.output, "proof": result.proof}
        self._journal.update({f"{self._steps:06}.{name}": data for name, data in parts.items()})
        self._keep(data for _, data in files)
        return self._apply(result, self._previous)

    def _checked_files(self) -> list[tuple[str, bytes]]:
        if hidden := [path for path in self.files if not is_visible(path)]:
            raise ValueError(f"`{hidden[0]}` must be a relative path without hidden names")
        files = sorted({**directories_of(self.files), **self.files}.items())
        if both := [path for path, _ in files if path.endswith("/") and path[:-1] in self.files]:
            raise ValueError(f"`{both[0][:-1]}` cannot be both a file and a directory")
        if len(files) > FILES_MAX or sum(len(data) for _, data in files) > FILES_BYTES_MAX:
            limit = f"{FILES_MAX} files with {FILES_BYTES_MAX >> 20} MiB"
            raise ValueError(f"a session holds {limit}; remove some from `files`")
        return files

    def _keep(self, contents: Iterable[bytes]) -> None:
        for content in contents:
            self._journal.setdefault(f"files/{digest(content).hex()}", content)

    def _apply(self, result: Result, proof_id: str) -> PythonResult:
        parts = read_tree(result.output) if result.outcome == "done" else {}
        if "result.json" not in parts:
            stdout = f"{result.log}[nothing was changed: the run ended with `{result.outcome}`]\n"
            return PythonResult(stdout, True, proof_id, [], {}, result.proof, result.cost)
        end = json.loads(parts["result.json"])
        stdout = parts.get("stdout", b"").decode(errors="replace")
        changed = below(parts, "files/")
        for path in [path for path in changed if not is_visible(path)]:
            stdout += f"[`{path}` is not kept, because a name begins with a dot]\n"
            del changed[path]
        for path in end["removed"]:
            self.files.pop(path, None)
        self.files.update(changed)
        times = end.get("modified_unix_ms", {})
        for path in changed.keys() & times:
            self._modified[path] = changed[path], times[path]
        if layer := parts.get("state"):
            self._layers = [*self._layers[: end.get("kept_layers", 0)], layer]
            self._keep([layer])
            self._journal[f"{self._steps:06}.output"] = without_content(result.output, layer)
        images = list(below(parts, "figures/").values())
        images += [data for path, data in changed.items() if path.lower().endswith(IMAGES)]
        files = {path: data for path, data in changed.items() if not path.endswith("/")}
        failed = bool(end["failed"])
        return PythonResult(stdout, failed, proof_id, images, files, result.proof, result.cost)

    def save(self, directory: FileName) -> None:
        """Writes the files and the proofs to a new directory, for `node verify DIRECTORY`."""
        refuse_url(directory)
        Path(directory).mkdir(parents=True)
        Path(directory, ".session").mkdir(mode=0o700)
        journal = {".gitignore": b"*\n", **self._journal, "last": b"%d\n" % self._steps}
        files = {path: data for path, data in self.files.items() if is_visible(path)}
        files.update({f".session/{name}": data for name, data in journal.items()})
        for path, data in files.items():
            target = Path(directory, path)
            (target if path.endswith("/") else target.parent).mkdir(parents=True, exist_ok=True)
            if not path.endswith("/"):
                with replace_file(target, self._readers) as file:
                    file.write(data)
            content, modified = self._modified.get(path, (None, 0))
            if content == data:
                os.utime(target, ns=(modified * 1_000_000,) * 2)


def check_choice(name: str, record: Mapping[str, Any]) -> None:
    """Refuses a version with a defect, if the caller has only asked for `python-data`."""
    if name == "python-data" and (version := OUTDATED_MODULES.get(record["module"])):
        raise ComputeError(
            f"the node's `python-data` is {version}, whose integers can overflow without an error; "
            "`compute-node module get python-data` on the node fetches the newest version. "
            f'To use this one all the same, pass `runtime="{version}"`'
        )


def blob(data: bytes) -> dict[str, object]:
    return {"bytes": len(data), "blake3": digest(data).hex()}


def without_content(output: bytes, content: bytes) -> bytes:
    """Returns an output as the journal stores it, if it keeps this content in a file."""
    before, _, after = output.partition(content)
    return json.dumps([{"offset": len(before), **blob(content)}]).encode() + b"\n" + before + after


def is_visible(path: str) -> bool:
    return all(name and not name.startswith(".") for name in path.removesuffix("/").split("/"))


def directories_of(files: Mapping[str, bytes]) -> dict[str, bytes]:
    return {f"{parent}/": b"" for path in files for parent in Path(path).parents if parent.name}


def below(parts: Mapping[str, bytes], top: str) -> dict[str, bytes]:
    inside = {path: data for path, data in parts.items() if path.startswith(top) and path != top}
    return {path.removeprefix(top): data for path, data in inside.items()}


def read_tree(archive: bytes) -> dict[str, bytes]:
    """Returns the files and directories of an output."""
    parts = {}
    try:
        with tarfile.open(fileobj=io.BytesIO(archive), mode="r:") as tree:
            for entry in tree:
                content = archive[entry.offset_data : entry.offset_data + entry.size]
                parts[f"{entry.name}/" if entry.isdir() else entry.name] = content
    except tarfile.TarError as error:
        raise ComputeError(f"the node's output is damaged: {error}") from error
    return parts
