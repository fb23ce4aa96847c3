"""The packs and sessions of releases: ae8376b4 with python-data@2, before and after an update, and later ones."""

import json
import shutil
import sys
import zipfile
from unittest import TestCase

from harness import ROOT, Node, wait_until
from sessions import connect, run

sys.path.append(str(ROOT / "python"))
import compute_node

SESSION = "ae8376b4/result/session"


async def goes_on(node: Node, session: str, code: str, value: str, remedy: str, *options: str) -> None:
    async with connect(node, "--dir", session, *options) as client:
        text, _ = await run(client, code)
        assert text.startswith(value) and "ranks" in text and remedy in text, text
        assert "ranks" not in (await run(client, "1"))[0]
    head = json.loads(max((node.work / session / ".session").glob("*.json")).read_text())
    assert head["version"] == 2 and "time_zone" not in head, head


async def refuses_new_work(node: Node, choice: str) -> None:
    (node.work / "new.py").write_text("import numpy")
    script = node.run("run", "--python", "new.py")
    assert script.returncode == 2, script
    async with connect(node, "--dir", "refused") as client:
        refusal, _ = await run(client, "1", fails=True)
    for text in script.stderr, refusal:
        assert "module get python-data`" in text and choice in text, text
    # A command fails if it reaches the agent's node while that ends.
    wait_until("the end of the agent's node", lambda: node.run("list").stderr == "")


async def before_the_update(node: Node) -> None:
    release = node.work / "ae8376b4"
    shutil.unpack_archive(ROOT / "tests/releases/ae8376b4-proofs.tar.gz", release)
    shutil.unpack_archive(release / "packs/session.zip", release)
    await goes_on(node, SESSION, "print(total + len(sales))", "12680000012", "module get python-data")
    await refuses_new_work(node, "--runtime python-data@2")
    node.output("run", "--python", "new.py", "--runtime", "python-data@2")
    with compute_node.Node.local(node.data, program=node.program) as client:
        with TestCase().assertRaisesRegex(compute_node.ComputeError, 'runtime="python-data@2"'):
            client.session()
        assert client.run_python("6 * 7", runtime="python-data@2").stdout == "42\n"
    with zipfile.ZipFile(node.work / "added.whl", "w") as wheel:
        wheel.writestr("added.py", "ANSWER = 42")
        wheel.writestr("added-1.0.dist-info/WHEEL", "")
    node.output("runtime", "add", "python-data", "--from", "python-data", "--wheel", "added.whl")
    await refuses_new_work(node, "--runtime old")
    node.output("runtime", "add", "old", "--from", "python-data")
    await goes_on(node, "added", "import added; added.ANSWER", "42", "your wheels", "--runtime=old")
    node.output("runtime", "remove", "old")


async def update(node: Node) -> None:
    updated = node.run("module", "get", "python-data")
    assert updated.returncode == 0 and "stays as `python-data-2-" in updated.stderr, updated
    await goes_on(node, SESSION, "print(total + len(sales))", "12680000012", "`reset` moves it to python-data@4")
    await goes_on(node, "added", "added.ANSWER", "42", "`reset` moves it")
    async with connect(node, "--dir", SESSION) as client:
        assert "the earlier steps ran on python-data@2" in (await run(client, "import time", reset=True))[0]
        assert "ranks" not in (await run(client, "time.tzset()"))[0]


def verify(node: Node) -> None:
    for evidence in ["ae8376b4/packs/script.zip"], ["ae8376b4/packs/session.zip"], [SESSION], ["added", "--step=3"]:
        verdict = node.output("verify", *evidence)
        assert verdict.startswith("agree"), verdict


async def check(node: Node) -> None:
    """Begins with no runtime, and ends with the newest one."""
    node.output("module", "get", "python-data@2")
    await before_the_update(node)
    await update(node)
    verify(node)
    print("passed: released", flush=True)


async def check_version_3(node: Node) -> None:
    node.output("module", "get", "python-data@3")
    shutil.unpack_archive(ROOT / "tests/releases/240f7211-proofs.tar.gz", node.work / "240f7211")
    async with connect(node, "--dir", "240f7211/session") as client:
        text, _ = await run(client, "total + 2 * len(t)")
        assert text.startswith("2918039504") and "stays on python-data@3" in text, text
    for evidence in "packs/session.zip", "session":
        verdict = node.output("verify", f"240f7211/{evidence}")
        assert verdict.startswith("agree"), verdict
    shutil.unpack_archive(ROOT / "tests/releases/b22c2adf-proofs.tar.gz", node.work / "b22c2adf")
    for pack in "scripts", "split":
        verdict = node.output("verify", f"b22c2adf/packs/{pack}.zip")
        assert verdict.startswith("agree") or ": agree" in verdict, verdict
    print("passed: released with python-data@3", flush=True)
