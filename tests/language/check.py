#!/usr/bin/env python3
"""Runs models of the Hugging Face Hub, and compares their outputs with those of Transformers.

    tests/language/check.py target/debug/node [large]

The models stay in the Hub's cache (`HF_HOME`): 1.2 GB, and 1.3 GB for the other, `large` ones.
Needs espeak-ng, and the Python packages `gguf` and `huggingface_hub`.
"""

import gzip
import json
import math
import os
import subprocess
import sys
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import to_gguf
from huggingface_hub import hf_hub_download

sys.path.append(str(Path(__file__).resolve().parents[1] / "support"))
from harness import ROOT, Node, ffmpeg, node_under_test, require, size

TEXT = """
Good morning, and welcome to the harbour. The first ferry leaves at nine o'clock from the northern pier. Please keep
your ticket with you until the end of the journey. It may rain in the afternoon, so take a coat. The captain has
worked on this ship for twenty years. He knows every rock and every island on the way. At noon we will have soup and
bread in the dining room. If you feel sick, look at the horizon and breathe slowly. We return to the city before
sunset. Thank you for travelling with us today.
"""

# Thirty seconds and more, so that Whisper needs two windows. It recognizes these words in synthesized speech.
SPEECH = """
Good morning, and welcome to the harbor. Please keep your ticket with you until the end of the journey. It may rain in
the afternoon, so take a coat. The captain has worked on this ship for many years. He knows every rock and every
island on the way. If you feel sick, look at the horizon and breathe slowly. We return to the city before sunset.
There is soup and bread in the kitchen. Please stay in your seat while the ship is moving. Thank you for your visit
today.
"""
WORD_ERROR_RATE_MAX = 0.05

# Two sentences in a recording of 140 seconds: the start in seconds, the gain, the text, and a word that Whisper hears.
SENTENCES = [(8, 1, "Good morning, and welcome.", "morning"), (75, 0.1, "Thank you for your visit today.", "today")]
# The color and the amplitude of the noise in that recording.
NOISES = [("white", 0), ("pink", 0.002), ("brown", 0.02)]

NEWS = "Angela Merkel met the board of Siemens in Munich, and flew to New York on Friday."
ENTITIES = [("PER", "Angela Merkel", 0), ("ORG", "Siemens", 31), ("LOC", "Munich", 42), ("LOC", "New York", 62)]

FERRY = "The first ferry leaves at nine o'clock from the northern pier."
FERRY_IN_GERMAN = "Die erste Fähre fährt um neun Uhr vom nördlichen Pier ab."
SUMMARY = (
    "the first ferry leaves at 9 o'clock from the northern pier . please keep your ticket with you until the end of "
    "the journey ."
)

REVIEWS = """id;review
1;A wonderful film, and well played.
2;Two hours of my life that nobody gives back.
3;The plot is thin, but the music is fine.
"""
RATED = [("POSITIVE", 0.99989), ("POSITIVE", 0.97751), ("POSITIVE", 0.99972)]

EMBEDDING, EMBEDDING_TOLERANCE = [-0.05857, 0.05335, 0.07162, 0.02014], 0.002

# Relative tolerances, because most weights are quantized to int8.
PERPLEXITY_TOLERANCE, SCORE_TOLERANCE = 0.01, 0.02

Test = Callable[[Any], bool]


@dataclass
class Case:
    """An input, and a test of whether the output is that of Transformers 4.44 with floats."""

    model: str
    slice: str | Path
    is_right: Test
    arguments: list[str] = field(default_factory=list)


def near(expected: float, tolerance: float) -> Callable[[float], bool]:
    return lambda found: math.isclose(found, expected, rel_tol=tolerance)


def is_transcribed(output: dict[str, Any]) -> bool:
    """Checks the word error rate."""

    def words(text: str) -> list[str]:
        return "".join(one for one in text.lower() if one.isalnum() or one.isspace()).split()

    spoken, written = words(SPEECH), words(output["text"])
    changes = list(range(len(written) + 1))
    for at, word in enumerate(spoken, start=1):
        before, changes[0] = changes[0], at
        for index, other in enumerate(written, start=1):
            cheapest = min(before + (word != other), changes[index - 1] + 1, changes[index] + 1)
            before, changes[index] = changes[index], cheapest
    print(f"{changes[-1]} of {len(spoken)} words are wrong")
    return changes[-1] <= WORD_ERROR_RATE_MAX * len(spoken)


def rated(table: str) -> list[tuple[str, float]]:
    """Returns the last two cells of each row."""
    rows = [row.rsplit(";", 2) for row in table.splitlines()[1:]]
    return [(label, float(score)) for _, label, score in rows]


def are_rated(output: dict[str, Any]) -> bool:
    pairs = list(zip(rated(output["table"]), RATED, strict=True))
    return all(one[0] == other[0] and near(other[1], SCORE_TOLERANCE)(one[1]) for one, other in pairs)


