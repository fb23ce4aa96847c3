"""The variables of a session: what lasts, what it costs, and how it is shown."""

import json
import os
import shutil
import signal

import nbformat
from harness import Node, wait_until
from sessions import connect, processes_with, run

DEFINITIONS = """import dataclasses, decimal, logging, random, sqlite3, tempfile
import matplotlib.pyplot as plt, numpy as np, pandas as pd
k = 1
def f(): return k
@dataclasses.dataclass
class P: x: int
p = P(1); a = [1]; b = a; whole = np.zeros(4); view = whole[:2]
g = (i for i in range(9)); next(g)
np.random.seed(1); random.seed(1)
memory = sqlite3.connect(':memory:'); disk = sqlite3.connect('a.db')
for c in memory, disk: c.executescript('create table t(x); insert into t values (7)')
disk.execute('insert into t values (8)')
log = open('log.txt', 'a'); log.write('a'); logging.basicConfig(format='logged %(message)s')
for name in 'a.csv', 'replaced': open(name, 'w').write('x\\n1\\n2\\n')
chunks = pd.read_csv('a.csv', chunksize=1); next(chunks)
replaced = open('replaced', 'rb', 0); temporary = tempfile.TemporaryFile(buffering=0)
pd.options.display.max_rows = 7; decimal.getcontext().prec = 7
fig, ax = plt.subplots(); ax.set_title('a')"""

CHECKS = """k = 2; view[0] = 1
assert f() == 2 and dataclasses.asdict(p) == {'x': 1} and a is b and whole[0] == 1 and next(g) == 1
assert np.random.rand() == np.random.RandomState(1).rand() and random.random() == random.Random(1).random()
assert memory.execute('select x from t').fetchall() == [(7,)]
disk.commit(); assert sqlite3.connect('a.db').execute('select sum(x) from t').fetchall() == [(15,)]
log.write('c'); log.close(); assert open('log.txt').read() == 'abc'
assert next(chunks).x.item() == 2 and pd.options.display.max_rows == decimal.getcontext().prec == 7
for file in replaced, temporary:
    try: print('read', file.read())
    except OSError: pass
logging.error('again'); ax.set_title('Quiz', weight='bold'); fig"""


def state_bytes(node: Node, session: str) -> int:
    """Returns the bytes of the layers with which the last step began."""
    head = max((node.work / session / ".session").glob("*.json"))
    return sum(layer["bytes"] for layer in json.loads(head.read_text())["state"])


def kill_the_node(node: Node) -> None:
    (process,) = processes_with(str(node.data), "--for-command")
    os.kill(int(process.name), signal.SIGKILL)
    wait_until("the end of the node", lambda: node.run("health").returncode != 0)


async def all_kinds(node: Node) -> None:
    work = node.work / "kinds"
    async with connect(node, "--dir", "kinds") as client:
        await run(client, DEFINITIONS)
    kill_the_node(node)
    with (work / "log.txt").open("a") as log:
        log.write("b")
    (work / "replaced").write_text("another text")
    assert not list(work.glob("*.lock"))
    async with connect(node, "--dir", "kinds") as client:
        text, images = await run(client, CHECKS)
        assert images == 1 and "logged again" in text and "read" not in text, text
        assert "`replaced` was left open" in text and "a temporary file was left open" in text, text
        assert "NameError" in (await run(client, "k", fails=True, reset=True))[0]

    notebook = nbformat.reads(node.output("proof", "show", "kinds", "--ipynb"), 4)
    nbformat.validate(notebook)
    cells = [cell for cell in notebook.cells if cell.cell_type == "code"]
    assert [cell.source for cell in cells] == [DEFINITIONS, CHECKS, "k"]
    assert "logged again" in cells[1].outputs[0].text and "image/png" in cells[1].outputs[1].data
    assert cells[1].metadata.proof == text.split()[-1] and cells[2].metadata.tags == ["raises-exception"]
    head = work / ".session/000001.json"
    head.write_text(head.read_text().replace("k = 1", "k = 9"))
    assert "step 1: its code" in node.run("proof", "show", "kinds", "--ipynb").stderr


