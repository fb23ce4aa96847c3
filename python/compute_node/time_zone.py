"""The time zone of this process, as the head of a step records it."""

from __future__ import annotations

import base64
import os
import time
from contextlib import suppress

SYSTEM_ZONE = "/etc/localtime"
DATABASE = "/usr/share/zoneinfo"
# Those of the IANA database have less than 4 KiB.
TZIF_BYTES_MAX = 64 << 10


def local_zone() -> dict[str, str]:
    name = os.environ.get("TZ", SYSTEM_ZONE).removeprefix(":")
    path = os.path.join(os.environ.get("TZDIR") or DATABASE, name)
    if os.path.isabs(name) and os.path.islink(name):
        name = os.readlink(name)
    name = name.rpartition("zoneinfo/")[2]
    if os.path.isfile(path) and os.path.getsize(path) <= TZIF_BYTES_MAX:
        with suppress(OSError), open(path, "rb") as file:
            if (content := file.read(TZIF_BYTES_MAX)).startswith(b"TZif"):
                return {"name": name, "tzif": base64.b64encode(content).decode()}
    if name == SYSTEM_ZONE:
        # Windows has no such file, and gets its current offset. POSIX counts that westwards.
        offset = time.strftime("%z")
        name = f"<{offset}>{'-' if offset[0] == '+' else '+'}{offset[1:3]}:{offset[3:]}"
    return {"name": name}
