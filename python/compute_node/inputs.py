"""Selects inputs, and names their results, as the commands do: host/files/inputs.rs."""

from __future__ import annotations

import logging
import os
import posixpath
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from fnmatch import fnmatchcase
from pathlib import Path
from typing import NamedTuple

from .exclude import ExcludePattern
from .new_files import directories_to
from .sources import FileName

# Unless a program configures logging, its warnings go to standard error.
LOG = logging.getLogger("compute_node")
NAMED_MAX = 5
# The entries that operating systems add, in lower case: host/layout/paths.rs.
OF_SYSTEMS = {
    *".ds_store .appledouble .spotlight-v100 .temporaryitems .trashes .fseventsd __macosx".split(),
    *"$recycle.bin thumbs.db ehthumbs.db desktop.ini @eadir".split(),
    "system volume information",
}
# The file by which a node's data directory is recognised, and the entries that belong to the node.
NODE_KEY = "state/node.key"
OF_NODES = "state cache config.toml price_board.bin price_board.journal 0-backup-manifest".split()
# A `.gitignore` there with other bytes is the user's own file: host/base/node_files.rs.
GIT_IGNORE = b"/.gitignore\n/cache\n/config.toml\n/price_board.*\n/state\n"


class InputFile(NamedTuple):
    source: Path
    name: str
    """The path of its result below `out`, without the extension."""
    directories: tuple[Path, ...] = ()
    """The named directory in which it was found, and those on the way from there."""


class InputFilter:
    """Decides on the entries below one directory, by their paths there."""

    def __init__(self, hidden: bool, exclude: str | Iterable[str] | None) -> None:
        self.wanted_hidden = ["*"] if hidden else []
        """Patterns of the hidden names that are taken."""
        self.takes_hidden_files = hidden
        texts = [exclude] if isinstance(exclude, str) else exclude or []
        self.patterns = [ExcludePattern(text) for text in texts]
        self.of_nodes: set[str] = set()
        self.left_out: dict[str, set[str]] = {}

    def protect(self, data_directory: str, read: Callable[[str], bytes]) -> None:
        self.of_nodes.update(posixpath.join(data_directory, name) for name in OF_NODES)
        git_ignore = posixpath.join(data_directory, ".gitignore")
        with suppress(OSError):
            if read(git_ignore) == GIT_IGNORE:
                self.of_nodes.add(git_ignore)

    def leave_out(self, path: str, reason: str) -> bool:
        self.left_out.setdefault(reason, set()).add(path)
        return False

    def allows(self, path: str, is_directory: bool) -> bool:
        """Applies only `exclude`. The last pattern that matches decides."""
        matching = [it for it in self.patterns if it.matches(path, is_directory)]
        if matching and not matching[-1].is_negated:
            return self.leave_out(path, "a pattern of `exclude` matches")
        return True

    def takes(self, path: str, is_directory: bool) -> bool:
        name = posixpath.basename(path)
        if name.startswith("._") or name.lower() in OF_SYSTEMS:
            return False
        if not self.allows(path, is_directory):
            return False
        if path in self.of_nodes:
            return self.leave_out(path, "the files of a node never enter a job")
        is_hidden = name.startswith(".") and (is_directory or not self.takes_hidden_files)
        if is_hidden and not any(fnmatchcase(name, wanted) for wanted in self.wanted_hidden):
            return self.leave_out(path, "they are hidden; `hidden=True` takes them")
        return True

    def notes(self) -> Iterator[str]:
        for reason, paths in self.left_out.items():
            yield f"the input is taken without {first_of(paths)}: {reason}"
        for pattern in self.patterns:
            if not pattern.has_matched:
                yield f"the pattern `{pattern.text}` of `exclude` matches nothing"


def entries_to(file: str) -> Iterator[tuple[str, bool]]:
    """Yields each path on the way to a file, and whether it is a directory."""
    names = file.split("/")
    for count in range(1, len(names) + 1):
        yield "/".join(names[:count]), count < len(names)


def ends_of(path: str) -> list[str]:
    """Returns the names that a file's result may have: `jan/a.csv` and `a.csv` for `/jan/a.csv`."""
    names = path.lstrip("/").split("/")
    return ["/".join(names[at:]) for at in range(len(names))]


def first_of(paths: Collection[str]) -> str:
    more = f" and {len(paths) - NAMED_MAX} more" if len(paths) > NAMED_MAX else ""
    return ", ".join(f"`{printable(path)}`" for path in sorted(paths)[:NAMED_MAX]) + more


def printable(name: str) -> str:
    """Escapes what would start a new line of a log, or control a terminal."""
    return "".join(char if char.isprintable() else repr(char)[1:-1] for char in name)


def below_common_directory(paths: Sequence[str]) -> list[str]:
    start = os.path.commonprefix(paths).rfind("/") + 1
    return [path[start:] for path in paths]


def result_names(paths: Sequence[str]) -> list[str]:
    """Returns the base names of absolute paths. If two are equal, all keep their directories."""
    names = [posixpath.basename(path) for path in paths]
    return names if len(set(names)) == len(names) else below_common_directory(paths)


def list_files(
    files: FileName | Iterable[FileName], out: FileName | None, filter: InputFilter
) -> list[InputFile]:
    """Returns the files of a list, or those below a directory."""
    if isinstance(files, (str, os.PathLike)):
        if os.path.isdir(files):
            return list(walk(Path(files), out, filter))
        files = [files]
    kept = []
    for file in map(Path, files):
        # The directories above the working directory do not count.
        is_below = not file.is_absolute() and ".." not in file.parts
        entries = entries_to(str(file)) if is_below else [(str(file), False)]
        if all(filter.allows(*entry) for entry in entries):
            kept.append(file)
    return list(map(InputFile, kept, result_names([os.path.abspath(file) for file in kept])))


def walk(top: Path, out: FileName | None, filter: InputFilter) -> Iterator[InputFile]:
    results = None if out is None else os.path.abspath(out)
    if results == os.path.abspath(top):
        raise ValueError(f"the results would be among the files in {top}; choose another `out`")
    waiting = [""]
    while waiting:
        above = waiting.pop()
        if os.path.isfile(top / above / NODE_KEY):
            filter.protect(above, lambda path: (top / path).read_bytes())
        directories = []
        for entry in sorted(os.scandir(top / above), key=lambda entry: entry.name):
            path = posixpath.join(above, entry.name)
            is_directory = entry.is_dir(follow_symlinks=False)
            if os.path.abspath(entry) == results or not filter.takes(path, is_directory):
                continue
            if is_directory and os.access(entry, os.R_OK | os.X_OK):
                directories.append(path)
            elif os.path.isfile(entry):
                yield InputFile(top / path, path, directories_to(top, path))
            # An unreadable `lost+found` is a file of the system: host/interface/exclude.rs.
            elif not (is_directory and entry.name == "lost+found"):
                filter.leave_out(path, "only regular files in readable directories are inputs")
        waiting += reversed(directories)


def earlier_results(inputs: Sequence[InputFile], out: Path) -> set[str]:
    """Returns the proofs that a call with other inputs has written for the same files."""
    names = {end for input in inputs for end in ends_of(os.path.abspath(input.source))}
    proofs = (f"{out / name}.proof" for name in names - {input.name for input in inputs})
    return {proof for proof in proofs if os.path.isfile(proof)}
