"""The work on a batch of objects. The commands `run` and `verify` do it, on temporary files."""

from __future__ import annotations

import json
import re
import subprocess
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Callable, Literal, NamedTuple

from ..errors import ComputeError
from ..local import LocalNode
from ..proof import read_proof
from ..sources import FileName
from .recipe import Recipe
from .storage import Folder

RECORD_BYTES_MAX = 16 << 20
REASON_CHARS_MAX = 1_000


class Ending(NamedTuple):
    """What became of an object. `detail` is the signer, or the reason of a failure."""

    state: Literal["done", "skipped", "failed"]
    detail: str

    @classmethod
    def of_error(cls, error: BaseException) -> Ending:
        kind = "" if isinstance(error, ComputeError) else f"{type(error).__name__}: "
        return cls("failed", f"{kind}{error}".strip()[:REASON_CHARS_MAX])


@dataclass(frozen=True)
class Plan:
    """What all batches of a call share."""

    action: Callable[[Batch, list[str]], None]
    recipe: Recipe
    inputs: Folder
    out: Folder
    data_dir: FileName | None
    program: FileName | None


def work(plan: Plan, names: list[str]) -> dict[str, Ending]:
    with closing(LocalNode(plan.data_dir, plan.program)) as node:
        # This starts the node, which the commands of all workers of the machine then share.
        node.socket()
        with TemporaryDirectory(prefix="compute_node-") as scratch:
            batch = Batch(plan, node, Path(scratch))
            plan.action(batch, names)
            return batch.endings


class StoredResult:
    """The objects of one result, and a hidden record of their versions and their origin."""

    def __init__(self, out: Folder, name: str) -> None:
        self.out = out
        self.name = name
        folder, slash, base = name.rpartition("/")
        self.record_name = f"{folder}{slash}.{base}.done"
        try:
            with out.open(self.record_name) as file:
                record = json.loads(file.read(RECORD_BYTES_MAX))
            self.origin, self.signer = record["origin"], str(record["signer"])
            self.versions = {**record["versions"]}
        except (FileNotFoundError, ValueError, LookupError, TypeError):
            self.origin = None
            self.versions = {}

    def suffixes(self) -> list[str]:
        """Returns what follows the input's name in the name of each object, the proof first."""
        outputs = [name[len(self.name) :] for name in self.out.find(f"{self.name}.output")]
        others = [suffix for suffix in self.versions if re.fullmatch(r"\.\w+", suffix)]
        return list(dict.fromkeys([".proof", *outputs, *others]))

    def read_versions(self, suffixes: list[str]) -> dict[str, str]:
        return {suffix: self.out.version(self.name + suffix) for suffix in suffixes}

    def is_current(self, origin: list[str]) -> bool:
        try:
            return self.origin == origin and self.versions == self.read_versions(self.suffixes())
        except FileNotFoundError:
            return False

    def remove(self) -> None:
        for suffix in self.suffixes():
            self.out.remove(self.name + suffix)
        if self.out.is_local:
            self.out.remove(f"{self.name}.output")
        if self.origin:
            self.out.remove(self.record_name)

    def write(self, stem: Path, origin: list[str], signer: str) -> None:
        """Uploads the files of `run --out`. The proof comes last, so it marks a whole result."""
        files = [file for file in stem.parent.iterdir() if file.with_suffix("") == stem]
        files += Path(f"{stem}.output").rglob("*")
        suffixes = [str(file).removeprefix(str(stem)) for file in files if file.is_file()]
        for suffix in sorted(suffixes, key=lambda suffix: suffix == ".proof"):
            self.out.put(Path(f"{stem}{suffix}"), self.name + suffix)
        record = {"origin": origin, "signer": signer, "versions": self.read_versions(suffixes)}
        file = Path(f"{stem}.done")
        file.write_text(json.dumps(record))
        self.out.put(file, self.record_name)


class Batch:
    """Objects on a worker. Each copy keeps its base name, in a numbered directory."""

    def __init__(self, plan: Plan, node: LocalNode, scratch: Path) -> None:
        self.plan = plan
        self.node = node
        self.scratch = scratch
        self.job = plan.recipe.unpack(scratch)
        self.endings: dict[str, Ending] = {}

    @contextmanager
    def isolating(self, name: str) -> Iterator[None]:
        """Makes an error the failure of one object."""
        try:
            yield
        except Exception as error:
            self.endings[name] = Ending.of_error(error)

    def call(self, *words: FileName) -> list[dict[str, Any]]:
        command = [*self.node._command, *words, "--json"]
        ended = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True)
        lines = [json.loads(line) for line in ended.stdout.splitlines()]
        if not lines or set(lines[0]) == {"error"}:
            said = (ended.stderr or ended.stdout).decode(errors="replace")
            raise ComputeError(said or f"`{words[0]}` has ended with status {ended.returncode}")
        return lines

    def run(self, names: list[str]) -> None:
        recipe = self.plan.recipe
        job = [recipe.fingerprint]
        command = ["run", *self.job]
        if recipe.workload != "module":
            command.append(f"--workload={recipe.workload}")
            job.append(recipe.workload)
        elif recipe.code is None:
            exported = self.call("module", "export", recipe.guest, self.scratch / "module")
            job.append(exported[0]["digest"])
        due = {}
        for index, name in enumerate(names):
            with self.isolating(name):
                # Read before the content: a change in between makes the next call run it again.
                origin = [*job, self.plan.inputs.version(name)]
                result = StoredResult(self.plan.out, name)
                if "--no-cache" not in recipe.flags and result.is_current(origin):
                    self.endings[name] = Ending("skipped", result.signer)
                else:
                    file = self.scratch / "in" / str(index) / name.rpartition("/")[2]
                    self.plan.inputs.get(name, file)
                    due[file] = result, origin
        if not due:
            return
        out = self.scratch / "out"
        lines = {}
        # `run` refuses equal base names. Then each file runs alone, with its own error if any.
        with suppress(ComputeError):
            lines = {line.get("file"): line for line in self.call(*command, *due, "--out", out)}
        for file, (result, origin) in due.items():
            with self.isolating(result.name):
                folder = out if str(file) in lines else self.scratch / file.parent.name
                line = lines.get(str(file)) or self.call(*command, file, "--out", folder)[0]
                result.remove()
                signer = signer_of(line)
                result.write(folder / file.name, origin, signer)
                self.endings[result.name] = Ending("done", signer)

    def verify(self, names: list[str]) -> None:
        for name in names:
            with self.isolating(name), TemporaryDirectory(dir=self.scratch) as folder:
                self.endings[name] = Ending("done", self.verify_one(name, Path(folder)))

    def verify_one(self, name: str, folder: Path) -> str:
        for suffix in StoredResult(self.plan.out, name).suffixes():
            self.plan.out.get(name + suffix, folder / f"result{suffix}")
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
        self.plan.inputs.get(name, folder / "input")
        line = self.call("verify", *self.job, folder / "result.proof", folder / "input")[0]
        if line["verdict"] != "agree":
            why = line["why"].replace(str(folder / "result"), name)
            raise ComputeError(f"{line['verdict']}: {why}")
        return str(proof["signer"])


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
