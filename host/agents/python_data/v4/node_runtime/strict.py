"""Replaces each note of version 3 that accompanies a wrong result. It runs after the other imports."""

import builtins
import csv
import gc
import sys

from . import counters, failure, image, notebook, overflow, script, step, time_zone  # noqa: F401

MAXSIZE: int = vars(sys).pop("maxsize")


def attribute_of_sys(name: str) -> int:
    """Code uses `sys.maxsize` as a bound above all its numbers. Libraries need the true size of an index."""
    if name != "maxsize":
        raise AttributeError(f"module 'sys' has no attribute {name!r}")
    return 2**63 - 1 if failure.is_own(sys._getframe(1)) else MAXSIZE


def refuse_selection(note: str) -> None:
    problem = note.replace("may have chosen", "could choose")
    raise TypeError(f"{problem}, or one exact type with `table.loc[:, table.dtypes == 'int64']`")


def finish_step() -> None:
    """A call has failed if its variables have no room, because the next one sees their former values."""
    if step.words[step.LAYER_DESCRIPTOR] and step.words[step.KEPT_LAYERS] == step.NOT_WRITTEN:
        step.result.failed = True
    step.finish()


vars(sys)["__getattr__"] = attribute_of_sys
vars(notebook)["check_maxsize"] = lambda source: None
counters.wrap(csv, "field_size_limit", lambda limit, *sizes: limit(*(min(size, MAXSIZE) for size in sizes)))

# Each of these modules has one note.
vars(counters)["note"] = refuse_selection
vars(script)["note"] = failure.fail
vars(time_zone)["note"] = lambda note: failure.fail(note.removeprefix("local times are in UTC, because "))
vars(builtins)["_done"] = finish_step

image.forget_world()
gc.collect()
gc.freeze()
