"""The output `changes` of a guest that opens no file: docs/reference/wasi.md."""

from itertools import groupby

from abi import Ended, Job
from compute_node.tree import archive
from wasi import FILE_GAS, LOG, OUTPUT, WasiRun

SEEK_ON_PIPE, UNKNOWN_TYPE = 70, 0
PIECE_BYTES, HEADER_BYTES, RESERVED_BYTES = 1_048_576, 4, 4_096
FILES = 11


class ChangesRun(WasiRun):
    files_of_process = 8

    def __init__(self, job: Job) -> None:
        super().__init__(job)
        self.pieces: list[tuple[int, bytes]] = []
        self.counted_bytes = RESERVED_BYTES

    def append(self, fd: int, data: bytes) -> None:
        for start in range(0, len(data), PIECE_BYTES):
            piece = data[start : start + PIECE_BYTES]
            self.counted_bytes += HEADER_BYTES + len(piece)
            if self.counted_bytes > self.job.output_max:
                raise Ended("output_limit")
            self.pieces.append((fd, piece))

    def output_write(self, ptr: int, count: int) -> None:
        self.charge(64 + count // 2)
        self.append(OUTPUT, self.load(ptr, count))

    def write(self, fd: int, position: int, buffers: list[tuple[int, int]]) -> None:
        self.charge(sum(size for _, size in buffers) // 2)
        for source, size in buffers:
            self.append(fd, self.load(source, size))

    def fd_seek(self, fd: int, offset: int, whence: int, result: int) -> int:
        if fd not in (OUTPUT, LOG) or fd not in self.positions:
            return super().fd_seek(fd, offset, whence, result)
        self.charge_call(8)
        return SEEK_ON_PIPE

    def file_type(self, fd: int) -> int:
        return UNKNOWN_TYPE if fd in (OUTPUT, LOG) else super().file_type(fd)

    def finish(self, code: int) -> None:
        assets = len(self.job.assets)
        # A process has a directory for its assets only if there are any.
        files = self.files_of_process + min(assets, 1) if self.job.is_process else FILES
        self.charge((files + assets) * FILE_GAS if self.has_world else 0)
        self.charge(64 + len(self.final_output()) // 2)

    def final_output(self) -> bytes:
        streams = {
            name: b"".join(piece for fd, piece in self.pieces if fd == wanted)
            for name, wanted in [("stdout", OUTPUT), ("stderr", LOG)]
        }
        if all(streams.values()):
            stretches = groupby(self.pieces, key=lambda it: it[0])
            headers = (2 * sum(len(piece) for _, piece in pieces) + (fd == LOG) for fd, pieces in stretches)
            streams["order"] = b"".join(header.to_bytes(HEADER_BYTES, "little") for header in headers)
        files = {name: data for name, data in streams.items() if data}
        return b"".join(archive(files, self.job.time_s)) if files else b""
