#!/usr/bin/env python3
"""Runs reasoning and tool loops through the unmodified packages `openai` and `anthropic`.

    tests/openai/turns.py target/debug/node

The models recite a script, so nothing is downloaded. Both clients validate each response against their types.
"""

import json
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any, TypeVar

import anthropic
import openai
import scripted
from anthropic import Anthropic
from openai import OpenAI

sys.path.append(str(Path(__file__).resolve().parents[1] / "support"))
from harness import Node, node_under_test

TEMPLATE = Path(__file__).with_name("reasoning.jinja").read_text()
PLAIN_TEMPLATE = "{% for message in messages %}{{ message.content }}<|im_end|>{% endfor %}<|im_start|>"
REASONING, ANSWER, ARGUMENTS = 'One "word".', "It is Paris.", {"city": "Oslo"}
THOUGHT = ["<think>", "\nOne ", '"word".\n', "</think>"]
CALL = ["<tool_call>", '\n{"name": "maps__weather", "arguments": {"city": "Oslo"}', "}\n", "</tool_call>"]
SCRIPTS = {"thinker": [*THOUGHT, "\n\nIt is", " Paris."], "caller": [*THOUGHT, *CALL]}
SCHEMA = {"type": "object", "properties": {"city": {"const": "Oslo"}}, "required": ["city"]}
SCHEMA |= {"additionalProperties": False}
USER = {"role": "user", "content": "Where?"}
CACHED = {"cache_control": {"type": "ephemeral"}}

Response = openai.BaseModel | anthropic.BaseModel
Error = TypeVar("Error", bound=Exception)


def text(content: str, kind: str = "text") -> dict[str, Any]:
    return {"type": kind, "text": content}


def placeholder(kind: str) -> str:
    return f"[A part of the type `{kind}` is left out, because you read text only.]"


def job_input(client: OpenAI, response: Response) -> dict[str, Any]:
    return json.loads(client.get(f"/runs/{response.slice_id}/input", cast_to=bytes))


def conversation(client: OpenAI, response: Response) -> list[str]:
    """Returns the messages that the workload has read, each as one line."""

    def line(message: dict[str, Any]) -> str:
        calls = [call["function"]["name"] for call in message.get("tool_calls", [])]
        parts = [message["role"], message.get("reasoning_content", "").strip(), message["content"], *calls]
        return "|".join(filter(None, parts))

    return [line(message) for message in job_input(client, response)["messages"]]


def refusal(kind: type[Error], send: Callable[..., object], **fields: object) -> Error:
    try:
        send(**fields)
    except kind as error:
        return error
    raise AssertionError(f"{fields} is no error")


def check_chat(client: OpenAI) -> None:
    create = client.chat.completions.create
    deltas = [chunk.choices[0].delta for chunk in create(model="thinker", messages=[USER], stream=True)]
    thoughts = [delta.reasoning_content for delta in deltas if hasattr(delta, "reasoning_content")]
    assert ("".join(thoughts).strip(), "".join(it.content or "" for it in deltas)) == (REASONING, ANSWER), deltas
    first = create(model="thinker", messages=[USER])
    reply, usage = first.choices[0].message, first.usage
    assert (reply.reasoning_content, reply.content) == ("".join(thoughts), ANSWER), reply
    assert 2 <= usage.completion_tokens_details.reasoning_tokens <= usage.completion_tokens - 2, usage
    assert usage.prompt_tokens_details.cached_tokens == usage.prompt_tokens, "the node has the whole result"

    second = create(model="thinker", messages=[USER, reply, USER])
    assert conversation(client, second)[1] == f"assistant|{REASONING}|{ANSWER}"
    assert usage.prompt_tokens <= second.usage.prompt_tokens_details.cached_tokens < second.usage.prompt_tokens, second
    *_, last = create(model="thinker", messages=[{"role": "system", "content": "Other."}, USER], stream=True)
    assert last.usage.prompt_tokens_details.cached_tokens == 1, "only the first token is the same"

    with client.chat.completions.stream(model="thinker", messages=[USER], n=2, extra_body={"top_k": 1}) as stream:
        other = stream.get_final_completion().choices[1].message
    assert (other.reasoning_content, other.content) == (reply.reasoning_content, ANSWER), other

    tools = [{"type": "function", "function": {"name": name, "parameters": SCHEMA}} for name in ["maps__weather", "f"]]
    allowed = {"mode": "required", "tools": [{"type": "function", "function": {"name": "f"}}]}
    choice = {"type": "allowed_tools", "allowed_tools": allowed}
    called = create(model="caller", messages=[USER], tools=tools, tool_choice=choice, parallel_tool_calls=False)
    assert [call.function.name for call in called.choices[0].message.tool_calls] == ["f"], called


