"""`node mcp` with the official clients, and `node verify` on its sessions."""

import asyncio
import json
import re
import shutil
import sqlite3
import subprocess
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, closing, suppress
from pathlib import Path

from harness import Node
from mcp import Client, StdioServerParameters

HERE = Path(__file__).resolve().parent


@asynccontextmanager
async def connect(node: Node, *options: str) -> AsyncIterator[Client]:
    command = StdioServerParameters(command=str(node.program), args=["mcp", *options], env=node.env, cwd=node.work)
    async with Client(command) as client:
        yield client


async def run(client: Client, code: str, fails: bool = False, **options: bool) -> tuple[str, int]:
    """Returns the text of a result, and the number of its images."""
    result = await client.call_tool("run_python", {"code": code, **options})
    text = "\n".join(block.text for block in result.content if block.type == "text")
    assert bool(result.is_error) == fails, f"{code}\n{text}"
    return text, sum(block.type == "image" for block in result.content)


async def calls(node: Node, client: Client) -> None:
    tools = {tool.name: tool for tool in (await client.list_tools()).tools}
    for fact in "pandas 3.0", "variables and imports persist", "no network", "JPEG", "Parquet":
        assert fact in tools["run_python"].description, fact
    assert tools["add"].input_schema["required"] == ["a", "b"]
    assert (await client.call_tool("add", {"a": 2, "b": 40})).content[0].text.strip() == "42"
    assert (await client.call_tool("add", {"a": "two"})).is_error

    text, _ = await run(client, "x = 1\nlog = open('log', 'w'); log.write('a')\nx / 0", fails=True)
    assert "line 3" in text and "x / 0" in text and "node_runtime" not in text, text
    assert (await run(client, "open('log').read(), 'x' in globals()"))[0].startswith("('a', True)")
    code = "import random, time, numpy; print(time.time(), random.random(), numpy.random.rand())"
    first, second = [(await run(client, code))[0].split()[:3] for _ in range(2)]
    assert all(one != other for one, other in zip(first, second, strict=True)), first
    assert abs(float(second[0]) - time.time()) < 60
    text, _ = await run(client, "print('x' * 100_000, 'end')")
    assert len(text) < 20_000 and "bytes are cut" in text and "end" in text


async def figures(node: Node, client: Client) -> None:
    plot = "import matplotlib.pyplot as plt; plt.plot([1, 2]); "
    for code, images in [
        ("plt.show(); plt.figure()", 2),
        ("plt.savefig('before.png'); plt.savefig('line.svg'); plt.show()", 1),
        ("plt.show(); plt.savefig('after.png')", 2),
        ("plt.savefig('first.png'); plt.plot([2, 1])", 2),
        ("plt.gcf().show(); plt.show(block=False); assert plt.gca().lines", 1),
        ("raise SystemExit", 1),
        ("display(plt.gcf())", 1),
        ("plt.gcf().set_size_inches(1, 30); plt.savefig('tall.png', dpi=300)", 0),
    ]:
        assert (await run(client, plot + code))[1] == images, code
    assert (node.work / "work/after.png").read_bytes() == (node.work / "work/before.png").read_bytes()


async def idioms(client: Client) -> None:
    for code in [
        "sys.stdout = io.StringIO(); sys.stdout = sys.__stdout__; print(42)",
        "sys.stdout = sys.stderr = io.TextIOWrapper(sys.stdout.buffer); print(42)",
    ]:
        assert (await run(client, f"import io, sys\n{code}"))[0].startswith("42"), code
    text, _ = await run(client, "import torch", fails=True)
    assert "no pip" in text and "site-packages" not in text, text
    assert "no pip" in (await run(client, "import pandas; pandas.DataFrame().to_parquet('a')", fails=True))[0]
    assert "no pip" not in (await run(client, "from shlex import pipe", fails=True))[0]


async def databases(node: Node, client: Client) -> None:
    with closing(sqlite3.connect(node.work / "work/wal.db")) as database:
        database.executescript("pragma journal_mode=wal; create table t(a); insert into t values (7), (8)")
    opened = "import sqlite3; c = sqlite3.connect('wal.db'); "
    text, _ = await run(client, opened + "c.execute('select * from t')", fails=True)
    opened += f"c.execute('{text.split('`')[1]}'); "
    # An open transaction lasts, and its lock does not outlast a reset.
    await run(client, opened + "c.execute('delete from t')")
    assert (await run(client, "c.execute('select * from t').fetchall()"))[0].startswith("[]")
    text, _ = await run(client, opened + "c.execute('select * from t').fetchall()", reset=True)
    assert text.startswith("[(7,), (8,)]"), text


