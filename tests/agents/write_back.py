"""A directory ends as native Python leaves it, or unchanged with a reason; and `session restore` undoes a step."""

import json
import os
import random
import sqlite3
import subprocess
import sys
from contextlib import closing
from pathlib import Path
from urllib.request import urlopen

from harness import Node
from sessions import connect, run

POSSIBLE = [
    "os.rename('a', 't'); os.rename('b', 'a'); os.rename('t', 'b')",
    "os.rename('d', 'moved')",
    "os.rename('c', 'edited'); open('edited', 'a').write('more')",
    "os.replace('e', 'f/g')",
    "os.rename('h', 't'); os.mkdir('h'); os.rename('t', 'h/h')",
]
REFUSED = [
    "os.makedirs('link', exist_ok=True); shutil.move('i', 'link/i')",
    "os.renames('i', '.trash/i')",
    "shutil.move('i', '../../i')",
    "os.remove('i'); os.symlink('open', 'i')",
    "shutil.move('i', '/out')",
    "open('open', 'a').write('more')",
    "open('fixed', 'a').write('more')",
]


def generate(top: Path, seed: int) -> None:
    choices = random.Random(seed)
    for name in "a b c d/one d/deep/two e f/g f/.hidden h i open fixed".split():
        (top / name).parent.mkdir(choices.choice([0o700, 0o750, 0o755]), parents=True, exist_ok=True)
        (top / name).write_text(f"{name} of {seed}")
        (top / name).chmod(0o444 if name == "fixed" else choices.choice([0o600, 0o640, 0o664, 0o755]))
    (top / "link").symlink_to("f")


def image(top: Path) -> dict[Path, tuple[int, bytes]]:
    return {
        it.relative_to(top): (it.lstat().st_mode, it.read_bytes() if it.is_file() else b"") for it in top.rglob("*")
    }


async def generated_operations(node: Node) -> None:
    async with connect(node, "--dir", "generated") as client:
        for seed in range(4 * len(REFUSED) if os.environ.get("FULL_TESTS") else 6):
            top = node.work / f"generated/{seed}"
            native = node.work / f"native/{seed}"
            generate(top, seed)
            before = image(top)
            code = "\n".join(["import os, shutil", *random.Random(seed).sample(POSSIBLE, 4)])
            enter = f"import os; os.chdir('/mnt/data/{seed}'); print('refused' in dir())\n"
            if seed % 2:
                with (top / "open").open("a"):
                    refused = REFUSED[seed // 2 % len(REFUSED)]
                    text, _ = await run(client, f"{enter}{code}\nrefused = 1\n{refused}", fails=True)
                assert text.startswith("No file was changed") and "\n- `" in text, text
            else:
                text, _ = await run(client, enter + code)
                generate(native, seed)
                subprocess.run([sys.executable, "-c", code], cwd=native, check=True)
                assert image(top) == image(native) and "session restore" in text, (seed, text)
                assert json.loads(node.output("session", "restore", "generated", "--json"))["step"] == seed // 2 + 1
            assert image(top) == before and "False" in text and ("has restored" in text) == (seed > 0), (seed, text)

        with closing(sqlite3.connect(node.work / "generated/live.db")) as database:
            database.executescript("pragma journal_mode=wal; create table t(a); insert into t values (7)")
            query = """c = sqlite3.connect('live.db'); c.execute('pragma locking_mode=exclusive')
print(c.execute('select * from t').fetchall()); c.close()"""
            enter = "import sqlite3; os.chdir('/mnt/data')\n"
            text, _ = await run(client, enter + query, fails=True)
            assert "in use" in text and "[(7,)]" in text, text
            copy = "for name in 'live.db', 'live.db-wal': shutil.copy(name, '/tmp')\n"
            assert "[(7,)]" in (await run(client, enter + copy + query.replace("live", "/tmp/live")))[0]


async def marks_and_pages(node: Node) -> None:
    (node.work / "marked/staff").mkdir(parents=True)
    (node.work / "marked/staff/pay.csv").write_text("grade-7")
    async with connect(node, "--dir", "marked") as client:
        text, _ = await run(client, "for it in '.x', '/out/y', 'z': open(it, 'w').write('-' * 9000 + str(7**9))")
        assert "dot: `.x`" in text and "are: `/out/y`" in text, text
        await run(client, "import os; os.rename('z', '/out/z')", fails=True)
        await run(client, "print(6**9); 1 / 0", fails=True)
        runs = [json.loads(line) for line in node.output("list", "--json").splitlines()]
        assert [it.get("mark") for it in runs[:3]] == ["failed", "refused", None], runs[:3]
    with node.serving() as url, urlopen(f"{url}/runs?show=failed") as page:
        assert b'bad">refused' in page.read()
    for command in "page", "pack":
        written = node.run("proof", command, "marked")
        assert "(staff/pay.csv)" in written.stdout + written.stderr and "`staff/pay.csv`" in written.stderr, written
        assert "`/out/y`" in written.stderr, written
    assert "start of  z\n" in node.run("proof", "page", "marked", "--shown-only").stderr
    assert node.run("proof", "page", "marked.html").returncode == 2
    shown = (node.work / "marked.html").read_text()
    assert str(6**9) in shown and "cannot be rerun" in shown
    assert not any(it in shown for it in ("grade-7", str(7**9), "base64", "<script"))
    assert "cannot be rerun" in node.run("verify", "marked.html").stderr
    for mode in 0o644, 0o600, 0o604:
        (node.work / "marked/staff/pay.csv").chmod(mode)
        for command in ["pack", "marked", "--out"], ["page", "marked"], ["page", "marked", "--shown-only"]:
            sent = node.work / f"sent{command[-1]}"
            assert node.run("proof", *command, sent.name).returncode == (0 if mode == 0o644 else 2), command
            assert mode == 0o644 or node.run("proof", *command, sent.name, "--with-sensitive").returncode == 0
            assert bool(sent.stat().st_mode & 0o004) == (mode == 0o644), command


async def check(node: Node) -> None:
    await generated_operations(node)
    verdict = node.output("verify", "generated", "--step", "1")
    assert "restored" in verdict and "edited outside" not in verdict, verdict
    assert "the last step is" in node.run("session", "restore", "generated", "--step", "99").stderr
    (node.work / "generated/.session/last").unlink()
    assert "interrupted" in node.run("verify", "generated", "--step", "1").stdout