def streamed_response(client: OpenAI, **fields: object) -> Response:
    """Returns a response, after a check that its events open, fill and close each item in turn."""
    with client.responses.stream(**fields) as stream:
        events = [event for event in stream if hasattr(event, "output_index")]
    response = client.responses.create(**fields)
    indices = [event.output_index for event in events]
    assert indices == sorted(indices) and len(set(indices)) == len(response.output), events
    for index, item in enumerate(response.output):
        added, *middle, done = (event for event in events if event.output_index == index)
        assert (added.type, done.type) == ("response.output_item.added", "response.output_item.done"), events
        assert (added.item.id, done.item.id, done.item.status) == (item.id, item.id, item.status), events
        assert {event.item_id for event in middle} == {item.id}, events
        whole = item.arguments if item.type == "function_call" else item.content[0].text
        assert "".join(getattr(event, "delta", "") for event in middle) == whole, events
    return response


def check_responses(client: OpenAI) -> None:
    create = client.responses.create
    first = streamed_response(client, model="thinker", input="Which city?")
    reasoning, message = first.output
    assert (reasoning.content[0].text.strip(), first.output_text) == (REASONING, ANSWER), first
    assert first.usage.output_tokens_details.reasoning_tokens >= 2 and first.usage.input_tokens_details.cached_tokens
    question = {"role": "user", "content": "Which city?"}
    second = create(model="thinker", input=[question, reasoning, message, USER])
    assert conversation(client, second) == ["user|Which city?", f"assistant|{REASONING}|{ANSWER}", "user|Where?"]
    references = [{"type": "item_reference", "id": item.id} for item in first.output]
    assert create(model="thinker", input=[question, *references, USER]).slice_id == second.slice_id
    assert create(model="thinker", input=[USER], previous_response_id=first.id).slice_id == second.slice_id
    cut = streamed_response(client, model="thinker", input="Which city?", max_output_tokens=2)
    assert (cut.output[0].status, cut.output_text) == ("incomplete", ""), cut
    foreign = {"type": "reasoning", "summary": [], "encrypted_content": "gAAAA"}
    searched = {"type": "web_search_call", "id": "ws_1", "status": "completed"}
    resumed = create(model="thinker", input=[question, foreign, searched, reasoning, message, USER])
    assert resumed.slice_id == second.slice_id and "another provider" in resumed.notes[0], resumed

    function = {"type": "function", "name": "weather", "strict": False, "parameters": SCHEMA}
    tools = [{"type": "namespace", "name": "maps", "description": "Places.", "tools": [function]}, function]
    called = streamed_response(client, model="caller", input=[USER], tools=tools)
    reasoning, call = called.output
    assert (call.namespace, call.name, json.loads(call.arguments)) == ("maps", "weather", ARGUMENTS), call
    result = {"type": "function_call_output", "call_id": call.call_id, "output": "Rain"}
    after = create(model="thinker", input=[USER, reasoning, call, result], tools=tools)
    assert conversation(client, after)[1:] == [f"assistant|{REASONING}|maps__weather", "tool|Rain"]
    figure = result | {"output": [text("Rain", "input_text"), {"type": "input_image", "image_url": "data:,"}]}
    cut = call.model_copy(update={"arguments": '{"ci'})
    after = create(model="thinker", input=[USER, cut, figure, USER], tools=tools)
    assert conversation(client, after)[2] == f"tool|Rain\n{placeholder('input_image')}"
    assert "image" in after.notes[0] and "without its arguments" in after.notes[1], after
    choice = {"type": "allowed_tools", "mode": "required", "tools": [{"type": "function", "name": "weather"}]}
    call = create(model="caller", input=[USER], tools=tools, tool_choice=choice, parallel_tool_calls=False).output[1]
    assert (call.namespace, call.name) == (None, "weather"), call
    for tool in [{"type": "web_search"}, {"type": "custom", "name": "patch"}, function | {"name": "maps__weather"}]:
        assert refusal(openai.BadRequestError, create, model="caller", input="a", tools=[*tools, tool]).param == "tools"
    live = refusal(openai.BadRequestError, create, model="caller", input="a", tools=[{"type": "web_search"}])
    assert 'web_search = "disabled"' in live.body["message"], live

    # The fields of a request of Codex 0.177.
    roles = ["developer", "developer", "user", "user"]
    items = [{"type": "message", "id": "msg_1", "role": role, "content": [text(role, "input_text")]} for role in roles]
    codex = {"input": items, "store": False, "reasoning": {"effort": "high", "summary": "auto"}}
    codex |= {"include": ["reasoning.encrypted_content"], "prompt_cache_key": "1"}
    codex |= {"extra_body": {"client_metadata": {"turn_id": "1"}}}
    response = create(model="caller", tools=[*tools, {"type": "web_search", "external_web_access": False}], **codex)
    assert response.output[1].namespace == "maps" and "web_search" in response.notes[0], response
    assert create(model="plain", **codex).output_text == ANSWER
    endless = create(model="plain", **codex | {"extra_body": codex["extra_body"] | {"logit_bias": {"97": 100}}})
    assert endless.usage.output_tokens > 4000, endless.usage


