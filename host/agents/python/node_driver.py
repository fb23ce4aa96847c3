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
import stat
import sys
import time
import traceback
import types
from collections.abc import Iterator
from typing import Any

SCRIPT = "/assets/__main__"
PIECE_BYTES = 1 << 20

# Where `plt.show()` saves figures, with a place for the number; nowhere if files are no output.
figure_path = ""
figure_count = 0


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


def tee(path: str) -> io.TextIOWrapper:
    buffer = io.BufferedWriter(Tee(path))
    return io.TextIOWrapper(buffer, "utf-8", "backslashreplace", line_buffering=True)


def track_figures() -> None:
    """Lets `show()` save figures, except those that the code has saved as an image itself."""
    plt: Any = sys.modules["matplotlib.pyplot"]
    savefig = plt.Figure.savefig

    @functools.wraps(savefig)
    def saving(figure: Any, fname: Any, **options: Any) -> None:  # noqa: ANN401
        savefig(figure, fname, **options)
        if isinstance(fname, (str, os.PathLike)):
            path = os.path.abspath(fname).lower()
            figure.is_saved = path.startswith(("/out/", "/work/")) and path.endswith((".png", ".jpg", ".jpeg"))

    def show(*_: object, **__: object) -> None:
        show_figures()

    plt.Figure.savefig = saving
    plt.Figure.show = plt.show = show


def show_figures() -> None:
    global figure_count
    plt = sys.modules.get("matplotlib.pyplot")
    if plt is None:
        return
    for figure in map(plt.figure, plt.get_fignums()):
        if getattr(figure, "is_saved", False):
            pass
        elif figure_path:
            figure_count += 1
            figure.savefig(figure_path.format(figure_count), bbox_inches="tight")
        else:
            print("a figure is not kept, because the output is not a tree", file=sys.stderr)
        plt.close(figure)


def execute(source: str | bytes, name: str, is_step: bool) -> int:
    """Runs code as `__main__`, and returns its exit code. A step also shows its last value and its figures."""
    main = sys.modules["__main__"] = types.ModuleType("__main__")
    vars(main).update(__file__=name, __builtins__=builtins)
    # The snapshot has one state of these generators for all jobs.
    random.seed()
    if "numpy.random" in sys.modules:
        sys.modules["numpy.random"].seed()
    try:
        tree = ast.parse(source, name)
        last = tree.body.pop() if is_step and tree.body and isinstance(tree.body[-1], ast.Expr) else None
        exec(compile(tree, name, "exec"), vars(main))
        if last:
            exec(compile(ast.Interactive([last]), name, "single"), vars(main))
        if is_step:
            show_figures()
    except SystemExit as end:
        if end.code and (is_step or not isinstance(end.code, int)):
            print(f"SystemExit: {end.code}", file=sys.stderr)
        return end.code if isinstance(end.code, int) else int(end.code is not None)
    except BaseException as error:
        report(error, name)
        return 1
    finally:
        atexit._run_exitfuncs()
        vars(main).clear()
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
        error.add_note("The sandbox's memory is used up. Process the data in chunks.")
    traceback.print_exception(type(error), error, frames)


def flush_files() -> None:
    """Flushes the files that the code has left open, because the interpreter is not finalized."""
    gc.collect()
    for file in [*gc.get_objects(), sys.stdout, sys.stderr]:
        if isinstance(file, (io.TextIOWrapper, io.BufferedWriter, io.BufferedRandom)):
            try:
                file.flush()
            except ValueError:
                pass  # It is closed.


def run_script() -> int:
    global figure_path
    os.chdir("/out")
    for name in os.listdir("/in"):
        os.symlink(f"../in/{name}", name)
    if sys.argv.pop(1) == "tree":
        sys.stdout = tee("/out/stdout.txt")
        figure_path = "/out/figure-{}.png"
    sys.path.insert(0, "/assets")
    sys.argv[0] = SCRIPT
    with open(SCRIPT, "rb") as script:
        code = execute(script.read(), SCRIPT, is_step=False)
    flush_files()
    return code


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
    sys.stdout = sys.stderr = tee("/out/stdout")
    sys.path.insert(0, "/work")
    linecache.cache["<code>"] = (0, None, head["code"].splitlines(keepends=True), "<code>")
    code = execute(head["code"], "<code>", is_step=True)
    flush_files()
    os.chdir("/work")
    after = dict(entries(""))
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
