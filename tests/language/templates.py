#!/usr/bin/env python3
"""Compares prompts and parsed answers with those of llama-server, through a tool loop with each chat template.

    tests/language/templates.py target/debug/node LLAMA_FOLDER [TEMPLATE...]

The folder has llama.cpp's programs in `env`, and its sources with the templates in `src`; `.ci/install full` makes it.
The models are tiny, and recite a script.
"""

import json
import re
import sys
import time
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import gguf
import numpy as np

sys.path.append(str(Path(__file__).resolve().parents[1] / "support"))
from harness import Node, node_under_test
from llama_cpp_server import Post, llama_server

DIM = 64
PROPERTIES = {"city": {"type": "string", "description": "A city."}, "days": {"type": "integer"}}
PARAMETERS = {"type": "object", "properties": PROPERTIES, "required": ["city"]}
TOOLS = [{"type": "function", "function": {"name": "weather", "description": "A forecast.", "parameters": PARAMETERS}}]
ARGUMENTS = {"city": "Oslo", "days": 2}
JSON = json.dumps(ARGUMENTS)
QUESTION = [{"role": "system", "content": "Be brief."}, {"role": "user", "content": "Rain in Oslo?"}]
REASONING, ANSWER = "Let me see.", "No rain."

# The names of special tokens, and those among them that converters mark as text.
SPECIAL = re.compile(r"(<\|[^<>]+>|<[a-z_]+\|>|<｜[^<>]+｜>|\[/?[A-Z_]+\]|</?(?:s|think|tool_call)>|<\w+_of_turn>)")
USER_DEFINED = re.compile(r'</?(think|tool_call)>|<\|?(channel|tool_call)\|?>(?<!\|channel\|>)|<\|"\|>')


@dataclass
class Family:
    """The end token of a model, its text for a call, and the texts before a call and before an answer."""

    end: str
    call: str = ""
    reasoning: str = ""
    before_answer: str = ""


THINK = f"<think>\n{REASONING}\n</think>\n\n"
OPENED = THINK.removeprefix("<think>\n")
HERMES = f'<tool_call>\n{{"name": "weather", "arguments": {JSON}}}\n</tool_call>'
XML = (
    "<tool_call>\n<function=weather>\n<parameter=city>\nOslo\n</parameter>\n<parameter=days>\n2\n</parameter>\n"
    "</function>\n</tool_call>"
)
LLAMA_3 = Family("<|eot_id|>", f'{{"name": "weather", "parameters": {JSON}}}')
R1 = Family("<｜end▁of▁sentence｜>", reasoning=OPENED)
FAMILIES = {
    "Qwen-Qwen2.5-7B-Instruct": Family("<|im_end|>", HERMES),
    "Qwen-Qwen3-0.6B": Family("<|im_end|>", HERMES, THINK),
    "Qwen-QwQ-32B": Family("<|im_end|>", HERMES, OPENED),
    "Qwen3-Coder": Family("<|im_end|>", XML),
    "Qwen3.5-4B": Family("<|im_end|>", XML, OPENED),
    "deepseek-ai-DeepSeek-R1-Distill-Llama-8B": R1,
    "deepseek-ai-DeepSeek-R1-Distill-Qwen-32B": R1,
    "meta-llama-Llama-3.1-8B-Instruct": LLAMA_3,
    "meta-llama-Llama-3.2-3B-Instruct": LLAMA_3,
    "meta-llama-Llama-3.3-70B-Instruct": LLAMA_3,
    "NousResearch-Hermes-2-Pro-Llama-3-8B-tool_use": Family("<|im_end|>", HERMES),
    "NousResearch-Hermes-3-Llama-3.1-8B-tool_use": Family("<|im_end|>", HERMES),
    "mistralai-Mistral-Nemo-Instruct-2407": Family(
        "</s>", f'[TOOL_CALLS][{{"name": "weather", "arguments": {JSON}, "id": "abcdefgh1"}}]'
    ),
    "Mistral-Small-3.2-24B-Instruct-2506": Family("</s>", f"[TOOL_CALLS]weather[CALL_ID]abcdefgh1[ARGS]{JSON}"),
    "unsloth-mistral-Devstral-Small-2507": Family("</s>", f"[TOOL_CALLS]weather[ARGS]{JSON}"),
    "mistralai-Ministral-3-14B-Reasoning-2512": Family(
        "</s>", f"[TOOL_CALLS]weather[ARGS]{JSON}", f"[THINK]{REASONING}[/THINK]"
    ),
    "openai-gpt-oss-120b": Family(
        "<|return|>",
        f"<|channel|>commentary to=functions.weather <|constrain|>json<|message|>{JSON}<|call|>",
        f"<|channel|>analysis<|message|>{REASONING}<|end|><|start|>assistant",
        "<|channel|>final<|message|>",
    ),
    "google-gemma-2-2b-it": Family("<end_of_turn>"),
    "google-gemma-4-31B-it": Family(
        "<turn|>",
        '<|tool_call>call:weather{city:<|"|>Oslo<|"|>,days:2}<tool_call|><|tool_response>',
        f"<|channel>thought\n{REASONING}\n<channel|>",
    ),
    "ibm-granite-granite-3.3-2B-Instruct": Family("<|end_of_text|>"),
    "ibm-granite-granite-4.0": Family("<|end_of_text|>", HERMES),
    "ibm-granite-granite-4.1": Family("<|end_of_text|>", HERMES),
    "HuggingFaceTB-SmolLM3-3B": Family("<|im_end|>", reasoning=THINK),
    "microsoft-Phi-3.5-mini-instruct": Family("<|end|>"),
}