def streamed_message(client: Anthropic, **fields: object) -> Response:
    """Returns a message, after a check that its stream gives the same."""
    fields = {"max_tokens": 200, "messages": [USER]} | fields
    with client.messages.stream(**fields) as stream:
        steps = [(it.type, it.index) for it in stream if it.type in ("content_block_start", "content_block_stop")]
        streamed = stream.get_final_message()
    message = client.messages.create(**fields)
    blocks = range(len(message.content))
    assert steps == [(f"content_block_{step}", index) for index in blocks for step in ("start", "stop")], steps

    def summary(one: Response) -> list[Any]:
        prompt_tokens = one.usage.input_tokens + one.usage.cache_read_input_tokens
        content = [block.model_dump(exclude_none=True) for block in one.content]
        return [content, one.stop_reason, one.stop_sequence, prompt_tokens, one.usage.output_tokens]

    assert summary(streamed) == summary(message), (streamed, message)
    assert getattr(streamed.usage, "gas", None) != 0, streamed
    return message


def check_messages(client: Anthropic, reader: OpenAI) -> None:
    plain = streamed_message(client, model="plain", system="Be brief.", thinking={"type": "adaptive"})
    assert ([it.text for it in plain.content], plain.stop_reason) == ([ANSWER], "end_turn"), plain
    assert conversation(reader, plain) == ["system|Be brief.", "user|Where?"]
    stopped = streamed_message(client, model="plain", stop_sequences=["never", " Par"])
    assert (stopped.content[0].text, stopped.stop_reason, stopped.stop_sequence) == ("It is", "stop_sequence", " Par")
    assert streamed_message(client, model="plain", max_tokens=1).stop_reason == "max_tokens"
    shaped = streamed_message(
        client, model="plain", output_config={"format": {"type": "json_schema", "schema": SCHEMA}}
    )
    assert json.loads(shaped.content[0].text) == ARGUMENTS, shaped

    thought, answer = streamed_message(client, model="thinker", thinking={"type": "adaptive"}).content
    assert (thought.thinking.strip(), answer.text) == (REASONING, ANSWER), thought
    unasked = streamed_message(client, model="thinker")
    assert [block.type for block in unasked.content] == ["text"], unasked
    assert job_input(reader, unasked)["reasoning_effort_hint"] == "none"

    tools = [{"name": "maps__weather", "input_schema": SCHEMA, **CACHED}]
    tools += [{"name": "later", "input_schema": SCHEMA, "defer_loading": True}]
    for thinking in [{"type": "enabled", "budget_tokens": 1024}, {"type": "adaptive", "display": "omitted"}]:
        called = streamed_message(client, model="caller", tools=tools, thinking=thinking)
        thought, call = called.content
        assert thought.thinking.strip() == ("" if "display" in thinking else REASONING), thought
        assert (call.name, call.input, called.stop_reason) == ("maps__weather", ARGUMENTS, "tool_use"), called
        content = [text("No map"), {"type": "tool_reference", "tool_name": "later"}]
        result = {"type": "tool_result", "tool_use_id": call.id, "content": content, "is_error": True}
        turns = [{"role": "assistant", "content": called.content}, {"role": "user", "content": [result, text("So?")]}]
        after = streamed_message(client, model="thinker", tools=tools, messages=[USER, *turns], thinking=thinking)
        expected = [f"assistant|{REASONING}|maps__weather", "tool|Error: No map\nThe tool later is available."]
        assert conversation(reader, after)[1:] == [*expected, "user|So?"]
        assert [len(job_input(reader, it)["tools"]) for it in (called, after)] == [1, 2]
    tools[1]["defer_loading"] = False
    forced = streamed_message(client, model="caller", tools=tools, tool_choice={"type": "tool", "name": "later"})
    assert forced.content[-1].name == "later", forced

    # The fields of a request of Claude Code 2.1.
    message = client.beta.messages.create(
        model="thinker",
        max_tokens=8000,
        system=[text("x-anthropic-billing-header: cc_version=2;"), text("One.") | CACHED, text("Two.")],
        messages=[USER, {"role": "system", "content": [text("Linux.") | CACHED]}],
        metadata={"user_id": "1"},
        thinking={"type": "adaptive", "display": "omitted"},
        context_management={"edits": [{"type": "clear_thinking_20251015", "keep": "all"}]},
        output_config={"effort": "max"},
    )
    assert conversation(reader, message) == ["system|One.\nTwo.", "user|Where?\nLinux."]
    assert job_input(reader, message)["reasoning_effort_hint"] == "high"


