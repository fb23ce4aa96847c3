"""Tells code that times itself that the clock is a counter, and a script that its date is fixed."""

import functools
import signal
import sys
import time
from collections.abc import Callable
from types import FrameType

from .notes import is_users, note, users_frame

DATE_SIGNAL = 62

# The time of a job that names none is 2000-01-01, and starting the interpreter takes no second.
DEFAULT_TIME = 946_684_800

TIMING = "the clock does not measure work here: only sleeping advances it, so these durations say nothing about speed"
FIXED_DATE = "the clock is fixed at 2000-01-01, so that the run can be repeated; set the date with `--time`"

# Libraries read the date for their own purposes. That counts only below code with such a word.
DATE_WORDS = {"now", "today", "utcnow", "time", "time_ns", "localtime", "gmtime", "strftime", "ctime", "asctime"}

is_date_fixed = False
# Code that reads the date in two places probably subtracts one from the other.
places: set[tuple[object, int]] = set()


def begin() -> None:
    global is_date_fixed
    is_date_fixed = DEFAULT_TIME <= time.time() < DEFAULT_TIME + 1
    places.clear()
    signal.signal(DATE_SIGNAL, report_date)


def report_date(_signal: int, frame: FrameType | None) -> None:
    caller = users_frame(frame)
    if not caller:
        return
    texts = (value for value in caller.f_code.co_consts if isinstance(value, str))
    if DATE_WORDS.isdisjoint(caller.f_code.co_names) and DATE_WORDS.isdisjoint(texts):
        return
    if is_date_fixed:
        note(FIXED_DATE)
    if caller is frame:
        places.add((caller.f_code, caller.f_lasti))
    if len(places) == 2:
        note(TIMING)
        signal.signal(DATE_SIGNAL, signal.SIG_IGN)


def reporting(read: Callable[[], float]) -> Callable[[], float]:
    @functools.wraps(read)
    def timer() -> float:
        caller = sys._getframe(1)
        if is_users(caller) or caller.f_code.co_filename == "<timeit-src>":
            note(TIMING)
        return read()

    # Libraries keep these functions as attributes of classes.
    return staticmethod(timer)


for name in "perf_counter", "process_time", "monotonic":
    for unit in "", "_ns":
        setattr(time, name + unit, reporting(getattr(time, name + unit)))