async def limits(node: Node, client: Client) -> None:
    await run(client, "kept = 1")
    text, _ = await run(client, "kept = 2; open('lost', 'w').close(); print('began')\nwhile True: pass", fails=True)
    assert "began" in text and "endless loop" in text and not (node.work / "limits/lost").exists(), text
    text, _ = await run(client, "kept = []\nwhile True: kept.append(bytearray(10**7))", fails=True)
    assert "MemoryError" in text and "chunks" in text, text
    assert "SystemExit: 3" in (await run(client, "raise SystemExit(3)", fails=True))[0]
    assert "No file was changed" in (await run(client, "import os; kept = 3; os._exit(0)", fails=True))[0]
    assert (await run(client, "kept"))[0].startswith("1\n")


async def files(node: Node, client: Client) -> None:
    work = node.work / "limits"
    (work / "mine.txt").write_text("former")
    (work / "gone.txt").write_text("gone")
    (work / ".env").write_text("secret")
    (work / "link").symlink_to(node.work / "report")
    code = """import os
print(sorted(os.listdir()))
open('mine.txt', 'r+').write('F'); os.remove('gone.txt'); os.makedirs('empty/below')"""
    plant = "\nos.mkdir('link')\nfor name in 'link/planted', '.env', '../planted': open(name, 'w').write('x')"
    text, _ = await run(client, code + plant, fails=True)
    assert "is a link" in text and (work / "mine.txt").read_text() == "former", text
    text, _ = await run(client, "open('.env', 'w').write('x')")
    assert "not kept" in text and "`.env`" in text, text
    text, _ = await run(client, code)
    assert text.startswith("['gone.txt', 'mine.txt']") and (work / "mine.txt").read_text() == "Former", text
    assert not list(node.work.rglob("planted")) and (work / ".env").read_text() == "secret"
    assert not (work / "gone.txt").exists() and (work / "empty/below").is_dir()

    (work / ".session/last").write_text("")
    assert "move `.session` away" in (await run(client, "1", fails=True))[0]
    (work / ".session").rename(work / ".damaged")
    assert "step 1," in (await run(client, "1"))[0]


def processes_with(*arguments: str) -> list[Path]:
    found = []
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            if set(arguments) <= set((process / "cmdline").read_text(errors="replace").split("\0")):
                found.append(process)
    return found


def peak_memory(argument: str) -> int:
    """Returns the most bytes that the one process with this argument has had in memory."""
    (process,) = processes_with(argument)
    return int(re.findall(r"VmHWM:\s*(\d+) kB", (process / "status").read_text())[0]) << 10


async def large_file(node: Node) -> None:
    """A file is copied and replaced in pieces, so that calls cannot exhaust a seller's memory."""
    work = node.work / "large"
    async with connect(node, "--dir", str(work)) as client:
        await run(client, "1")
        before = peak_memory(str(work))
        (work / "table").write_bytes(b"12345678" * (8 << 20))
        text, _ = await run(client, "print(open('table').read().count('8') >> 20); open('table', 'w').write('less')")
        assert text.startswith("8\n") and peak_memory(str(work)) - before < 32 << 20, text
        assert (work / text.split("`")[-2]).stat().st_size == 64 << 20, text


async def cancelled_call(node: Node) -> None:
    """The session goes on at once, although the cancelled call could run for hours."""
    async with connect(node, "--dir", "short", "--gas", "1e15", "--timeout", "1h") as client:
        await run(client, "open('a', 'w').write('1')")
        with suppress(TimeoutError):
            await asyncio.wait_for(run(client, "while True: pass"), 1)
        (node.work / "short/b").write_text("2")
        text, _ = await asyncio.wait_for(run(client, "open('c', 'w').write(open('a').read() + open('b').read())"), 120)
        assert "step 2," in text, text