def check_attachments(client: Anthropic, reader: OpenAI) -> None:
    """Only an attachment that the user asks about now is refused."""
    image, document = ({"type": kind, "source": {}} for kind in ["image", "document"])
    foreign = [{"type": "thinking", "thinking": "", "signature": "Eo8B"}, {"type": "redacted_thinking", "data": "E"}]
    call = {"type": "tool_use", "id": "1", "name": "maps__weather", "input": {}}
    result = {"type": "tool_result", "tool_use_id": "1", "content": [image]}
    turns = [("user", [image]), ("assistant", [*foreign, call]), ("user", [result, document])]
    messages = [{"role": role, "content": content} for role, content in turns]
    message = streamed_message(client, model="thinker", messages=messages)
    seen = [f"user|{placeholder('image')}", "assistant|maps__weather", f"tool|{placeholder('image')}"]
    assert conversation(reader, message) == [*seen, f"user|{placeholder('document')}"]
    assert "placeholder" in message.notes[0] and "another provider" in message.notes[1], message

    asked = {"role": "user", "content": [{"type": "image_url", "image_url": {"url": "data:,"}}]}
    reply, create = {"role": "assistant", "content": "Yes."}, reader.chat.completions.create
    assert "placeholder" in create(model="plain", messages=[asked, reply, USER]).notes[0]
    assert "placeholder" in next(create(model="plain", messages=[asked, reply, USER], stream=True)).notes[0]
    refused = refusal(openai.BadRequestError, create, model="plain", messages=[USER, reply, asked])
    assert "`image_url`" in refused.message
    # A client keeps the refused message. An agent also joins it with the next one.
    assert "placeholder" in create(model="plain", messages=[asked, USER]).notes[0]
    claude_code = client.with_options(default_headers={"User-Agent": "claude-cli/2"})
    joined = streamed_message(claude_code, model="plain", messages=[{"role": "user", "content": [image, text("So?")]}])
    assert conversation(reader, joined) == [f"user|{placeholder('image')}\nSo?"]

    for declined in [{"content": None, "refusal": "No."}, {"content": [{"type": "refusal", "refusal": "No."}]}]:
        answer = create(model="plain", messages=[USER, {"role": "assistant", **declined}, USER])
        assert conversation(reader, answer)[1] == "assistant|No."


