"""The work on a batch of objects. The commands `run` and `verify` do it, on temporary files."""

from __future__ import annotations

import json
import os
import subprocess
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass, replace
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Callable, Literal, NamedTuple

from ..errors import ComputeError
from ..inputs import result_names
from ..local import LocalNode
from ..proof import PROOF_BYTES_MAX, InvalidProof, read_proof
from ..rules import INPUT_ALIAS
from ..sources import FileName
from .listing import InputObject
from .recipe import Recipe
from .results import Record, StoredResult
from .storage import Folder

REASON_CHARS_MAX = 1_000


class Ending(NamedTuple):
    """What became of an object. `detail` is the signer, or the reason of a failure."""

    state: Literal["done", "skipped", "failed"]
    detail: str
    is_current: bool = False
    """After a failure, whether the result in `out` is current, or belongs to another object."""
    stale: str = ""
    """Why a true result should be repeated."""
    archive: str = ""
    """The object that keeps a replaced result of an unknown source."""

    @classmethod
    def of_error(cls, error: BaseException) -> Ending:
        kind = "" if isinstance(error, ComputeError) else f"{type(error).__name__}: "
        return cls("failed", f"{kind}{error}".strip()[:REASON_CHARS_MAX])


@dataclass(frozen=True)
class Plan:
    """What all batches of a call share."""

    action: Callable[[Batch, list[InputObject]], None]
    recipe: Recipe
    inputs: Folder
    out: Folder
    data_dir: FileName | None
    program: FileName | None
    replaces_other_sources: bool


def work(plan: Plan, objects: list[InputObject]) -> dict[str, Ending]:
    with closing(LocalNode(plan.data_dir, plan.program)) as node:
        # This starts the node, which the commands of all workers of the machine then share.
        node.socket()
        with TemporaryDirectory(prefix="compute_node-") as scratch:
            batch = Batch(plan, node, Path(scratch))
            plan.action(batch, objects)
            return batch.endings


class DueRun(NamedTuple):
    copy: Path
    result: StoredResult
    record: Record
    """The record of the new result."""


