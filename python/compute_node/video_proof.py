"""Reads the proof of a video, which has the proofs of many jobs, and compares files with it.

host/media/video/proof.rs defines the format, plan.rs that of plans, and
host/split/recipe.rs that of recipes.
"""

from __future__ import annotations

import tempfile
from typing import IO, NamedTuple, Union

from .container import Postcard, decompress, has_outputs, made, read_range, require
from .proof import Reader, digest
from .rules import PLAIN_JOB, read_valid
from .sources import Source, digest_of, seekable

MAGIC, PLAN_MAGIC, RECIPE_MAGIC = b"FLMPROF1", b"filmpln1", b"recipe 1"

# Literal bytes, and ranges of a source.
Recipe = list[Union[bytes, range]]


class Step(NamedTuple):
    workload: str
    args: bytes


class PlannedJob(NamedTuple):
    step: Step
    frames: int
    slice: Recipe


class PlanReader(Postcard):
    """The values of plans and recipes."""

    def step(self) -> Step:
        return Step(self.blob().decode(errors="replace"), b"\0".join(self.each(self.blob)))

    def piece(self) -> bytes | range:
        if self.number() == 0:
            return self.blob()
        offset = self.number()
        return range(offset, offset + self.number())

    def job(self) -> PlannedJob:
        return PlannedJob(self.step(), self.number(), self.each(self.piece))


class VideoProof:
    """A proof whose signatures are valid, and whose unsigned parts are those that they name."""

    def __init__(self, data: bytes) -> None:
        stored = Postcard(decompress(data, MAGIC))
        to, split, plan = stored.blob(), stored.blob(), stored.blob()
        proofs = [split, *stored.each(stored.blob), stored.blob()]
        recipe = stored.optional(stored.blob)
        self.rest = stored.blob()
        stored.end()
        self.to = to.decode(errors="replace")
        self.jobs = [read_valid(proof) for proof in proofs]
        """The split, the segments, the audio and the concatenation."""

        require(digest_of(plan) == self.jobs[0]["output"], "its plan is not that of the split")
        is_signed = recipe is None or digest_of(recipe) == self.jobs[-1]["output"]
        require(is_signed, "its recipe is not that of the concatenation")
        planned = PlanReader(plan, PLAN_MAGIC)
        jobs = planned.each(planned.job)
        self.slices = [job.slice for job in jobs]
        self.frames = sum(job.frames for job in jobs)
        self.steps = [Step("mux", b"cut\0" + to), *(job.step for job in jobs), planned.step()]
        require(
            [(job["job.args"], job["outcome"]["code"]) for job in self.jobs]
            == [(digest(step.args).hex(), "done") for step in self.steps],
            "one of its jobs has failed, or belongs to another conversion",
        )
        is_plain = all(job[name] == PLAIN_JOB[name] for job in self.jobs for name in PLAIN_JOB)
        require(is_plain, "one of its jobs has assets or settings that no conversion has")
        # Otherwise the recipe itself would pass for the video.
        returns_recipe = self.steps[-1].workload in ("mux", "film")
        require(returns_recipe == (recipe is not None), "its recipe does not fit its last step")
        self.recipe: Recipe | None = None
        self.output_bytes: int = self.jobs[-1]["output"]["bytes"]
        if recipe is not None:
            pieces = PlanReader(recipe, RECIPE_MAGIC)
            self.recipe = pieces.each(pieces.piece)
            self.output_bytes = sum(map(len, self.recipe))

    def has_source(self, source: Source) -> bool:
        """Returns whether the split and all planned jobs have read `source`."""
        with seekable(source) as file:
            return digest_of(file) == self.jobs[0]["job.input"] and all(
                made(recipe, file) == job["job.input"]
                for recipe, job in zip(self.slices, self.jobs[1:])
            )

    def has_output(self, output: Source) -> bool:
        """Returns whether `output` is the concatenation of the outputs of the planned jobs."""
        last = self.jobs[-1]
        with seekable(output) as video, tempfile.TemporaryFile() as joined:
            found = digest_of(video)
            if self.recipe is None:
                joined.write(self.rest)
            elif self.output_bytes == found["bytes"]:
                restore(self.recipe, video, self.rest, last["job.input"]["bytes"], joined)
            else:
                return False
            joined.seek(0)
            if digest_of(joined) != last["job.input"] or not has_outputs(joined, self.jobs[1:-1]):
                return False
            expected = last["output"] if self.recipe is None else made(self.recipe, joined)
            return bool(found == expected)


def restore(recipe: Recipe, video: IO[bytes], rest: bytes, length: int, to: IO[bytes]) -> None:
    """Writes the `length` bytes of which `recipe` has made `video`, and has left out `rest`."""
    require(length <= sum(map(len, recipe)) + len(rest), "bytes are missing")
    at, ranges = 0, [range(length, length)]
    for piece in recipe:
        if isinstance(piece, range):
            require(piece.stop <= length, "its recipe names bytes that do not exist")
            to.seek(piece.start)
            to.writelines(read_range(video, range(at, at + len(piece))))
            ranges.append(piece)
        at += len(piece)
    end, left = 0, Reader(rest)
    for part in sorted(ranges, key=lambda part: part.start):
        to.seek(end)
        to.write(left.take(max(part.start - end, 0)))
        end = max(end, part.stop)