def check_message_errors(client: Anthropic) -> None:
    def said(kind: type[Exception], sender: Anthropic = client, **more: object) -> str:
        body = refusal(kind, sender.messages.create, model="plain", max_tokens=5, messages=[USER], extra_body=more).body
        assert body["type"] == "error", body
        return f"{body['error']['type']}: {body['error']['message']}"

    def turn(role: str, *blocks: dict[str, Any]) -> dict[str, Any]:
        return {"messages": [USER, {"role": role, "content": list(blocks)}]}

    for words, more in [
        ("`image`", turn("user", {"type": "image", "source": {}})),
        ("`tool_use`", turn("user", {"type": "tool_use", "id": "1", "name": "f", "input": {}})),
        ("`tool_use_id`", turn("user", {"type": "tool_result"})),
        ("role `tool`", turn("tool")),
        ("prompt is too long", turn("user", text("a" * 5000))),
        ("`tools`", {"tools": [{"type": "web_search_20250305", "name": "web_search"}]}),
        ("`context_management`", {"context_management": {"edits": [{"type": "clear_tool_uses_20250919"}]}}),
        ("`thinking.type`", {"thinking": {"type": "sometimes"}}),
        ("`top_a`", {"top_a": 1}),
    ]:
        message = said(anthropic.BadRequestError, **more)
        assert message.startswith("invalid_request_error") and words in message, message
    # The KV cache of this model has 32 KiB for each token.
    small = client.with_options(default_query={"memory_bytes": "64MiB"})
    message = said(anthropic.BadRequestError, small, model="wide", **turn("user", text("a" * 3000)))
    assert "prompt is too long" in message and "2048 tokens fit" in message, message
    assert said(anthropic.NotFoundError, model="other").startswith("not_found_error")
    assert said(anthropic.AuthenticationError, client.with_options(api_key="wrong")).startswith("authentication_error")


def check_infer(node: Node) -> None:
    (prompt := node.work / "prompt.txt").write_text("Where?")
    assert node.output("compute", "infer", "thinker", prompt) == f"{ANSWER}\n"
    answer = json.loads(node.output("compute", "infer", "thinker", prompt, "--json"))["answer"]
    assert answer["reasoning_content"].strip() == REASONING, answer


if __name__ == "__main__":
    with node_under_test() as node:
        node.output(
            "compute", "model", "add", scripted.write(node.work / "plain.gguf", ["It is", " Paris."], PLAIN_TEMPLATE)
        )
        node.output("model", "add", scripted.write(node.work / "wide.gguf", ["Hi"], PLAIN_TEMPLATE, head_width=8192))
        # Only the template beside these files has reasoning and tools.
        (node.work / "chat_template.jinja").write_text(TEMPLATE)
        for name, script in SCRIPTS.items():
            node.output("compute", "model", "add", scripted.write(node.work / f"{name}.gguf", script, PLAIN_TEMPLATE))
        access = {"api_key": node.add_token("client", "run"), "max_retries": 0, "_strict_response_validation": True}
        with node.serving() as url:
            client = OpenAI(base_url=f"{url}/v1", **access)
            check_chat(client)
            check_responses(client)
            check_messages(Anthropic(base_url=url, **access), client)
            check_attachments(Anthropic(base_url=url, **access), client)
            check_message_errors(Anthropic(base_url=url, **access))
            check_infer(node)
