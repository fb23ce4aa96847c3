"""The pack of a session with variables, on every compiler."""

import asyncio

from harness import Node
from sessions import connect, run

# A NaN's bits depend on the CPU, unless the meter has replaced them.
FIRST = "import numpy as np; nan = np.zeros(9) / np.zeros(9), np.sqrt(-np.ones(9, 'f')); x = 6"

# The meter's charge for the interpreter's frames must end this before any native stack does.
ENDLESS = "import sys; sys.setrecursionlimit(10**6)\ndef f(n): return max(map(f, [n]))\nf(0)"


async def make_session(node: Node) -> None:
    async with connect(node, "--dir", "packed") as client:
        await run(client, FIRST)
        assert "exceeded the stack" in (await run(client, ENDLESS, fails=True))[0]
        assert (await run(client, "x * 7"))[0].startswith("42")


def check(node: Node) -> None:
    asyncio.run(make_session(node))
    node.output("proof", "pack", "packed")
    verify = ["verify", "packed.proof.zip", "--timeout", "1h", "--engines"]
    assert node.output(*verify, "cranelift,winch,v8").startswith("agree")
    assert node.output(*verify, "pulley,wasmi", "--step", "2").startswith("agree")
    print("passed: engines", flush=True)
