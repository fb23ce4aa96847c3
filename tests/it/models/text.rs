//! The routes that generate text: choices, tools, responses, and the proof of each.

use serde_json::{Value, json};

use super::{ALPHABET, alphabet, chat};
use crate::support::{Message, TestNode, Workplace};

/// Renders tools and their calls, with the marker `#`.
const TEMPLATE: &str = "{{ tools | length if tools }}{% for message in messages %}<|user|>\
    {{ message.content }}{% for call in message.tool_calls %}#\n{{ call.function | tojson }}\
    {% endfor %}{% endfor %}<|model|>";

fn node_with_tools() -> TestNode {
    let here = Workplace::new();
    alphabet(&here);
    here.file("alphabet/chat_template.jinja", TEMPLATE);
    assert_eq!(here.run("compute model add alphabet").code, 0);
    TestNode::start_in(&here)
}

fn post(node: &TestNode, route: &str, mut body: Value) -> Message {
    body["model"] = json!("alphabet");
    node.post(&format!("/v1/{route}"), body.to_string().as_bytes())
}

fn events(response: &Message) -> Vec<Value> {
    let text = response.text();
    let data = text.lines().filter_map(|line| line.strip_prefix("data: "));
    data.filter_map(|data| serde_json::from_str(data).ok()).collect()
}

fn schema() -> Value {
    let properties = json!({ "city": { "const": "Oslo" } });
    json!({ "properties": properties, "required": ["city"], "additionalProperties": false })
}

#[test]
fn a_chat_has_choices_calls_and_errors_that_name_a_field() {
    let node = node_with_tools();
    let two =
        chat(&node, &json!({ "n": 2, "max_tokens": 3, "top_logprobs": 2, "top_k": 1 })).json();
    assert_eq!(two["choices"][1]["message"]["content"], "abc", "{two}");
    assert_eq!(two["choices"][1]["logprobs"]["content"][2]["top_logprobs"][0]["token"], "c");
    assert_eq!(two["usage"]["completion_tokens"], 6);

    let tool = json!({ "type": "function", "function": { "name": "f", "parameters": schema() } });
    let mut more = json!({ "tools": [tool], "tool_choice": "required" });
    more["parallel_tool_calls"] = json!(false);
    let choice = &chat(&node, &more).json()["choices"][0];
    let call = &choice["message"]["tool_calls"][0];
    assert_eq!(call["function"], json!({ "name": "f", "arguments": r#"{"city": "Oslo"}"# }));
    assert!(choice["message"]["content"].is_null() && choice["finish_reason"] == "tool_calls");
    more["stream"] = json!(true);
    let streamed = &events(&chat(&node, &more))[1]["choices"][0]["delta"]["tool_calls"][0];
    assert_eq!([&streamed["id"], &streamed["function"]], [&call["id"], &call["function"]]);

    let long = json!([{ "role": "user", "content": "a".repeat(600) }]);
    for (mut more, code, param) in [
        (json!({ "messages": long }), "context_length_exceeded", "messages"),
        (json!({ "frequency_penalty": 3 }), "malformed", "frequency_penalty"),
        (json!({ "response_format": { "type": "yaml" } }), "malformed", "response_format"),
        (json!({ "reasoning_effort": "high" }), "unsupported", "reasoning_effort"),
        (json!({ "mirostat": 2 }), "unsupported", "mirostat"),
    ] {
        for stream in [false, true] {
            more["stream"] = json!(stream);
            let refused = chat(&node, &more);
            refused.is_error(400, code);
            assert_eq!(refused.json()["error"]["param"], param);
        }
    }

    let prompts = json!({ "prompt": ["c", "w"], "max_tokens": 4, "logprobs": 0 });
    let choices = &post(&node, "completions", prompts).json()["choices"];
    assert_eq!([&choices[0]["text"], &choices[0]["finish_reason"]], ["defg", "length"]);
    assert_eq!(choices[1]["logprobs"]["tokens"], json!(["x", "y", "z"]));
}

#[test]
fn a_response_continues_a_stored_response() {
    let node = node_with_tools();
    let respond = |body: Value| post(&node, "responses", body);
    let first = respond(json!({ "input": "Hi", "instructions": "Be brief." })).json();
    assert_eq!(first["output"][0]["content"][0]["text"], ALPHABET, "{first}");
    let proof = node.get(&format!("/v1/proofs/{}", first["slice_id"].as_str().unwrap()));
    assert_eq!(proof.json()["outcome"]["code"], "done");

    // Each of these is the same conversation, and therefore the same job.
    let [hi, more] = ["Hi", "More"].map(|text| json!({ "role": "user", "content": text }));
    let reference = json!({ "type": "item_reference", "id": first["output"][0]["id"] });
    let id = |body: Value| respond(body).headers["slice-id"].clone();
    let whole = id(json!({ "input": [hi, first["output"][0], more] }));
    assert_eq!(id(json!({ "input": "More", "previous_response_id": first["id"] })), whole);
    assert_eq!(id(json!({ "input": [hi, reference, more] })), whole);
    let private = respond(json!({ "input": "A secret", "store": false })).json();
    respond(json!({ "input": "More", "previous_response_id": private["id"] }))
        .is_error(400, "previous_response_not_found");

    let streamed =
        events(&respond(json!({ "input": "Hi", "stream": true, "max_output_tokens": 1 })));
    let kinds: Vec<&str> = streamed.iter().map(|event| event["type"].as_str().unwrap()).collect();
    let expected = "created in_progress output_item.added content_part.added output_text.delta \
                    output_text.done content_part.done output_item.done incomplete";
    assert_eq!(kinds.join(" ").replace("response.", ""), expected);
    assert!(streamed.iter().zip(0..).all(|(event, number)| event["sequence_number"] == number));

    let tools = json!([{ "type": "function", "name": "f", "parameters": schema() }]);
    let choice = json!({ "type": "function", "name": "f" });
    let called = respond(json!({ "input": "Hi", "tools": tools, "tool_choice": choice })).json();
    let call = &called["output"][0];
    assert_eq!([&call["type"], &call["arguments"]], ["function_call", r#"{"city": "Oslo"}"#]);
    let result =
        json!({ "type": "function_call_output", "call_id": call["call_id"], "output": "1" });
    assert_eq!(
        id(json!({ "input": [result], "previous_response_id": called["id"] })),
        id(json!({ "input": [hi, call, result] }))
    );
    let refused = respond(json!({ "input": "Hi", "max_output_tokens": 0 }));
    assert_eq!(refused.json()["error"]["param"], "max_output_tokens");
}
