"""A process of world 5 without a root tree: docs/reference/wasi.md and docs/design/on-demand.md."""

from abi import Ended, Job
from blake3 import blake3
from changes import HEADER_BYTES, PIECE_BYTES, RESERVED_BYTES, SEEK_ON_PIPE, UNKNOWN_TYPE, ChangesRun
from compute_node.tree import archive
from wasi import DIRECTORY, LOG, OUTPUT, SLICE

QUESTION_GAS, KEPT_BYTES_MAX = 4_096, 16 << 20
# To seek, tell, write, allocate, and set the size.
FILE_RIGHTS = 1 << 2 | 1 << 5 | 1 << 6 | 1 << 8 | 1 << 19 | 1 << 22


class ProcessRun(ChangesRun):
    files_of_process = 4

    def __init__(self, job: Job) -> None:
        super().__init__(job)
        self.hashes = {OUTPUT: blake3(), LOG: blake3()}

    def begin_world(self) -> None:
        """The world asks for its top directory, and for the listing of that."""
        is_first = not self.has_world
        super().begin_world()
        for _ in range(2 * is_first):
            self.charge(QUESTION_GAS)

    def has_long_streams(self) -> bool:
        room = self.job.output_max - RESERVED_BYTES
        return bool(self.counted_bytes - RESERVED_BYTES > max(min(KEPT_BYTES_MAX, room // 2), 0))

    def append(self, fd: int, data: bytes) -> None:
        for start in range(0, len(data), PIECE_BYTES):
            if self.job.output_max < RESERVED_BYTES:
                raise Ended("output_limit")
            piece = data[start : start + PIECE_BYTES]
            self.counted_bytes += HEADER_BYTES + len(piece)
            self.hashes[fd].update(piece)
            if not self.has_long_streams():
                self.pieces.append((fd, piece))

    def fd_seek(self, fd: int, offset: int, whence: int, result: int) -> int:
        if fd != SLICE or fd not in self.positions:
            return super().fd_seek(fd, offset, whence, result)
        self.charge_call(8)
        return SEEK_ON_PIPE

    def file_type(self, fd: int) -> int:
        return UNKNOWN_TYPE if fd == SLICE else super().file_type(fd)

    def rights(self, fd: int) -> int:
        return super().rights(fd) & ~(FILE_RIGHTS if fd == DIRECTORY else 0)

    def final_output(self) -> bytes:
        if not self.has_long_streams():
            return super().final_output()
        names = {"stdout.blake3": OUTPUT, "stderr.blake3": LOG}
        files = {name: f"{self.hashes[fd].hexdigest()}\n".encode() for name, fd in names.items()}
        return b"".join(archive(files, self.job.time_s))
