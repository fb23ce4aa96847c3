"""The layers of a session: they restore each byte, and stay small."""

import itertools
import json
import random
from pathlib import Path

from analysis import ANALYSIS, SALES
from harness import Node, size
from sessions import connect, run

# The session and this process both run this, and must get equal checksums.
MODEL = """import random, zlib
r = random.Random(1); values = {}; objects = {}
def noise(key): values[key] = bytearray(r.randbytes(r.randrange(1 << 20, 6 << 20)))
def zeros(key): values[key] = bytearray(r.randrange(3 << 20))
def pixels(key): values[key] = bytearray().join(r.randbytes(4) * r.randrange(200) for _ in range(3000))
def free(key): values.pop(key, None); objects.pop(key, None)
def small(key): objects[key] = [str(r.random()) * r.randrange(20) for _ in range(3000)]
def thin(key): del objects.get(key, [])[::2]
def mutate(key):
    for value in values.values():
        part = slice(key, None, r.choice([9, 50, 4099, 300_000]))
        value[part] = r.randbytes(len(value[part]))
def checksums(): return [zlib.crc32(value) for value in [*values.values(), repr(objects).encode()]]
"""
CHANGES = ["noise", "zeros", "pixels", "free", "small", "thin", "mutate"]

# The former content of a page comes from the slice and the image, which a cell can take away.
ACCIDENTS = {3: "open(0).close()", 5: "import os; os.remove('/usr/memory.image')"}


def states(work: Path) -> list[list[dict]]:
    """Returns the layers with which each step began."""
    return [json.loads(head.read_text())["state"] for head in sorted(work.glob(".session/*.json"))]


def journal_bytes(work: Path) -> int:
    return sum(file.stat().st_size for file in work.glob(".session/**/*"))


async def values_survive_merges(node: Node) -> None:
    choices = random.Random(1)
    model: dict = {}
    exec(MODEL, model)
    async with connect(node, "--dir", "merges") as client:
        await run(client, MODEL)

        async def change(code: str, accident: str = "") -> None:
            text, _ = await run(client, f"print(checksums())\n{code}\n{accident}")
            assert text.startswith(str(model["checksums"]())), text
            exec(code, model)

        for code in "noise(0); noise(1); pixels(2)", "noise(3)", "free(3)", "mutate(0)":
            await change(code)
        for step in range(size(8, 100)):
            code = "; ".join(f"{name}({choices.randrange(4)})" for name in choices.sample(CHANGES, 3))
            await change(code, ACCIDENTS.get(step, ""))
        for code in "values.clear()", "pass":
            await change(code)
    counts = map(len, states(node.work / "merges"))
    merged = {after for before, after in itertools.pairwise(counts) if after <= before}
    assert 1 in merged and len(merged) > 1, "some merges keep the first layers, and some do not"


async def only_changes_are_stored(node: Node) -> None:
    work = node.work / "unused"
    work.mkdir()
    mark = random.Random(1).randbytes(16)
    (work / "unused").write_bytes(mark * 100_000)
    async with connect(node, "--dir", "unused") as client:
        # Memory that is not initialized shows the leftovers of freed buffers.
        await run(client, "import numpy as np; left = [np.empty(1 << n, 'u1') for n in range(8, 22)]")
        await run(client, "table = np.random.rand(10**6)")
        await run(client, "table[::512] = 0; white = np.full(10**7, 255, 'u1')")
        await run(client, "1")
    for layer in itertools.chain(*states(work)):
        assert mark not in (work / ".session/files" / layer["blake3"]).read_bytes()
    assert states(work)[-1][-1]["bytes"] < 500_000


async def a_long_journal_stays_small(node: Node) -> None:
    async with connect(node, "--dir", "long") as client:
        for code in SALES, *ANALYSIS * 5:
            await run(client, code)
    stored = journal_bytes(node.work / "long")
    print(f"a journal of 111 cells has {stored / 2**20:.1f} MiB", flush=True)
    assert stored < 50 << 20
    assert max(map(len, states(node.work / "long"))) < 100


async def check(node: Node) -> None:
    await values_survive_merges(node)
    await only_changes_are_stored(node)
    if size(False, True):
        await a_long_journal_stays_small(node)
    print("passed: layers", flush=True)
