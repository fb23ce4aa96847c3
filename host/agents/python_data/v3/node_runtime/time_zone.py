"""The local time zone: that of `TZ`, or else that of the step's head. `time_zone.wat` reads its table."""

import base64
import io
import os
import re
import struct
import time
from typing import Any, NamedTuple
from zoneinfo._zoneinfo import ZoneInfo  # type: ignore[import-not-found]

import numpy as np

from . import mailbox
from .notes import note

DATABASE = "/usr/local/lib/python315.zip/tzdata/zoneinfo"

# The Gregorian calendar repeats after these years, also its weekdays.
CYCLE_YEARS = 400
YEAR_SECONDS = 31_556_952

# A TZif file (RFC 8536) without transitions, to which a rule can be appended.
EMPTY_TZIF = (b"TZif2" + struct.pack(">15x6i", 0, 0, 0, 0, 1, 4) + b"\0\0\0\0\0\0UTC\0") * 2


class Zone(NamedTuple):
    """A value of `TZ`, and the user's file for it in base64."""

    name: str = ""
    tzif: str | None = None


class Period(NamedTuple):
    start: int
    is_daylight: bool
    offset: int
    name: bytes


address = mailbox.memory(2040, 1, "<u4")
users = Zone()
current = Zone()
table: Any = None


def begin(head: Any) -> None:  # noqa: ANN401
    global users
    users = Zone(**head.get("time_zone") or {})
    tzset()


def tzset() -> None:
    """Sets the local time zone from the environment variable TZ."""
    global current, table
    zone = Zone(os.environ["TZ"].removeprefix(":")) if "TZ" in os.environ else users
    address[0] = 0
    if zone != current:
        try:
            table = table_of(ZoneInfo.from_file(io.BytesIO(tzif_of(zone)))) if any(zone) else None
            current = zone
        except (ValueError, LookupError, ArithmeticError, AssertionError, OSError, struct.error):
            note(f"local times are in UTC, because the time zone `{zone.name}` is unknown; use one like Europe/Paris")
            table = None
            current = Zone()
    if table is not None:
        address[0] = table.__array_interface__["data"][0]
    set_constants()


def set_constants() -> None:
    """Derives them from January and July, as CPython does."""
    january = int(time.time()) // YEAR_SECONDS * YEAR_SECONDS
    seasons = map(time.localtime, (january, january + YEAR_SECONDS // 2))
    winter, summer = sorted(seasons, key=lambda season: season.tm_gmtoff)
    vars(time).update(
        timezone=-winter.tm_gmtoff,
        altzone=-summer.tm_gmtoff,
        daylight=int(winter.tm_gmtoff != summer.tm_gmtoff),
        tzname=(winter.tm_zone, summer.tm_zone),
    )


def tzif_of(zone: Zone) -> bytes:
    if zone.tzif:
        content = base64.b64decode(zone.tzif)
    elif os.path.isfile(path := os.path.join(DATABASE, zone.name.rpartition("zoneinfo/")[2])):
        with open(path, "rb") as file:
            content = file.read()
    elif re.match(r"([A-Za-z]{3,}|<.+?>)[-+]?\d", zone.name):
        # A POSIX rule with daylight saving and no dates has those of the USA.
        lacks_dates = re.fullmatch(r"([A-Za-z]+|<[^>]+>)[-+\d:]+[A-Za-z<][^,]*", zone.name)
        content = EMPTY_TZIF + f"\n{zone.name}{',M3.2.0,M11.1.0' if lacks_dates else ''}\n".encode()
    else:
        raise ValueError(zone.name)
    # The parser must find the end of the rule, also in a truncated file.
    return content + b"\n"


def periods_of(zone: Any, years: range) -> list[Period]:  # noqa: ANN401
    """Returns the periods that a zone lists, and then those of its rule in `years`."""

    def fields(kind: Any) -> tuple[bool, int, bytes]:  # noqa: ANN401
        return bool(kind.dstoff), int(kind.utcoff.total_seconds()), kind.tzname.encode()

    rule = zone._tz_after
    first = zone._tti_before if zone._trans_utc else getattr(rule, "std", rule)
    listed = zip([-(2**62), *zone._trans_utc], [first, *zone._ttinfos], strict=True)
    periods = [Period(start, *fields(kind)) for start, kind in listed]
    if hasattr(rule, "transitions"):
        standard = fields(rule.std)
        daylight = fields(rule.dst)
        for year in years:
            start, end = rule.transitions(year)
            changes = sorted([Period(start - standard[1], *daylight), Period(end - daylight[1], *standard)])
            periods += [period for period in changes if period.start >= periods[-1].start]
    return periods


def table_of(zone: Any) -> Any:  # noqa: ANN401
    # The number of a year is off by one at most, and the cycle must have only periods of the rule.
    last = max([0, *zone._trans_utc]) // YEAR_SECONDS
    end = last + 2 + CYCLE_YEARS
    periods = periods_of(zone, range(1969 + last, 1971 + end))
    rows = [struct.pack("<2q", end * YEAR_SECONDS, len(periods))]
    for before, period, after in zip(periods[:1] + periods, periods, periods[1:] + periods[-1:], strict=False):
        start, is_daylight, offset, name = period
        # `mktime` uses the opposite offset if its caller insists on the other `tm_isdst`.
        opposite = offset + (-3600 if is_daylight else 3600)
        for neighbor in before, after:
            if neighbor.is_daylight != is_daylight:
                opposite = neighbor.offset
        # A local time that is skipped or repeated belongs to the earlier period.
        local_start = start + max(before.offset, offset)
        rows.append(struct.pack("<2q3i19sx", start, local_start, is_daylight, offset, opposite, name))
    return np.frombuffer(b"".join(rows), "u1")


vars(time)["tzset"] = tzset
