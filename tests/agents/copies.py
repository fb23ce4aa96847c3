"""The node reads a step's files from the journal, and trusts no length or time."""

import json
import os
from pathlib import Path

from harness import Node
from sessions import connect, run

FILE_BYTES = 12 << 20
LAST_BYTE = "print(open('long', 'rb').read()[-1])"


def set_last_byte(path: Path, byte: int) -> None:
    before = path.stat()
    path.write_bytes(path.read_bytes()[:-1] + bytes([byte]))
    os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))


def written_bytes() -> int:
    """Returns the bytes that this session's `mcp` has written so far."""
    children = [pid for file in Path("/proc/self/task").glob("*/children") for pid in file.read_text().split()]
    [server] = (pid for pid in children if "\0copies\0" in Path(f"/proc/{pid}/cmdline").read_text())
    return int(Path(f"/proc/{server}/io").read_text().split("wchar:")[1].split()[0])


async def check(node: Node) -> None:
    work = node.work / "copies"
    work.mkdir()
    (work / "long").write_bytes(bytes(FILE_BYTES))
    async with connect(node, "--dir", "copies") as client:
        for byte in 1, 2:
            set_last_byte(work / "long", byte)
            text, _ = await run(client, LAST_BYTE)
            assert text.startswith(str(byte)), text
        before = written_bytes()
        await run(client, "1")
        assert written_bytes() - before < FILE_BYTES, "an unchanged file is not copied"

        head = json.loads((work / ".session/000002.json").read_text())
        copy = work / ".session/files" / head["files"][0]["blake3"]
        set_last_byte(copy, 3)
        refused = await client.call_tool("run_python", {"code": LAST_BYTE})
        assert "the copy of `long`; if it is damaged, remove it" in str(refused), refused
        copy.unlink()
        text, _ = await run(client, LAST_BYTE)
        assert text.startswith("2"), text
    print("passed: copies", flush=True)
