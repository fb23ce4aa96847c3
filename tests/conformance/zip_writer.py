"""Writes ZIP files with any value in any field (PKWARE's APPNOTE.TXT, section 4.3)."""

import struct
import unicodedata
import zlib
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from typing import Any

HAS_DESCRIPTOR, IS_UTF8 = 1 << 3, 1 << 11
DEFLATED = 8
IN_ZIP64 = 0xFFFFFFFF

# The fields of each record, with their widths in bytes.
LOCAL = {"version": 2, "flags": 2, "method": 2, "time": 4, "crc": 4, "stored": 4, "size": 4, "names": 2, "extras": 2}
CENTRAL = {"writer": 1, "system": 1, **LOCAL, "comments": 2, "disk": 2, "text": 2, "dos": 2, "mode": 2, "start": 4}
END = {"disk": 2, "first_disk": 2, "entries_here": 2, "entries": 2, "size": 4, "start": 4, "comments": 2}

Fields = dict[str, Any]
"""Values of fields. A function changes the true value."""


def record(signature: bytes, widths: dict[str, int], true: Fields, changes: Fields) -> bytes:
    values = dict.fromkeys(widths, 0) | true
    name, extra = ((values | changes).get(key, b"") for key in ("name", "extra"))
    values |= {"names": len(name), "extras": len(extra)}
    values |= {key: change(values.get(key, 0)) if callable(change) else change for key, change in changes.items()}
    return signature + b"".join(values[key].to_bytes(width, "little") for key, width in widths.items()) + name + extra


def extra_field(kind: int, data: bytes) -> bytes:
    return struct.pack("<2H", kind, len(data)) + data


def unicode_path(name: str, other: str, version: int = 1) -> bytes:
    return extra_field(0x7075, struct.pack("<BI", version, zlib.crc32(name.encode())) + other.encode())


def deflate(data: bytes) -> bytes:
    return zlib.compress(data, wbits=-15)


def descriptor(data: bytes, stored: bytes, form: str = "<3I") -> bytes:
    return b"PK\7\x08" + struct.pack(form, zlib.crc32(data), len(stored), len(data))


@dataclass
class Entry:
    name: str
    data: bytes = b""
    method: int = 0
    flags: int = IS_UTF8
    extra: bytes = b""
    is_zip64: bool = False
    stored: bytes | None = None
    local: Fields = field(default_factory=dict)
    central: Fields = field(default_factory=dict)
    behind: bytes = b""

    def records(self, start: int = 0) -> tuple[bytes, bytes]:
        """Returns the local header with the content, and the central header."""
        stored = self.stored or (deflate(self.data) if self.method else self.data)
        true: Fields = {"name": self.name.encode(), "extra": self.extra, "flags": self.flags, "method": self.method}
        true |= {"crc": zlib.crc32(self.data), "stored": len(stored), "size": len(self.data), "start": start}
        mode = 0o40755 if self.name.endswith("/") else 0o100644
        true |= {"writer": 30, "system": 3, "version": 20, "time": 33 << 16, "mode": mode}
        if self.is_zip64:
            lengths = extra_field(1, struct.pack("<2Q", len(self.data), len(stored)))
            true |= {"version": 45, "stored": IN_ZIP64, "size": IN_ZIP64, "extra": lengths + self.extra}
        local = true
        if self.flags & HAS_DESCRIPTOR:
            local = true | {"crc": 0, "stored": 0, "size": 0}
            stored += descriptor(self.data, stored, "<I2Q" if self.is_zip64 else "<3I")
        body = record(b"PK\3\4", LOCAL, local, self.local) + stored + self.behind
        return body, record(b"PK\1\2", CENTRAL, true, self.central)


@dataclass
class Archive:
    entries: list[Entry]
    prefix: bytes = b""
    comment: bytes = b""
    end: Fields = field(default_factory=dict)

    @staticmethod
    def of(files: dict[str, bytes]) -> "Archive":
        return Archive([Entry(name, data) for name, data in files.items()])

    def changed(self, only: str | None = None, **changes: object) -> "Archive":
        """Changes the entry with the name `only`, or all."""
        return replace(self, entries=[replace(it, **changes) if only in (None, it.name) else it for it in self.entries])

    def renamed(self, rename: Callable[[str], str]) -> "Archive":
        return replace(self, entries=[replace(it, name=rename(it.name)) for it in self.entries])

    def plus(self, *entries: Entry) -> "Archive":
        return replace(self, entries=[*self.entries, *entries])

    def __bytes__(self) -> bytes:
        body, directory, count = self.prefix, b"", len(self.entries)
        for entry in self.entries:
            local, central = entry.records(len(body))
            body += local
            directory += central
        end = {"entries_here": count, "entries": count, "size": len(directory), "start": len(body)}
        body += directory
        if self.entries[0].is_zip64:
            locator = b"PK\6\7" + struct.pack("<IQI", 0, len(body), 1)
            body += b"PK\6\6" + struct.pack("<Q2H2I4Q", 44, 45, 45, 0, 0, *end.values()) + locator
        return body + record(b"PK\5\6", END, end | {"comments": len(self.comment)}, self.end) + self.comment


def as_on_macos(archive: Archive) -> Archive:
    folder = archive.renamed(lambda name: unicodedata.normalize("NFD", f"top/{name}"))
    added = map(Entry, ["top/", "top/result/.DS_Store", "__MACOSX/top/._pack.json"])
    return folder.plus(*added).changed(method=DEFLATED, flags=HAS_DESCRIPTOR, extra=extra_field(0x5855, bytes(8)))


def as_on_windows(archive: Archive) -> Archive:
    times = extra_field(0x000A, bytes(4) + extra_field(1, bytes(24)))
    return archive.changed(method=DEFLATED, central={"writer": 63, "system": 0, "mode": 0, "dos": 0x20, "extra": times})


# Ways to save the same files again.
STYLES: dict[str, Callable[[Archive], Archive]] = {
    "stored": lambda it: it,
    "deflated": lambda it: it.changed(method=DEFLATED),
    "streamed": lambda it: it.changed(flags=IS_UTF8 | HAS_DESCRIPTOR),
    "zip64": lambda it: it.changed(is_zip64=True),
    "streamed-zip64": lambda it: it.changed(is_zip64=True, method=DEFLATED, flags=IS_UTF8 | HAS_DESCRIPTOR),
    "reversed": lambda it: Archive(it.entries[::-1], comment=b"a comment"),
    "dot": lambda it: it.renamed("./{}".format).plus(Entry("./")),
    "unicode-path": lambda it: Archive([replace(own, extra=unicode_path(own.name, own.name)) for own in it.entries]),
    "macos": as_on_macos,
    "7-zip": as_on_windows,
    "powershell": lambda it: as_on_windows(it).renamed(lambda name: f"top/{name}".replace("/", "\\")),
}
