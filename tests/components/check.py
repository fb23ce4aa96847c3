#!/usr/bin/env python3
"""Builds WASI 0.2 components with their standard tools, and runs them in the node and in wasmtime.

    tests/components/check.py NODE PROGRAMS NPM        the tutorial, a Rust program, and Python functions
    tests/components/check.py NODE PROGRAMS NPM more   a Python handler, and wrapped Go

PROGRAMS is the folder of tests/programs/fetch.sh. jco is installed in NPM, and componentize-py is on the PATH.
"""

import http.client
import json
import os
import re
import shutil
import socket
import subprocess
import sys
import urllib.request
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "support"))
from harness import ROOT, Node, node_under_test, require, reserve_port, wait_until

HERE = Path(__file__).resolve().parent


def build(node: Node, *command: str | Path, env: dict[str, str] | None = None) -> None:
    subprocess.run(command, cwd=node.work, env=os.environ | (env or {}), check=True)


def run_and_verify(node: Node, module: str, *options: str) -> tuple[dict, bytes]:
    """Returns the outcome and the output for the file `slice`, on which all engines must agree."""
    job = ["slice", "--module", module, *options]
    result = json.loads(node.run("compute", "run", "--json", "--out", ".", *job).stdout)
    verified = node.run("compute", "verify", "--engines", "all", "slice.proof", *job)
    node.expect(verified.returncode == 0, f"{module}: {verified.stdout}{verified.stderr}")
    return result["outcome"], (node.work / "slice.output").read_bytes()


def tutorial(node: Node) -> None:
    """Runs the `bash` blocks of the tutorial and of the guide. Their comments are the lines that they print."""
    repository = node.work / "repository"
    shutil.copytree(ROOT / "examples/components", repository / "examples/components")
    shutil.copy(ROOT / "LICENSE", repository)
    (repository / "target").mkdir()
    (repository / "node_modules").symlink_to(NPM / "node_modules")
    env = node.env | {"NODE": str(node.program)}
    pages = "".join((ROOT / f"docs/{name}.md").read_text() for name in ["tutorial", "components"])
    for block in re.findall(r"```bash\n(.*?)```", pages, re.DOTALL):
        # CI has installed the tools. Node.js has the same name as the node.
        script = re.sub(r"^(rustup|pip|npm) .*\n", "", block, flags=re.MULTILINE)
        script = 'node() { "$NODE" "$@"; }\n' + script
        ran = subprocess.run(["bash", "-e", "-c", script], cwd=repository, env=env, capture_output=True, text=True)
        expected = re.findall(r"^# (.*)$", block, re.MULTILINE)
        is_right = ran.returncode == 0 and expected and set(expected) <= set(ran.stdout.splitlines())
        node.expect(is_right, f"{block}printed\n{ran.stdout}{ran.stderr}")
    with node.serving() as url:
        greeting = json.load(urllib.request.urlopen(f"{url}/handlers/greet?name=Ada"))
        node.expect(greeting == {"greeting": "Hello, Ada!"}, f"the handler answers {greeting}")


def rust_command(node: Node) -> None:
    build(node, "rustc", "--edition=2024", "--target=wasm32-wasip2", "-O", HERE / "system.rs")
    (node.work / "slice").write_text("é" * 100_000)
    (node.work / "tmp").mkdir()
    with (node.work / "slice").open() as stdin:
        command = [WASMTIME, "run", "-Ccache=n", "--dir=tmp::/tmp", "--env=NAME=a=b", "system.wasm", "one", "zwei ü"]
        expected = subprocess.run(command, cwd=node.work, stdin=stdin, stdout=subprocess.PIPE)
    outcome, output = run_and_verify(node, "system.wasm", "--env=NAME=a=b", "--arg=one", "--arg=zwei ü")
    node.expect(outcome.get("failure") == expected.returncode == 1, f"system.rs ends with {outcome}")
    node.expect(output == expected.stdout, f"the node:\n{output.decode()}wasmtime:\n{expected.stdout.decode()}")


ITEM = {
    "tag": 255,
    "id": -(2**63),
    "color": "green",
    "access": ["read", "run"],
    "shapes": ["point", {"circle": 1.5}, {"label": "größer"}],
    "pair": ["é", 7],
    "note": None,
    "checked": {"ok": 0.1},
}
ITEM_IN_WAVE = (
    f"{{tag: 255, id: {-(2**63)}, color: green, access: {{read, run}},"
    """ shapes: [point, circle(1.5), label("größer")], pair: ('é', 7), note: none, checked: ok(0.1)}"""
)


