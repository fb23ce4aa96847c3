#!/usr/bin/env python3
"""Checks embeddings, reranking and speech recognition with published models and the package `openai`.

    tests/openai/encoders_and_speech.py target/debug/node

The models stay in the Hub's cache (`HF_HOME`): 0.3 GB. Needs espeak-ng.
"""

import math
import subprocess
import sys
import wave
from collections.abc import Callable
from pathlib import Path
from typing import Any

import openai
from openai.types.audio import TranscriptionVerbose

sys.path.append(str(Path(__file__).resolve().parents[1] / "support"))
from harness import node_under_test, require

MODELS = {
    "embeddings": "sentence-transformers/all-MiniLM-L6-v2",
    "reranker": "cross-encoder/ms-marco-MiniLM-L6-v2",
    "speech": "openai/whisper-tiny",
}
ENGLISH = "Please keep your ticket with you until the end of the journey."
# The part that whisper-tiny recognizes in synthesized speech.
RECOGNIZED = "Please keep your ticket"
GERMAN = "Guten Morgen. Ich habe einen Hund und eine Katze. Das Wetter ist heute sehr gut."
PAUSE_SECONDS = 35

Create = Callable[..., Any]


def assert_refused(param: str, create: Create, **fields: object) -> None:
    try:
        create(**fields)
    except openai.BadRequestError as error:
        assert error.param == param, error
    else:
        raise AssertionError(f"{fields} is no error")


def check_embeddings(client: openai.OpenAI) -> None:
    create: Create = client.embeddings.create
    whole = create(model="embeddings", input="A ship.").data[0].embedding[:64]
    short = create(model="embeddings", input="A ship.", dimensions=64).data[0].embedding
    assert math.dist([x / math.hypot(*whole) for x in whole], short) < 1e-5, short

    texts = ["A ship.", "ship " * 300]
    notes = [item.model_extra.get("notes") for item in create(model="embeddings", input=texts).data]
    assert notes == [None, ["the text has 302 tokens, and is truncated to the model's 256"]], notes
    assert_refused("input", create, model="embeddings", input=texts, extra_body={"truncate": False})
    assert_refused("input_type", create, model="embeddings", input="a", extra_body={"input_type": "query"})


def check_rerank(client: openai.OpenAI) -> None:
    def rerank(**fields: object) -> Any:  # noqa: ANN401
        return client.post("/rerank", body={"query": "How many people live in Berlin?", **fields}, cast_to=object)

    answer = {"text": "Berlin has a population of 3,520,031 registered inhabitants."}
    documents = ["Bread is made of flour.", answer, ""]
    best, _ = rerank(model="reranker", documents=documents, top_n=2, return_documents=True)["results"]
    assert (best["index"], best["document"]) == (1, answer), best
    # The score of Transformers.
    assert math.isclose(best["relevance_score"], 8.7619, rel_tol=0.02), best
    assert_refused("documents", rerank, model="reranker", documents=[])


def speak(file: Path, voice: str, text: str, pause_seconds: int) -> Path:
    """Writes synthesized speech after a pause."""
    subprocess.run(["espeak-ng", "-v", voice, "-s", "140", "-w", file, text], check=True)
    with wave.open(str(file)) as spoken:
        params, frames = spoken.getparams(), spoken.readframes(spoken.getnframes())
    with wave.open(str(file), "wb") as padded:
        padded.setparams(params)
        padded.writeframes(bytes(pause_seconds * params.framerate * params.sampwidth) + frames)
    return file


def check_speech(client: openai.OpenAI, work: Path) -> None:
    create: Create = client.audio.transcriptions.create
    english = speak(work / "english.wav", "en-us", ENGLISH, PAUSE_SECONDS)
    verbose = create(model="speech", file=english, response_format="verbose_json", timestamp_granularities=["word"])
    TranscriptionVerbose.model_validate(verbose.to_dict())
    assert verbose.text.startswith(RECOGNIZED), verbose
    assert [word.word for word in verbose.words] == verbose.text.split(), verbose
    times = [time - PAUSE_SECONDS for word in verbose.words for time in (word.start, word.end)]
    assert times == sorted(times) and -0.3 < times[0] < 0.3 and times[-1] > verbose.duration - PAUSE_SECONDS - 1, times
    assert abs(verbose.segments[0].start - PAUSE_SECONDS) < 0.5, verbose

    events = list(create(model="speech", file=english, response_format="text", stream=True, prompt="A ferry."))
    assert "".join(event.delta for event in events[:-1]) == events[-1].text, events
    assert events[-1].text.startswith(RECOGNIZED), events

    german = speak(work / "german.wav", "de", GERMAN, PAUSE_SECONDS)
    translated = client.audio.translations.create(model="speech", file=german).text
    assert "I have" in translated and "habe" not in translated, translated


if __name__ == "__main__":
    require("espeak-ng")
    with node_under_test() as node:
        for name, model in MODELS.items():
            node.output("compute", "model", "add", model, "--name", name)
        with node.serving() as url:
            client = openai.OpenAI(base_url=f"{url}/v1", api_key="unused", max_retries=0)
            check_embeddings(client)
            check_rerank(client)
            check_speech(client, node.work)
