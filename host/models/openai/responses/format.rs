//! The body and the events of a response.

use serde::Serialize;
use serde_json::{Value, json};
use utoipa::ToSchema;

use super::super::generation::TextFormat;
use super::super::generation::output::{GeneratedChoice, GeneratedOutput, ResponseHead};
use super::super::stream::EventFormat;
use super::super::usage::RunUsage;
use compute_slices::job::SliceId;

/// Starts of the ids of a response and of its items. The slice id follows.
pub const RESPONSE_ID: &str = "resp_";
pub const MESSAGE_ID: &str = "msg_";
pub const CALL_ID: &str = "fc_";

/// A response, which also repeats the settings of its request.
#[derive(Serialize, ToSchema)]
pub struct ModelResponse {
    id: String,
    /// Always the string `response`.
    object: &'static str,
    /// Creation time in seconds since 1970.
    created_at: u64,
    model: String,
    /// `completed`, or `incomplete` at `max_output_tokens`.
    status: &'static str,
    incomplete_details: Option<Value>,
    /// A `message`, and an item `function_call` for each call of a tool.
    output: Vec<Value>,
    /// The numbers `input_tokens`, `output_tokens`, `total_tokens` and `gas`, and the `cost`.
    #[schema(value_type = Option<Value>)]
    usage: Option<ResponseUsage>,
    /// Slice id of the proof.
    slice_id: String,
    #[serde(flatten)]
    #[schema(ignore)]
    settings: Value,
}

#[derive(Serialize)]
struct ResponseUsage {
    #[serde(flatten)]
    tokens: Value,
    #[serde(flatten)]
    run: RunUsage,
}

pub struct ResponsesFormat {
    pub head: ResponseHead,
    /// The fields of the request that a response repeats.
    pub settings: Value,
}

/// Returns the output items of a run.
pub fn items(id: &SliceId, choice: &GeneratedChoice) -> Vec<Value> {
    let (status, calls) = (status_of(choice), choice.calls(id, 0));
    let message = (!choice.text.is_empty() || calls.is_empty()).then(|| {
        let mut part = text_part(&choice.text);
        part["logprobs"] = json!(choice.logprobs.as_deref().unwrap_or_default());
        message_item(id, status, &[part])
    });
    let calls = calls.into_iter().enumerate().map(|(number, call)| {
        json!({
            "type": "function_call", "id": format!("{CALL_ID}{}_{number}", id.as_str()),
            "call_id": call.id, "name": call.function.name, "arguments": call.function.arguments,
            "status": status,
        })
    });
    message.into_iter().chain(calls).collect()
}

fn status_of(choice: &GeneratedChoice) -> &'static str {
    if choice.finish_reason == "length" { "incomplete" } else { "completed" }
}

fn message_item(id: &SliceId, status: &str, parts: &[Value]) -> Value {
    let id = format!("{MESSAGE_ID}{}", id.as_str());
    json!({ "type": "message", "id": id, "role": "assistant", "status": status, "content": parts })
}

fn text_part(text: &str) -> Value {
    json!({ "type": "output_text", "text": text, "annotations": [], "logprobs": [] })
}

fn event(kind: &str, mut fields: Value) -> Value {
    fields["type"] = format!("response.{kind}").into();
    fields
}

impl ResponsesFormat {
    fn in_progress(&self) -> ModelResponse {
        let ResponseHead { id, created, model, .. } = &self.head;
        ModelResponse {
            id: format!("{RESPONSE_ID}{}", id.as_str()),
            object: "response",
            created_at: *created,
            model: model.clone(),
            status: "in_progress",
            incomplete_details: None,
            output: Vec::new(),
            usage: None,
            slice_id: id.as_str().to_owned(),
            settings: self.settings.clone(),
        }
    }

    fn finished(&self, output: &GeneratedOutput) -> ModelResponse {
        let (usage, status) = (output.usage(), status_of(&output.first));
        let tokens = json!({
            "input_tokens": usage.prompt_tokens,
            "input_tokens_details": { "cached_tokens": 0, "cache_write_tokens": 0 },
            "output_tokens": usage.completion_tokens,
            "output_tokens_details": { "reasoning_tokens": 0 },
            "total_tokens": usage.total_tokens,
        });
        ModelResponse {
            status,
            incomplete_details: (status == "incomplete")
                .then(|| json!({ "reason": "max_output_tokens" })),
            output: items(&self.head.id, &output.first),
            usage: Some(ResponseUsage { tokens, run: usage.run }),
            ..self.in_progress()
        }
    }

    /// Returns an event about the text, which is the only part of the first item.
    fn text_event(&self, kind: &str, mut fields: Value) -> Value {
        fields["item_id"] = format!("{MESSAGE_ID}{}", self.head.id.as_str()).into();
        (fields["output_index"], fields["content_index"]) = (0.into(), 0.into());
        event(kind, fields)
    }

    /// Returns the events of an item that follow the streamed text.
    fn item_events(&self, index: usize, item: &Value) -> Vec<Value> {
        let mut events = Vec::new();
        if item["type"] == "message" {
            let part = &item["content"][0];
            if part["text"] == "" {
                events = self.before_text();
            }
            let text = json!({ "text": part["text"], "logprobs": part["logprobs"] });
            events.push(self.text_event("output_text.done", text));
            events.push(self.text_event("content_part.done", json!({ "part": part })));
        } else {
            let mut empty = item.clone();
            (empty["arguments"], empty["status"]) = ("".into(), "in_progress".into());
            events
                .push(event("output_item.added", json!({ "output_index": index, "item": empty })));
            for (step, name) in [("delta", "delta"), ("done", "arguments")] {
                let mut fields = json!({ "item_id": item["id"], "output_index": index });
                fields[name] = item["arguments"].clone();
                events.push(event(&format!("function_call_arguments.{step}"), fields));
            }
        }
        events.push(event("output_item.done", json!({ "output_index": index, "item": item })));
        events
    }
}

impl TextFormat for ResponsesFormat {
    const PROMPT: &str = "input";
    const RENAMED: &[(&str, &str)] = &[
        ("max_tokens", "max_output_tokens"),
        ("response_format", "text"),
        ("reasoning_effort", "reasoning"),
    ];

    fn body(&self, output: GeneratedOutput) -> impl Serialize {
        self.finished(&output)
    }
}

impl EventFormat for ResponsesFormat {
    const HAS_TYPED_EVENTS: bool = true;

    fn begin(&self) -> Vec<Value> {
        let fields = json!({ "response": self.in_progress() });
        vec![event("created", fields.clone()), event("in_progress", fields)]
    }

    fn before_text(&self) -> Vec<Value> {
        let item = message_item(&self.head.id, "in_progress", &[]);
        vec![
            event("output_item.added", json!({ "output_index": 0, "item": item })),
            self.text_event("content_part.added", json!({ "part": text_part("") })),
        ]
    }

    fn delta(&self, text: &str) -> Value {
        self.text_event("output_text.delta", json!({ "delta": text, "logprobs": [] }))
    }

    fn end(&self, output: &Value, usage: RunUsage) -> Vec<Value> {
        let response = self.finished(&GeneratedOutput::of(output, usage));
        let items = response.output.iter().enumerate();
        let last = event(response.status, json!({ "response": response }));
        items.flat_map(|(index, item)| self.item_events(index, item)).chain([last]).collect()
    }

    fn failure(&self, error: Value) -> Value {
        // The API's reference has these fields in the event, and its clients look for `error`.
        let (code, message) = (&error["code"], &error["message"]);
        json!({ "type": "error", "code": code, "message": message, "error": error })
    }
}
