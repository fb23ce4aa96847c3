//! Rewrites a conversation for chat templates that demand an order of roles. No text is lost.

use serde_json::{Value, json};

type Form = fn(&[Value]) -> Vec<Value>;

/// The forms to try, from the smallest change on.
pub const FORMS: [Form; 3] = [alternating, with_texts_in_results, with_single_calls];

/// Returns one system message at most, and then turns that alternate, from one of the user on. A
/// later system message and a result without a call become text of the user.
fn alternating(messages: &[Value]) -> Vec<Value> {
    let mut turns: Vec<Value> = vec![];
    for (index, message) in messages.iter().enumerate() {
        let is_start = turns.last().is_none_or(|last| last["role"] == "system");
        let is_empty = message["content"] == "" && !has_calls(message);
        let mut message = message.clone();
        match message["role"].as_str() {
            Some("system") if !is_start => message["role"] = json!("user"),
            Some("tool") if !turns.last().is_some_and(accepts_result) => {
                message = json!({ "role": "user", "content": message["content"] });
            }
            // The model has ended this turn before its answer.
            Some("assistant") if is_empty && index + 1 < messages.len() => continue,
            Some("assistant") if is_start => turns.push(json!({ "role": "user", "content": "" })),
            _ => {}
        }
        match turns.last_mut() {
            Some(last) if last["role"] == message["role"] && !accepts_result(last) => {
                join(last, &message);
            }
            _ => turns.push(message),
        }
    }
    turns
}

/// Appends the user's text after a call to its result. Mistral's templates count neither as a turn,
/// and would see two turns of the user.
fn with_texts_in_results(messages: &[Value]) -> Vec<Value> {
    let mut turns: Vec<Value> = vec![];
    for message in alternating(messages) {
        match turns.last_mut().filter(|_| message["role"] == "user") {
            Some(last) if last["role"] == "tool" => join(last, &message),
            Some(last) if has_calls(last) => {
                let id = last["tool_calls"][0]["id"].clone();
                turns.push(
                    json!({ "role": "tool", "tool_call_id": id, "content": message["content"] }),
                );
            }
            _ => turns.push(message),
        }
    }
    turns
}

/// Gives each parallel call a message of its own, followed by its result, for Llama 3 and gpt-oss.
fn with_single_calls(messages: &[Value]) -> Vec<Value> {
    let mut turns = vec![];
    for run in alternating(messages).chunk_by(|_, next| next["role"] == "tool") {
        let mut results = run[1..].iter().peekable();
        let mut message = run[0].clone();
        let Value::Array(calls) = &run[0]["tool_calls"] else {
            turns.extend_from_slice(run);
            continue;
        };
        for call in calls {
            message["tool_calls"] = json!([call]);
            turns.push(message);
            turns.extend(results.next_if(|result| result["tool_call_id"] == call["id"]).cloned());
            message = json!({ "role": "assistant", "content": "" });
        }
        turns.extend(results.cloned());
    }
    turns
}

fn has_calls(message: &Value) -> bool {
    message["tool_calls"].is_array()
}

fn accepts_result(message: &Value) -> bool {
    has_calls(message) || message["role"] == "tool"
}

/// Adds the texts and the calls of `next` to a message without calls.
fn join(message: &mut Value, next: &Value) {
    for field in ["content", "reasoning_content"] {
        let texts = [&message[field], &next[field]].into_iter().filter_map(Value::as_str);
        let texts: Vec<&str> = texts.filter(|text| !text.is_empty()).collect();
        if !texts.is_empty() {
            message[field] = json!(texts.join("\n\n"));
        }
    }
    if has_calls(next) {
        message["tool_calls"] = next["tool_calls"].clone();
    }
}
