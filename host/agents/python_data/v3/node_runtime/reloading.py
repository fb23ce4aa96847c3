"""Names the user's modules that were edited after their import, or reloads them with `%autoreload`."""

import ast
import importlib.util
import linecache
import re
import sys
import warnings
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from importlib.machinery import SourceFileLoader
from types import ModuleType
from typing import Any, NamedTuple

from . import notebook
from .notes import note

LIBRARIES = ("/usr/local/lib/python315.zip/", "/site/", "/runtime/")
IMPORT_ATTRIBUTES = {"__name__", "__package__", "__loader__", "__spec__", "__path__", "__file__"}


@dataclass
class Loaded:
    module: ModuleType
    loader: SourceFileLoader
    # An edit can keep the size and the time of a file.
    source: bytes
    is_missing: bool = False

    def read(self) -> bytes | None:
        with suppress(OSError):
            return self.loader.get_data(self.loader.path)
        return None


class Import(NamedTuple):
    """`from module import name as alias`"""

    module: str
    name: str
    alias: str


class Binding(NamedTuple):
    """A global variable that has the value which an `Import` gave it."""

    variables: dict[str, Any]
    alias: str
    origin: dict[str, Any]
    name: str
    value: object

    def is_outdated(self) -> bool:
        return self.variables.get(self.alias, self) is self.value and self.origin.get(self.name, self) is not self.value


# A module comes after those that it imports.
loaded: dict[str, Loaded] = {}
imports_of_cells: dict[Import, None] = {}
# The bindings before each reload in this cell.
former_bindings: list[Binding] = []
is_automatic = False

exec_library = SourceFileLoader.exec_module
parse_cell = notebook.parse


def exec_module(loader: SourceFileLoader, module: ModuleType) -> None:
    if type(loader) is not SourceFileLoader or str(loader.path).startswith(LIBRARIES):
        return exec_library(loader, module)
    source = loader.get_data(loader.path)
    code = compile(source, loader.path, "exec")
    if loader.name in loaded and loaded[loader.name].source != source:
        former_bindings.extend(bindings())
    linecache.cache.pop(loader.path, None)
    exec(code, vars(module))
    loaded[loader.name] = Loaded(module, loader, source)


def imports_in(tree: ast.AST, package: str | None) -> Iterator[Import]:
    """Yields the imports that bind global variables."""
    for node in ast.iter_child_nodes(tree):
        if isinstance(node, ast.ImportFrom):
            with suppress(ImportError):
                module = importlib.util.resolve_name("." * node.level + (node.module or ""), package)
                yield from (Import(module, it.name, it.asname or it.name) for it in node.names)
        elif not isinstance(node, (ast.expr, ast.FunctionDef, ast.AsyncFunctionDef, ast.ClassDef)):
            yield from imports_in(node, package)


def bindings() -> list[Binding]:
    found: list[Binding] = []
    with warnings.catch_warnings(action="ignore"):
        for it in loaded.values():
            for statement in imports_in(ast.parse(it.source), vars(it.module).get("__package__")):
                found += bindings_of(vars(it.module), statement)
    for statement in imports_of_cells:
        found += bindings_of(vars(sys.modules["__main__"]), statement)
    return found


def bindings_of(variables: dict[str, Any], statement: Import) -> Iterator[Binding]:
    origin = vars(loaded[statement.module].module) if statement.module in loaded else {}
    names = {statement.alias: statement.name}
    if statement.name == "*":
        names = {name: name for name in origin.get("__all__", [it for it in origin if not it.startswith("_")])}
    for alias, name in names.items():
        if alias in variables and name in origin and variables[alias] is origin[name]:
            yield Binding(variables, alias, origin, name, origin[name])


