"""The memory image of python-data: a cheap start, which freezes nothing of a job."""

import asyncio
import json
import zipfile

from harness import Node
from sessions import connect, run

GAS_MAX = 600_000_000

WORLD = """
import datetime, json, os, random, secrets, sys, tempfile, uuid, matplotlib, numpy as np
draws = [random.random(), np.random.rand(), np.random.default_rng().random(), secrets.token_hex()]
draws += [tempfile.mkdtemp(), uuid.uuid4().hex, uuid.uuid1().hex[16:], uuid.uuid7().hex[16:]]
streams = [(str(it), it.seekable(), it.line_buffering, it.errors) for it in (sys.stdin, sys.stdout, sys.stderr)]
print(json.dumps({
    "draws": draws,
    "job": [sys.argv[1:], dict(os.environ), f"{datetime.datetime.now():%F %H}", matplotlib.rcParams["font.size"]],
    "same": [streams, hash("a"), sys.path, sorted(os.listdir("/usr")), os.listdir(matplotlib.get_cachedir())],
    "seeks": sys.stdout.seekable(),
}))
"""

# Fewer objects than a free list holds, so that the second round would take each from there.
TRACED = """
import tracemalloc
make = lambda: [b'x' * size for size in [400] * 50]
make()
tracemalloc.start()
kept = make()
held = tracemalloc.get_traced_memory()[0]
del kept
assert held > 20_000 > 5_000 > tracemalloc.get_traced_memory()[0], held
tracemalloc.stop()
"""


def run_script(node: Node, code: str, *options: str, runtime: str = "python-data") -> str:
    (node.work / "imaged.py").write_text(code)
    return node.output("run", "--python", "imaged.py", "--runtime", runtime, *options)


def a_job_has_its_own_world(node: Node) -> None:
    def world(*options: str) -> dict:
        return json.loads(run_script(node, WORLD, "--no-cache", "--output-from=stdout", "--out=-", *options))

    first = world("--seed=1")
    second = world("--seed=2", "--arg=x", "--time=2026-03-04T20:00:00Z")
    assert all(one != other for one, other in zip(first["draws"], second["draws"], strict=True)), first
    assert first["job"] == [[], {}, "2000-01-01 00", 10] and first["seeks"], first
    assert second["job"] == [["x"], {}, "2026-03-04 20", 10], second

    # matplotlib reads its variable when it is imported. The interpreter is isolated, and ignores its own.
    (node.work / "rc").write_text("font.size: 7")
    variables = {"MATPLOTLIBRC": "/assets/rc", "TZ": "Asia/Tokyo", "PYTHONHASHSEED": "5"}
    imported = world("--seed=1", "--asset=rc=rc", *(f"--env={name}={value}" for name, value in variables.items()))
    assert imported["job"] == [[], variables, "2000-01-01 09", 7], imported
    assert imported["same"] == first["same"] and imported["draws"] == first["draws"], (imported, first)


def a_script_is_cheap_and_has_a_snapshot(node: Node) -> None:
    before = set(node.data.glob("cache/snapshots/*"))
    run_script(node, "print(1)", f"--gas={GAS_MAX}")
    assert set(node.data.glob("cache/snapshots/*")) - before


def an_added_wheel_is_found_from_the_image(node: Node) -> None:
    with zipfile.ZipFile(node.work / "late-1.5-py3-none-any.whl", "w") as wheel:
        wheel.writestr("late.py", "answer = 42")
        wheel.writestr("late-1.5.dist-info/METADATA", "Name: late\nVersion: 1.5\n")
    node.output("runtime", "add", "late", "--from", "python-data", "--wheel", wheel.filename)
    code = "import late, importlib.metadata as data; print(late.answer, data.version('late'))"
    assert run_script(node, code, "--no-cache", f"--gas={GAS_MAX}", "--out=-", runtime="late") == "42 1.5\n"
    node.output("runtime", "remove", "late")


async def steps_are_cheap_and_keep_their_free_lists(node: Node) -> None:
    async with connect(node, "--dir", "imaged", f"--gas={GAS_MAX}") as client:
        await run(client, "print(1)")
        await run(client, "blocks = [bytes([n % 251]) * n for n in range(600)]; del blocks[::2]")
        await run(client, "blocks += [bytes([n % 251]) * n for n in range(600)]" + TRACED)
        await run(client, "assert all(it == bytes([len(it) % 251]) * len(it) for it in blocks)")
    assert node.output("verify", "imaged").startswith("agree")


def check(node: Node) -> None:
    a_job_has_its_own_world(node)
    a_script_is_cheap_and_has_a_snapshot(node)
    an_added_wheel_is_found_from_the_image(node)
    asyncio.run(steps_are_cheap_and_keep_their_free_lists(node))
    print("passed: image", flush=True)
