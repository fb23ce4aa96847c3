//! The body and the events of a response.

use serde::Serialize;
use serde_json::{Value, json};
use utoipa::ToSchema;

use super::super::errors::error_of;
use super::super::generation::TextFormat;
use super::super::generation::conversation::Notes;
use super::super::generation::output::{GeneratedChoice, GeneratedOutput, ResponseHead};
use super::super::stream::EventFormat;
use super::super::usage::RunUsage;
use super::tools::ResponseTools;
use crate::streamed_text::TurnText;
use compute_interface::problem::HttpProblem;
use compute_jobs::job::SliceId;

/// Starts of the ids of a response and of its items. The slice id follows.
pub const RESPONSE_ID: &str = "resp_";
pub const MESSAGE_ID: &str = "msg_";
pub const REASONING_ID: &str = "rs_";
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
    /// Items of the types `reasoning`, `message` and `function_call`, in this order.
    output: Vec<Value>,
    /// The numbers `input_tokens`, `output_tokens`, `total_tokens` and `gas`, and the `cost`.
    #[schema(value_type = Option<Value>)]
    usage: Option<ResponseUsage>,
    /// Slice id of the proof.
    slice_id: String,
    /// The tools and other parts of the request that the model did not get.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false, value_type = Vec<String>)]
    notes: Notes,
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
    pub tools: ResponseTools,
    pub notes: Notes,
    pub is_codex: bool,
}

/// The items whose text is streamed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum TextItem {
    Reasoning,
    Message,
}

/// Returns the output items of a run.
pub fn items(id: &SliceId, choice: &GeneratedChoice) -> Vec<Value> {
    let (status, calls) = (status_of(choice), choice.calls(id, 0));
    let message = (!choice.text.is_empty() || calls.is_empty()).then(|| {
        let mut item = TextItem::Message.item(id, status, &choice.text);
        item["content"][0]["logprobs"] = json!(choice.logprobs.as_deref().unwrap_or_default());
        item
    });
    let reasoning = (!choice.reasoning_content.is_empty()).then(|| {
        let is_last = choice.text.is_empty() && calls.is_empty();
        let status = if is_last { status } else { "completed" };
        TextItem::Reasoning.item(id, status, &choice.reasoning_content)
    });
    let calls = calls.into_iter().enumerate().map(|(number, call)| {
        json!({
            "type": "function_call", "id": format!("{CALL_ID}{}_{number}", id.as_str()),
            "call_id": call.id, "name": call.function.name, "arguments": call.function.arguments,
            "status": status,
        })
    });
    reasoning.into_iter().chain(message).chain(calls).collect()
}

fn status_of(choice: &GeneratedChoice) -> &'static str {
    if choice.finish_reason == "length" { "incomplete" } else { "completed" }
}

impl TextItem {
    fn id(self, id: &SliceId) -> String {
        let start = if self == Self::Reasoning { REASONING_ID } else { MESSAGE_ID };
        format!("{start}{}", id.as_str())
    }

    /// Returns the type of the item's only part.
    const fn part(self) -> &'static str {
        match self {
            Self::Reasoning => "reasoning_text",
            Self::Message => "output_text",
        }
    }

    fn item(self, id: &SliceId, status: &str, text: &str) -> Value {
        let id = self.id(id);
        match self {
            Self::Reasoning => json!({
                "type": "reasoning", "id": id, "status": status, "summary": [],
                "content": [{ "type": self.part(), "text": text }],
            }),
            Self::Message => json!({
                "type": "message", "id": id, "role": "assistant", "status": status,
                "content": [{
                    "type": self.part(), "text": text, "annotations": [], "logprobs": [],
                }],
            }),
        }
    }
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
            notes: [&*self.tools.notes, &self.notes].concat(),
            settings: self.settings.clone(),
        }
    }

    fn finished(&self, output: &GeneratedOutput) -> ModelResponse {
        let (usage, status) = (output.usage(), status_of(&output.first));
        let cached = usage.prompt_tokens_details.cached_tokens;
        let mut items = items(&self.head.id, &output.first);
        items.iter_mut().for_each(|item| self.tools.restore_name(item));
        let tokens = json!({
            "input_tokens": usage.prompt_tokens,
            "input_tokens_details": { "cached_tokens": cached, "cache_write_tokens": 0 },
            "output_tokens": usage.completion_tokens,
            "output_tokens_details": usage.completion_tokens_details,
            "total_tokens": usage.total_tokens,
        });
        ModelResponse {
            status,
            incomplete_details: (status == "incomplete")
                .then(|| json!({ "reason": "max_output_tokens" })),
            output: items,
            usage: Some(ResponseUsage { tokens, run: usage.run }),
            ..self.in_progress()
        }
    }

    /// Returns the events that add an item with a text, and its only part.
    fn item_start(&self, kind: TextItem, index: usize) -> Vec<Value> {
        let mut item = kind.item(&self.head.id, "in_progress", "");
        let part = item["content"][0].take();
        item["content"] = json!([]);
        vec![
            event("output_item.added", json!({ "output_index": index, "item": item })),
            self.part_event(kind, index, "content_part.added", json!({ "part": part })),
        ]
    }

    fn item_end(&self, kind: TextItem, index: usize, item: &Value) -> Vec<Value> {
        let part = &item["content"][0];
        let mut text = json!({ "text": part["text"] });
        if let Some(logprobs) = part.get("logprobs") {
            text["logprobs"] = logprobs.clone();
        }
        vec![
            self.part_event(kind, index, &format!("{}.done", kind.part()), text),
            self.part_event(kind, index, "content_part.done", json!({ "part": part })),
            event("output_item.done", json!({ "output_index": index, "item": item })),
        ]
    }

    fn part_event(&self, kind: TextItem, index: usize, name: &str, mut fields: Value) -> Value {
        fields["item_id"] = kind.id(&self.head.id).into();
        fields["output_index"] = index.into();
        fields["content_index"] = 0.into();
        event(name, fields)
    }
}