def reload(name: str) -> str | None:
    """Runs a module again in its namespace. After an error, it restores that, and returns the error."""
    module = loaded[name].module
    variables = vars(module)
    former = dict(variables)
    bound = [it for it in bindings() if it.variables is not variables]
    for key in former:
        if key not in IMPORT_ATTRIBUTES and f"{name}.{key}" not in sys.modules:
            del variables[key]
    variables["__doc__"] = None
    try:
        exec_module(loaded[name].loader, module)
    except (Exception, SystemExit) as error:
        variables.clear()
        variables.update(former)
        return f"{type(error).__name__}: {error}"
    # A package passes the names of its modules on.
    while outdated := [it for it in bound if it.is_outdated() and it.name in it.origin]:
        for it in outdated:
            it.variables[it.alias] = it.origin[it.name]
    former_bindings.extend(bound)
    return None


def edited() -> list[str]:
    return [name for name, it in loaded.items() if it.read() not in (None, it.source)]


def reload_edited() -> None:
    names = edited()
    errors = {name: error for name in names if (error := reload(name))}
    if len(errors) < len(names):
        # A module may now need the new code of a later one.
        errors = {name: error for name in errors if (error := reload(name))}
        done = quoted([name for name in names if name not in errors])
        note(f"reloaded {done}; instances, callbacks and values made from the old code are NOT updated")
    for name, error in errors.items():
        note(f"cannot reload `{name}`: {error}")


def autoreload(line: str) -> None:
    global is_automatic
    words = line.partition("#")[0].lower().split()
    mode = " ".join(word for word in words if word not in ("-p", "--print", "-l", "--log", "--full"))
    if mode in ("0", "off"):
        is_automatic = False
    elif mode in ("", "now", "2", "all", "3", "complete"):
        is_automatic |= mode not in ("", "now")
        if mode in ("3", "complete"):
            note("`%autoreload 3` works like 2 here: import the new names of a module yourself")
        reload_edited()
    else:
        note(f"`%autoreload {mode}` has no effect here; use `%autoreload 2`")


def parse(source: str, name: str) -> ast.Module:
    """Records the imports, and puts a call where `%autoreload` has become `pass`."""
    tree = parse_cell(source, name)
    imports_of_cells.update(dict.fromkeys(imports_in(tree, None)))
    if "autoreload" in source:
        lines = re.split(r"\r\n|\r|\n", source)
        blocks = [value for node in ast.walk(tree) for _, value in ast.iter_fields(node) if isinstance(value, list)]
        for block in blocks:
            for at, node in enumerate(block):
                magic = isinstance(node, ast.Pass) and notebook.MAGIC.fullmatch(lines[node.lineno - 1])
                if magic and magic[3] == "autoreload":
                    call = ast.parse(f"__import__('sys').modules[{__name__!r}].autoreload({magic[4]!r})")
                    block[at] = ast.increment_lineno(call.body[0], node.lineno - 1)
    return tree


def quoted(names: list[str]) -> str:
    return ", ".join(f"`{name}`" for name in dict.fromkeys(names))


def report() -> None:
    if names := edited():
        remedy = "the next call reloads" if is_automatic else "`%autoreload 2` reloads"
        note(f"the OLD code of {quoted(names)} is still in use, although the source was edited; {remedy} it")
    for name, it in loaded.items():
        was_missing = it.is_missing
        it.is_missing = it.read() is None
        if it.is_missing and not was_missing:
            note(f"the file of the module `{name}` is gone, but its OLD code stays in use until a `reset`")
    if names := [binding.alias for binding in former_bindings if binding.is_outdated()]:
        note(f"imported before a reload, and still OLD: {quoted(names)}; repeat the `from ... import`")
    former_bindings.clear()


def run_cell(source: str, name: str) -> None:
    if is_automatic and not re.match(r"\s*%autoreload +(0|off)\b", source):
        reload_edited()
    try:
        notebook.run_cell(source, name)
    finally:
        report()


SourceFileLoader.exec_module = exec_module  # type: ignore[assignment,method-assign]
notebook.parse = parse
