"""Runs a script, or one step of a session, inside the sandbox. docs/design/sessions.md has the formats."""

import ast
import atexit
import builtins
import functools
import gc
import io
import json
import linecache
import os
import random
import re
import stat
import sys
import time
import traceback
import types
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

SCRIPT = "/assets/__main__"
LATE_STDOUT = "/.stdout"
PIECE_BYTES = 1 << 20
# The host runs no step on more.
FILES_MAX = 10_000
FILES_BYTES_MAX = 200 << 20

# Where `plt.show()` saves figures, with a place for the number; nowhere if files are no output.
figure_path = ""
figure_count = 0
last_closed: Any = None


class Tee(io.RawIOBase):
    """Writes to the log, which survives a run that ends at a limit, and to a file of the output."""

    def __init__(self, path: str) -> None:
        self.file = os.open(path, os.O_WRONLY | os.O_CREAT)

    def writable(self) -> bool:
        return True

    def fileno(self) -> int:
        return 1

    def write(self, data: Any) -> int:  # noqa: ANN401
        os.write(1, data)
        return os.write(self.file, data)


def tee(path: str, *streams: str) -> None:
    buffer = io.BufferedWriter(Tee(path))
    text = io.TextIOWrapper(buffer, "utf-8", "backslashreplace", line_buffering=True)
    for name in streams:
        vars(sys)[name] = vars(sys)[f"__{name}__"] = text


def track_figures() -> None:
    """Lets `show()` save figures, except those that the code has saved as an image itself."""
    plt: Any = sys.modules["matplotlib.pyplot"]
    savefig = plt.Figure.savefig

    @functools.wraps(savefig)
    def saving(figure: Any, fname: Any, **options: Any) -> None:  # noqa: ANN401
        is_kept = is_saved(figure)
        savefig(figure, fname, **options)
        if isinstance(fname, (str, os.PathLike)):
            path = os.path.abspath(fname).lower()
            is_kept |= path.startswith(("/out/", "/work/")) and path.endswith((".png", ".jpg", ".jpeg"))
        figure.was_saved = is_kept
        figure.stale = False

    @functools.wraps(plt.savefig)
    def save_current(*args: object, **options: object) -> None:
        # After `show()`, the current figure would be a new, blank one.
        figure = last_closed if last_closed and not plt.get_fignums() else plt.gcf()
        figure.savefig(*args, **options)

    plt.Figure.savefig = saving
    plt.savefig = save_current
    plt.Figure.show = lambda figure, warn=True: show_figure(figure)
    plt.show = lambda *_, block=None, **__: show_figures(close=block is not False)


def is_saved(figure: Any) -> bool:  # noqa: ANN401
    return getattr(figure, "was_saved", False) and not figure.stale


def show_figure(figure: Any) -> None:  # noqa: ANN401
    global figure_count
    if is_saved(figure):
        return
    if figure_path:
        figure_count += 1
        figure.savefig(figure_path.format(figure_count), bbox_inches="tight")
    else:
        print("a figure is not kept, because the output is not a tree", file=sys.stderr)


def show_figures(close: bool = True) -> None:
    global last_closed
    plt = sys.modules.get("matplotlib.pyplot")
    if plt is None or not plt.get_fignums():
        return
    current = plt.gcf()
    for figure in map(plt.figure, plt.get_fignums()):
        show_figure(figure)
    plt.figure(current)
    if close:
        last_closed = current
        plt.close("all")


def execute(source: str | bytes, name: str, is_step: bool) -> int:
    """Runs code as `__main__`, and returns its exit code. A step also shows its last value and its figures."""
    main = sys.modules["__main__"] = types.ModuleType("__main__")
    vars(main).update(__file__=name, __builtins__=builtins)
    # The snapshot has one state of these generators for all jobs.
    random.seed()
    if "numpy.random" in sys.modules:
        sys.modules["numpy.random"].seed()
    try:
        code = evaluate(ast.parse(source, name), name, is_step)
        if is_step:
            show_figures()
        return code
    except BaseException as error:
        report(error, name)
        return 1
    finally:
        atexit._run_exitfuncs()
        vars(builtins).pop("_", None)
        # The newest name goes first, so that a `__del__` still has the imports.
        while vars(main):
            vars(main).popitem()


def evaluate(tree: ast.Module, name: str, is_step: bool) -> int:
    names = vars(sys.modules["__main__"])
    last = tree.body.pop() if is_step and tree.body and isinstance(tree.body[-1], ast.Expr) else None
    try:
        exec(compile(tree, name, "exec"), names)
        if last:
            exec(compile(ast.Interactive([last]), name, "single"), names)
    except SystemExit as end:
        if end.code and (is_step or not isinstance(end.code, int)):
            print(f"SystemExit: {end.code}", file=sys.stderr)
        return end.code if isinstance(end.code, int) else int(end.code is not None)
    return 0