class Batch:
    """Objects on a worker. Each copy keeps its base name, in a numbered directory."""

    def __init__(self, plan: Plan, node: LocalNode, scratch: Path) -> None:
        self.plan = plan
        self.node = node
        self.scratch = scratch
        self.job = plan.recipe.unpack(scratch)
        self.endings: dict[str, Ending] = {}
        self.current: set[str] = set()
        """The results that stay true if their object fails."""

    @contextmanager
    def isolating(self, name: str) -> Iterator[None]:
        """Makes an error the failure of one object."""
        try:
            yield
        except Exception as error:
            self.endings[name] = Ending.of_error(error)._replace(is_current=name in self.current)

    def call(self, *words: FileName) -> list[dict[str, Any]]:
        command = [*self.node._command, *words, "--json"]
        ended = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True)
        lines = [json.loads(line) for line in ended.stdout.splitlines()]
        if not lines or set(lines[0]) == {"error"}:
            said = (ended.stderr or ended.stdout).decode(errors="replace")
            raise ComputeError(said or f"`{words[0]}` has ended with status {ended.returncode}")
        return lines

    def run_options(self) -> list[str]:
        """Names the guest by an option. As a path, `inference.py` can be taken for a slice."""
        if self.plan.recipe.workload != "module":
            return [f"--workload={self.plan.recipe.workload}", *self.job]
        guest, *options = self.job
        option = {".py": "--python", ".js": "--javascript"}.get(Path(guest).suffix, "--module")
        return [f"{option}={guest.removeprefix('--module=')}", *options]

    def job_digests(self) -> list[str]:
        recipe = self.plan.recipe
        if recipe.workload != "module":
            return [recipe.fingerprint, recipe.workload]
        if recipe.code is None:
            exported = self.call("module", "export", recipe.guest, self.scratch / "module")
            return [recipe.fingerprint, exported[0]["digest"]]
        return [recipe.fingerprint]

    def runtime(self) -> list[str]:
        """Returns the interpreter that `run` selects. A run that stops at once has its digests."""
        if not self.plan.recipe.is_script:
            return []
        line = self.call("run", self.run_options()[0], "--gas=1", "--here")[0]
        if "error" in line:
            raise ComputeError(line["error"]["message"])
        _script, *root = line["job"]["assets"]
        return [line["job"]["module"], *root]

    def run(self, objects: list[InputObject]) -> None:
        job = Record(self.job_digests(), "", {}, runtime=self.runtime())
        due = []
        for index, input in enumerate(objects):
            with self.isolating(input.name):
                copy = self.scratch / "in" / str(index) / input.key.rpartition("/")[2]
                if run := self.prepare(input, job, copy):
                    due.append(run)
        if not due:
            return
        copies = [str(run.copy) for run in due]
        out = self.scratch / "out"
        try:
            lines = self.call("run", *self.run_options(), *copies, "--out", out)
            why = "`run` has ended before this object"
        except ComputeError as error:
            lines = []
            why = str(error)
        lines += [{"error": {"message": why}}] * (len(due) - len(lines))
        for run, line, name in zip(due, lines, result_names(copies)):
            with self.isolating(run.result.name):
                self.store(run, line, out / name)

    def prepare(self, input: InputObject, job: Record, copy: Path) -> DueRun | None:
        """Downloads an object, unless its result is current."""
        inputs = self.plan.inputs
        # Read before the content: a change in between makes the next call run it again.
        origin = [*job.origin, inputs.version(input.key, input.tag)]
        new = replace(job, origin=origin, source=inputs.url(input.key))
        result = StoredResult(self.plan.out, input.name, input.result_tags)
        old = result.record
        may_replace = self.plan.replaces_other_sources or not old or old.source is None
        if old and result.is_current(new):
            self.current.add(input.name)
            new.source = new.source if may_replace else old.source
            if "--no-cache" not in self.plan.recipe.flags:
                if new.source != old.source:
                    # A call that skips all objects needs no right to write.
                    with suppress(OSError):
                        result.write_record(replace(old, source=new.source))
                self.endings[input.name] = Ending("skipped", old.signer)
                return None
        elif old and result.exists and old.source != new.source and not may_replace:
            self.current.add(input.name)
            raise ComputeError(
                f"its result would replace that of `{old.source}`; choose another `out` or a "
                "pattern that has both, or pass `replace=True`"
            )
        inputs.get(input.key, copy)
        return DueRun(copy, result, new)

    def store(self, run: DueRun, line: dict[str, Any], stem: Path) -> None:
        result = run.result
        signer = signer_of(line)
        settings = line["job"]["world"]["asset_names"]
        if self.sees_file_names(settings) and INPUT_ALIAS not in settings:
            raise ComputeError("the worker's program is older than 0.6.0; upgrade it")
        has_source = result.record and result.record.source
        is_unknown = result.exists and not has_source and not self.plan.replaces_other_sources
        archive = result.archive() if is_unknown and not self.is_of_input(result, line) else ""
        result.replace(stem, replace(run.record, signer=signer))
        self.endings[result.name] = Ending("done", signer, archive=archive)

    def sees_file_names(self, asset_names: list[str]) -> bool:
        """Returns whether the guest is a runtime's script, without an `input_name`."""
        is_chosen = any(flag.startswith("--input-name=") for flag in self.job)
        return self.plan.recipe.is_script and "__main__" in asset_names and not is_chosen

    def is_of_input(self, result: StoredResult, line: dict[str, Any]) -> bool:
        result.out.get(f"{result.name}.proof", self.scratch / "proof")
        with (self.scratch / "proof").open("rb") as file, suppress(InvalidProof):
            proof = read_proof(file.read(PROOF_BYTES_MAX + 1))
            return bool(proof["job.input"] == line["job"]["input"])
        return False

    def verify(self, objects: list[InputObject]) -> None:
        for input in objects:
            with self.isolating(input.name), TemporaryDirectory(dir=self.scratch) as folder:
                self.endings[input.name] = self.verify_one(input, Path(folder))

    def verify_one(self, input: InputObject, folder: Path) -> Ending:
        result = StoredResult(self.plan.out, input.name, input.result_tags)
        if not result.exists:
            raise ComputeError("its proof is missing; run `map_files` again")
        result.download(folder / "result")
        proof = read_proof((folder / "result.proof").read_bytes())
        if proof["outcome"]["code"] != "done":
            raise ComputeError(f"its guest ended as `{proof['outcome']['code']}`")
        if proof["job.workload"] != self.plan.recipe.workload:
            raise ComputeError("its proof is of another guest")
        output = folder / "result.output"
        if proof["output"]["bytes"] and not output.exists():
            if proof["job.world.output"] != "tree":
                raise ComputeError("its output is missing; run `map_files` again")
            output.mkdir()
        self.plan.inputs.get(input.key, folder / "input")
        line = self.call("verify", *self.job, folder / "result.proof", folder / "input")[0]
        if line["verdict"] != "agree":
            why = line["why"].replace(str(folder / "result"), input.name)
            raise ComputeError(f"{line['verdict']}: {why}")
        ending = Ending("done", str(proof["signer"]))
        seen, settings = proof["job.world.input_name"], proof["job.world.asset_names"]
        own = os.fsencode(input.key.rpartition("/")[2]).decode(errors="replace")
        if seen == own or not self.sees_file_names(settings):
            return ending
        why = f"its script has seen it as `{seen}`; run `map_files` again"
        # Release 0.5.0 called the objects of a batch `slice`, which is right for some scripts.
        if seen != "slice" or INPUT_ALIAS in settings:
            raise ComputeError(why)
        return ending._replace(stale=why)


def signer_of(line: dict[str, Any]) -> str:
    """Returns the signer in a line of `run --json`, or raises the failure that it reports."""
    if "error" in line:
        raise ComputeError(line["error"]["message"])
    if (outcome := line["outcome"]["code"]) != "done":
        log = line.get("log", "")
        if len(log) > REASON_CHARS_MAX // 2:
            log = "..." + log[-REASON_CHARS_MAX // 2 :]
        raise ComputeError(f"the guest ended as `{outcome}`: {log}")
    return str(line["signer"])
