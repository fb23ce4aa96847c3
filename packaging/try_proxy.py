#!/usr/bin/env python3
"""Tries packaging/nginx.conf with a node behind it: long uploads, events, the page, many assets, slow guests; and
the same node below a path.

    packaging/try_proxy.py target/debug/node

The script starts nginx and the node on free ports of this machine, in a directory of its own, and needs no root. With
--long, one guest also runs for longer than a minute, after which nginx gives up by default.
"""

import argparse
import base64
import http.client
import json
import os
import re
import socket
import ssl
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from urllib.parse import urljoin, urlsplit

sys.path.append(str(Path(__file__).resolve().parents[1] / "tests/support"))
from harness import TIMEOUT_S, Node, require, reserve_port, wait_until

HERE = Path(__file__).resolve().parent
TLS = HERE.parent / "tests/vectors/tls"
# More than nginx would accept, or keep in memory.
UPLOAD_BYTES = 300_000_000
CHUNK = bytes(range(256)) * 4096
# Longer than nginx waits for a response by default.
LONG_RUN_MS = 65_000

ENDLESS = b"""(module (memory (export "memory") 1)
    (func (export "run") (result i32) (loop $again (br $again)) (i32.const 0)))"""
# Commits nothing and has no output.
EMPTY = b"""(module (memory (export "memory") 1) (func (export "run") (result i32) (i32.const 0)))"""
# More gas than an endless guest can use while this script runs.
LIMITS = "[limits]\ngas = 9000000000000000000\n"

Headers = dict[str, str]


class Client:
    """Sends requests to one address, with a token."""

    def __init__(self, port: int, secret: str, tls: bool) -> None:
        self.port, self.tls = port, tls
        self.headers = {"Authorization": f"Bearer {secret}"}

    def connect(self) -> http.client.HTTPConnection:
        if not self.tls:
            return http.client.HTTPConnection("localhost", self.port, timeout=TIMEOUT_S)
        context = ssl.create_default_context(cafile=str(TLS / "certificate.pem"))
        return http.client.HTTPSConnection("localhost", self.port, timeout=TIMEOUT_S, context=context)

    def send(self, line: str, body: object = None, headers: Headers | None = None) -> http.client.HTTPResponse:
        method, path = line.split(" ", 1)
        connection = self.connect()
        connection.request(method, path, body, self.headers | (headers or {}))  # type: ignore[arg-type]
        return connection.getresponse()

    def json(self, line: str, body: object = None, headers: Headers | None = None) -> Any:  # noqa: ANN401
        response = self.send(line, body, headers)
        text = response.read()
        assert "json" in response.headers["Content-Type"], (response.status, text[:300])
        return json.loads(text)


def expect(is_so: bool, what: str, shown: object) -> None:
    assert is_so, f"{what}, but: {shown}"
    print(f"ok: {what}")


def long_body() -> Iterator[bytes]:
    for at in range(0, UPLOAD_BYTES, len(CHUNK)):
        yield CHUNK[: UPLOAD_BYTES - at]


def try_uploads(proxied: Client, direct: Client) -> None:
    length = {"Content-Length": str(UPLOAD_BYTES)}
    path = "POST /v1/slices?workload=transcode"
    through = proxied.json(path, long_body(), length)
    same = direct.json(path, long_body(), length)
    is_same = through["outcome"]["code"] == "done" and through["claim"] == same["claim"]
    expect(is_same, f"a slice of {UPLOAD_BYTES // 1_000_000} MB arrives unchanged", through)
    refused = proxied.json("POST /v1/slices?module=unknown", long_body(), length)
    expect(refused["code"] == "no_such_module", "a long slice gets the node's refusal, and not one of nginx", refused)


def try_headers(proxied: Client) -> None:
    proxied.json("POST /v1/modules?name=empty", EMPTY)
    argument = "x" * 12_000
    ran = proxied.json(f"POST /v1/slices?module=empty&arg={argument}", b"")
    expect(ran["outcome"]["code"] == "done", "a query of 12 KB passes", ran)
    parts = [("asset", str(number)) for number in range(1000)] + [("slice", "data")]
    form = "".join(f'--x\r\ncontent-disposition: form-data; name="{name}"\r\n\r\n{part}\r\n' for name, part in parts)
    headers = {"Accept": "application/octet-stream", "Content-Type": "multipart/form-data; boundary=x"}
    response = proxied.send("POST /v1/slices?module=empty&id=a//b", f"{form}--x--\r\n".encode(), headers)
    response.read()
    is_short = response.status == 200 and "Slice-Proof" not in response.headers
    expect(is_short, "the response to a job with 1000 assets has short headers", response.headers)
    link = urljoin("/v1/slices", response.headers["Link"].split(">")[0].removeprefix("<"))
    proof = proxied.json(f"GET {link}")
    is_whole = proof["slice_id"] == "a//b" and len(proof["job"]["assets"]) == 1000
    expect(is_whole, "`Link` leads to its proof", link)


def try_events(proxied: Client) -> None:
    proxied.json("POST /v1/modules?name=endless", ENDLESS)
    accepted = proxied.send("POST /v1/slices?module=endless", b"", {"Prefer": "respond-async"})
    task = urljoin("/v1/slices", accepted.headers["Location"])
    events = proxied.send(f"GET {task}/events", headers={"Accept": "text/event-stream"})
    first = events.readline()
    # nginx would hold back the first event until the task ends, and the task runs until it is cancelled.
    expect(first.startswith((b"event:", b"data:", b"id:", b":")), "an event arrives while the task runs", first)
    proxied.send(f"POST {task}/cancel").read()
    rest = events.read().decode()
    expect("id: ended" in rest or "id:ended" in rest, "the last event arrives when the task is cancelled", rest)