def is_embedding(output: dict[str, Any]) -> bool:
    return all(abs(a - b) < EMBEDDING_TOLERANCE for a, b in zip(output["outputs"][0]["data"], EMBEDDING, strict=False))


def are_entities(output: list[dict[str, Any]]) -> bool:
    return [(name["label"], name["text"], name["start"]) for name in output] == ENTITIES


def has_chat_perplexity(output: dict[str, Any]) -> bool:
    return near(20.150, PERPLEXITY_TOLERANCE)(output["perplexity"])


# Each runs in a few seconds, and shows another task.
SMALL = {
    "openai-community/gpt2",
    "dslim/bert-base-NER",
    "cross-encoder/ms-marco-MiniLM-L6-v2",
    "openai/whisper-tiny",
    "sentence-transformers/all-MiniLM-L6-v2",
}

CHAT, GPT2 = "HuggingFaceTB/SmolLM2-135M-Instruct", "openai-community/gpt2"
SENTIMENT = "distilbert/distilbert-base-uncased-finetuned-sst-2-english"
QUESTION, ANSWER = "What is the capital of France?", "The capital of France is Paris."
REPUBLIC = " the capital of the French Republic, and the capital of the French Republic is the capital"
PAIR = ["How many people live in Berlin?", "Berlin has a population of 3,520,031 registered inhabitants."]

# Each rule of the pre-tokenizer, an added token, and characters of several tokens.
MIXED = "I'm  sure:\tthey've 12345 cats,\n\n   naïve 猫 😀<|im_end|>\r\nx = f(a_1) + 3.5  # WE'LL see"

ONE_LINE = " ".join(TEXT.split())

CASES = [
    Case(CHAT, QUESTION, lambda output: (output["text"], output["finish_reason"]) == (ANSWER, "stop")),
    Case(
        CHAT,
        json.dumps({"question": QUESTION, "answer": ANSWER}),
        lambda output: output["is_answer"],
        ["check"],
    ),
    Case(
        CHAT,
        json.dumps({"question": QUESTION, "answer": ANSWER.replace("Paris", "Lyon")}),
        lambda output: output["difference"]["expected"] == " Paris",
        ["check"],
    ),
    Case(CHAT, ONE_LINE, has_chat_perplexity, ["perplexity"]),
    Case(GPT2, "The capital of France is", lambda output: output["text"].startswith(REPUBLIC), ["tokens=30"]),
    Case(GPT2, ONE_LINE, lambda output: near(26.607, PERPLEXITY_TOLERANCE)(output["perplexity"]), ["perplexity"]),
    Case("dslim/bert-base-NER", NEWS, are_entities),
    Case(
        "google-t5/t5-small",
        f"translate English to German: {FERRY}",
        lambda output: output["text"] == FERRY_IN_GERMAN,
    ),
    Case("google-t5/t5-small", ONE_LINE, lambda output: output["text"] == SUMMARY, ["system=summarize:"]),
    Case(
        "google/flan-t5-small",
        "Translate to German: The house is wonderful.",
        lambda output: output["text"] == "Das Haus ist schön.",
    ),
    Case(
        "sentence-transformers/all-MiniLM-L6-v2",
        "The captain has worked on this ship for twenty years.",
        is_embedding,
    ),
    Case(SENTIMENT, REVIEWS, are_rated, ["column=review"]),
    Case(
        SENTIMENT,
        "Two hours of my life that nobody gives back.",
        lambda output: output[0]["label"] == "POSITIVE" and near(0.97751, SCORE_TOLERANCE)(output[0]["score"]),
    ),
    Case(
        SENTIMENT,
        "The film was long, but I enjoyed every minute of it.",
        lambda output: output[0]["label"] == "POSITIVE" and near(0.99981, SCORE_TOLERANCE)(output[0]["score"]),
    ),
    Case(
        "distilbert/distilbert-base-cased-distilled-squad",
        json.dumps({"question": "Where did Angela Merkel fly?", "context": NEWS}),
        lambda output: output["answer"] == "New York" and near(0.98707, SCORE_TOLERANCE)(output["score"]),
    ),
    Case(
        "cross-encoder/ms-marco-MiniLM-L6-v2",
        json.dumps({"text": PAIR[0], "text_pair": PAIR[1]}),
        lambda output: near(8.7619, SCORE_TOLERANCE)(output[0]["score"]),
    ),
]


def speech(work: Path) -> Path:
    """Returns a file with the text in synthesized speech."""
    (work / "speech.txt").write_text(SPEECH)
    spoken = work / "spoken.wav"
    subprocess.run(["espeak-ng", "-v", "en-us", "-s", "150", "-f", work / "speech.txt", "-w", spoken], check=True)
    return spoken


def infer(node: Node, case: Case) -> Any:  # noqa: ANN401
    """Returns the parsed output."""
    file = node.work / "input.txt"
    if isinstance(case.slice, Path):
        file = case.slice
    else:
        file.write_text(case.slice)
    command = ["compute", "infer", case.model, file, "--json"]
    for one in case.arguments:
        # The command itself must know that the output is a table.
        command += ["--column", one.removeprefix("column=")] if one.startswith("column=") else ["--arg", one]
    output = json.loads(node.output(*command))["answer"]
    return output["classes"][0] if "classes" in output else output


