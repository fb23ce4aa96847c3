"""Objects in a file system of fsspec. Only `match` takes a pattern: all other names are literal."""

from __future__ import annotations

import os
import re
import shutil
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import IO, Any, cast

import fsspec  # type: ignore[import-untyped]

from ..run import replace_file
from ..sources import FileName, digest_of

BLOCK_BYTES = 8 << 20


class Folder:
    """A directory, or a prefix in a bucket."""

    def __init__(self, url: FileName, options: Mapping[str, Any] | None) -> None:
        options = {**(options or {}), "use_listings_cache": False}
        self.fs, path = fsspec.core.url_to_fs(os.fspath(url), **options)
        self.root: str = path.rstrip("/")
        self.is_local = "file" in self.fs.protocol

    def path(self, name: str) -> str:
        if {"", ".", ".."} & set(name.split("/")):
            raise ValueError(f"`{name}` has an empty part, `.` or `..`; rename the object")
        return f"{self.root}/{name}"

    def open(self, name: str) -> IO[bytes]:
        return cast("IO[bytes]", self.fs.open(self.path(name), "rb", block_size=BLOCK_BYTES))

    def version(self, name: str) -> str:
        """Returns a text that changes with the content: the store's ETag, or else a digest."""
        info = self.fs.info(self.path(name))
        if tag := info.get("ETag") or info.get("etag"):
            return str(tag)
        with self.open(name) as file:
            return str(digest_of(file)["blake3"])

    def find(self, name: str) -> list[str]:
        """Returns the object of this name, or those below it."""
        paths = self.fs.find(self.path(name))
        return [path[len(self.root) + 1 :] for path in paths if not path.endswith("/")]

    def get(self, name: str, file: Path) -> None:
        file.parent.mkdir(parents=True, exist_ok=True)
        with self.open(name) as source, file.open("wb") as target:
            shutil.copyfileobj(source, target)

    def put(self, file: Path, name: str) -> None:
        """Writes an object whole or not at all."""
        path = self.path(name)
        if not self.is_local:
            self.fs.put_file(str(file), path)
            return
        Path(path).parent.mkdir(parents=True, exist_ok=True)
        with file.open("rb") as source, replace_file(path) as target:
            shutil.copyfileobj(source, target)

    def remove(self, name: str) -> None:
        path = self.path(name)
        if self.is_local and os.path.isdir(path):
            shutil.rmtree(path)
        else:
            with suppress(FileNotFoundError):
                self.fs.rm_file(path)


def match(pattern: Folder, out: Folder) -> tuple[str, dict[str, int]]:
    """Returns the directory before the first wildcard, and the size of each input below it."""
    fs, path = pattern.fs, pattern.root
    fixed = re.split(r"[*?[]", path)[0]
    if fs.isfile(path):
        root = path.rpartition("/")[0]
        found = {path: fs.info(path)}
    elif fixed == path or fs.isdir(path):
        root = path
        below = fs.find(path, detail=True)
        found = {name: info for name, info in below.items() if "/." not in name[len(root) :]}
    else:
        root = fixed.rpartition("/")[0]
        found = fs.glob(path, detail=True)
    is_inside = fs.protocol == out.fs.protocol and f"{out.root}/".startswith(f"{root}/")
    if is_inside and out.root == root:
        raise ValueError(f"`{root}` has the inputs; give the results a directory of their own")
    sizes = {
        name[len(root) + 1 :]: info["size"] or 0
        for name, info in sorted(found.items())
        if info["type"] != "directory" and not name.endswith("/")
        if not (is_inside and name.startswith(f"{out.root}/"))
    }
    if not sizes:
        raise FileNotFoundError(f"no object matches `{path}`; check the pattern and the access")
    for name in sizes:
        for clash in re.finditer(r"\.(output|proof)/", name):
            if (other := name[: clash.start()]) in sizes:
                raise ValueError(f"the results of `{name}` and `{other}` overlap; rename one")
    return root, sizes