def try_page(proxied: Client, secret: str) -> None:
    password = base64.b64encode(f"anyone:{secret}".encode()).decode()
    browser = Client(proxied.port, secret, tls=True)
    browser.headers = {"Authorization": f"Basic {password}", "Sec-Fetch-Site": "same-origin"}
    page = browser.send("GET /").read().decode()
    # What the page loads, and what its script refreshes.
    parts = re.findall(r'"\./page/([^"]+)"', page) + re.findall(r'data-part="([^"]+)"', page)
    found = {part: browser.send(f"GET /page/{part}").status for part in parts}
    expect(len(found) > 5 and set(found.values()) == {200}, "the page and its parts load", found)
    own = {"Origin": f"https://localhost:{proxied.port}", "Sec-Fetch-Mode": "cors"}
    added = browser.send("POST /v1/modules?name=dropped", EMPTY, own)
    expect(added.status in (200, 201), "the page can add a module", added.read())
    foreign = browser.json("POST /v1/modules?name=dropped", EMPTY, {"Origin": "https://example.org"})
    expect(foreign["code"] == "cross_origin", "a page of another origin cannot", foreign)


def try_path(proxied: Client) -> None:
    """Follows the references of the page, of a task and of a run below the path."""
    page = proxied.send("GET /compute/").read().decode()
    # nginx decodes a path before it takes the prefix away, so a slash in an id is lost.
    named = [link for link in re.findall(r' (?:href|src|action)="([^"]+)"', page) if "%2F" not in link]
    found = [urljoin("/compute/", link) for link in named]
    links = {link: proxied.send(f"GET {link}").status for link in found if not link.startswith("data:")}
    is_below = all(link.startswith("/compute/") for link in links)
    expect(len(links) > 5 and is_below and set(links.values()) == {200}, "below a path, the page's links work", links)
    accepted = proxied.send("POST /compute/v1/slices?workload=transcode", b"x", {"Prefer": "respond-async"})
    task = urljoin("/compute/v1/slices", accepted.headers["Location"])
    status = proxied.json(f"GET {task}")
    expect(status["task"] == task.rsplit("/")[-1], "`Location` leads to the task there", task)


def try_long_run(proxied: Client) -> None:
    ended = proxied.json(f"POST /v1/slices?module=endless&timeout_ms={LONG_RUN_MS}", b"another")
    expect(ended["code"] == "deadline", f"the response to a run of {LONG_RUN_MS // 1000} s arrives", ended)


def site(port: int, node_port: int) -> str:
    """Returns nginx.conf with the ports and the certificate of this trial."""
    text = (HERE / "nginx.conf").read_text()
    for pattern, value in [
        (r"\n *listen \[::\]:443 ssl;", ""),
        (r"listen 443 ssl;", f"listen 127.0.0.1:{port} ssl;"),
        (r"server 127\.0\.0\.1:7700;", f"server 127.0.0.1:{node_port};"),
        (r"/etc/letsencrypt/\S+/fullchain\.pem", str(TLS / "certificate.pem")),
        (r"/etc/letsencrypt/\S+/privkey\.pem", str(TLS / "key.pem")),
    ]:
        text, count = re.subn(pattern, value, text)
        assert count == 1, f"nginx.conf has `{pattern}` {count} times"
    # The same node again, below a path.
    (root,) = re.findall(r"\n    location / \{.*?\n    \}\n", text, re.DOTALL)
    below = root.replace("location / {", "location /compute/ {").replace("//compute_node;", "//compute_node/;")
    return text.replace(root, root + below)


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@contextmanager
def nginx(directory: Path, node_port: int) -> Iterator[int]:
    """Runs nginx with Debian's settings and the site of nginx.conf, and yields its port."""
    port = reserve_port()
    (directory / "site.conf").write_text(site(port, node_port))
    kinds = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
    paths = "\n".join(f"{kind}_temp_path {directory}/{kind};" for kind in kinds)
    (directory / "nginx.conf").write_text(
        f"daemon off; pid {directory}/pid; events {{}}\n"
        f"http {{ access_log off; gzip on;\n{paths}\ninclude {directory}/site.conf; }}\n"
    )
    log = directory / "nginx.log"
    with subprocess.Popen(["nginx", "-p", directory, "-c", directory / "nginx.conf", "-e", log]) as process:
        try:
            wait_until("nginx to listen", lambda: process.poll() is not None or is_listening(port))
            yield port
        finally:
            process.terminate()


def main() -> None:
    parser = argparse.ArgumentParser(description=(__doc__ or "").splitlines()[0])
    parser.add_argument("program", type=Path, help="the built program")
    parser.add_argument("--long", action="store_true", help="also run a guest for longer than a minute")
    arguments = parser.parse_args()
    os.environ["PATH"] += ":/usr/sbin"
    require("nginx")
    with tempfile.TemporaryDirectory(prefix="try-proxy-") as work:
        node = Node(arguments.program.resolve(), Path(work))
        node.configure(LIMITS)
        secret = node.add_token("alice", "admin")
        with node.serving("--behind-proxy") as url, nginx(node.work, node_port := urlsplit(url).port or 0) as port:
            proxied, direct = Client(port, secret, tls=True), Client(node_port, secret, tls=False)
            try_uploads(proxied, direct)
            try_headers(proxied)
            try_events(proxied)
            try_page(proxied, secret)
            try_path(proxied)
            if arguments.long:
                try_long_run(proxied)


if __name__ == "__main__":
    main()
