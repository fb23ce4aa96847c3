"""Structured output, tool calls and the Responses API, through `openai` and `langchain-openai`."""

import json
import shutil
from pathlib import Path
from typing import Any, Literal

import openai
from huggingface_hub import hf_hub_download
from langchain_openai import ChatOpenAI, OpenAI
from pydantic import BaseModel

QUESTION = "What is the capital of France?"
MESSAGES = [{"role": "user", "content": QUESTION}]
COMPLETION = "The capital of France is Paris."
# The token that ends a turn, for each template: a line break, or the end of a text.
END_TOKENS = {"chat": 198, "tools": 50256}


class City(BaseModel):
    name: Literal["Paris", "Rome"]


def as_chat_model(folder: Path) -> Path:
    """Links the files of GPT-2 into a folder, with the chat template of the folder's name."""
    folder.mkdir()
    for name in ["config.json", "tokenizer.json", "model.safetensors"]:
        (folder / name).symlink_to(hf_hub_download("openai-community/gpt2", name))
    (folder / "generation_config.json").write_text(json.dumps({"eos_token_id": END_TOKENS[folder.name]}))
    shutil.copy(Path(__file__).with_name(f"{folder.name}.jinja"), folder / "chat_template.jinja")
    return folder


def check_openai(base_url: str, secret: str) -> None:
    # This client validates each response and each event against the package's types.
    client: Any = openai.OpenAI(base_url=base_url, api_key=secret, max_retries=0, _strict_response_validation=True)
    chat = client.chat.completions
    reply = chat.parse(model="chat", messages=MESSAGES, response_format=City).choices[0].message
    assert reply.parsed == City(name="Paris"), reply
    tokens = chat.create(model="chat", messages=MESSAGES, logprobs=True, top_logprobs=2).choices[0].logprobs.content
    assert "".join(token.token for token in tokens) == COMPLETION and -0.5 < tokens[5].logprob <= 0, tokens

    tools = [openai.pydantic_function_tool(City)]
    forced = {"tools": tools, "tool_choice": "required", "parallel_tool_calls": False}
    with chat.stream(model="tools", messages=MESSAGES, **forced) as stream:
        reply = stream.get_final_completion().choices[0].message
    (call,) = reply.tool_calls
    assert isinstance(call.function.parsed_arguments, City), call
    result = {"role": "tool", "tool_call_id": call.id, "content": "Paris"}
    after = chat.create(model="tools", messages=[*MESSAGES, reply, result], tools=tools, max_tokens=1)
    assert after.usage.prompt_tokens > 50, after

    with client.responses.stream(model="chat", input=QUESTION) as stream:
        deltas = [event.delta for event in stream if event.type == "response.output_text.delta"]
        assert "".join(deltas) == stream.get_final_response().output_text == COMPLETION, deltas
    assert client.responses.parse(model="chat", input=QUESTION, text_format=City).output_parsed == City(name="Paris")
    with client.responses.stream(model="tools", input=QUESTION, **forced) as stream:
        assert stream.get_final_response().output[0].arguments == call.function.arguments


def check_langchain(base_url: str, secret: str) -> None:
    access: dict[str, Any] = {"base_url": base_url, "api_key": secret, "max_retries": 0, "temperature": 0}
    for responses in [False, True]:
        chat = ChatOpenAI(model="chat", use_responses_api=responses, **access)
        assert "".join(chunk.text for chunk in chat.stream(QUESTION)) == COMPLETION
        assert chat.with_structured_output(City).invoke(QUESTION) == City(name="Paris")
        tools = ChatOpenAI(model="tools", use_responses_api=responses, **access)
        # Without `strict`, the schema allows further properties, and so small a model adds them without end.
        caller = tools.with_structured_output(City, method="function_calling", strict=True)
        assert isinstance(caller.invoke(QUESTION), City)
    days = OpenAI(model="chat", max_tokens=1, **access).invoke("Monday, Tuesday, Wednesday,")
    assert days == " Thursday", days
