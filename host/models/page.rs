//! Models in the web UI: the chat, the offers for dropped files, and the prompt and completion on
//! the page of a run.

mod markdown;

use maud::{Html, html};
use serde_json::Value;

pub use self::markdown::markdown;
use crate::service::ModelService;
use crate::store::{ModelRecord, ModelTask};
use crate::streamed_text::whole_text;
use compute_base::program;
use compute_base::text::printable;
use compute_interface::page::{empty, field, offer};
use compute_interface::problem::HttpProblem;
use compute_jobs::job::{LANGUAGE, Tenant};
use compute_proof::SliceProof;
use compute_tasks::service::SliceService;

/// Most models that a form offers.
const MODELS_MAX: usize = 100;

/// Renders the choice among the models for a task, if there are any.
fn choice(models: &[ModelRecord], task: ModelTask) -> Option<Html> {
    let those = || models.iter().filter(|record| record.task == task).take(MODELS_MAX);
    let select =
        html! { select name="model" { @for model in those() { option { (model.name) } } } };
    those().next().map(|_| field("Model", &select))
}

/// Returns whether the chat has something to show: a model, or the error of their store.
pub fn offers_chat(service: &ModelService) -> bool {
    let models = service.models.list();
    models.map_or(true, |models| models.iter().any(|model| model.task == ModelTask::Generate))
}

/// Renders the chat.
pub fn chat(service: &ModelService) -> Result<Html, HttpProblem> {
    let models = service.models.list().map_err(|error| HttpProblem::of_host("store", &error))?;
    let Some(choice) = choice(&models, ModelTask::Generate) else {
        let command = " model add HuggingFaceTB/SmolLM2-135M-Instruct --name chat";
        let hint = html! { "The node's owner can add one: " code { (program::name()) (command) } };
        return Ok(empty("No chat model yet", &hint));
    };
    Ok(html! {
        ol #messages aria-label="Conversation" aria-live="polite" {}
        form #chat .panel.fields.scripted {
            (field("Message", &html! { textarea name="prompt" rows="2" required {} }))
            (choice)
            p .estimate {}
            button type="reset" { "New chat" }
            button #stop type="button" hidden { "Stop" }
            button .primary type="submit" { "Send" }
        }
    })
}

/// Renders the offers of the stored models, and that for an ONNX model of the user.
pub fn offers(service: &ModelService) -> Html {
    let models = service.models.list().unwrap_or_default();
    html! {
        @if let Some(choice) = choice(&models, ModelTask::Transcribe) {
            (offer("transcribe", "audio video", "Transcribe", &choice))
        }
        @if let Some(choice) = choice(&models, ModelTask::Generate) {
            (offer("ask", "text", "Ask the model", &html! {
                (choice)
                (field("Question", &html! { input name="question" value="Summarize this."; }))
            }))
        }
        (offer("onnx", "image tensor", "Run an ONNX model", &html! {
            (field("Model, unless you dropped it too", &html! {
                input name="model" type="file" accept=".onnx";
            }))
            (field("Arguments (optional)", &html! {
                input name="args" maxlength="500" autocomplete="off" autocapitalize="none"
                    spellcheck="false" placeholder="top=3, image 224x224 imagenet";
            }))
        }))
    }
}

/// Renders the prompt and the completion of a run, if the node has kept them.
pub fn prompt_and_completion(
    service: &SliceService,
    tenant: &Tenant,
    proof: &SliceProof,
) -> Option<Html> {
    let job = proof.job();
    let parts = service.runner.modules().parts();
    let parts = parts.filter(|_| LANGUAGE.has_version(&job.module))?;
    let prompt = String::from_utf8(parts.text(tenant, &job.input.blake3)?).ok()?;
    let completion = String::from_utf8(parts.text(tenant, &proof.output().blake3)?).ok()?;
    let messages = messages(&prompt);
    let output: Value = serde_json::from_str(&completion).unwrap_or_default();
    // Any other output is shown whole.
    let reasoning = whole_text(&output).and(output["reasoning_content"].as_str());
    Some(html! {
        section aria-labelledby="chat-title" {
            h2 #chat-title { "Prompt and completion" }
            dl .chat {
                @for (role, text) in &messages {
                    dt { (printable(role)) }
                    dd { (lines(text)) }
                }
                @if let Some(reasoning) = reasoning {
                    dt { "reasoning" }
                    dd { (lines(reasoning)) }
                }
                dt { "completion" }
                dd { (lines(&text_of(&completion))) }
            }
            p .note {
                "The proof shows that the model generated this completion, not that it is true."
            }
        }
    })
}

/// Returns the messages of a prompt, each with its role.
fn messages(prompt: &str) -> Vec<(String, String)> {
    let json: Value = serde_json::from_str(prompt).unwrap_or_default();
    let text = |value: &Value| value.as_str().map(str::to_owned);
    let message = |message: &Value| Some((text(&message["role"])?, text(&message["content"])?));
    let messages = json["messages"].as_array().or_else(|| json.as_array());
    let messages = messages.and_then(|all| all.iter().map(message).collect::<Option<Vec<_>>>());
    messages.filter(|messages| !messages.is_empty()).unwrap_or_else(|| {
        let own = text(&json["question"]).or_else(|| text(&json["text"]));
        let own = own.or_else(|| match json["raw_prompt"].as_array()?.as_slice() {
            [only] => text(only),
            _ => None,
        });
        vec![("prompt".to_owned(), own.unwrap_or_else(|| prompt.to_owned()))]
    })
}

/// Returns the text of a completion, or else the whole output.
fn text_of(output: &str) -> String {
    let json: Value = serde_json::from_str(output).unwrap_or_default();
    whole_text(&json).unwrap_or(output).to_owned()
}

fn lines(text: &str) -> String {
    text.trim().lines().map(printable).collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prompt_is_shown_as_people_wrote_it() {
        let shown = |prompt: &str| {
            let messages = messages(prompt).into_iter();
            messages.map(|(role, text)| format!("{role}: {text}")).collect::<Vec<_>>()
        };
        assert_eq!(shown("What now?"), ["prompt: What now?"]);
        assert_eq!(shown(r#"{"question": "What now?"}"#), ["prompt: What now?"]);
        assert_eq!(shown(r#"{"raw_prompt": ["Once"]}"#), ["prompt: Once"]);
        let chat = r#"{"messages": [{"role": "system", "content": "Be kind."},
            {"role": "user", "content": "Hi"}], "seed": 1}"#;
        assert_eq!(shown(chat), ["system: Be kind.", "user: Hi"]);
        assert_eq!(shown("[1, 2]"), ["prompt: [1, 2]"]);
        assert_eq!(text_of(r#"{"text": "Yes.", "prompt_tokens": 3}"#), "Yes.");
        let call = r#"{"text": "", "tool_calls": [{"name": "weather"}]}"#;
        assert_eq!(text_of(call), call);
    }
}
