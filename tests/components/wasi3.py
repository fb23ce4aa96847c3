#!/usr/bin/env python3
"""Builds components for WASI 0.3 with their standard tools, and compares the node with wasmtime.

    tests/components/wasi3.py NODE PROGRAMS NPM        Rust, JavaScript, and a command in Python
    tests/components/wasi3.py NODE PROGRAMS NPM more   a handler in Python

The arguments are those of check.py.
"""

import http.client
import json
import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from difflib import unified_diff
from itertools import islice
from pathlib import Path
from pprint import pformat

sys.path.append(str(Path(__file__).resolve().parents[1] / "support"))
from check import build, is_listening, run_and_verify
from harness import Node, node_under_test, require, reserve_port, wait_until

HERE = Path(__file__).resolve().parent
INPUT = b"a banana, " * 9_999

# The parts of `rust/examples/system`, with their exit codes.
PARTS = dict.fromkeys(
    ["cli", "cat", "clocks", "random", "contents", "flags", "paths", "messages", "transfers", "background"], 0
) | {"fail": 1, "exit": 1, "exit-with-code": 42}

# The paths of `rust/examples/service.rs`. A response that is not whole has its reason in the log.
WHOLE = ["/echo", "/empty", "/later", "/trailers", f"/length/{len(INPUT)}"]
BROKEN = {
    "/error": "the error `internal-error`: no stock",
    "/broken": "with an error: disk on fire",
    f"/length/{len(INPUT) - 1}": "does not have its `content-length`",
    f"/length/{len(INPUT) + 1}": "does not have its `content-length`",
}

WORLDS = {
    "command": "include wasi:cli/command@0.3.0;",
    "service": "include wasi:http/service@0.3.0;",
    "functions": """
        import wasi:clocks/monotonic-clock@0.3.0;
        export shout: async func(text: string) -> string;
        export invert: async func(counts: map<string, u32>) -> map<u32, string>;
        export lines: async func() -> stream<u8>;
    """,
}


def choose_world(node: Node, world: str) -> None:
    (node.work / "wit/world.wit").write_text(f"package tests:components; world {world} {{ {WORLDS[world]} }}")


def observe(node: Node, name: str, *command: str | Path) -> dict[str, object]:
    """Runs a command beside a new directory `name`. Returns its exit code, its output and those files."""
    top = node.work / name
    shutil.rmtree(top, ignore_errors=True)
    (top / "d").mkdir(parents=True)
    (top / "a").write_text("one line\n")
    ran = subprocess.run(command, cwd=node.work, env=node.env, input=INPUT, capture_output=True)
    files = {
        str(path.relative_to(top)): path.readlink() if path.is_symlink() else path.is_dir() or path.read_bytes()
        for path in top.rglob("*")
    }
    return files | {"exit code": ran.returncode, "output": ran.stdout, "errors": ran.stderr}


def compare_command(node: Node, module: str, part: str, code: int) -> None:
    theirs = observe(node, "theirs", *WASMTIME_RUN, "-Shttp", "--dir=theirs::/", "--env=A=b", module, part)
    ours = observe(node, "ours", node.program, "exec", "--dir=ours::/", "--env=A=b", "--write", module, part)
    # The node adds which files it has written.
    is_equal = ours["errors"].startswith(theirs["errors"]) and ours | {"errors": b""} == theirs | {"errors": b""}
    lines = [pformat(it, width=200).splitlines() for it in (theirs, ours)]
    node.expect(is_equal, "\n".join(islice(unified_diff(*lines, "wasmtime", f"{module} {part}", lineterm=""), 60)))
    node.expect(ours["exit code"] == code, f"{module} {part} ends with {ours['exit code']}: {ours['errors']}")


def exchange(port: int, path: str) -> tuple[int, str | None, bytes] | None:
    """Returns `None` unless the response is whole, and the handler's own."""
    connection = http.client.HTTPConnection("127.0.0.1", port)
    connection.request("REPORT", path, INPUT, {"x-test": "a, b"})
    try:
        response = connection.getresponse()
        return (response.status, response.headers["x-seen"], response.read()) if response.status < 500 else None
    except (http.client.HTTPException, ConnectionError):
        return None


@contextmanager
def wasmtime_serving(node: Node, module: str) -> Iterator[int]:
    port = reserve_port()
    command = [WASMTIME, "serve", "-Scli", WINCH, "--max-instance-reuse-count=1", f"--addr=127.0.0.1:{port}", module]
    with subprocess.Popen(command, cwd=node.work, stderr=subprocess.DEVNULL) as server:
        try:
            wait_until("wasmtime to listen", lambda: is_listening(port))
            yield port
        finally:
            server.kill()


def compare_handler(node: Node, module: str, paths: list[str]) -> None:
    node.output("module", "add", module, "--name", "handler")
    with wasmtime_serving(node, module) as port, node.serving() as url:
        for path in paths:
            ours, theirs = exchange(int(url.rpartition(":")[2]), f"/handlers/handler{path}"), exchange(port, path)
            is_right = ours == theirs and (ours is None) == (path in BROKEN)
            node.expect(is_right, f"{module} {path}: the node: {str(ours)[:200]}\nwasmtime: {str(theirs)[:200]}")


