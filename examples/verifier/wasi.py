"""Functions of WASI preview 1 for a program that reads and writes: docs/design/abi.md, *WASI*."""

import struct
from typing import Callable

from wasmtime import ValType

from abi import GROUP_BYTES, Ended, Job, Run

BAD_FILE, INVALID, IS_DIRECTORY = 8, 28, 31
BUFFERS_MAX, BUFFER_GAS, TEXT_GAS, FILE_GAS = 1_024, 32, 8, 256
SLICE, OUTPUT, LOG, DIRECTORY = range(4)
READ_RIGHT, WRITE_RIGHT, LIST_RIGHT, ALL_RIGHTS = 1 << 1, 1 << 6, 1 << 14, (1 << 30) - 1


class Exit(Exception):
    """The program ended the run with a code."""


class WasiRun(Run):
    def __init__(self, job: Job):
        super().__init__(job)
        self.has_world = False
        self.positions = {SLICE: 0, OUTPUT: 0, LOG: 0, DIRECTORY: 0}
        self.texts = (b"" if job.is_process else b"program\0") + (job.args + b"\0" if job.args else b"")

    def begin_world(self) -> None:
        """The first call also pays for the files that the program begins with."""
        if not self.has_world:
            self.has_world = True
            self.charge(len(self.job.assets) * FILE_GAS)

    def store_number(self, ptr: int, number: int, size: int = 4) -> None:
        self.memory.write(self.store, number.to_bytes(size, "little"), self.checked(ptr, size))

    def args_sizes_get(self, count: int, size: int) -> int:
        self.charge_call(len(self.job.args))
        self.store_number(count, self.texts.count(0))
        self.store_number(size, len(self.texts))
        return 0

    def args_get(self, pointers: int, ptr: int) -> int:
        count = self.texts.count(0)
        self.charge(64 + len(self.texts) // 8 + count * TEXT_GAS)
        self.memory.write(self.store, self.texts, self.checked(ptr, len(self.texts)))
        self.checked(pointers, 4 * count)
        for index, text in enumerate(self.texts[:-1].split(b"\0")):
            self.store_number(pointers + 4 * index, ptr)
            ptr += len(text) + 1
        return 0

    def buffers(self, ptr: int, count: int) -> list[tuple[int, int]] | None:
        """Reads the pointer and the length of each buffer; returns None if there are too many."""
        if count > BUFFERS_MAX:
            self.charge_call(0)
            return None
        self.charge(count * BUFFER_GAS)
        pairs = struct.iter_unpack("<II", self.load(ptr, 8 * count))
        return [(start, size) for start, size in pairs if size > 0]

    def fd_read(self, fd: int, ptr: int, count: int, read: int) -> int:
        if (buffers := self.buffers(ptr, count)) is None:
            return INVALID
        wanted, start = sum(size for _, size in buffers), self.positions.get(fd, 0)
        is_slice = fd == SLICE and fd in self.positions
        self.charge_call(self.input_cost(start, wanted) if is_slice else wanted)
        if not is_slice:
            return IS_DIRECTORY if fd == DIRECTORY and fd in self.positions else BAD_FILE
        if wanted >= 2**32:
            return INVALID
        position = start
        for dst, size in buffers:
            copied = self.copy(self.job.slice, self.checked(dst, size), position, size)
            if copied == 0:
                break
            position += copied
            self.group = (position - 1) // GROUP_BYTES
        self.positions[fd] = position
        self.store_number(read, position - start)
        return 0

    def fd_write(self, fd: int, ptr: int, count: int, written: int) -> int:
        if (buffers := self.buffers(ptr, count)) is None:
            return INVALID
        total = sum(size for _, size in buffers)
        self.charge_call(total)
        if fd not in (OUTPUT, LOG) or fd not in self.positions:
            return BAD_FILE
        if total >= 2**32:
            return INVALID
        position = self.positions[fd]
        if total > 0:
            self.write(fd, position, buffers)
        self.positions[fd] = position + total
        self.store_number(written, total)
        return 0

    def write(self, fd: int, position: int, buffers: list[tuple[int, int]]) -> None:
        is_output = fd == OUTPUT and self.job.output_from == "stdout"
        total = sum(size for _, size in buffers)
        if is_output:
            self.grow_output(position + total, total)
        for source, size in buffers:
            data = self.load(source, size)
            if is_output:
                self.output[position : position + size] = data
            position += size

    def grow_output(self, end: int, count: int) -> None:
        growth = min(end, self.job.output_max) - len(self.output)
        self.charge(max(growth, count) // 2)
        if end > self.job.output_max:
            raise Ended("output_limit")
        self.output += bytes(max(end - len(self.output), 0))

    def fd_seek(self, fd: int, offset: int, whence: int, result: int) -> int:
        self.charge_call(8)
        if fd == DIRECTORY or fd not in self.positions:
            return BAD_FILE
        is_output = fd == OUTPUT and self.job.output_from == "stdout"
        size = len(self.job.slice) if fd == SLICE else len(self.output) if is_output else 0
        self.has_used_input |= fd == SLICE and whence == 2
        if whence > 2:
            return INVALID
        signed = offset - 2**64 if offset >= 2**63 else offset
        position = [0, self.positions[fd], size][whence] + signed
        if not 0 <= position < 2**63:
            return INVALID
        self.positions[fd] = position
        self.store_number(result, position, 8)
        return 0

    def file_type(self, fd: int) -> int:
        return 3 if fd == DIRECTORY else 4

    def rights(self, fd: int) -> int:
        lacks = LIST_RIGHT | (WRITE_RIGHT if fd == SLICE else READ_RIGHT)
        return ALL_RIGHTS if fd == DIRECTORY else ALL_RIGHTS & ~lacks

    def fd_fdstat_get(self, fd: int, result: int) -> int:
        self.charge_call(24)
        if fd not in self.positions:
            return BAD_FILE
        status = self.file_type(fd) | self.rights(fd) << 64 | ALL_RIGHTS << 128
        self.store_number(result, status, 24)
        return 0

    def fd_close(self, fd: int) -> int:
        self.charge_call(0)
        return BAD_FILE if self.positions.pop(fd, None) is None else 0

    def proc_exit(self, code: int) -> None:
        self.charge_call(0)
        raise Exit(code - 2**32 if code >= 2**31 else code)


I, L = ValType.i32, ValType.i64
WASI: dict[str, tuple[list[Callable], list[Callable]]] = {
    "args_sizes_get": ([I, I], [I]),
    "args_get": ([I, I], [I]),
    "fd_read": ([I, I, I, I], [I]),
    "fd_write": ([I, I, I, I], [I]),
    "fd_seek": ([I, L, I, I], [I]),
    "fd_fdstat_get": ([I, I], [I]),
    "fd_close": ([I], [I]),
    "proc_exit": ([I], []),
}