async def interrupted_step(node: Node) -> None:
    async with connect(node, "--dir", "interrupted") as client:
        await run(client, "for name in 'ab': open(name, 'w').write(name)")
        # A kill between the two files leaves this.
        work = node.work / "interrupted"
        slot = json.loads((work / ".session/000001.changes").read_text())["changes"]["b"]["staged"]["id"]
        (work / "b").rename(work / f".node-{slot:016x}")
        (work / ".session/last").unlink()
        text, _ = await run(client, "print(open('b').read())")
        assert text.startswith("b\n") and "step 1 was interrupted; 1 of" in text, text
        (work / "b").unlink()
        assert "interrupted" not in (await run(client, "1"))[0]


async def two_agents_and_an_edit(node: Node) -> None:
    async with connect(node, "--dir", "two") as first, connect(node, "--dir", "two") as second:
        await run(first, "with open('total', 'w') as file: file.write('3')")
        (node.work / "two/total").write_text("300")
        assert "inherits the variables of step 1" in (await run(second, "x = 2"))[0]
        assert (await run(first, "x"))[0].startswith("Warning: another agent has run step 2")
    (node.work / "two/total").write_text("400")
    edit = "`total` was computed by step 1 and edited outside the session"
    cells = nbformat.reads(node.output("proof", "show", "two", "--ipynb"), 4).cells
    assert f"{edit} before step 2" in cells[2].source and f"{edit} after the last" in cells[-1].source


async def sizes(node: Node) -> None:
    async with connect(node, "--dir", "sizes") as client:
        await run(client, "import numpy as np; table = np.arange(3e6); (table * 2).sum(); zeros = np.zeros(10**7)")
        for _ in range(8):
            await run(client, "table[0] += 1")
        assert 24e6 < state_bytes(node, "sizes") < 32e6, "neither free memory nor outdated pages stay"
        journal = sum(file.stat().st_size for file in (node.work / "sizes/.session").rglob("*"))
        assert journal < 48e6, "the table is stored once"

        code = "table[0] = 0; large = np.ones(35 * 10**6); open('kept', 'w').write('1'); 'shown'"
        text, _ = await run(client, code, fails=True)
        assert "'shown'" in text and "as they were BEFORE" in text and (node.work / "sizes/kept").exists(), text
        assert (await run(client, "print(table[0], table[-1], 'large' in dir())"))[0].startswith("8.0 2999999.0 False")

    async with connect(node, "--dir", "sizes", "--memory", "160MiB") as client:
        assert "higher memory limit" in (await run(client, "1", fails=True))[0]
    async with connect(node, "--dir", "sizes") as client:
        await run(client, "del table")
        await run(client, "1")
        assert state_bytes(node, "sizes") < 8e6
        shutil.rmtree(node.work / "sizes/.session/files")
        assert "`reset`" in (await run(client, "1", fails=True))[0]
        await run(client, "1", reset=True)


async def released_session(node: Node) -> None:
    """The session of b7dcbe88 goes on with its own runtime, then with the newest, and back."""
    for runtime, code, expected in [
        ("python-data@1", "1", "fetches the newest"),
        ("python-data", "x = 1", "step"),
        ("python-data@1", "'x' in dir()", "the runtime has changed"),
    ]:
        async with connect(node, "--dir", "b7dcbe88/session", "--runtime", runtime) as client:
            text, _ = await run(client, code)
            assert expected in text, text


async def new_sessions_differ(node: Node) -> None:
    """The time of a step changes its random bytes too, but only the nonce makes them unpredictable."""
    draws, nonces = [], []
    for directory in "one", "other":
        async with connect(node, "--dir", directory) as client:
            for _ in range(2):
                text, _ = await run(client, "import secrets, uuid; print(secrets.token_hex(), uuid.uuid4())")
                draws += text.split()[:2]
        nonces += [json.loads(head.read_text())["nonce"] for head in (node.work / directory).glob(".session/0*.json")]
    assert len(set(draws)) == 8 and len(set(nonces)) == 4, (draws, nonces)


async def check(node: Node) -> None:
    await new_sessions_differ(node)
    await all_kinds(node)
    await interrupted_step(node)
    await two_agents_and_an_edit(node)
    await sizes(node)
    print("passed: variables", flush=True)
