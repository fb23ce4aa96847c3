"""Objects in a file system of fsspec. All names are literal."""

from __future__ import annotations

import mimetypes
import os
import shutil
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

import fsspec  # type: ignore[import-untyped]

from ..new_files import Readers, directories_to, narrow, replace_file
from ..sources import FileName, digest_of

BLOCK_BYTES = 8 << 20
# An object of this size is one request from memory, whose response has its ETag.
PIPED_BYTES_MAX = 64 << 20


class Folder:
    """A directory, or a prefix in a bucket."""

    def __init__(self, url: FileName, options: Mapping[str, Any] | None) -> None:
        options = {**(options or {}), "use_listings_cache": False}
        self.fs, path = fsspec.core.url_to_fs(os.fspath(url), **options)
        self.root: str = path.rstrip("/")
        self.is_local = "file" in self.fs.protocol
        self.is_searched = False
        """Whether the caller has named the directory or a pattern, rather than the objects."""

    def path(self, name: str) -> str:
        if {"", ".", ".."} & set(name.split("/")):
            raise ValueError(f"`{name}` has an empty part, `.` or `..`; rename the object")
        return f"{self.root}/{name}" if self.root or self.is_local else name

    def url(self, name: str) -> str:
        """Returns the same text for each spelling of an object's directory."""
        directory, _, base = f"{self.root}/{name}".rpartition("/")
        if self.is_local:
            return os.path.join(os.path.realpath(f"{directory}/"), base)
        return str(self.fs.unstrip_protocol(f"{directory}/{base}".lstrip("/")))

    def tags(self) -> dict[str, str]:
        """Lists all objects, with their ETags if the store has such."""
        found = self.fs.find(self.root, detail=True).items()
        return {path[len(self.root) + 1 :]: tag_of(info) for path, info in found if path[-1] != "/"}

    def version(self, name: str, tag: str) -> str:
        """Returns a text that changes with the content: the store's ETag, or else a digest."""
        if tag := tag or tag_of(self.fs.info(self.path(name))):
            return tag
        with self.fs.open(self.path(name), "rb", block_size=BLOCK_BYTES) as file:
            return str(digest_of(file)["blake3"])

    def get(self, name: str, file: Path) -> None:
        file.parent.mkdir(parents=True, exist_ok=True)
        self.fs.get_file(self.path(name), str(file))
        if self.is_local:
            directories = directories_to(f"{self.root}/", name) if self.is_searched else ()
            narrow(file, Readers.of(self.path(name), *directories))

    def put(self, file: Path, name: str) -> str:
        """Writes an object whole or not at all. Returns its ETag, if the store has sent it."""
        path = self.path(name)
        if self.is_local:
            if os.path.isdir(path):
                # Fails unless the files of a former tree are gone.
                for directory, _, _ in os.walk(path, topdown=False):
                    os.rmdir(directory)
            Path(path).parent.mkdir(parents=True, exist_ok=True)
            with file.open("rb") as source, replace_file(path, Readers.of(file)) as target:
                shutil.copyfileobj(source, target)
        elif "s3" in self.fs.protocol and file.stat().st_size <= PIPED_BYTES_MAX:
            kind, _ = mimetypes.guess_type(file)
            headers = {"ContentType": kind} if kind else {}
            return tag_of(self.fs.pipe_file(path, file.read_bytes(), **headers) or {})
        else:
            self.fs.put_file(str(file), path)
        return ""

    def remove(self, name: str, top: str) -> None:
        """Removes an object, and the directories up to `top` that are then empty."""
        with suppress(FileNotFoundError):
            self.fs.rm_file(self.path(name))
        with suppress(OSError):
            while self.is_local and name.startswith(f"{top}/"):
                name = name.rpartition("/")[0]
                os.rmdir(self.path(name))


def tag_of(info: Mapping[str, Any]) -> str:
    return str(info.get("ETag") or info.get("etag") or "")
