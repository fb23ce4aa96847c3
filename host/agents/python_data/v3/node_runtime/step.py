"""Runs one step of a session. `state.wat` restores the memory, calls `run`, saves it, and calls `finish`."""

import gc
import io
import json
import os
import re
import sys
import time
import warnings
from dataclasses import dataclass, field
from typing import Any

from . import clock, descriptors, figures, files, mailbox, notebook, notes, reloading, time_zone
from .files import WORK
from .notes import note
from .script import finalize, new_main

# The variables of `state.wat`.
words = mailbox.memory(2048, 6, "<u4")
HEAD_OFFSET, LAYER_DESCRIPTOR, BYTES_MAX, BYTES_NEEDED, KEPT_LAYERS, SLICE_DESCRIPTOR = range(6)
NOT_WRITTEN = 0xFFFF_FFFF

# Files pass through a buffer outside the heap, so that no layer has a leftover of them.
buffer = memoryview(mailbox.memory(0x800000, 256 << 10, "u1"))
NEWLINE = re.compile(b"\n")

# The host takes no more changed files.
FILES_MAX = 10_000

# Most bytes of all files in the world, and of all layers.
WORLD_BYTES_MAX = 256 << 20
STATE_BYTES_MAX = 1 << 30

# Bytes that a tar archive needs for an entry, and that the output needs for what follows the layer.
ENTRY_BYTES = 2048
RESERVE_BYTES = 64 << 10


@dataclass
class Result:
    failed: bool = False
    removed: list[str] = field(default_factory=list)
    modified_unix_ms: dict[str, int] = field(default_factory=dict)
    kept_layers: int = 0


cells = 0
result = Result()


def run() -> None:
    global cells, result
    # A finalizer must not close a descriptor whose number is now another file's.
    gc.disable()
    cells += 1
    notes.given.clear()
    head = unpack()
    before = files.versions()
    lost = descriptors.resume()
    prepare(head)
    descriptors.report(lost)

    gc.enable()
    end = notebook.attempt(lambda: reloading.run_cell(head["code"], f"<cell {cells}>"))
    if isinstance(end, SystemExit) and end.code:
        print(f"SystemExit: {end.code}", file=sys.__stderr__)
    result = Result(failed=bool(end.code) if isinstance(end, SystemExit) else end is not None)
    is_out_of_memory = isinstance(end, MemoryError)
    del end
    if figures.plt.get_fignums():
        result.failed |= notebook.attempt(figures.show_figures) is not None
    keeps_state = bool(head.get("output_bytes"))
    if not keeps_state:
        finalize()
    gc.disable()

    files.flush_streams()
    descriptors.suspend()
    for path in files.report_lost(set()):
        os.remove(path)
    move_changes(before)
    if keeps_state and is_out_of_memory:
        note("the variables are as they were before this call")
    elif keeps_state:
        open_layer(head)


def unpack() -> Any:  # noqa: ANN401
    """Creates the files of the slice, sets the clock, and returns the head."""
    os.makedirs(WORK)
    with open(0, "rb", buffering=0, closefd=False) as data:
        head = read_head(data)
        for entry in head["files"]:
            path, left = f"{WORK}/{entry['path']}", entry["bytes"]
            os.makedirs(os.path.dirname(path), exist_ok=True)
            if not path.endswith("/"):
                with open(path, "wb", buffering=0) as file:
                    while count := data.readinto(buffer[:left]):
                        left -= file.write(buffer[:count])
    now = head["time_unix_ms"]
    times = sorted((entry.get("modified_unix_ms", now), entry["path"]) for entry in head["files"])
    for modified, path in times:
        # No call sets the time of the last change of status, so the clock passes each of them.
        sleep_until(min(modified, now))
        os.utime(f"{WORK}/{path}", ns=(modified * 10**6,) * 2)
    # Whatever the code changes then has a later time.
    sleep_until(now + 1)
    return head


