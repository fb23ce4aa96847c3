"""The result of a split job, in memory or in files."""

from __future__ import annotations

import io
import os
import shutil
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path

from .new_files import NOBODY, Readers, replace_file
from .sources import FileName, refuse_url


@dataclass(frozen=True)
class SplitResult:
    """The result of a job of many parts."""

    parts: int
    gas: int
    _output: bytes | Path = field(repr=False)
    _part_outputs: bytes | Path | None = field(repr=False)
    proof: bytes = field(repr=False)
    """The proof of all steps, for `node verify`."""
    warnings: Sequence[str] = field(default=(), repr=False)
    """Reasons why the result may differ from that of one run."""
    notes: Sequence[str] = field(default=(), compare=False)
    """Checks that the job has not had, such as a run on a sample."""
    _readers: Readers = field(default=NOBODY, repr=False, compare=False)

    @property
    def output(self) -> bytes:
        """The output of the reduce step, or else the outputs of the parts in their order."""
        return content_of(self._output)

    @property
    def part_outputs(self) -> bytes | None:
        """The outputs of the parts, if they were reduced."""
        return None if self._part_outputs is None else content_of(self._part_outputs)

    @property
    def path(self) -> Path | None:
        """The file with the output, if one was wanted."""
        return self._output if isinstance(self._output, Path) else None

    def save(self, path: FileName) -> None:
        """Writes the files that `node verify` needs: `PATH.output`, `.parts` and `.proof`."""
        refuse_url(path)
        Path(path).parent.mkdir(parents=True, exist_ok=True)
        files = {".output": self._output, ".parts": self._part_outputs, ".proof": self.proof}
        for suffix, content in files.items():
            if content is None:
                continue
            source = content.open("rb") if isinstance(content, Path) else io.BytesIO(content)
            with source, replace_file(os.fspath(path) + suffix, self._readers) as file:
                shutil.copyfileobj(source, file)


def content_of(held: bytes | Path) -> bytes:
    return held.read_bytes() if isinstance(held, Path) else held
