"""A node that sells runs: `/mcp`, the Python client, and `node mcp --on`."""

import asyncio
import io
import json
import os
import re
import sys
import tarfile
from contextlib import chdir
from decimal import Decimal
from unittest import TestCase, mock

import httpx
from harness import ROOT, Node, wait_until
from mcp import Client
from mcp.client.streamable_http import create_mcp_http_client, streamable_http_client
from sessions import connect, run

sys.path.append(str(ROOT / "python"))
import compute_node

IN_TOKYO = "import time; assert time.localtime().tm_zone == 'JST'"


def over_http(url: str, token: str, **headers: str) -> Client:
    http = create_mcp_http_client({"Authorization": f"Bearer {token}", **headers})
    return Client(streamable_http_client(f"{url}/mcp?tool=adder&time_zone=Asia/Tokyo", http_client=http))


async def hosted(node: Node, url: str, buyer: str, other: str) -> None:
    assert httpx.post(f"{url}/mcp", json={}).status_code == 401
    http = httpx.Client(base_url=f"{url}/v1", headers={"Authorization": f"Bearer {buyer}"}, timeout=300)
    http.put("/sessions/default/files/a.txt", content=b"one").raise_for_status()
    http.put("/sessions/default/files/new%2Fc.txt", content=b"two").raise_for_status()
    for name in "..%2Fa", ".session%2Flast", "directory%2F":
        assert http.put(f"/sessions/default/files/{name}", content=b"x").status_code == 422
    async with over_http(url, buyer) as client:
        await run(client, f"{IN_TOKYO}; open('b.txt', 'w').write(open('a.txt').read() * 2)")
        assert (await client.call_tool("add", {"a": 1, "b": 2})).content[0].text.strip() == "3"
    async with over_http(url, buyer, **{"Cost-Max": "0.5"}) as client:
        await run(client, "1", fails=True)
    assert http.get("/account").json()["used"] == "2.00"
    async with over_http(url, other) as client:
        assert "deposit" in (await run(client, "1", fails=True))[0]
    tarfile.open(fileobj=io.BytesIO(http.get("/sessions/default").content)).extractall(node.work / "hosted")
    theirs = http.get("/sessions/default", headers={"Authorization": f"Bearer {other}"})
    assert b"a.txt" not in theirs.content and (node.work / "hosted/b.txt").read_text() == "oneone"
    assert (node.work / "hosted/new/c.txt").read_text() == "two"
    assert [http.delete("/sessions/default").status_code for _ in range(2)] == [204, 404]


def local_client(node: Node) -> None:
    """The manual's example, in which no node runs."""
    example = re.findall(r"```python\n(.*?)```", (ROOT / "docs/agents.md").read_text(), re.DOTALL)[0]
    (node.work / "bin").mkdir()
    (node.work / "bin/compute-node").symlink_to(node.program)
    env = node.env | {"PATH": f"{node.work}/bin:{node.env['PATH']}"}
    with chdir(node.work), mock.patch.dict(os.environ, env):
        exec(example, {})
    assert "up to step 2" in node.output("verify", "saved", "--step", "2")
    journal = node.work / "saved/.session"
    max(journal.glob("files/*"), key=lambda file: file.stat().st_size).write_bytes(b"damaged")
    assert node.run("verify", "saved").returncode == 1
    assert (journal / "000002.output").stat().st_size < 10_000, "a layer is stored once"
    wait_until("the end of the node", lambda: node.run("health").returncode != 0)


def python_client(node: Node, url: str, buyer: str) -> None:
    client = compute_node.Node(url, token=buyer)
    result = client.run_python("import matplotlib.pyplot as p; p.plot([1]); open('d/b', 'w')", {"d/a": b""})
    assert len(result.images) == 1 and list(result.files) == ["d/b"] and result.cost == Decimal(1), result
    archive = client.run_python("import zipfile; unclosed = zipfile.ZipFile('a.zip', 'w')").files["a.zip"]
    assert archive.startswith(b"PK"), "a single call ends as a script does"
    session = client.session()
    with mock.patch.dict(os.environ, TZ="Asia/Tokyo"):
        assert not session.run_python(f"{IN_TOKYO}; x = 6").failed
    result = session.run_python("import os; x = 7; large = os.urandom(1 << 20) * 80; print('shown')")
    assert result.stdout.startswith("shown\n[the variables are as they were") and result.failed, result
    assert session.run_python("x * 7").stdout == "42\n" and session.run_python("x", reset=True).failed
    with TestCase().assertRaisesRegex(ValueError, "a session holds"):
        client.run_python("1", {str(number): b"" for number in range(10_001)})
    with TestCase().assertRaisesRegex(ValueError, "`a` cannot be both"):
        client.run_python("1", {"a": b"", "a/b": b""})


async def on_a_remote(node: Node) -> None:
    async with connect(node, "--dir", "bought", "--on", "seller", "--cost-max", "2.5") as client:
        (node.work / "bought/.gitignore").write_text("*.log")
        await run(client, f"{IN_TOKYO}; x = 6; open('own.log', 'w').close()")
        (node.work / "bought/late.pem").touch(0o600)
        refusal, _ = await run(client, "x * 7", fails=True)
        assert "private files (`late.pem`)" in refusal and "own.log" not in refusal, refusal
        assert "--with-sensitive" in node.run("mcp", "--dir", "bought", "--on", "seller", "--cost-max", "1").stderr
        (node.work / "bought/late.pem").unlink()
        assert (await run(client, "x * 7"))[0].startswith("42")
        refusal, _ = await run(client, "1", fails=True)
        assert "--cost-max" in refusal and "no file was changed" in refusal, refusal
    async with connect(node, "--dir", "raising", "--on", "seller", "--cost-max", "1") as client:
        await run(client, "1 / 0", fails=True)
    newest = node.output("list", "--json", "--token", "buyer").splitlines()[0]
    assert json.loads(newest)["mark"] == "failed", newest


def check(node: Node) -> None:
    local_client(node)
    (node.data / "config.toml").write_text("[market]\nunit = 'EUR'\nprices.default = { run = '1' }\n")
    new = ["--permission", "run", "--save"]
    buyer, other = [node.output("token", "new", it, "--account", it, *new).strip() for it in ("buyer", "other")]
    with node.serving() as url:
        node.output("account", "deposit", "buyer", "100", "--reference", "first")
        asyncio.run(hosted(node, url, buyer, other))
        python_client(node, url, buyer)
        (node.work / "token").write_text(buyer)
        (node.work / "token").chmod(0o600)
        key = node.output("key", "show").split()[1]
        node.output("remote", "add", "seller", url, "--key", key, "--token-file", "token")
        with mock.patch.dict(node.env, TZ="Asia/Tokyo"):
            asyncio.run(on_a_remote(node))
    print("passed: serving", flush=True)