def read_head(data: io.FileIO) -> Any:  # noqa: ANN401
    data.seek(int(words[HEAD_OFFSET]))
    line = bytearray()
    while count := data.readinto(buffer):
        if newline := NEWLINE.search(buffer, 0, count):
            line += buffer[: newline.end()]
            data.seek(newline.end() - count, os.SEEK_CUR)
            break
        line += buffer[:count]
    return json.loads(line)


def sleep_until(unix_ms: int) -> None:
    if (left := unix_ms * 10**6 - time.time_ns()) > 0:
        time.sleep(left / 1e9)


def prepare(head: Any) -> None:  # noqa: ANN401
    for path in head.get("directory"), "/work":
        if path:
            files.link(path, WORK)
    os.mkdir("/out/figures")
    figures.begin("/out/figures/{:04}.png")
    sys.stdin = io.StringIO()
    notes.tee("/out/stdout", "stdout", "stderr")
    if cells == 1:
        os.chdir(WORK)
        sys.path.insert(0, WORK)
        new_main("<code>")
    elif not os.path.isdir(os.getcwd()):
        note(f"the directory `{os.getcwd()}` is gone; the working directory is `{WORK}` again")
        os.chdir(WORK)
    for path in list(sys.path_importer_cache):
        if not path.startswith(("/usr/", "/site", "/runtime")):
            del sys.path_importer_cache[path]
    # Python shows a warning once for each line number, also if the line is of another cell.
    vars(warnings)["_filters_mutated"]()
    time_zone.begin(head)
    clock.begin()


def move_changes(before: dict[str, tuple[int, int] | None]) -> None:
    """Moves the new and changed files to the output, and frees the room of the others."""
    after = files.versions()
    changed = [path for path, version in after.items() if path not in before or before[path] != version]
    if len(changed) > FILES_MAX:
        note(f"no file was changed, because a call changes at most {FILES_MAX} files")
        result.failed = True
        changed = []
    else:
        result.removed = [path for path in before if path not in after]
    for path in changed:
        os.makedirs(os.path.dirname(f"/out/files/{path}"), exist_ok=True)
        if after.pop(path):
            result.modified_unix_ms[path] = os.stat(f"{WORK}/{path}").st_mtime_ns // 10**6
            os.rename(f"{WORK}/{path}", f"/out/files/{path}")
    for path, version in after.items():
        if version:
            os.remove(f"{WORK}/{path}")


def open_layer(head: Any) -> None:  # noqa: ANN401
    """The layer gets the room that the files and the text leave."""
    used = RESERVE_BYTES + len(json.dumps(vars(result)))
    for entry in files.walk("/out", set()):
        used += ENTRY_BYTES + len(os.fsencode(entry.path)) + entry.stat(follow_symlinks=False).st_size
    stored = sum(layer["bytes"] for layer in head["state"])
    room = min(head["output_bytes"] - used, WORLD_BYTES_MAX - used, STATE_BYTES_MAX - stored)
    words[BYTES_MAX] = max(room, 0)
    # The code may have closed descriptor 0, which the layer must not get.
    words[SLICE_DESCRIPTOR] = os.open("/in/slice", os.O_RDONLY)
    words[LAYER_DESCRIPTOR] = os.open("/out/state", os.O_WRONLY | os.O_CREAT)


def finish() -> None:
    """Nothing that this changes in the memory lasts."""
    layer = int(words[LAYER_DESCRIPTOR])
    if words[KEPT_LAYERS] != NOT_WRITTEN:
        result.kept_layers = int(words[KEPT_LAYERS])
        # The layer may have overwritten a longer one.
        os.ftruncate(layer, words[BYTES_NEEDED])
    elif layer:
        os.close(layer)
        os.remove("/out/state")
        needed = words[BYTES_NEEDED] >> 20
        room = words[BYTES_MAX] >> 20
        note(
            f"the variables are as they were BEFORE this call, because its changes to them need {needed} MiB, and "
            f"{room} MiB are free. Its files are kept. Use `del` for large values, or load them in several calls"
        )
    with open("/out/result.json", "w") as file:
        json.dump(vars(result), file)
