"""A session reads as a notebook: in the web UI, and in the page that `proof page` writes."""

import base64
import json
import re
import subprocess
import zipfile
from pathlib import Path
from urllib.error import HTTPError

from browser import Node, said

PNG = base64.b64decode(
    "iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAYAAAAfFcSJAAAADUlEQVR42mNk+M9QDwADhgGAWjR9awAAAABJRU5ErkJggg=="
)
CODE = "print('<b>total</b>')"
PRINTED = "<b>total</b>\t90071992547409.93"
# The runtime fails on a slice of this length.
FAILING_BYTES = 2000
FAILING = "1 / 0" + " " * FAILING_BYTES
HELLO = {"protocolVersion": "2025-06-18", "capabilities": {}, "clientInfo": {"name": "test", "version": "1"}}


def add_runtime(node):
    memory = bytearray()

    def place(content):
        memory.extend(content)
        return f"(i32.const {1000 + len(memory) - len(content)}) (i32.const {len(content)})"

    def save(path, content):
        return f"(call $save {place(b'out/' + path)} {place(content)})"

    def end(failed):
        return save(b"result.json", json.dumps({"failed": failed, "removed": []}).encode())

    start = f"""(func (export "_start")
      (drop (call $mkdir (i32.const 3) {place(b"out/files")}))
      (drop (call $mkdir (i32.const 3) {place(b"out/figures")}))
      {save(b"state", b"variables")}
      (if (i64.gt_u (call $length) (i64.const {FAILING_BYTES}))
        (then {save(b"stdout", b"ZeroDivisionError")} {end(True)})
        (else {save(b"stdout", PRINTED.encode())} {save(b"figures/1.png", PNG)}
          {save(b"files/<b>.html", b"<b>sum</b>")} {end(False)})))"""
    helpers = (Path(__file__).parents[2] / "conformance/tree.wat").read_text().split('(func (export "_start")')[0]
    data = "".join(f"\\{byte:02x}" for byte in memory)
    module = node.file("fake.wat", f'{helpers} {start} (data (i32.const 1000) "{data}"))')
    (node.directory / "root").mkdir()
    node.command("module", "add", module, "--name", "fake-module")
    node.command("runtime", "add", "fake", "--module=fake-module", "--root", node.file("root/driver", "none").parent)


def call(code):
    params = {"name": "run_python", "arguments": {"code": code}}
    return json.dumps({"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": params})


def run_steps(node, *codes):
    command = [*node.program, "mcp", "--dir", node.directory / "work", "--runtime=fake"]
    hello = json.dumps({"jsonrpc": "2.0", "id": 0, "method": "initialize", "params": HELLO})
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as server:
        for request in [hello, *map(call, codes)]:
            print(request, file=server.stdin, flush=True)
            assert "result" in json.loads(server.stdout.readline())


def ends(node, line, code):
    ran = subprocess.run(
        [*node.program, *line.split()], cwd=node.directory, capture_output=True, text=True, check=False
    )
    assert ran.returncode == code, ran
    return ran.stdout + ran.stderr


def status(node, path, headers):
    try:
        node.ask("GET", path, **headers)
    except HTTPError as error:
        return error.code
    return 200


def check_notebook(browser, name):
    browser.sees("#step-2.raised", "ZeroDivisionError")
    assert browser.text("#step-1 .source") == CODE and browser.text("#step-1 .printed") == PRINTED
    assert "failed" in browser.text("#step-2 .marks") and "failed" not in browser.text("#step-1 .marks")
    assert "unknown runtime not run again" in browser.text("#step-1 .marks")
    assert "computed by step 1, then edited" in browser.text("main") and "node verify" in browser.text("main")
    assert not browser.count(".cell b, .outside b")
    browser.until("the figure", lambda: browser.js("return document.querySelector('#step-1 img').naturalWidth"))
    browser.look_everywhere(name)


def in_the_ui(browser, node):
    browser.open(node.url + "/sessions")
    browser.look_everywhere("sessions")
    browser.click("tbody a")
    check_notebook(browser, "session")
    address = browser.driver.current_url
    shown = ends(node, "proof show work/.session/000002.proof", 0)
    assert "disagree" not in shown
    browser.open(node.url + "/runs/" + re.search(r"slice id +(\S+)", shown)[1])
    browser.sees("#step-2.raised", "1 / 0")
    assert browser.count(".cell") == 1 and "done" not in browser.text(".outcome")
    browser.look_everywhere("step")
    return address