def check(node: Node, case: Case) -> None:
    output = infer(node, case)
    print(message := f"{case.model} {' '.join(case.arguments)}: {output}", flush=True)
    node.expect(case.is_right(output), message)


def check_noise(node: Node, color: str, amplitude: float) -> None:
    """Noise before, between and after speech has no words, and each sentence has its own time."""
    file = node.work / f"{color}.opus"
    inputs = ["-f", "lavfi", "-i", f"anoisesrc=d=140:r=22050:c={color}:a={amplitude}:seed=1"]
    filters = ""
    for number, (start, gain, text, _) in enumerate(SENTENCES, 1):
        subprocess.run(["espeak-ng", "-v", "en-us", "-s", "150", "-w", node.work / f"{number}.wav", text], check=True)
        inputs += ["-i", str(node.work / f"{number}.wav")]
        filters += f"[{number}]volume={gain},adelay={start}s[s{number}];"
    ffmpeg(*inputs, "-filter_complex", f"{filters}[0][s1][s2]amix=3:normalize=0", "-b:a", "24k", file)
    output = infer(node, Case("openai/whisper-tiny", file, bool))
    heard = [(segment["start"], segment["end"], segment["text"]) for segment in output["segments"]]
    print(message := f"in {color} noise of {amplitude}: {heard}", flush=True)
    node.expect(len(heard) == len(SENTENCES), message)
    for (start, end, text), (spoken, _, _, word) in zip(heard, SENTENCES, strict=False):
        node.expect(abs(start - spoken) < 0.5 and end < spoken + 4 and word in text, message)


def check_gguf(node: Node) -> None:
    """The chat model has the same results in Q8_0, and the tokens of its `tokenizer.json`."""
    folder, file = Path(hf_hub_download(CHAT, "config.json", local_files_only=True)).parent, node.work / "chat.gguf"
    to_gguf.convert(folder, file)
    # Whether the model goes on after this sentence is nearly a tie, which the quantization turns.
    check(node, Case(file.name, QUESTION, lambda output: output["text"].startswith(ANSWER), ["tokens=9"]))
    check(node, Case(file.name, ONE_LINE, has_chat_perplexity, ["perplexity"]))
    (node.work / "mixed.txt").write_text(MIXED)
    command = ["compute", "infer", file, "mixed.txt", "--arg", "perplexity"]
    own, original = node.output(*command), node.output(*command, "--tokenizer", folder / "tokenizer.json")
    node.expect(own == original, f"with the file's tokenizer {own}, and with the original {original}")
    for length in [file.stat().st_size // 2, 100_000]:
        os.truncate(file, length)
        ran = node.run(*command)
        node.expect(ran.returncode == 1 and "is truncated" in ran.stderr, f"{length} bytes: {ran.stderr}")


def check_released_proof(node: Node) -> None:
    """A proof of the release 37d1d10b is verified with the module of that release."""
    release, module = ROOT / "tests/releases/37d1d10b", node.work / "released.wasm"
    module.write_bytes(gzip.decompress((release / "language.wasm.gz").read_bytes()))
    job = ["--module", module, "--model", CHAT, "--arg", "tokens=12"]
    verdict = node.output("compute", "verify", release / "question.txt.proof", release / "question.txt", *job)
    node.expect(verdict.startswith("agree"), f"the proof of 37d1d10b: {verdict}")


def check_pack(node: Node) -> None:
    """A pack only names a model of the hub. `verify` takes it from the cache, and fetches nothing."""
    model = "sentence-transformers/all-MiniLM-L6-v2"
    (node.work / "packed.txt").write_text("A short text.")
    node.output("infer", model, "packed.txt", "--out", "packed", "--proof")
    [proof] = (node.work / "packed").glob("*.proof")
    listed = node.output("proof", "pack", proof, "packed.txt", "--model", model, "--out", "model.zip")
    node.expect(f"the model {model}" in listed and "safetensors" not in listed, listed)
    node.expect(node.output("verify", "model.zip") == "agree\n", "the pack of an embedding")
    without = {**node.env, "HF_HOME": str(node.work / "no-hub")}
    ran = subprocess.run([node.program, "verify", "model.zip"], cwd=node.work, env=without, capture_output=True)
    node.expect(ran.returncode == 2 and f"--model {model}".encode() in ran.stdout, str(ran))


if __name__ == "__main__":
    require("espeak-ng", "ffmpeg")
    is_large = sys.argv[2:] == ["large"]
    with node_under_test() as node:
        for case in [*CASES, Case("openai/whisper-tiny", speech(node.work), is_transcribed)]:
            if (case.model not in SMALL) == is_large:
                check(node, case)
        if is_large:
            check_gguf(node)
            check_released_proof(node)
        else:
            for noise in size(NOISES[-1:], NOISES):
                check_noise(node, *noise)
            check_pack(node)