def report(error: BaseException, name: str) -> None:
    """Prints a traceback without the frames of this file."""
    frames = error.__traceback__
    while frames and frames.tb_frame.f_code.co_filename != name:
        frames = frames.tb_next
    if isinstance(error, MemoryError):
        # Printing needs memory.
        traceback.clear_frames(frames)
        vars(sys.modules["__main__"]).clear()
        error.add_note("The sandbox's memory is used up. Process data in chunks, and keep figures small.")
    elif isinstance(error, ModuleNotFoundError) or (isinstance(error, ImportError) and " pip " in str(error)):
        error.add_note("The sandbox has no pip. Its user can add pure-Python wheels with `node runtime add`.")
    elif getattr(error, "sqlite_errorname", "") == "SQLITE_CANTOPEN":
        error.add_note("If the database is in WAL mode, first execute `PRAGMA locking_mode=EXCLUSIVE`.")
    text = "".join(traceback.format_exception(type(error), error, frames))
    print(re.sub(r"\. Site initialization is disabled, .*", "", text), end="", file=sys.stderr)


def release_files() -> None:
    """Flushes the files and closes the databases that are still open, because the interpreter is not finalized."""
    gc.collect()
    close_databases()
    for file in [*gc.get_objects(), sys.stdout, sys.stderr]:
        if isinstance(file, (io.TextIOWrapper, io.BufferedWriter, io.BufferedRandom)):
            with suppress(ValueError):  # The file is closed.
                file.flush()


def close_databases() -> None:
    """SQLite's lock is a directory here, which would outlive the run."""
    if sqlite := sys.modules.get("sqlite3"):
        for kind in sqlite.Cursor, sqlite.Connection:
            for handle in gc.get_objects():
                if isinstance(handle, kind):
                    with suppress(sqlite.Error):
                        handle.close()


def run_script() -> int:
    global figure_path
    os.chdir("/out")
    for name in os.listdir("/in"):
        os.symlink(f"../in/{name}", name)
    if sys.argv.pop(1) == "tree":
        # An input with this name keeps it until the end.
        tee(LATE_STDOUT if os.path.islink("stdout.txt") else "stdout.txt", "stdout")
        figure_path = "/out/figure-{}.png"
    sys.path.insert(0, "/assets")
    sys.argv[0] = SCRIPT
    with open(SCRIPT, "rb") as script:
        code = execute(script.read(), SCRIPT, is_step=False)
    release_files()
    if os.path.exists(LATE_STDOUT):
        os.replace(LATE_STDOUT, "/out/stdout.txt")
    if figure_path:
        report_links()
    return code


def report_links() -> None:
    """An output has no links, and an input that the script has renamed is one."""
    inputs = {f"/out/{name}" for name in os.listdir("/in")}
    for directory, directories, files in os.walk("/out"):
        for name in directories + files:
            path = f"{directory}/{name}"
            if os.path.islink(path) and path not in inputs:
                print(f"`{path}` is a link, and is not kept; copy the file instead", file=sys.stderr, flush=True)


def run_step() -> int:
    global figure_path
    os.mkdir("/work")
    os.chdir("/work")
    head = unpack()
    before = dict(entries(""))
    # Sleeping advances the clock. Whatever the code changes then has a later time.
    time.sleep(max(head["time_unix_ms"] / 1000 - time.time(), 0.001))
    os.mkdir("/out/figures")
    figure_path = "/out/figures/{:04}.png"
    sys.stdin = io.StringIO()
    tee("/out/stdout", "stdout", "stderr")
    sys.path.insert(0, "/work")
    linecache.cache["<code>"] = (0, None, head["code"].splitlines(keepends=True), "<code>")
    code = execute(head["code"], "<code>", is_step=True)
    release_files()
    os.chdir("/work")
    after = dict(entries(""))
    if len(after) > FILES_MAX or sum(map(os.path.getsize, after)) > FILES_BYTES_MAX:
        limit = f"{FILES_MAX} files with {FILES_BYTES_MAX >> 20} MiB"
        print(f"No file was changed, because a session holds {limit}; write less, or remove some.", file=sys.__stdout__)
        after = before
        code = 1
    for path, version in after.items():
        if before.get(path) != version:
            os.makedirs(os.path.dirname(f"/out/files/{path}"), exist_ok=True)
            if not path.endswith("/"):
                os.rename(path, f"/out/files/{path}")
    with open("/out/result.json", "w") as result:
        json.dump({"failed": code != 0, "removed": [path for path in before if path not in after]}, result)
    return 0


def unpack() -> Any:  # noqa: ANN401
    """Creates the files of the slice, and returns its head."""
    with open(0, "rb", closefd=False) as data:
        head = json.loads(data.readline())
        for entry in head["files"]:
            path, left = entry["path"], entry["bytes"]
            os.makedirs(os.path.dirname(f"./{path}"), exist_ok=True)
            if not path.endswith("/"):
                with open(path, "wb") as file:
                    while piece := data.read(min(left, PIECE_BYTES)):
                        left -= file.write(piece)
    return head


def entries(directory: str) -> Iterator[tuple[str, object]]:
    """Yields each path below a directory, with a value that each change of the file alters."""
    for name in os.listdir(directory or "."):
        path = directory + name
        status = os.lstat(path)
        if stat.S_ISDIR(status.st_mode):
            yield f"{path}/", 0
            yield from entries(f"{path}/")
        elif stat.S_ISREG(status.st_mode):
            yield path, (status.st_ino, status.st_ctime_ns)
        else:
            print(f"[the link `{path}` is not kept]", flush=True)


def main() -> None:
    # The collector then skips the objects of the snapshot.
    gc.freeze()
    code = run_script() if os.path.exists(SCRIPT) else run_step()
    os._exit(code)
