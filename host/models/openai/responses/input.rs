//! The input of a response: its items become the messages of a conversation.

use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use utoipa::ToSchema;

use super::super::fields::{bad_request, malformed, unsupported};
use super::super::generation::conversation::Conversation;
use super::super::generation::messages::{ChatMessage, FunctionCall, MessageContent};
use super::super::generation::output::GeneratedOutput;
use super::format::{CALL_ID, MESSAGE_ID, REASONING_ID, RESPONSE_ID, items};
use super::tools::qualified;
use compute_base::digest::Digest;
use compute_base::text::explained;
use compute_interface::problem::HttpProblem;
use compute_jobs::job::{SliceId, Tenant};
use compute_proof::SliceProof;
use compute_runner::WorkloadRunner;

const PARAM: &str = "input";

/// The role of `instructions` in a slice, by which the next response omits them. The workload reads
/// it as `system`.
const INSTRUCTIONS: &str = "developer";

/// The ends of the types of items that only another provider writes, such as `web_search_call`.
const FOREIGN_ENDINGS: [&str; 3] = ["_call", "_output", "compaction"];

/// Most items of the type `item_reference`. Each one reads up to 64 KiB from the disk.
const REFERENCES_MAX: usize = 256;

/// A message of the user; or messages, reasoning, function calls and their outputs.
#[derive(Deserialize, ToSchema)]
#[serde(untagged, expecting = "expected a string or a list of items")]
pub enum ResponseInput {
    Text(String),
    Items(Vec<Value>),
}

#[derive(Deserialize)]
struct ReasoningItem {
    content: Option<Vec<ReasoningPart>>,
    summary: Option<Vec<ReasoningPart>>,
    encrypted_content: Option<String>,
}

#[derive(Deserialize)]
struct ReasoningPart {
    text: String,
}

/// The stored prompts and completions of one tenant.
pub struct EarlierResponses {
    pub runner: WorkloadRunner,
    pub tenant: Tenant,
}

impl ResponseInput {
    /// Returns the whole conversation. Reads from the disk.
    pub fn conversation(
        self,
        instructions: Option<String>,
        previous_id: Option<String>,
        earlier: &EarlierResponses,
    ) -> Result<Conversation, HttpProblem> {
        let instructions =
            instructions.map(|text| json!({ "role": INSTRUCTIONS, "content": text }));
        let mut conversation = Conversation::default();
        conversation.messages.extend(instructions);
        if let Some(id) = previous_id {
            let param = "previous_response_id";
            let (before, output) =
                earlier.conversation(&id).ok_or_else(|| not_stored(param, &id))?;
            let before = before.into_iter().filter(|message| message["role"] != INSTRUCTIONS);
            conversation.messages.extend(before);
            output.iter().try_for_each(|item| append(&mut conversation, item))?;
        }
        let items = match self {
            Self::Text(text) => vec![json!({ "role": "user", "content": text })],
            Self::Items(items) => items,
        };
        let is_reference = |item: &Value| item["type"] == "item_reference";
        if items.iter().filter(|item| is_reference(item)).count() > REFERENCES_MAX {
            let detail = format!("`input` has over {REFERENCES_MAX} references; send the items");
            return Err(malformed(PARAM, detail));
        }
        for mut item in items {
            if is_reference(&item) {
                let id: String = convert(&item["id"])?;
                item = earlier.item(&id).ok_or_else(|| not_stored(PARAM, &id))?;
            }
            append(&mut conversation, &item)?;
        }
        Ok(conversation)
    }
}

/// Adds an item to a conversation. Reasoning, text and calls form one message of the assistant.
fn append(conversation: &mut Conversation, item: &Value) -> Result<(), HttpProblem> {
    match item["type"].as_str().unwrap_or("message") {
        "message" => {
            let mut message = convert::<ChatMessage>(item)?
                .json(PARAM, |role, kind| conversation.placeholder(role, kind))?;
            let is_its_reasoning = |last: &mut Value| {
                last["reasoning_content"].is_string()
                    && last["content"] == ""
                    && last["tool_calls"].is_null()
                    && message["role"] == "assistant"
            };
            if let Some(mut last) = conversation.messages.pop_if(is_its_reasoning) {
                message["reasoning_content"] = last["reasoning_content"].take();
            }
            conversation.messages.push(message);
        }
        "reasoning" => convert::<ReasoningItem>(item)?.add_to(conversation),
        "function_call" => {
            let mut function = convert::<FunctionCall>(item)?;
            function.name = qualified(item["namespace"].as_str(), &function.name);
            conversation.add_call(convert(&item["call_id"])?, function);
        }
        "function_call_output" => {
            let content = convert::<MessageContent>(&item["output"])?
                .text(|kind| conversation.placeholder("tool", kind));
            conversation.add_result(&convert::<String>(&item["call_id"])?, &content);
        }
        other if FOREIGN_ENDINGS.iter().any(|ending| other.ends_with(ending)) => {
            conversation.skip_foreign();
        }
        other => {
            let detail = format!(
                "`input` has an item of the type `{other:.32}`; the types are `message`, \
                 `reasoning`, `function_call`, `function_call_output` and `item_reference`"
            );
            return Err(unsupported(PARAM, detail));
        }
    }
    Ok(())
}

impl ReasoningItem {
    /// Adds the content, or else the summary.
    fn add_to(self, conversation: &mut Conversation) {
        let parts = self.content.filter(|parts| !parts.is_empty()).or(self.summary);
        let parts = parts.unwrap_or_default();
        if parts.is_empty() && self.encrypted_content.is_some_and(|text| !text.is_empty()) {
            conversation.skip_foreign();
        }
        parts.iter().for_each(|part| conversation.add_reasoning(&part.text));
    }
}

fn convert<T: DeserializeOwned>(value: &Value) -> Result<T, HttpProblem> {
    T::deserialize(value).map_err(|error| {
        malformed(PARAM, format!("an item of `input`: {}", explained(&error.to_string())))
    })
}

fn not_stored(param: &str, id: &str) -> HttpProblem {
    let detail = format!("`{id:.80}` is not stored on this node; send its items in `input`");
    bad_request("previous_response_not_found", param, detail)
}

impl EarlierResponses {
    /// Returns the messages that a response had as its input, and its output items.
    fn conversation(&self, id: &str) -> Option<(Vec<Value>, Vec<Value>)> {
        let proof = self.proof(id.strip_prefix(RESPONSE_ID)?)?;
        let mut slice: Value = self.stored(&proof.job().input.blake3)?;
        let messages = serde_json::from_value(slice.get_mut("messages")?.take()).ok()?;
        Some((messages, self.output(&proof)?))
    }

    fn item(&self, id: &str) -> Option<Value> {
        let rest = [MESSAGE_ID, REASONING_ID, CALL_ID].iter().find_map(|it| id.strip_prefix(it))?;
        let proof = self.proof(rest.split('_').next()?)?;
        self.output(&proof)?.into_iter().find(|item| item["id"] == id)
    }

    fn proof(&self, id: &str) -> Option<SliceProof> {
        self.runner.proof(&self.tenant, &id.parse::<SliceId>().ok()?).ok()?
    }

    fn output(&self, proof: &SliceProof) -> Option<Vec<Value>> {
        let output: GeneratedOutput = self.stored(&proof.output().blake3)?;
        Some(items(proof.slice_id(), &output.first))
    }

    fn stored<T: DeserializeOwned>(&self, digest: &Digest) -> Option<T> {
        serde_json::from_slice(&self.runner.modules().parts()?.text(&self.tenant, digest)?).ok()
    }
}
