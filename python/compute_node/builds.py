"""The upload of a module, and the recorded calls on which a new build is tried."""

from __future__ import annotations

import json
import secrets
from collections.abc import Iterator
from typing import Any
from urllib.parse import quote

from .connection import Connection, Params
from .errors import FalseResponse
from .proof import digest
from .sources import Source, opener

# Start of a module in binary format. The node converts text and components before it hashes them.
CORE_MODULE = b"\0asm\1\0\0\0"
# The node may link a module that has one of these texts with a driver, which changes its digest.
DRIVER_SIGNS = (b"extism:host/env", b"LLVMFuzzerTestOneInput")
BUILT_IN_DRIVERS = ("extism", "libfuzzer")


class StoredModule(str):
    """The digest of a module that was uploaded.

    `functions` and `warnings` are those of `node module check`. `trial` is the report of
    `if_equal`, or None.
    """

    functions: list[str]
    warnings: list[str]
    trial: dict[str, Any] | None


def upload(
    connection: Connection, module: Source, driver: Source | None, params: Params
) -> StoredModule:
    """Stores a module. `driver` is a built-in one by its name, or another one."""
    data = read(module)
    body = data
    headers: dict[str, str] = {}
    if isinstance(driver, str) and driver in BUILT_IN_DRIVERS:
        params = [*params, ("driver", driver)]
    elif driver is not None:
        body, headers = form_of({"module": data, "driver": read(driver)})
    response = connection.read(
        "POST", "/v1/modules", params=params, body=opener(body), headers=headers
    )
    record = json.loads(response)
    stored = StoredModule(record["digest"])
    is_linked = driver is not None or any(sign in data for sign in DRIVER_SIGNS)
    if data.startswith(CORE_MODULE) and not is_linked and stored != digest(data).hex():
        raise FalseResponse(f"it names the module {stored!r}, which is not the uploaded one")
    stored.functions = record.get("functions", [])
    stored.warnings = record.get("warnings", [])
    stored.trial = record.get("trial")
    return stored


def read(source: Source) -> bytes:
    return b"".join(opener(source)().pieces)


def form_of(parts: dict[str, bytes]) -> tuple[bytes, dict[str, str]]:
    """Returns the body of a form, and its headers."""
    boundary = secrets.token_hex(16)
    body = b""
    for name, content in parts.items():
        head = f'--{boundary}\r\nContent-Disposition: form-data; name="{name}"\r\n\r\n'
        body += head.encode() + content + b"\r\n"
    end = f"--{boundary}--\r\n".encode()
    return body + end, {"Content-Type": f"multipart/form-data; boundary={boundary}"}


def recording_path(name: str) -> str:
    return f"/v1/modules/{quote(name, safe='')}/recording"


def recorded_inputs(connection: Connection, name: str) -> Iterator[bytes]:
    """Yields each input once. The oldest come first, because new calls evict them."""
    calls = json.loads(connection.read("GET", recording_path(name)))["calls"]
    sizes = {call["input"]: call["input_bytes"] for call in reversed(calls)}
    for wanted, size in sizes.items():
        path = f"{recording_path(name)}/{quote(wanted, safe='')}"
        data = connection.read("GET", path) if size else b""
        if digest(data).hex() != wanted:
            raise FalseResponse(f"it sent other bytes for the recorded input {wanted!r}")
        yield data
