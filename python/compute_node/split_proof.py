"""Reads the proof of a split job, and compares files with it. host/split/proof.rs defines it."""

from __future__ import annotations

from itertools import zip_longest

from .container import Postcard, decompress, has_outputs, made, require
from .cut import FORMATS, RecordRule, Records
from .proof import CLAIM, digest
from .rules import read_valid
from .sources import Source, digest_of, seekable

MAGIC = b"SPLPROF1"
# The fields in which all parts are equal.
SHARED = [name for name in CLAIM if name.startswith("job.") and name != "job.input"]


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
            slices = (made(part, file) for part in Records(file, rule).parts(self.part_bytes))
            return all(found == named for found, named in zip_longest(slices, inputs))

    def has_output(self, output: Source) -> bool:
        """Returns whether `output` is the result of the whole job."""
        if self.reduce is None:
            with seekable(output) as joined:
                return self.part_outputs is None and has_outputs(joined, self.parts)
        if self.part_outputs is None:
            raise ValueError("the output of a reduce step needs `part_outputs`, the `.parts` file")
        with seekable(self.part_outputs) as joined:
            return bool(
                digest_of(joined) == self.reduce["job.input"]
                and has_outputs(joined, self.parts)
                and digest_of(output) == self.reduce["output"]
            )


def read_rule(stored: Postcard) -> RecordRule:
    format = stored.number()
    header_lines = stored.optional(stored.number)
    require(format < len(FORMATS) and (header_lines or 0) < 1 << 16, "its cut is unknown")
    return RecordRule(FORMATS[format], header_lines)