# A word that follows the same word as an earlier one has a lower logit, and wins by the presence penalty.
OPTIONS = {"temperature": 0, "presence_penalty": 2, "max_tokens": 40}

# llama-server sets these by itself, and the node leaves them to the template.
VARIABLES = {"enable_thinking": True, "date_string": "26 Jul 2024"}


def write_model(file: Path, template: str, script: str, end: str) -> None:
    """Writes a model whose last token selects the next one. Weak attention makes each logit depend on the prompt."""
    words = [word for word in SPECIAL.split(script + end) if word]
    special = dict.fromkeys(["<s>", *SPECIAL.findall(template + script + end)])
    alphabet = gguf.vocab.bytes_to_unicode()
    names = [word if word in special else "".join(alphabet[byte] for byte in word.encode()) for word in words]
    tokens = list(dict.fromkeys([*(alphabet[byte] for byte in range(256)), "ÿÿ", *names, *special]))
    noise = np.random.default_rng(0).standard_normal
    embedding, output = np.zeros((len(tokens), DIM)), np.zeros((len(tokens), DIM))
    half = DIM // 2
    embedding[:, half:], output[:, half:] = 0.02 * noise((2, len(tokens), half))
    states = {name: state for state, name in enumerate(dict.fromkeys(["", *names]))}
    for token, name in enumerate(tokens):
        embedding[token, states.get(name, 0)] = 1
    for before, after in zip(["", *names], names, strict=False):
        output[tokens.index(after), states[before]] = 3 - np.count_nonzero(output[:, states[before]]) / 8
    tensors = {"token_embd": embedding, "output": output}
    tensors |= {name: np.ones(DIM) for name in ["output_norm", "blk.0.attn_norm", "blk.0.ffn_norm"]}
    tensors |= {f"blk.0.attn_{name}": 0.2 * noise((DIM, DIM)) for name in "qkv"}
    tensors |= {f"blk.0.ffn_{name}": np.zeros((DIM, DIM)) for name in ["gate", "up", "down"]}
    tensors["blk.0.attn_output"] = np.vstack([np.zeros((half, DIM)), 0.003 * noise((half, DIM))])
    writer = gguf.GGUFWriter(file, "llama")
    writer.add_context_length(8192)
    writer.add_embedding_length(DIM)
    writer.add_block_count(1)
    writer.add_feed_forward_length(DIM)
    writer.add_head_count(2)
    writer.add_layer_norm_rms_eps(1e-6)
    writer.add_tokenizer_model("gpt2")
    writer.add_tokenizer_pre("qwen2")
    writer.add_token_list(tokens)
    kinds = {name: gguf.TokenType["USER_DEFINED" if USER_DEFINED.fullmatch(name) else "CONTROL"] for name in special}
    writer.add_token_types([kinds.get(name, gguf.TokenType.NORMAL) for name in tokens])
    writer.add_token_merges(["ÿ ÿ"])
    writer.add_bos_token_id(tokens.index("<s>"))
    writer.add_eos_token_id(tokens.index(end))
    writer.add_add_bos_token(False)
    writer.add_chat_template(template)
    for name, values in tensors.items():
        writer.add_tensor(f"{name}.weight", values.astype(np.float32))
    writer.write_header_to_file()
    writer.write_kv_data_to_file()
    writer.write_tensors_to_file()
    writer.close()


