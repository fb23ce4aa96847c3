"""Cuts a text into the parts of a split job: docs/split.md, *The cut*.

Proofs name these parts, so the rules never change. host/split/records.rs defines them.
"""

from __future__ import annotations

import re
import struct
from collections.abc import Iterator
from typing import IO, NamedTuple

FORMATS = ("lines", "csv", "tsv", "escaped", "record_lines")
# Code units at the start that decide how a text is read.
WINDOW_UNITS = 64 << 10
# Among equally frequent delimiters, the first is taken.
DELIMITERS = b",;\t|"
QUOTE = ord('"')
# Excel's first line, such as `sep=;`.
STATED_DELIMITER = re.compile(rb'("?)sep=(.)\1[\r\n]', re.DOTALL)
ESCAPE = re.compile(rb"\\.", re.DOTALL)


class RecordRule(NamedTuple):
    format: str
    header_lines: int | None
    record_lines: int = 1


class Records:
    """A text file. Positions count code units, of which UTF-16 has one in two bytes."""

    def __init__(self, file: IO[bytes], rule: RecordRule) -> None:
        self.file = file
        self.length = file.seek(0, 2)
        file.seek(0)
        mark = file.read(3)
        self.byte_order = {b"\xff\xfe": "<", b"\xfe\xff": ">"}.get(mark[:2])
        self.unit_bytes = 2 if self.byte_order else 1
        self.units = self.length // self.unit_bytes
        self.header_end = 1 if self.byte_order else 0
        self.text_start = 3 if mark == b"\xef\xbb\xbf" else self.header_end
        head = self.read(self.text_start, WINDOW_UNITS)
        self.line_end = b"\r" if b"\r" in head and b"\n" not in head else b"\n"
        self.quoted: re.Pattern[bytes] | None = None
        self.is_escaped = rule.format == "escaped"
        self.record_lines = 1

        is_table = rule.format not in ("lines", "record_lines")
        start = self.text_start
        # The last line of a table's header is a record, which may have quotes.
        for _ in range((rule.header_lines or 0) - is_table):
            start = self.header_end = self.end_of_records(start, 0)
        if is_table:
            start += self.read_dialect(self.masked(start, WINDOW_UNITS), rule.format)
            if rule.header_lines != 0:
                self.header_end = self.end_of_records(start, 0)
        self.record_lines = rule.record_lines

    def parts(self, part_bytes: int) -> Iterator[list[range]]:
        """Yields the byte ranges of each part: the header, and its records."""
        header = range(self.header_end * self.unit_bytes)
        end = max(self.header_end, self.text_start)
        units_max = max(part_bytes // self.unit_bytes - end, 0)
        start = header.stop
        while (end := self.end_of_records(end, units_max)) < self.units:
            yield [header, range(start, end * self.unit_bytes)]
            start = end * self.unit_bytes
        yield [header, range(start, self.length)]

    def read_dialect(self, head: bytes, format: str) -> int:
        """Takes the delimiter and the line end from the first record, and returns its position."""
        stated = STATED_DELIMITER.match(head)
        rest = head[stated.end() if stated else 0 :].lstrip(b"\r\n")
        found, later = delimiters_of_record(rest)
        if later.startswith(b"\r") and len(later) > 1:
            self.line_end = b"\n" if later.startswith(b"\r\n") else b"\r"
        usual = b"\t" if format == "tsv" else bytes([max(DELIMITERS, key=found.count)])
        delimiter = stated[2].replace(b'"', b"") if stated else usual
        # A quote opens a field only at its start.
        before = re.escape(delimiter + self.line_end)
        self.quoted = re.compile(rb'"(?<![^%b]")[^"]*(?:""[^"]*)*"?' % before)
        return len(head) - len(rest)

    def end_of_records(self, start: int, units_max: int) -> int:
        """Returns the end of the last record within `units_max`, or else of the first one."""
        if start + units_max >= self.units:
            return self.units
        text = self.unquoted(start, units_max)
        records, extra_lines = divmod(text.count(self.line_end), self.record_lines)
        length = len(text.rsplit(self.line_end, extra_lines + 1)[0]) + 1 if records else 0
        while not length and start + units_max < self.units:
            units_max = 2 * units_max + 1
            text = self.unquoted(start, units_max)
            *lines, rest = text.split(self.line_end, self.record_lines)
            length = len(text) - len(rest) if len(lines) == self.record_lines else 0
        return start + length if length else self.units

    def unquoted(self, start: int, units: int) -> bytes:
        """Reads from the start of a record, with zeros in place of quoted fields."""
        text = self.masked(start, units)
        return self.quoted.sub(lambda field: bytes(len(field[0])), text) if self.quoted else text

    def masked(self, start: int, units: int) -> bytes:
        """Reads from the start of a record, with `_` in place of each escaped unit."""
        text = self.read(start, units)
        return ESCAPE.sub(rb"\\_", text) if self.is_escaped else text

    def read(self, start: int, units: int) -> bytes:
        """Reads code units as bytes. In UTF-16, each unit beyond a byte becomes 255."""
        self.file.seek(start * self.unit_bytes)
        data = self.file.read(min(units, self.units - start) * self.unit_bytes)
        if self.byte_order is None:
            return data
        return bytes(min(unit, 255) for (unit,) in struct.iter_unpack(f"{self.byte_order}H", data))


def delimiters_of_record(text: bytes) -> tuple[list[int], bytes]:
    """Returns the delimiters that a value follows in the first record, and the text after it."""
    found: list[int] = []
    is_quoted = False
    for index, unit in enumerate(text):
        if is_quoted:
            is_quoted = unit != QUOTE
        elif unit in b"\r\n":
            return found, text[index:]
        elif unit not in DELIMITERS:
            before = text[index - 1] if index else QUOTE
            is_quoted = unit == QUOTE and (before in DELIMITERS or before == QUOTE)
            if before in DELIMITERS:
                found.append(before)
    return found, b""
