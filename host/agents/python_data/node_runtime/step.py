"""Runs one step of a session. `state.wat` restores the memory, calls `run`, saves it, and calls `finish`."""

import gc
import io
import json
import os
import sys
import time
import warnings
from dataclasses import dataclass, field
from typing import Any

from . import clock, descriptors, figures, files, mailbox, notebook, notes
from .files import WORK
from .notes import note
from .script import finalize, new_main

PIECE_BYTES = 1 << 20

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
    end = notebook.attempt(lambda: notebook.run_cell(head["code"], f"<cell {cells}>"))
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
    with open(0, "rb", closefd=False) as data:
        data.seek(int(mailbox.words[mailbox.HEAD_OFFSET]))
        head = json.loads(data.readline())
        for entry in head["files"]:
            path, left = f"{WORK}/{entry['path']}", entry["bytes"]
            os.makedirs(os.path.dirname(path), exist_ok=True)
            if not path.endswith("/"):
                with open(path, "wb", buffering=0) as file:
                    while piece := data.read(min(left, PIECE_BYTES)):
                        left -= file.write(piece)
    now = head["time_unix_ms"]
    times = sorted((entry.get("modified_unix_ms", now), entry["path"]) for entry in head["files"])
    for modified, path in times:
        # No call sets the time of the last change of status, so the clock passes each of them.
        sleep_until(min(modified, now))
        os.utime(f"{WORK}/{path}", ns=(modified * 10**6,) * 2)
    # Whatever the code changes then has a later time.
    sleep_until(now + 1)
    return head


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
    mailbox.words[mailbox.PAGES_MAX] = max(room, 0) // mailbox.PAGE_BYTES
    mailbox.words[mailbox.LAYER_DESCRIPTOR] = os.open("/out/state", os.O_WRONLY | os.O_CREAT)


def finish() -> None:
    """Nothing that this changes in the memory lasts."""
    _, layer, pages_max, pages, result.kept_layers = mailbox.words.tolist()
    if layer and result.kept_layers < 0:
        os.close(layer)
        os.remove("/out/state")
        needed, room = (count * mailbox.PAGE_BYTES >> 20 for count in (pages, pages_max))
        note(
            f"the variables are as they were BEFORE this call, because its changes to them need {needed} MiB, and "
            f"{room} MiB are free. Its files are kept. Use `del` for large values, or load them in several calls"
        )
    result.kept_layers = max(result.kept_layers, 0)
    with open("/out/result.json", "w") as file:
        json.dump(vars(result), file)
