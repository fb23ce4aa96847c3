"""Modules that are edited after their import."""

import os
from pathlib import Path

from harness import Node
from mcp import Client
from sessions import connect, run

IMPORTS = "import importlib, shop; from shop import rate, RATE as R; from shop.taxes import *; RATE = 0"
USE = "print(shop.rate(), rate(), R, RATE)"


def source(rate: int) -> str:
    return f"RATE = {rate}\ndef rate(): return {rate}\n"


def edit(file: Path, text: str) -> None:
    """Keeps the time of the file."""
    file.write_text(text)
    os.utime(file, (10**9, 10**9))


async def expect(client: Client, code: str, printed: str, *notes: str) -> None:
    text, _ = await run(client, code)
    given = [line for line in text.splitlines() if line.startswith("[")]
    assert f"{printed}\n" in text and len(given) == len(notes), text
    assert all(note in line for note, line in zip(notes, given, strict=True)), text


async def check(node: Node) -> None:
    taxes = node.work / "edits/shop/taxes.py"
    taxes.parent.mkdir(parents=True)
    edit(taxes.with_name("__init__.py"), "from .taxes import RATE, rate")
    edit(taxes, source(1))
    old = "OLD code of `shop.taxes`"
    reloaded = "reloaded `shop.taxes`"
    async with connect(node, "--dir", "edits") as client:
        await expect(client, f"{IMPORTS}\n{USE}", "1 1 1 0")
        edit(taxes, source(2))
        await expect(client, f"%autoreload 1\n{USE}", "1 1 1 0", "no effect", old)
        await expect(client, f"%load_ext autoreload\n%autoreload 2\n{USE}", "2 2 2 0", reloaded)
        write = f"with open('shop/taxes.py', 'w') as file: file.write({source(3)!r})"
        await expect(client, f"{write}\n{USE}", "2 2 2 0", old)
        await expect(client, USE, "3 3 3 0", reloaded)
        for text, error in ("def rate(:", "SyntaxError"), (source(4) + "1 / 0", "ZeroDivisionError"):
            edit(taxes, text)
            await expect(client, "print(shop.taxes.rate())", "3", error, old)
        taxes.unlink()
        await expect(client, USE, "3 3 3 0", "`shop.taxes` is gone")
        edit(taxes, "RATE = 5")
        await expect(client, "print(R, hasattr(shop.taxes, 'rate'))", "5 False", reloaded, "OLD: `rate`")
        edit(taxes, "RATE = 6")
        await expect(client, "%autoreload 0\nprint(importlib.reload(shop.taxes).RATE, R)", "6 5", "OLD: `RATE`")
    print("passed: edits", flush=True)
