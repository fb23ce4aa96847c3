"""A command and a handler for WASI 0.3, which copy their input in capitals. The world chooses one."""

# The types exist only while componentize-py builds this file.
# ruff: noqa: ANN001, ANN201

import asyncio
from pathlib import Path

import wit_world
from componentize_py_async_support import spawn
from componentize_py_types import Ok
from wit_world import exports, imports
from wit_world.imports import monotonic_clock, stdin, stdout


async def capitalise(reader, writer):
    with reader, writer:
        while not reader.writer_dropped:
            await writer.write_all((await reader.read(1_000)).upper())


async def after(milliseconds):
    await monotonic_clock.wait_for(milliseconds * 1_000_000)
    print(milliseconds, flush=True)


class Run(getattr(exports, "Run", object)):
    async def run(self):
        await asyncio.gather(after(600), after(300), after(0))
        (source, read), (writer, reader) = stdin.read_via_stream(), wit_world.byte_stream()
        written = stdout.write_via_stream(reader)
        await capitalise(source, writer)
        print(await read.read(), await written.read(), flush=True)
        Path("/d/b").write_text(Path("/a").read_text().upper())


class Handler(getattr(exports, "Handler", object)):
    async def handle(self, request):
        types = imports.wasi_http_types
        _, outcome = wit_world.result_unit_wasi_http_types_error_code_future(lambda: Ok(None))
        source, trailers = types.Request.consume_body(request, outcome)
        writer, reader = wit_world.byte_stream()
        spawn(capitalise(source, writer))
        return types.Response.new(types.Fields.from_list([("x-seen", b"python")]), reader, trailers)[0]
