"""The result of a split job, in memory or in files."""

from __future__ import annotations

import os
import shutil
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import InitVar, dataclass, field
from pathlib import Path
from typing import Any

from .aliases import UNSET, require
from .sources import FileName, refuse_url


def computed(getter: Callable[[SplitResult], object]) -> Any:  # noqa: ANN401
    """Returns a property that is also a field, so that `asdict` and `replace` know it."""
    return field(default=property(getter), repr=False, compare=False)


@dataclass(frozen=True, init=False)
class SplitResult:
    """The result of a job of many parts.

    The constructor's keywords `output` and `part_outputs` are deprecated: pass both by position.
    """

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
    output: bytes = computed(lambda self: content_of(self._output))
    """The output of the reduce step, or else the outputs of the parts in their order."""
    part_outputs: bytes | None = computed(lambda self: content_of(self._part_outputs))
    """The outputs of the parts, if they were reduced."""
    # `replace` passes both names of an output. The original tells which of them has changed.
    _original: InitVar[SplitResult | None] = computed(lambda self: self)

    def __init__(
        self,
        parts: int,
        gas: int,
        _output: bytes | Path = UNSET,
        _part_outputs: bytes | Path | None = UNSET,
        proof: bytes = UNSET,
        warnings: Sequence[str] = (),
        notes: Sequence[str] = (),
        *,
        output: bytes = UNSET,
        part_outputs: bytes | None = UNSET,
        _original: SplitResult | None = None,
    ) -> None:
        # A frozen class refuses assignments.
        values = vars(self)
        values.update(parts=parts, gas=gas, proof=proof, warnings=warnings, notes=notes)
        values.update(_output=_output, _part_outputs=_part_outputs)
        original = _original or self
        if output is not UNSET and output != original.output:
            values.update(_output=output)
        if part_outputs is not UNSET and part_outputs != original.part_outputs:
            values.update(_part_outputs=part_outputs)
        require(output=self._output, part_outputs=self._part_outputs, proof=proof)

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
            if isinstance(content, Path):
                with suppress(shutil.SameFileError):
                    shutil.copyfile(content, os.fspath(path) + suffix)
            elif content is not None:
                Path(os.fspath(path) + suffix).write_bytes(content)


def content_of(held: bytes | Path | None) -> bytes | None:
    return held.read_bytes() if isinstance(held, Path) else held