def changed_sessions(node: Node) -> None:
    (node.work / "short/b").write_text("later")
    (node.work / "short/a").unlink()
    verdict = json.loads(node.output("verify", "short", "--json"))
    changes = [(change["step"], change["path"]) for change in verdict["from_outside"]]
    assert verdict["steps"] == 3 and changes == [(2, "b"), (None, "a"), (None, "b")], verdict
    summary = node.output("verify", "short", "--step", "3")
    assert "only step 3 again; changed from outside: `a` (after the last step), `b` (step 2)" in summary, summary
    assert "`a` was computed by step 1 and removed" in summary, summary
    assert "the last step is 3" in node.run("verify", "short", "--step", "4").stderr

    def replace(path: Path, old: bytes, new: bytes) -> None:
        path.write_bytes(path.read_bytes().replace(old, new))

    def is_short(path: Path) -> bool:
        return path.stat().st_size == 1

    def flip(path: Path) -> None:
        path.write_bytes(path.read_bytes()[::-1])

    def remove(journal: Path, step: int) -> None:
        for file in journal.glob(f"00000{step}.*"):
            file.unlink()

    def close_the_gap(journal: Path) -> None:
        for file in journal.glob("000003.*"):
            file.replace(file.with_stem("000002"))
        (journal / "last").write_text("2")

    def run_another_program(journal: Path) -> None:
        node.output("run", "--workload", "transcode", journal / "000001.json", "--out", "other")
        shutil.copy(node.work / "other/000001.json.proof", journal / "000001.proof")

    def set_a_variable(journal: Path) -> None:
        (node.work / "idle.wat").write_text('(module (memory (export "memory") 1) (func (export "_start")))')
        job = ["--module", "idle.wat", "--root", "report", "--output-from", "tree", "--env", "PYTHONOPTIMIZE=1"]
        node.output("run", *job, journal / "000001.json", "--out", "set")
        shutil.copy(node.work / "set/000001.json.proof", journal / "000001.proof")

    def link_a_result(journal: Path) -> None:
        (journal.parent / "c").unlink()
        (journal.parent / "c").symlink_to("a")

    for change, reason in [
        (run_another_program, "step 1: its proof is of another kind of job"),
        (set_a_variable, "step 1: its job has environment variables"),
        (lambda journal: replace(journal / "000001.json", b"'1'", b"'7'"), "step 1: its code"),
        (lambda journal: replace(journal / "000002.output", b"12\0", b"13\0"), "step 2: its output"),
        (lambda journal: [it.write_text("9") for it in journal.glob("files/*") if is_short(it)], "step 2: its `a`"),
        (lambda journal: [flip(it) for it in journal.glob("files/*") if not is_short(it)], "step 1: its output"),
        (lambda journal: remove(journal, 2), "step 2: cannot read"),
        (lambda journal: remove(journal, 3), "step 3: cannot read"),
        (link_a_result, "c` is not what the session has computed"),
        (close_the_gap, "step 2: it does not follow"),
        (lambda journal: (journal.parent / "c").write_text("13"), "c` is not what the session has computed"),
    ]:
        shutil.rmtree(node.work / "forged", ignore_errors=True)
        change(shutil.copytree(node.work / "short", node.work / "forged") / ".session")
        ran = node.run("verify", "forged")
        assert ran.returncode == 1 and reason in ran.stdout, (reason, ran)


async def protected_files(node: Node) -> None:
    work = node.work / "protected"
    subprocess.run(["git", "init", "-q", work], check=True)
    (work / "data").mkdir()
    for name in ".gitignore", "ignored", "private", "data/a":
        (work / name).write_text("ignored")
    (work / "private").chmod(0o600)
    async with connect(node, "--dir", "protected") as client:
        await run(client, "import os; os.remove('private'); open('result', 'w').close()")
    subprocess.run(["git", "add", "-f", ".session"], cwd=work, check=True)
    async with connect(node, "--dir", "protected", "--read-only", "--exclude", "./result") as client:
        assert "All files are read-only" in (await client.list_tools()).tools[0].description
        text, _ = await run(client, "sorted(os.listdir())")
        assert "['data', 'ignored']" in text and "excluded (`result`)" in text and "git rm" in text, text
        assert "--read-only" in (await run(client, "os.remove('data/a')", fails=True))[0]
    for export in "pack", "page":
        refused = node.run("proof", export, "protected")
        assert refused.returncode == 2 and "`ignored`" in refused.stderr and "`private`" in refused.stderr, refused
    [named] = json.loads(node.output("proof", "pack", "protected", "--json", "--with-sensitive"))["sensitive"]
    assert named["ignored"] == ["ignored"] and "private" in named["private"]


async def check_all(node: Node, npm: Path, more: list[Callable[[Node], Awaitable[None]]]) -> None:
    node.output("module", "add", HERE / "add.wat", "--name", "adder")
    # The first server starts the node, which the others use too.
    async with connect(node, "--dir", "work", "--tool", "adder") as client:
        await calls(node, client)
        await figures(node, client)
        await idioms(client)
        await databases(node, client)
        async with connect(node, "--dir", "limits", "--gas", "4G", "--memory", "512MiB") as limited:
            await limits(node, limited)
            await files(node, limited)
        for each in more:
            await each(node)
        await protected_files(node)
        await large_file(node)
        await cancelled_call(node)
        script = shutil.copy(HERE / "client.mjs", npm / "mcp-client.mjs")
        subprocess.run(["node", script, node.program, "mcp", "--dir", node.work / "short"], env=node.env, check=True)


def check(node: Node, npm: Path, *more: Callable[[Node], Awaitable[None]]) -> None:
    asyncio.run(check_all(node, npm, list(more)))
    changed_sessions(node)
    print("passed: sessions", flush=True)
