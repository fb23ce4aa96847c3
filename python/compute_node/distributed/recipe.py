"""A job with all its files, which any worker can turn into a command line."""

from __future__ import annotations

import os
from pathlib import Path

from ..job import Job, arguments, asset_list, asset_names, parameters
from ..peer import REFERENCES
from ..proof import digest
from ..sources import FileName, opener

GUEST_FILES = (".wasm", ".wat", ".py", ".js")
# Options whose flag is not `--name=value`.
FLAGS = {
    "memory_bytes": "--memory={}",
    "output": "--output-from={}",
    "time_unix_ms": "--time={}",
    "timeout_ms": "--timeout={}ms",
}
SWITCHES = ("here", "no_cache")


class Recipe:
    """The guest, assets and options of a job, as the driver has read them."""

    def __init__(self, guest: FileName, job: Job) -> None:
        for name in ("id", "file_name"):
            if name in job:
                raise TypeError(f"`{name}` names a single slice; leave it out")
        is_file = not isinstance(guest, str) or guest.endswith(GUEST_FILES) or "/" in guest
        self.guest = Path(guest).name
        self.code = Path(guest).read_bytes() if is_file else None
        self.is_script = self.guest.endswith((".py", ".js"))
        self.workload = self.guest if guest in REFERENCES else "module"
        self.assets = [b"".join(opener(asset)().pieces) for asset in asset_list(job)]
        self.asset_names = asset_names(job) or [str(index) for index in range(len(self.assets))]
        self.flags = [f"--arg={os.fsdecode(argument)}" for argument in arguments(job)]
        for name, value in parameters(job):
            flag = "--" + name.replace("_", "-")
            if name in SWITCHES:
                self.flags += [flag] if value == "true" else []
            elif name != "asset_name":
                self.flags.append(FLAGS.get(name, flag + "={}").format(value))
        # The order of keywords is no part of the job, but that of repeated flags is.
        self.flags.sort(key=lambda flag: flag.partition("=")[0])
        binding = [flag for flag in self.flags if not flag.startswith(("--timeout", "--no-cache"))]
        files = [digest(data).hex() for data in (self.code or b"", *self.assets)]
        self.fingerprint = digest(ascii([files, self.asset_names, binding]).encode()).hex()

    def unpack(self, scratch: Path) -> list[str]:
        """Writes the files, and returns the arguments that `run` and `verify` share."""
        guest = f"--module={self.guest}"
        if self.code is not None:
            file = scratch / "guest" / self.guest
            file.parent.mkdir()
            file.write_bytes(self.code)
            guest = str(file) if file.suffix in GUEST_FILES else f"--module={file}"
        words = [guest, *self.flags] if self.workload == "module" else [*self.flags]
        for index, (name, data) in enumerate(zip(self.asset_names, self.assets)):
            file = scratch / f"asset-{index}"
            file.write_bytes(data)
            words.append(f"--asset={name}={file}")
        return words
