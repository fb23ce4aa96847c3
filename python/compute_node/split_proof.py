"""Reads the proof of a split job, and compares files with it. host/split/proof.rs defines it."""

from __future__ import annotations

import gzip
import zlib
from itertools import zip_longest
from tempfile import TemporaryFile
from typing import IO

from .container import Postcard, decompress, has_outputs, made, require
from .cut import FORMATS, RecordRule, Records
from .proof import CLAIM, digest
from .rules import read_valid
from .sources import PIECE_BYTES, Source, digest_of, seekable

MAGIC = b"SPLPROF1"
GZIP_MAGIC = b"\x1f\x8b\x08"
INPUT = ("job.input", "job.world.input_name")
# The fields in which all parts are equal.
SHARED = [name for name in CLAIM if name.startswith("job.") and name not in INPUT]


class SplitProof:
    """A proof whose signatures are valid, and whose steps belong together."""

    def __init__(self, data: bytes, part_outputs: Source | None) -> None:
        stored = Postcard(decompress(data, MAGIC))
        self.part_bytes = stored.number()
        self.rules = stored.each(lambda: stored.optional(lambda: read_rule(stored)))
        """The cut of each input file; None if it is one part."""
        self.parts = stored.each(lambda: read_valid(stored.blob()))
        self.reduce = stored.optional(lambda: read_valid(stored.blob()))
        self.texts = stored.each(stored.blob)
        stored.end()
        self.jobs = [*self.parts, self.reduce] if self.reduce else self.parts
        self.part_outputs = part_outputs
        lengths = "".join(f"{part['output']['bytes']}\n" for part in self.parts)
        self.lengths_digest = digest(lengths.encode()).hex()

        require(bool(self.parts), "it has no parts")
        require(all(it["outcome"]["code"] == "done" for it in self.jobs), "a step has failed")
        is_one_job = all(it[name] == self.parts[0][name] for it in self.parts for name in SHARED)
        names = {part["job.world.input_name"] for part in self.parts}
        is_one_job &= len(names) <= max(len(self.rules), 1)
        require(is_one_job, "its parts are not all of the same job")
        is_linked = not self.reduce or self.reduce["job.assets"][-1:] == [self.lengths_digest]
        require(is_linked, "its reduce step has not read the outputs of its parts")

    def has_source(self, source: Source) -> bool:
        """Returns whether the parts have read the cut of `source`."""
        if len(self.rules) != 1:
            raise ValueError("the job has several input files; check it with `node proof check`")
        inputs = [part["job.input"] for part in self.parts]
        (rule,) = self.rules
        if rule is None:
            return inputs == [digest_of(source)]
        with seekable(source) as file:
            if file.read(len(GZIP_MAGIC)) != GZIP_MAGIC:
                return self.has_text(file, rule)
            with TemporaryFile() as text:
                bytes_max = sum(named["bytes"] for named in inputs)
                return gunzip(file, text, bytes_max) and self.has_text(text, rule)

    def has_text(self, file: IO[bytes], rule: RecordRule) -> bool:
        inputs = (part["job.input"] for part in self.parts)
        slices = (made(part, file) for part in Records(file, rule).parts(self.part_bytes))
        return all(found == named for found, named in zip_longest(slices, inputs))

    def has_output(self, output: Source) -> bool:
        """Returns whether `output` is the result of the whole job."""
        if self.reduce is None:
            with seekable(output) as joined:
                return self.part_outputs is None and has_outputs(joined, self.parts)
        return self.has_reduced() and digest_of(output) == self.reduce["output"]

    def has_reduced(self) -> bool:
        """Returns whether a reduce step has read the outputs of the parts."""
        if self.reduce is None:
            return False
        if self.part_outputs is None:
            raise ValueError("the output of a reduce step needs `part_outputs`, the `.parts` file")
        with seekable(self.part_outputs) as joined:
            return digest_of(joined) == self.reduce["job.input"] and has_outputs(joined, self.parts)


def gunzip(file: IO[bytes], to: IO[bytes], bytes_max: int) -> bool:
    """Decompresses a file. Returns False if it is damaged, or its content is too long."""
    file.seek(0)
    try:
        with gzip.open(file) as content:
            while to.tell() <= bytes_max and (piece := content.read(PIECE_BYTES)):
                to.write(piece)
    except (gzip.BadGzipFile, EOFError, zlib.error):
        return False
    return to.tell() <= bytes_max


def read_rule(stored: Postcard) -> RecordRule:
    format = stored.number()
    require(format < len(FORMATS), "its cut is unknown")
    record_lines = stored.number() if FORMATS[format] == "record_lines" else 1
    header_lines = stored.optional(stored.number)
    require(0 < record_lines < 1 << 16 and (header_lines or 0) < 1 << 16, "its cut is unknown")
    return RecordRule(FORMATS[format], header_lines, record_lines)