def python_functions(node: Node) -> None:
    """The same values arrive as with `wasmtime run --invoke`, whose notation is WAVE."""
    shutil.copy(HERE / "tool.py", node.work)
    build(node, "componentize-py", "-d", HERE / "tool.wit", "-w", "tool", "componentize", "tool", "-o", "tool.wasm")
    node.output("module", "add", "tool.wasm", "--name", "tool")

    def invoke(function: str, *arguments: object) -> object:
        (node.work / "slice").write_text(json.dumps(arguments))
        node.output("run", "--module", "tool", "--invoke", function, "--out", ".", "slice")
        return json.loads((node.work / "slice.output").read_text())

    for ours, call in [
        (invoke("describe", ITEM, -3), f"describe({ITEM_IN_WAVE}, -3)"),
        (invoke("flat", {"circle": -2.5}, -9, ["write"]), "flat(circle(-2.5), some(-9), {write})"),
    ]:
        command = [WASMTIME, "run", "-Ccache=n,compiler=winch", "--invoke", call, "tool.wasm"]
        theirs = subprocess.run(command, cwd=node.work, capture_output=True, text=True, check=True).stdout
        node.expect(ours == theirs.strip()[1:-1].replace("\\'", "'"), f"the node: {ours}\nwasmtime: {theirs}")
    items = [ITEM, ITEM | {"note": "a\n", "checked": {"err": True}, "shapes": []}]
    node.expect(invoke("echo", items) == items, "the items have changed")
    node.output("verify", "slice.proof", "slice", "--engines", "wasmi")


def exchange(port: int, path: str) -> tuple[int, str, bytes]:
    connection = http.client.HTTPConnection("127.0.0.1", port)
    connection.request("REPORT", path, b"0123456789" * 999, {"host": "localhost", "x-test": "a, b"})
    response = connection.getresponse()
    return response.status, response.headers["content-type"], response.read()


def is_listening(port: int) -> bool:
    with socket.socket() as client:
        return client.connect_ex(("127.0.0.1", port)) == 0


def python_handler(node: Node) -> None:
    shutil.copytree(NPM / "node_modules/@bytecodealliance/jco/lib/wit/builtin/0.2.12", node.work / "wit/deps")
    shutil.copy(HERE / "handler.wit", node.work / "wit")
    shutil.copy(HERE / "handler.py", node.work)
    build(node, "componentize-py", "-d", "wit", "-w", "handler", "componentize", "handler", "-o", "handler.wasm")
    node.output("compute", "module", "add", "handler.wasm", "--name", "handler")
    port = reserve_port()
    command = [WASMTIME, "serve", "-Scli", "-Ccache=n,compiler=winch", f"--addr=127.0.0.1:{port}", "handler.wasm"]
    with subprocess.Popen(command, cwd=node.work) as server:
        try:
            wait_until("wasmtime to listen", lambda: is_listening(port))
            expected = exchange(port, "/a?b")
        finally:
            server.terminate()
    with node.serving() as url:
        response = exchange(int(url.rpartition(":")[2]), "/handlers/handler/a?b")
        node.expect(response == expected and response[0] == 418, f"the node: {response}\nwasmtime: {expected}")
        denied = urllib.request.urlopen(f"{url}/handlers/handler/network").read()
        node.expect(denied == b"ErrorCode_HttpRequestDenied ACCESS_DENIED", f"the network answers {denied}")


def wrapped_go(node: Node) -> None:
    """jco contains `wasm-tools component new`, which renames Go's second import of `fd_write`."""
    go = PROGRAMS / "go/go"
    env = {"GOROOT": str(go), "GOOS": "wasip1", "GOARCH": "wasm", "GOTOOLCHAIN": "local"}
    build(node, go / "bin/go", "build", "-o", "plain.wasm", min(HERE.glob("../programs/go/*.go")), env=env)
    build(node, NPM / "node_modules/.bin/jco", "new", "plain.wasm", "--wasi-command", "-o", "wrapped.wasm")
    (node.work / "slice").write_text("three words here\n")
    node.output("compute", "run", "--module", "plain.wasm", "--out", "plain", "slice")
    expected, (_, output) = (node.work / "plain/slice.output").read_bytes(), run_and_verify(node, "wrapped.wasm")
    node.expect(output == expected != b"", f"wrapped Go prints {output}, and not {expected}")


if __name__ == "__main__":
    require("componentize-py", "nodejs", "wasm32-wasip2")
    with node_under_test() as node:
        node.output("--version")
        PROGRAMS, NPM = Path(sys.argv[2]).resolve(), Path(sys.argv[3]).resolve()
        WASMTIME = PROGRAMS / "wasmtime/wasmtime_cli/wasmtime"
        for check in (
            [python_handler, wrapped_go] if sys.argv[4:] == ["more"] else [tutorial, rust_command, python_functions]
        ):
            check(node)