def rust(node: Node) -> None:
    target = Path(os.environ.get("CARGO_TARGET_DIR", node.work)) / "components"
    options = ["--manifest-path", HERE / "rust/Cargo.toml", "--target-dir", target, "--target=wasm32-wasip2"]
    build(node, "cargo", "build", "--quiet", "--locked", "--examples", *options)
    for name in ["system.wasm", "service.wasm"]:
        shutil.copy(target / "wasm32-wasip2/debug/examples" / name, node.work)
    for part, code in PARTS.items():
        compare_command(node, "system.wasm", part, code)
    compare_handler(node, "service.wasm", [*WHOLE, *BROKEN])

    # wasmtime has a network, and waits for ever in a deadlock.
    (node.work / "slice").write_bytes(INPUT)
    denials = run_and_verify(node, "system.wasm", "--arg=network")[1]
    node.expect(denials.count(b"AccessDenied") == 3 and b"HttpRequestDenied" in denials, f"the network: {denials}")
    stuck = node.run("run", "system.wasm", "slice", "--arg=deadlock")
    node.expect(stuck.returncode == 1 and "deadlock: the guest waits" in stuck.stderr, f"a deadlock: {stuck}")
    for part in ["clocks", "transfers"]:
        node.expect(run_and_verify(node, "system.wasm", f"--arg={part}")[0]["code"] == "done", part)

    # After a trap or an exit, wasmtime ends the response as if it were whole.
    for path, reason in (BROKEN | {"/trap": "panicked", "/exit": "broke off"}).items():
        (node.work / "slice").write_bytes(f"POST {path} HTTP/1.1\n\n".encode() + INPUT)
        ran = node.run("run", "service.wasm", "slice")
        node.expect(ran.returncode == 1 and reason in ran.stderr, f"{path}: {ran}")
    (node.work / "slice").write_bytes(b"POST /later HTTP/1.1\n\nhello")
    node.expect(run_and_verify(node, "service.wasm")[1].endswith(b"\r\n\r\nHELLO"), "a body after the head")
    log = node.output("logs", "slice.proof")
    node.expect("transmitted: Ok(())" in log, f"the handler learns that its response is sent: {log}")
    node.output("proof", "pack", "slice.proof", "slice", "--module", "service.wasm", "--out", "pack")
    node.output("verify", "pack")
    node.output("compare", "service.wasm", "service.wasm", "slice")


def javascript(node: Node) -> None:
    for world in ["command", "functions"]:
        options = ["--wit=wit", f"--world-name={world}", "--backend=qjs", "-o", f"{world}.wasm"]
        choose_world(node, world)
        shutil.copy(HERE / f"wasi3_{world}.js", node.work)
        build(node, NPM / "node_modules/.bin/jco", "componentize", f"wasi3_{world}.js", *options)
    compare_command(node, "command.wasm", "", 0)

    (node.work / "slice").write_text('"größer"')
    command = [*WASMTIME_RUN, "-Wcomponent-model-map", '--invoke=shout("größer")', "functions.wasm"]
    theirs = subprocess.run(command, cwd=node.work, stdout=subprocess.PIPE).stdout
    ours = run_and_verify(node, "functions.wasm", "--arg=shout")[1]
    node.expect(ours == theirs == '"GRÖSSER"\n'.encode(), f"the node: {ours}\nwasmtime: {theirs}")
    (node.work / "slice").write_text('[{"a": 1, "b\\"": 20}]')
    inverted = node.output("run", "functions.wasm", "slice", "--invoke=invert", "--out=-")
    node.expect(json.loads(inverted) == {"1": "a", "20": 'b"'}, f"a map: {inverted}")
    refused = node.run("run", "functions.wasm", "slice", "--invoke=lines")
    node.expect(refused.returncode != 0 and "`lines` takes or returns" in refused.stderr, f"a stream: {refused}")


def build_python(node: Node, world: str) -> str:
    choose_world(node, world)
    shutil.copy(HERE / "wasi3_guest.py", node.work)
    build(node, "componentize-py", "-d", "wit", "-w", world, "componentize", "wasi3_guest", "-o", "python.wasm")
    return "python.wasm"


def python_command(node: Node) -> None:
    compare_command(node, build_python(node, "command"), "", 0)


def python_handler(node: Node) -> None:
    compare_handler(node, build_python(node, "service"), ["/"])


if __name__ == "__main__":
    require("componentize-py", "nodejs", "wasm32-wasip2")
    with node_under_test() as node:
        node.output("--version")
        PROGRAMS, NPM = Path(sys.argv[2]).resolve(), Path(sys.argv[3]).resolve()
        WASMTIME, WINCH = PROGRAMS / "wasmtime/wasmtime_cli/wasmtime", "-Ccache=n,compiler=winch"
        WASMTIME_RUN = [WASMTIME, "run", WINCH]
        shutil.copytree(NPM / "node_modules/@bytecodealliance/jco/lib/wit/builtin/0.3.0", node.work / "wit/deps")
        for check in [python_handler] if sys.argv[4:] == ["more"] else [rust, javascript, python_command]:
            check(node)
