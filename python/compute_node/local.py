"""The node of this machine, which is started if none runs."""

from __future__ import annotations

import os
import shutil
import subprocess
import sysconfig

from .errors import ComputeError
from .sources import FileName

PROGRAM = "compute-node"


class LocalNode:
    """Keeps a node without a network running. Commands and agents with its data share it."""

    def __init__(self, data_dir: FileName | None, program: FileName | None) -> None:
        # A virtual environment need not be active.
        program = program or shutil.which(PROGRAM, path=sysconfig.get_path("scripts"))
        program = program or shutil.which(PROGRAM)
        if not program:
            raise ComputeError(f"`{PROGRAM}` is missing; install its wheel, or name `program`")
        self._command = [program, *(["--data-dir", data_dir] if data_dir else [])]
        self._keeper = subprocess.Popen(
            [*self._command, "keep-node"],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            start_new_session=True,
        )
        assert self._keeper.stdout
        state = self._keeper.stdout.readline().removesuffix(b"\n")
        if not state:
            said = self._keeper.communicate()[1].decode(errors="replace").strip()
            raise ComputeError(f"cannot start the node: {said}")
        # The path of a socket has at most 107 bytes.
        self._state = os.open(state, os.O_RDONLY)
        self.socket = f"/proc/self/fd/{self._state}/node.sock"

    def get(self, runtime: str) -> None:
        """Fetches a runtime. Its progress goes to standard error."""
        command = [*self._command, "module", "get", runtime]
        if subprocess.run(command, stdout=subprocess.DEVNULL).returncode != 0:
            raise ComputeError(f"`{PROGRAM} module get {runtime}` has failed")

    def close(self) -> None:
        if self._keeper.returncode is None:
            self._keeper.communicate()
            os.close(self._state)