def as_one_file(browser, node):
    assert "private files (`secret.txt`)" in ends(node, "proof page work", 2)
    ends(node, "proof page work --with-sensitive", 0)
    assert "agree: the chain is complete up to step 3" in ends(node, "verify work.html", 0)
    browser.open((node.directory / "work.html").as_uri())
    check_notebook(browser, "session-page")
    ends(node, "proof pack work --with-sensitive", 0)
    ends(node, "proof page work.proof.zip packed.html", 0)
    ends(node, "verify packed.html", 0)
    ends(node, "proof page work work.proof.zip --with-sensitive", 2)
    ends(node, "proof page empty.html", 0)
    for changed, old, reason in [
        ("000001.json", b"total", "its code or its list of files"),
        ("000001.output", b"total", "its output is not that of its proof"),
        ("<b>.html", b"sum", "is not what the session has computed"),
    ]:
        path = node.directory / "changed.proof.zip"
        with zipfile.ZipFile(node.directory / "work.proof.zip") as true, zipfile.ZipFile(path, "w") as false:
            for name in true.namelist():
                false.writestr(name, true.read(name).replace(old, old.upper() if name.endswith(changed) else old))
        browser.open((node.directory / "empty.html").as_uri())
        browser.find("input[type=file]").send_keys(str(path))
        browser.sees("main", reason)
        assert not browser.count(".cell")


def with_a_changed_journal(browser, node, address):
    output = node.directory / "work/.session/000002.output"
    output.write_bytes(output.read_bytes().replace(b"Zero", b"Hero"))
    assert "disagree" in ends(node, "proof show work/.session/000002.proof", 1)
    ends(node, "proof page work --with-sensitive", 2)
    browser.open(address)
    browser.sees("main", "The session is damaged: step 2")
    assert browser.count(".cell") == 1


def with_tokens(node, local):
    def token(name, *options):
        secret = json.loads(node.command("token", "new", name, *options, "--save", "--json"))["secret"]
        return {"Authorization": f"Bearer {secret}"}

    admin = token("boss", "--permission", "admin")
    own = token("ann", "--permission", "run")
    other = token("bob", "--permission", "run")
    mcp = {"Content-Type": "application/json", "Accept": "application/json, text/event-stream"}
    node.ask("POST", "/mcp?runtime=fake&session=sales", call(CODE).encode(), **own, **mcp)
    page = node.ask("GET", "/sessions/sales", **own).decode()
    figure = re.search(r'<img src="\.\.([^"]+)', page)[1]
    assert node.ask("GET", figure, **own) == PNG
    for path, name in [("/sessions/sales", "ann"), (figure, "ann"), (local, "-")]:
        assert status(node, path, other) == 404
        assert [status(node, f"{path}?token={name}", who) for who in (other, admin)] == [403, 200]
    assert [node.ask("GET", "/sessions", **who).count(b'"sessions/') for who in (other, own, admin)] == [0, 1, 2]

    proof_id = re.search(r"proof (\w{64})", page)[1]
    run = re.search(r'href="(runs/[^"]+)', node.ask("GET", "/runs", **own).decode())[1]
    node.ask("DELETE", "/v1/sessions/sales", **own)
    page = node.ask("GET", "/" + run, **own).decode()
    assert "its code is not shown" in page and proof_id in page
    assert node.ask("GET", re.search(r'<img src="\.\.([^"]+)', page)[1], **own) == PNG


def journey(browser, program):
    with Node(program) as node:
        add_runtime(node)
        (node.directory / "work").mkdir()
        node.file("work/open.txt", "open").chmod(0o644)
        node.file("work/secret.txt", "secret").chmod(0o600)
        run_steps(node, CODE)
        node.file("work/<b>.html", "edited")
        run_steps(node, FAILING, CODE)
        address = in_the_ui(browser, node)
        said("a session and its steps read as cells")
        as_one_file(browser, node)
        said("its page has the same cells, and a changed pack has none")
        with_a_changed_journal(browser, node, address)
        browser.check_console()
        browser.open("about:blank")
        with_tokens(node, address.removeprefix(node.url))
        said("only its token and an admin see a session")
