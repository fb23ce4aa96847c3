"""The result of one object in `out`, and its record."""

from __future__ import annotations

import json
import re
import secrets
import tarfile
from dataclasses import asdict, dataclass, field
from pathlib import Path
from tempfile import TemporaryDirectory

from ..new_files import Readers, narrow
from .storage import Folder

RECORD_BYTES_MAX = 16 << 20


@dataclass
class Record:
    """The unsigned object `.NAME.done`."""

    origin: list[str]
    """The digests of the job, and then the version of the input."""
    signer: str
    versions: dict[str, str]
    """The version of each object of the result, by its suffix."""
    source: str | None = None
    """The URL of the input. Release 0.5.0 wrote neither this nor `runtime`."""
    runtime: list[str] = field(default_factory=list)
    """The digests of a script's interpreter and root tree."""


class StoredResult:
    """`tags` has the objects whose names begin with `name`, by the suffix that follows it."""

    def __init__(self, out: Folder, name: str, tags: dict[str, str]) -> None:
        self.out = out
        self.name = name
        self.record = self.read_record()
        # A converter's output has a second name, such as `.webp`.
        own = {".proof", ".output", *(self.record.versions if self.record else ())}
        self.tags = {it: tags[it] for it in tags if it in own or it.startswith(".output/")}
        self.exists = ".proof" in self.tags

    def hidden_name(self, suffix: str) -> str:
        folder, slash, base = self.name.rpartition("/")
        return f"{folder}{slash}.{base}{suffix}"

    def read_record(self) -> Record | None:
        with TemporaryDirectory() as scratch:
            try:
                self.out.get(self.hidden_name(".done"), Path(scratch, "record"))
                with Path(scratch, "record").open("rb") as file:
                    read = json.loads(file.read(RECORD_BYTES_MAX))
                first = [*read["origin"]], str(read["signer"]), {**read["versions"]}
                return Record(*first, read.get("source"), read.get("runtime", []))
            except (FileNotFoundError, ValueError, LookupError, TypeError):
                return None

    def write_record(self, record: Record) -> None:
        with TemporaryDirectory() as scratch:
            Path(scratch, "record").write_text(json.dumps(asdict(record)))
            self.out.put(Path(scratch, "record"), self.hidden_name(".done"))

    def versions(self, tags: dict[str, str]) -> dict[str, str]:
        return {suffix: self.out.version(self.name + suffix, tag) for suffix, tag in tags.items()}

    def is_current(self, wanted: Record) -> bool:
        record = self.record
        if not record or (record.origin, record.runtime) != (wanted.origin, wanted.runtime):
            return False
        try:
            return self.exists and record.versions == self.versions(self.tags)
        except FileNotFoundError:
            return False

    def download(self, stem: Path) -> None:
        for suffix in self.tags:
            self.out.get(self.name + suffix, Path(f"{stem}{suffix}"))

    def archive(self) -> str:
        """Copies the result into a hidden tar file, and returns its name."""
        name = self.hidden_name(f".{secrets.token_hex(4)}.tar")
        with TemporaryDirectory() as scratch:
            self.download(Path(scratch, "files", Path(self.name).name))
            with tarfile.open(Path(scratch, "archive"), "w") as archive:
                archive.add(Path(scratch, "files"), ".")
            narrow(Path(scratch, "archive"), Readers.of(*Path(scratch, "files").rglob("*")))
            self.out.put(Path(scratch, "archive"), name)
        return name

    def replace(self, stem: Path, record: Record) -> None:
        """Uploads the files of `run --out`. The proof follows the outputs, to mark them whole."""
        files = [file for file in stem.parent.iterdir() if file.with_suffix("") == stem]
        files += Path(f"{stem}.output").rglob("*")
        new = {str(file).removeprefix(str(stem)) for file in files if file.is_file()}
        surplus = self.tags.keys() - new
        # A file and a directory cannot share a name.
        directories = {above for suffix in new for above in directories_of(suffix)}
        in_the_way = {it for it in surplus if it in directories or directories_of(it) & new}
        self.remove(in_the_way)
        tags = {}
        for suffix in sorted(new, key=lambda suffix: suffix == ".proof"):
            tags[suffix] = self.out.put(Path(f"{stem}{suffix}"), self.name + suffix)
        self.remove(surplus - in_the_way)
        record.versions = self.versions(tags)
        self.write_record(record)

    def remove(self, suffixes: set[str]) -> None:
        for suffix in suffixes:
            self.out.remove(self.name + suffix, f"{self.name}.output")


def directories_of(path: str) -> set[str]:
    return {path[: slash.start()] for slash in re.finditer("/", path)}
