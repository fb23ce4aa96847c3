"""Runs a script. Its working directory is the output."""

import atexit
import builtins
import gc
import importlib.util
import os
import random
import sys
from contextlib import suppress
from types import ModuleType

import numpy as np

from . import clock, figures, files, notebook
from .notes import note, tee

SCRIPT = "/assets/__main__"
LATE_STDOUT = "/.stdout"


def new_main(name: str) -> None:
    main = sys.modules["__main__"] = ModuleType("__main__")
    vars(main).update(__file__=name, __builtins__=builtins)
    # The snapshot has one state of these generators for all jobs.
    random.seed()
    np.random.seed()


def run() -> None:
    with open(SCRIPT, "rb") as script:
        source = importlib.util.decode_source(script.read())
    notebook.check_maxsize(source)
    exec(compile(notebook.parse(source, SCRIPT), SCRIPT, "exec"), vars(sys.modules["__main__"]))


def exit_code(end: BaseException | None) -> int:
    if not isinstance(end, SystemExit):
        return int(end is not None)
    if isinstance(end.code, int) or end.code is None:
        return end.code or 0
    print(f"SystemExit: {end.code}", file=sys.stderr)
    return 1


def finalize() -> None:
    """Does what the end of an interpreter would do to the code's objects."""
    atexit._run_exitfuncs()
    names = vars(sys.modules["__main__"])
    # The newest name goes first, so that a `__del__` still has the imports.
    while names:
        names.popitem()
    gc.collect()
    # SQLite's lock is a directory here, which would be a part of the output.
    if sqlite := sys.modules.get("sqlite3"):
        for kind in sqlite.Cursor, sqlite.Connection:
            for handle in gc.get_objects():
                if isinstance(handle, kind):
                    with suppress(sqlite.Error):
                        handle.close()
    files.flush_files()
    files.flush_streams()


def report_links() -> None:
    """An output has no links, and an input that the script has renamed is one."""
    for entry in files.walk("/out", {f"/out/{name}" for name in os.listdir("/in")}):
        if entry.is_symlink():
            note(f"`{entry.path}` is a link, and is not kept; copy the file instead")


def main() -> None:
    os.chdir("/out")
    files.link(files.WORK, "/out")
    for name in os.listdir("/in"):
        os.symlink(f"../in/{name}", name)
    output = sys.argv.pop(1)
    if output == "tree":
        # An input with this name keeps it until the end.
        tee(LATE_STDOUT if os.path.islink("stdout.txt") else "stdout.txt", "stdout")
        figures.begin("/out/figure-{}.png")
    sys.path.insert(0, "/assets")
    sys.argv[0] = SCRIPT
    new_main(SCRIPT)
    clock.begin()
    code = exit_code(notebook.attempt(run))
    finalize()
    if os.path.exists(LATE_STDOUT):
        os.replace(LATE_STDOUT, "/out/stdout.txt")
    if output == "tree":
        report_links()
    files.report_lost({output.removeprefix("file:")})
    os._exit(code)
