#!/usr/bin/env python3
"""Checks a whole loop: a model of the node calls `run_python`, reads the result, and answers. All proofs verify.

    tests/agents/loop.py NODE WHEELS

WHEELS has the wheels of python-data.
"""

import asyncio
import json
import sys
from pathlib import Path
from typing import Any

sys.path += [str(Path(__file__).resolve().parents[1] / folder) for folder in ("support", "language")]
import httpx
import openai
import to_gguf
from harness import Node, node_under_test
from huggingface_hub import hf_hub_download
from sessions import connect, run

MODEL = "ibm-granite/granite-4.0-350m"
# The model is too small to know this remainder.
QUESTION = "Use Python to compute 7351948271 % 997."
REMAINDER = str(7351948271 % 997)


def add_model(node: Node) -> None:
    refusal = node.run("model", "add", MODEL, "--name", "granite").stderr
    assert "`granitemoehybrid` runs only from a GGUF file" in refusal, refusal
    folder = Path(hf_hub_download(MODEL, "config.json", local_files_only=True)).parent
    to_gguf.convert(folder, node.work / "granite.gguf")
    node.output("model", "add", "granite.gguf", "--name", "granite")


async def converse(node: Node, url: str) -> list[str]:
    """Returns the slice id of each completion."""
    chat = openai.AsyncOpenAI(base_url=f"{url}/v1", api_key="unused", max_retries=0).chat.completions
    messages: list[Any] = [{"role": "user", "content": QUESTION}]
    async with connect(node, "--dir", "session") as client:
        [tool] = (await client.list_tools()).tools
        function = {"name": tool.name, "description": tool.description, "parameters": tool.input_schema}
        request = {"model": "granite", "tools": [{"type": "function", "function": function}], "temperature": 0}

        first = await chat.create(messages=messages, max_tokens=100, **request)
        print(message := first.choices[0].message, flush=True)
        [call] = message.tool_calls
        assert (first.choices[0].finish_reason, call.function.name) == ("tool_calls", "run_python"), first
        result, _ = await run(client, **json.loads(call.function.arguments))
        assert result.startswith(REMAINDER), result

        messages += [message, {"role": "tool", "tool_call_id": call.id, "content": result}]
        second = await chat.create(messages=messages, max_tokens=100, **request)
        print(message := second.choices[0].message, flush=True)
        assert second.choices[0].finish_reason == "stop" and REMAINDER in message.content, second
    return [first.slice_id, second.slice_id]


def download(node: Node, url: str, slice_id: str) -> None:
    for kind, route in ("proof", "proofs/{}"), ("input", "runs/{}/input"):
        response = httpx.get(f"{url}/v1/{route.format(slice_id)}").raise_for_status()
        (node.work / f"{slice_id}.{kind}").write_bytes(response.content)


def check(node: Node) -> None:
    add_model(node)
    (node.work / "session").mkdir()
    with node.serving() as url:
        slice_ids = asyncio.run(converse(node, url))
        for slice_id in slice_ids:
            download(node, url, slice_id)
    job = ["--model", "granite.gguf", "--arg", "output=json"]
    for arguments in [["session"], *([f"{it}.proof", f"{it}.input", *job] for it in slice_ids)]:
        print(verdict := node.output("verify", *arguments), end="", flush=True)
        assert verdict.startswith("agree"), verdict


if __name__ == "__main__":
    with node_under_test() as node:
        node.env |= {"PIP_FIND_LINKS": sys.argv[2], "NODE_NO_EAGER_COMPILE": "1"}
        node.output("module", "get", "python-data")
        check(node)