def generate(node: Node, file: Path, request: dict[str, Any]) -> dict[str, Any]:
    (node.work / "input.json").write_text(json.dumps({**request, "top_logprobs": 20}))
    return json.loads(node.output("compute", "infer", file, "input.json", "--arg", "output=json", "--json"))["answer"]


def parts(reasoning: str | None, content: str | None, functions: list[dict[str, str]]) -> list[object]:
    calls = [(function["name"], json.loads(function["arguments"])) for function in functions]
    return [(reasoning or "").strip(), (content or "").strip(), calls]


def compare(node: Node, post: Post, file: Path, request: dict[str, Any], expected: list[object]) -> None:
    output = generate(node, file, request)
    prompt = post("/apply-template", request)["prompt"]
    for pattern in "%d %b %Y", "%Y-%m-%d", "%B %d, %Y":
        prompt = prompt.replace(time.strftime(pattern), time.strftime(pattern, (2026, 1, 1, 0, 0, 0, 3, 1, 0)))
    # The node does not show its prompt, but only the same tokens give the same bits.
    raw = generate(node, file, {"raw_prompt": prompt, "max_tokens": 1})
    lengths = f"{output['prompt_tokens']} tokens, not the {raw['prompt_tokens']} of {prompt!r}"
    node.expect(output["logprobs"][0] == raw["logprobs"][0], f"{file.stem}: the prompt has {lengths}")
    own = parts(output.get("reasoning_content"), output["text"], output.get("tool_calls", []))
    node.expect(own == expected, f"{file.stem}: the node answers {own}")
    message = post("/v1/chat/completions", request)["choices"][0]["message"]
    functions = [call["function"] for call in message.get("tool_calls", [])]
    # llama-server leaves DeepSeek's end token in the content.
    other = parts(message.get("reasoning_content"), message["content"].removesuffix(R1.end), functions)
    node.expect(other == expected, f"{file.stem}: llama-server answers {other}")


def check_history(node: Node, file: Path, family: Family) -> None:
    """No order of messages that a client can produce ends the conversation."""
    function = {"name": "weather", "arguments": JSON}
    calls = [{"id": f"toolu_{number}", "type": "function", "function": function} for number in range(2)]
    messages = {
        "u": QUESTION[1],
        "s": QUESTION[0],
        "a": {"role": "assistant", "content": ANSWER},
        "e": {"role": "assistant", "content": ""},
        "c": {"role": "assistant", "content": "", "tool_calls": calls[:1]},
        "p": {"role": "assistant", "content": "", "tool_calls": calls},
        **{str(n): {"role": "tool", "tool_call_id": call["id"], "content": "Dry."} for n, call in enumerate(calls)},
    }
    order = "auusaaueu" + ("a0up01ucuac0u" if family.call else "")
    request = {"messages": [messages[letter] for letter in order], "max_tokens": 1}
    generate(node, file, request | ({"tools": TOOLS} if family.call else {}))


def check(node: Node, folder: Path, name: str, family: Family) -> None:
    template = (folder / f"src/models/templates/{name}.jinja").read_text()
    reasoning = REASONING if family.reasoning else ""
    request: dict[str, Any] = {"messages": QUESTION, "chat_template_kwargs": VARIABLES, **OPTIONS}

    def step(kind: str, script: str, expected: list[object]) -> None:
        file = node.work / f"{name}-{kind}.gguf"
        write_model(file, template, family.reasoning + script, family.end)
        with llama_server(folder / "env/bin", file, context=8192) as post:
            compare(node, post, file, request, [reasoning, *expected])

    if "System role not supported" in template:
        request["messages"] = QUESTION[1:]
    if family.call:
        request["tools"] = TOOLS
        step("call", family.call, ["", [("weather", ARGUMENTS)]])
        call = {"id": "abcdefgh1", "type": "function", "function": {"name": "weather", "arguments": JSON}}
        message = {"role": "assistant", "content": "", "tool_calls": [call]}
        message |= {"reasoning_content": reasoning} if reasoning else {}
        result = {"role": "tool", "tool_call_id": call["id"], "name": "weather", "content": "Dry."}
        # With Nemo's template, llama-server drops the system message here, and the node keeps it.
        request["messages"] = [*QUESTION["Nemo" in name :], message, result]
    step("answer", family.before_answer + ANSWER, [ANSWER, []])
    check_history(node, node.work / f"{name}-answer.gguf", family)
    print(name, flush=True)


def main() -> None:
    with node_under_test() as node:
        for name in sys.argv[3:] or FAMILIES:
            check(node, Path(sys.argv[2]), name, FAMILIES[name])


if __name__ == "__main__":
    main()
