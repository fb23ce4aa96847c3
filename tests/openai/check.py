#!/usr/bin/env python3
"""Runs stored models of a node through the unmodified packages `openai`, `langchain-openai` and npm's `ai`.

    tests/openai/check.py target/debug/node FOLDER

The clients get only the node's address and a token. FOLDER has `node_modules` with the packages for JavaScript. The
models stay in the Hub's cache (`HF_HOME`): 0.8 GB. Needs espeak-ng and Node.js.
"""

import os
import shutil
import subprocess
import sys
from array import array
from collections.abc import Callable
from pathlib import Path
from typing import Any

import openai
from text import COMPLETION, END_TOKENS, MESSAGES, as_chat_model, check_langchain, check_openai

sys.path.append(str(Path(__file__).resolve().parents[1] / "support"))
from harness import node_under_test, require

HERE = Path(__file__).resolve().parent
MODELS = {
    "embeddings": "sentence-transformers/all-MiniLM-L6-v2",
    "speech": "openai/whisper-tiny",
}
SPEECH = "Please keep your ticket with you until the end of the journey. He knows every island on the way."

Create = Callable[..., Any]


def check_chat(client: openai.OpenAI) -> None:
    # The types of the package have no `slice_id`.
    create: Create = client.chat.completions.create
    create_raw: Create = client.chat.completions.with_raw_response.create
    raw = create_raw(model="chat", messages=MESSAGES)
    completion = raw.parse()
    assert completion.choices[0].message.content == COMPLETION, completion
    assert (completion.choices[0].finish_reason, completion.usage.completion_tokens) == ("stop", 7), completion
    assert raw.headers["slice-id"] == completion.slice_id
    proof: Any = client.get(f"/proofs/{completion.slice_id}", cast_to=object)
    assert proof["outcome"]["code"] == "done", proof

    sampled = {"model": "chat", "messages": MESSAGES, "seed": 7}
    chunks = list(create(stream=True, stream_options={"include_usage": True}, **sampled))
    deltas = [chunk.choices[0].delta.content for chunk in chunks if chunk.choices and chunk.choices[0].delta.content]
    assert len(deltas) > 1 and chunks[-1].usage.completion_tokens > 1, chunks
    again = create(**sampled)
    assert again.choices[0].message.content == "".join(deltas), (again, deltas)

    stopped = create(model="chat", messages=MESSAGES, stop=" is")
    assert stopped.choices[0].message.content == "The capital of France", stopped


def check_errors(client: openai.OpenAI, url: str) -> None:
    create: Create = client.chat.completions.create
    tool = {"type": "function", "function": {"name": "f"}}
    cases: list[tuple[type[openai.APIStatusError], str, dict[str, Any]]] = [
        (openai.BadRequestError, "n", {"n": 0}),
        (openai.BadRequestError, "messages", {"messages": [{"role": "user", "content": "word " * 9000}]}),
        (openai.BadRequestError, "tools", {"tools": [tool]}),
        (openai.NotFoundError, "model", {"model": "other"}),
    ]
    for kind, param, more in cases:
        try:
            create(**{"model": "chat", "messages": MESSAGES, **more})
        except kind as error:
            assert error.param == param and error.code, error
        else:
            raise AssertionError(f"{more} is no error")
    try:
        openai.OpenAI(base_url=f"{url}/v1", api_key="wrong", max_retries=0).models.list()
    except openai.AuthenticationError as error:
        assert error.code == "unauthorized", error
    else:
        raise AssertionError("a wrong token is no error")


def check_embeddings(client: openai.OpenAI) -> None:
    texts = ["A cat sits on the mat.", "A kitten is lying on a rug.", "The share price fell by two percent."]
    made = client.embeddings.create(model="embeddings", input=texts)
    cat, kitten, price = (one.embedding for one in made.data)
    assert len(cat) == 384 and made.usage.prompt_tokens > 20, made.usage

    def similarity(one: list[float], other: list[float]) -> float:
        return sum(a * b for a, b in zip(one, other, strict=True))

    near, far = similarity(cat, kitten), similarity(cat, price)
    assert near > 0.5 > 0.2 > far, (near, far)
    floats = client.embeddings.create(model="embeddings", input=texts[0], encoding_format="float")
    # Each element has 32 bits. The client reads some of them from text, and others from their bytes.
    assert array("f", floats.data[0].embedding) == array("f", cat)


def check_speech(client: openai.OpenAI, work: Path) -> None:
    audio = work / "speech.wav"
    subprocess.run(["espeak-ng", "-v", "en-us", "-s", "150", "-w", audio, SPEECH], check=True)
    transcript = client.audio.transcriptions.create(model="speech", file=audio)
    assert "ticket with you until the end of the journey" in transcript.text, transcript
    subtitles = client.audio.transcriptions.create(model="speech", file=audio, response_format="srt", language="en")
    assert str(subtitles).startswith("1\n00:00:00,000 --> "), subtitles


if __name__ == "__main__":
    require("espeak-ng", "nodejs")
    with node_under_test() as node:
        for name, model in MODELS.items():
            node.output("compute", "model", "add", model, "--name", name)
        for name in END_TOKENS:
            node.output("compute", "model", "add", as_chat_model(node.work / name))
        secret = node.add_token("client", "run")
        with node.serving() as url:
            client = openai.OpenAI(base_url=f"{url}/v1", api_key=secret, max_retries=0)
            assert {model.id for model in client.models.list()} == {*MODELS, *END_TOKENS}
            check_chat(client)
            check_openai(f"{url}/v1", secret)
            check_langchain(f"{url}/v1", secret)
            check_errors(client, url)
            check_embeddings(client)
            check_speech(client, node.work)
            print("the packages for Python work")
            shutil.copy(HERE / "check.mjs", node.work)
            (node.work / "node_modules").symlink_to(Path(sys.argv[2]).resolve() / "node_modules")
            env = os.environ | {"OPENAI_BASE_URL": f"{url}/v1", "OPENAI_API_KEY": secret}
            subprocess.run(["node", "check.mjs"], cwd=node.work, env=env, check=True)
