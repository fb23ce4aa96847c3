"""Runs code as a notebook does: `display`, magics, `await`, and the value of the last expression."""

import ast
import builtins
import inspect
import linecache
import re
import sys
import traceback
from collections.abc import Callable
from pathlib import Path
from types import ModuleType
from typing import Any

from . import clock, figures
from .notes import note

NO_PIP = "The sandbox has no pip. Its user can add pure-Python wheels with `node runtime add`."

# Magics that have nothing to do here.
IDLE_MAGICS = {"matplotlib", "config", "load_ext", "reload_ext", "autoreload"}
MAGIC = re.compile(r"(\s*)(!|%%?)\s*(\S+)\s*(.*)")


def display(*values: Any, **_options: object) -> None:  # noqa: ANN401
    for value in values:
        if not show_image(value):
            print(repr(value))


def show_image(value: Any) -> bool:  # noqa: ANN401
    """Returns whether a value is a figure or an image, which is then shown."""
    if isinstance(value, figures.plt.Figure):
        value.was_saved = False
        figures.show_figure(value)
    elif hasattr(type(value), "_repr_png_") and isinstance(png := value._repr_png_(), bytes):
        figures.save(lambda path: Path(path).write_bytes(png))
    else:
        return False
    return True


def display_last(value: object) -> None:
    if not show_image(value):
        sys.__displayhook__(value)


class Markup:
    """Stands for `HTML`, `Markdown` and the like."""

    def __init__(self, data: object = "", **_options: object) -> None:
        self.data = data

    def __repr__(self) -> str:
        return str(self.data)


class Image:
    def __init__(self, data: bytes | str = b"", filename: str | None = None, **_options: object) -> None:
        self.png = data if isinstance(data, bytes) and not filename else Path(filename or str(data)).read_bytes()

    def _repr_png_(self) -> bytes:
        return self.png


def add_display() -> None:
    """Libraries take a loaded `IPython` for a running one, so only its submodule is in `sys.modules`."""
    vars(builtins)["display"] = display
    module = sys.modules["IPython.display"] = ModuleType("IPython.display")
    vars(module).update(dict.fromkeys(["HTML", "Markdown", "Latex", "Math", "JSON"], Markup))
    vars(module).update(display=display, Image=Image, clear_output=lambda wait=False: None)


def parse(source: str, name: str) -> ast.Module:
    """Only a line that is no valid Python can be a magic."""
    lines = re.split(r"\r\n|\r|\n", source)
    while True:
        try:
            return ast.parse("\n".join(lines), name)
        except SyntaxError as error:
            at = min(error.lineno or 1, len(lines)) - 1
            if not (magic := MAGIC.fullmatch(lines[at])):
                raise
            indent, mark, command, rest = magic.groups()
            if command in ("pip", "pip3", "conda", "uv") or rest.startswith("-m pip"):
                note(f"nothing was installed. {NO_PIP}")
                lines[at] = f"{indent}pass"
            elif mark == "%" and command in IDLE_MAGICS:
                lines[at] = f"{indent}pass"
            elif mark != "!" and command in ("time", "timeit"):
                note(clock.TIMING)
                statement = re.sub(r"^(-[nrp] ?\d+ *)*", "", rest)
                lines[at] = indent + (statement or "pass")
            else:
                error.add_note("The sandbox has no shell, and few magics. Use `os`, `pathlib` and `shutil`.")
                raise


def run_cell(source: str, name: str) -> None:
    linecache.cache[name] = (0, None, source.splitlines(keepends=True), name)
    tree = parse(source, name)
    is_shown = tree.body and isinstance(tree.body[-1], ast.Expr) and not source.rstrip().endswith(";")
    last = ast.Interactive([tree.body.pop()] if is_shown else [])
    check_maxsize(source)
    for part, mode in (tree, "exec"), (last, "single"):
        code = compile(part, name, mode, ast.PyCF_ALLOW_TOP_LEVEL_AWAIT)
        sys.displayhook = display_last
        result = eval(code, vars(sys.modules["__main__"]))
        if code.co_flags & inspect.CO_COROUTINE:
            __import__("asyncio").run(result)
    figures.show_figures()


def check_maxsize(source: str) -> None:
    if re.search(r"\bsys\.maxsize\b|\bimport\b.*\bmaxsize\b", source):
        note(f"sys.maxsize is only {sys.maxsize} here; for a bound above all numbers, use math.inf")


def attempt(run: Callable[[], object]) -> BaseException | None:
    """Returns the exception of code, after printing its traceback without the driver's frames."""
    try:
        run()
    except SystemExit as end:
        return end
    except BaseException as error:
        report(error)
        return error
    return None


def report(error: BaseException) -> None:
    frames = error.__traceback__
    while frames and frames.tb_frame.f_code.co_filename.startswith("/runtime/"):
        frames = frames.tb_next
    if isinstance(error, SyntaxError) and frames and frames.tb_frame.f_code is ast.parse.__code__:
        frames = None
    if isinstance(error, MemoryError):
        # Printing needs memory.
        traceback.clear_frames(frames)
        vars(sys.modules["__main__"]).clear()
        error.add_note("The sandbox's memory is used up. Process data in chunks, and keep figures small.")
    elif isinstance(error, ModuleNotFoundError) or (isinstance(error, ImportError) and " pip " in str(error)):
        error.add_note(NO_PIP + (" For SQL, use sqlite3." if error.name == "duckdb" else ""))
    elif getattr(error, "sqlite_errorname", "") == "SQLITE_CANTOPEN":
        error.add_note("If the database is in WAL mode, first execute `PRAGMA locking_mode=EXCLUSIVE`.")
    elif type(error).__name__ == "UnidentifiedImageError" or re.search("(jpeg|webp).* not (avail|install)", str(error)):
        error.add_note("Pillow has no JPEG or WebP here. Use PNG; the user can run `node convert FILE --to png`.")
    text = "".join(traceback.format_exception(type(error), error, frames))
    print(re.sub(r"\. Site initialization is disabled, .*", "", text), end="", file=sys.__stderr__)
