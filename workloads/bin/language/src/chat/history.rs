//! Rewrites a conversation in OpenAI's format into the forms that chat templates expect.

use std::collections::BTreeMap;

use serde_json::{Value, json};

/// Gives each tool result the name of its function, and puts the results after a message into the
/// order of its calls. Most templates show no ids, so the model pairs them by position.
pub fn pair_results(messages: &mut [Value]) {
    for run in messages.chunk_by_mut(|_, next| next["role"] == "tool") {
        let Some((first, results)) = run.split_first_mut() else { continue };
        let Some(calls) = first["tool_calls"].as_array() else { continue };
        let ids = calls.iter().enumerate().rev();
        let ids: BTreeMap<_, _> =
            ids.filter_map(|(at, it)| Some((it["id"].as_str()?, at))).collect();
        let position = |result: &Value| ids.get(result["tool_call_id"].as_str()?).copied();
        if results.iter().all(|result| position(result).is_some()) {
            results.sort_by_key(position);
        }
        for result in results {
            if let Some(at) = position(result).filter(|_| result["name"].is_null()) {
                result["name"] = calls[at]["function"]["name"].clone();
            }
        }
    }
}

/// Moves reasoning into the field `thinking`. The template of gpt-oss takes the content beside a
/// call for reasoning too, and refuses both at once.
pub fn reasoning_to_thinking(message: &mut Value) {
    let Some(mut thinking) = reasoning(message) else { return };
    let content = message["content"].as_str().unwrap_or_default();
    if message["tool_calls"].is_array() && !content.is_empty() {
        thinking = format!("{thinking}\n{content}");
        message["content"] = json!("");
    }
    message["thinking"] = json!(thinking);
}

/// Puts reasoning before the content, as Mistral's templates do with a part of the type `thinking`.
pub fn reasoning_to_content(message: &mut Value) {
    if let Some(reasoning) = reasoning(message) {
        let content = message["content"].as_str().unwrap_or_default();
        message["content"] = json!(format!("[THINK]{reasoning}[/THINK]{content}"));
    }
}

fn reasoning(message: &Value) -> Option<String> {
    message["reasoning_content"].as_str().filter(|text| !text.is_empty()).map(String::from)
}

/// Replaces each call id by one of nine letters and digits, which Mistral's templates demand.
pub fn shorten_ids(messages: &mut [Value]) {
    let mut numbers = BTreeMap::new();
    let mut shorten = |id: &mut Value| {
        let next = numbers.len() + 1;
        *id = json!(format!("call{:05}", numbers.entry(id.to_string()).or_insert(next)));
    };
    for message in messages {
        let calls = message.get_mut("tool_calls").and_then(Value::as_array_mut);
        calls.into_iter().flatten().for_each(|call| shorten(&mut call["id"]));
        if message["role"] == "tool" {
            shorten(&mut message["tool_call_id"]);
        }
    }
}

/// Adds the optional fields of a function, without which some templates fail.
pub fn complete_tool(tool: &mut Value) {
    if let Some(function) = tool.get_mut("function").and_then(Value::as_object_mut) {
        for (name, default) in [("description", json!("")), ("parameters", json!({}))] {
            if function.get(name).is_none_or(Value::is_null) {
                function.insert(name.into(), default);
            }
        }
    }
}

/// Moves the system message to the start of the user's last message. Mistral's templates put it
/// there, but only if that message ends the conversation.
pub fn system_to_last_question(messages: &[Value]) -> Option<Vec<Value>> {
    let (system, rest) = messages.split_first().filter(|(first, _)| first["role"] == "system")?;
    let mut rest = rest.to_vec();
    let question = &mut rest.iter_mut().rfind(|message| message["role"] == "user")?["content"];
    *question = json!(format!("{}\n\n{}", system["content"].as_str()?, question.as_str()?));
    Some(rest)
}
