"""The verifier page shows what a pack's proofs sign, also without a rerun, and nothing else."""

import json
import subprocess
import sys
import tempfile
from pathlib import Path

from browser import Browser

sys.path.extend(str(Path(__file__).resolve().parents[2] / name) for name in ("support", "javascript"))
import harness
from packs import TREE, Entries, run_and_pack, unzipped, write_guests, zipped

TABLE = "account,total\n<b>north</b>,90071992547409.93\nsouth,0.10\n"
CODE = "print('<b>cell</b>')"


def journey(browser: Browser, program: Path) -> None:
    with tempfile.TemporaryDirectory() as work:
        node = harness.Node(Path(program), Path(work))
        write_guests(node)
        node.output("proof", "page", "verify.html")
        for part in table, tree, session:
            part(browser, node)
        browser.check_console()


def drop(browser: Browser, node: harness.Node, entries: Entries, heading: str) -> None:
    pack = node.work / "sent.zip"
    pack.write_bytes(zipped(entries))
    browser.open((node.work / "verify.html").as_uri())
    browser.find("#files").send_keys(str(pack))
    browser.sees("#verdict", heading)


def without_module(entries: Entries) -> Entries:
    return {name: data for name, data in entries.items() if not name.endswith(".wasm")}


def table(browser: Browser, node: harness.Node) -> None:
    (node.work / "sales.csv").write_text(TABLE)
    pack = run_and_pack(node, "sales.csv", "echo.wasm", "--arg=by account")
    drop(browser, node, pack, "Agrees")
    for text in "sales.csv", "an unknown module", "by account", "UTC":
        browser.sees(".job", text)
    browser.sees(".input table", "<b>north</b>")
    browser.look_everywhere("verifier-table")
    drop(browser, node, without_module(pack), "Signed; not run yet")
    browser.sees(".output", "90071992547409.93")


def tree(browser: Browser, node: harness.Node) -> None:
    pack = without_module(run_and_pack(node, "text", "tree.wasm", "--output-from=tree"))
    drop(browser, node, pack, "Signed; not run yet")
    browser.sees("#details", "Output: files/digest")
    for name in "stdout", "added":
        drop(browser, node, pack | {f"{TREE}/{name}": b"forged"}, "Signed; not run yet")
        assert "Output:" not in browser.text("#details")

    # Without the output's files, those of the rerun are shown.
    loose = ["out-tree.wasm/text.proof", "text", "tree.wasm"]
    browser.find("#files").send_keys("\n".join(str(node.work / name) for name in loose))
    browser.sees("#details", "Output: result.json")


def session(browser: Browser, node: harness.Node) -> None:
    for name in "root", "work":
        (node.work / name).mkdir()
        (node.work / name / "file").write_text(name)
    node.output("module", "add", "tree.wasm", "--name=tree")
    node.output("runtime", "add", "fake", "--module=tree", "--root=root")
    client = {"protocolVersion": "2025-06-18", "capabilities": {}, "clientInfo": {"name": "test", "version": "1"}}
    call = ("tools/call", {"name": "run_python", "arguments": {"code": CODE}})
    command = [node.program, "mcp", "--dir=work", "--runtime=fake"]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.DEVNULL}
    with subprocess.Popen(command, cwd=node.work, env=node.env, text=True, **pipes) as server:
        for number, (method, params) in enumerate([("initialize", client), call, call]):
            request = {"jsonrpc": "2.0", "id": number, "method": method, "params": params}
            print(json.dumps(request), file=server.stdin, flush=True)
            server.stdout.readline()
    node.output("proof", "pack", "work", "--out=work.proof.zip")
    pack = unzipped(node.work / "work.proof.zip")

    drop(browser, node, pack, "Signed; not run again")
    for text in "sender's own", "node verify sent.zip":
        browser.sees("#verdict", text)
    browser.sees("#details", CODE)
    browser.look_everywhere("verifier-session")
    browser.find("#key").send_keys("0" * 64)
    browser.sees("#verdict", "Signed by another key")

    for signed in b"<b>cell", b"made":
        forged = {name: data.replace(signed, signed.upper()) for name, data in pack.items()}
        assert forged != pack
        drop(browser, node, forged, "Not a valid proof")
        assert not browser.text("#details")