fn call_events(index: usize, item: &Value) -> Vec<Value> {
    let mut empty = item.clone();
    empty["arguments"] = "".into();
    empty["status"] = "in_progress".into();
    let mut events =
        vec![event("output_item.added", json!({ "output_index": index, "item": empty }))];
    for (step, name) in [("delta", "delta"), ("done", "arguments")] {
        let mut fields = json!({ "item_id": item["id"], "output_index": index });
        fields[name] = item["arguments"].clone();
        events.push(event(&format!("function_call_arguments.{step}"), fields));
    }
    events.push(event("output_item.done", json!({ "output_index": index, "item": item })));
    events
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

    fn is_repeated(&self) -> bool {
        self.is_codex
    }

    fn begin(&self) -> Vec<Value> {
        let fields = json!({ "response": self.in_progress() });
        vec![event("created", fields.clone()), event("in_progress", fields)]
    }

    fn reasoning_delta(&self, text: &str, sent: &TurnText) -> Vec<Value> {
        let mut events = Vec::new();
        if sent.reasoning.is_empty() {
            events = self.item_start(TextItem::Reasoning, 0);
        }
        let delta = json!({ "delta": text });
        events.push(self.part_event(TextItem::Reasoning, 0, "reasoning_text.delta", delta));
        events
    }

    fn delta(&self, text: &str, sent: &TurnText) -> Vec<Value> {
        let index = usize::from(!sent.reasoning.is_empty());
        let mut events = Vec::new();
        if sent.text.is_empty() {
            if index > 0 {
                let item = TextItem::Reasoning.item(&self.head.id, "completed", &sent.reasoning);
                events = self.item_end(TextItem::Reasoning, 0, &item);
            }
            events.extend(self.item_start(TextItem::Message, index));
        }
        let delta = json!({ "delta": text, "logprobs": [] });
        events.push(self.part_event(TextItem::Message, index, "output_text.delta", delta));
        events
    }

    fn heartbeat(&self, sent: &TurnText) -> Vec<Value> {
        // Clients may replace their copy of the response with this one.
        let texts = [(TextItem::Reasoning, &sent.reasoning), (TextItem::Message, &sent.text)];
        let begun = texts.into_iter().filter(|(_, text)| !text.is_empty());
        let output = begun.map(|(kind, text)| kind.item(&self.head.id, "in_progress", text));
        let response = ModelResponse { output: output.collect(), ..self.in_progress() };
        vec![event("in_progress", json!({ "response": response }))]
    }

    fn end(&self, output: &Value, usage: RunUsage) -> Vec<Value> {
        let output = GeneratedOutput::of(output, usage);
        let response = self.finished(&output);
        // The first text has ended the reasoning, and begun the message.
        let has_text = !output.first.text.is_empty();
        let events = |(index, item): (usize, &Value)| match item["type"].as_str() {
            Some("reasoning") if has_text => Vec::new(),
            Some("reasoning") => self.item_end(TextItem::Reasoning, index, item),
            Some("message") if has_text => self.item_end(TextItem::Message, index, item),
            Some("message") => {
                let start = self.item_start(TextItem::Message, index);
                [start, self.item_end(TextItem::Message, index, item)].concat()
            }
            _ => call_events(index, item),
        };
        let last = event(response.status, json!({ "response": response }));
        response.output.iter().enumerate().flat_map(events).chain([last]).collect()
    }

    fn failure(&self, problem: &HttpProblem) -> Vec<Value> {
        let (code, message) = (problem.code(), problem.detail());
        let mut response = json!(ModelResponse { status: "failed", ..self.in_progress() });
        response["error"] = json!({ "code": code, "message": message });
        // The API's reference has these fields in the event, and its clients look for `error`.
        let error = error_of(problem.status(), code, message, None);
        let error = json!({ "type": "error", "code": code, "message": message, "error": error });
        // Codex reads only the second event.
        vec![error, event("failed", json!({ "response": response }))]
    }
}
