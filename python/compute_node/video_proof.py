"""Reads the proof of a video, which has the proofs of many jobs, and compares files with it.

host/media/video/proof.rs defines the format, plan.rs that of plans, and
host/split/recipe.rs that of recipes.
"""

from __future__ import annotations

import tempfile
import zlib
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from typing import IO, Callable, TypeVar, Union

from .proof import Fields, InvalidProof, Reader, digest, read_proof
from .sources import Source, digest_of, digest_of_pieces, opener, read_pieces

MAGIC, PLAN_MAGIC, RECIPE_MAGIC = b"FLMPROF1", b"filmpln1", b"recipe 1"
# Longest contents, as in the node.
BYTES_MAX = 512 << 20
NUMBER_BYTES_MAX = 10

T = TypeVar("T")
# Literal bytes, and ranges of a source.
Recipe = list[Union[bytes, range]]


class Postcard(Reader):
    """Values in the postcard format, behind magic bytes."""

    def __init__(self, data: bytes, magic: bytes = b"") -> None:
        super().__init__(data)
        require(self.take(len(magic)) == magic, "a part has an unknown version")

    def number(self) -> int:
        value = 0
        for index in range(NUMBER_BYTES_MAX):
            (byte,) = self.take(1)
            value |= (byte & 127) << 7 * index
            if byte < 128:
                break
        require(byte < 128 and value < 1 << 62, "a number is too large")
        return value

    def blob(self) -> bytes:
        return self.take(self.number())

    def each(self, read: Callable[[], T]) -> list[T]:
        return [read() for _ in range(self.number())]

    def args(self) -> bytes:
        """Returns the arguments of a step, and skips the name of its workload."""
        self.blob()
        return b"\0".join(self.each(self.blob))

    def piece(self) -> bytes | range:
        if self.number() == 0:
            return self.blob()
        offset = self.number()
        return range(offset, offset + self.number())

    def job(self) -> tuple[bytes, Recipe]:
        """Returns the arguments and the slice of a planned job."""
        args, _frames = self.args(), self.number()
        return args, self.each(self.piece)


class VideoProof:
    """A proof whose signatures are valid, and whose unsigned parts are those that they name."""

    def __init__(self, data: bytes) -> None:
        stored = Postcard(decompress(data[len(MAGIC) :]))
        to, split, plan = stored.blob(), stored.blob(), stored.blob()
        proofs = [split, *stored.each(stored.blob), stored.blob()]
        recipe = stored.blob() if stored.number() else None
        self.rest = stored.blob()
        self.to = to.decode(errors="replace")
        self.jobs = [read_proof(proof) for proof in proofs]
        """The split, the segments, the audio and the concatenation."""

        require(digest_of(plan) == self.jobs[0]["output"], "its plan is not that of the split")
        is_signed = recipe is None or digest_of(recipe) == self.jobs[-1]["output"]
        require(is_signed, "its recipe is not that of the concatenation")
        planned = Postcard(plan, PLAN_MAGIC)
        jobs = planned.each(planned.job)
        self.slices = [recipe for _, recipe in jobs]
        all_args = [b"cut\0" + to, *(args for args, _ in jobs), planned.args()]
        require(
            [(job["job.args"], job["outcome"]["code"]) for job in self.jobs]
            == [(digest(args).hex(), "done") for args in all_args],
            "one of its jobs has failed, or belongs to another conversion",
        )
        self.recipe: Recipe | None = None
        if recipe is not None:
            pieces = Postcard(recipe, RECIPE_MAGIC)
            self.recipe = pieces.each(pieces.piece)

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
            elif sum(map(len, self.recipe)) == found["bytes"]:
                restore(self.recipe, video, self.rest, last["job.input"]["bytes"], joined)
            else:
                return False
            end = 0
            for job in self.jobs[1:-1]:
                start, end = end, end + job["output"]["bytes"]
                if made([range(start, end)], joined) != job["output"]:
                    return False
            joined.seek(0)
            is_joined = digest_of(joined) == last["job.input"] and joined.tell() == end
            expected = last["output"] if self.recipe is None else made(self.recipe, joined)
            return is_joined and found == expected


def require(condition: bool, fault: str) -> None:
    if not condition:
        raise InvalidProof(f"the proof is damaged: {fault}")


def decompress(data: bytes) -> bytes:
    gzip = zlib.decompressobj(16 + zlib.MAX_WBITS)
    try:
        contents = gzip.decompress(data, BYTES_MAX)
    except zlib.error:
        contents = b""
    require(gzip.eof, "it is truncated or too long, or cannot be decompressed")
    return contents


@contextmanager
def seekable(source: Source) -> Iterator[IO[bytes]]:
    """Yields a file that has the data, which may come from a pipe."""
    with tempfile.TemporaryFile() as file:
        file.writelines(opener(source)().pieces)
        file.seek(0)
        yield file


def read_range(file: IO[bytes], part: range) -> Iterable[bytes]:
    """Reads a range, as far as the file has it."""
    stop = min(part.stop, file.seek(0, 2))
    return read_pieces(file, stop - file.seek(min(part.start, stop)))


def made(recipe: Recipe, source: IO[bytes]) -> Fields:
    """Returns digest and length of the file that a recipe makes."""
    parts = ([piece] if isinstance(piece, bytes) else read_range(source, piece) for piece in recipe)
    return digest_of_pieces(piece for part in parts for piece in part)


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
