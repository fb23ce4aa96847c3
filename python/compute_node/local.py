"""The node of this machine, which is started if none runs."""

from __future__ import annotations

import os
import shutil
import subprocess
import sysconfig
import weakref
from contextlib import ExitStack

from .errors import ComputeError
from .processes import PerProcess, ProcessLock
from .sources import FileName, refuse_url

PROGRAM = "compute-node"


class LocalNode(PerProcess):
    """Keeps a node without a network running. Commands and agents with its data share it.

    A copy, or a forked process, becomes another user of the node at its first request.
    """

    _OWN = ("_keeper", "_socket", "_held")

    def __init__(self, data_dir: FileName | None, program: FileName | None) -> None:
        super().__init__()
        refuse_url(data_dir)
        # A virtual environment need not be active.
        program = program or shutil.which(PROGRAM, path=sysconfig.get_path("scripts"))
        program = program or shutil.which(PROGRAM)
        if not program:
            raise ComputeError(f"`{PROGRAM}` is missing; install its wheel, or name `program`")
        self._lock = ProcessLock()
        program = os.path.abspath(shutil.which(program) or program)
        self._command = [program, *(["--data-dir", os.fspath(data_dir)] if data_dir else [])]

    def _reset(self) -> None:
        self._keeper: subprocess.Popen[bytes] | None = None
        self._socket: str | None = None
        self._held = ExitStack()
        weakref.finalize(self, self._held.close).atexit = False

    def _disown(self) -> None:
        if self._keeper:
            # Only the parent may signal the keeper, or wait for it.
            self._keeper.returncode = 0
        self.close()

    def socket(self) -> str:
        """Returns the path of the node's socket, which is valid in this process."""
        with self._lock:
            self._socket = self._socket or self._keep()
            return self._socket

    def _keep(self) -> str:
        self._keeper = subprocess.Popen(
            [*self._command, "keep-node"],
            bufsize=0,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            start_new_session=True,
        )
        self._held.enter_context(self._keeper)
        # After a `fork` during its start, another process holds its input open.
        self._held.callback(self._keeper.kill)
        assert self._keeper.stdout
        state = self._keeper.stdout.readline().removesuffix(b"\n")
        if not state:
            said = self._keeper.communicate()[1].decode(errors="replace").strip()
            raise ComputeError(f"cannot start the node: {said}")
        # A copy may have another working directory, or environment.
        self._command[1:] = ["--data-dir", os.path.realpath(os.path.dirname(os.fsdecode(state)))]
        # The path of a socket has at most 107 bytes.
        directory = os.open(state, os.O_RDONLY)
        self._held.callback(os.close, directory)
        return f"/proc/self/fd/{directory}/node.sock"

    def get(self, runtime: str) -> None:
        """Fetches a runtime. Its progress goes to standard error."""
        command = [*self._command, "module", "get", runtime]
        if subprocess.run(command, stdout=subprocess.DEVNULL).returncode != 0:
            raise ComputeError(f"`{PROGRAM} module get {runtime}` has failed")

    def close(self) -> None:
        self._held.close()
