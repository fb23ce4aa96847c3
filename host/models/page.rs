//! Models in the web UI: the chat form, the ONNX form, and the prompt and completion on the page of
//! a run.

use maud::{Markup, html};
use serde_json::Value;

use crate::service::ModelService;
use crate::store::{ModelRecord, ModelTask};
use crate::streamed_text::whole_text;
use compute_base::text::printable;
use compute_proof::SliceProof;
use compute_slices::job::Conventions;
use compute_slices::service::SliceService;

/// Path and text of the script of [`chat_form`].
pub const CHAT_SCRIPT: (&str, &str) = ("/page/chat.js", include_str!("page/chat.js"));
/// Path and text of the script of [`onnx_form`].
pub const ONNX_SCRIPT: (&str, &str) = ("/page/onnx.js", include_str!("page/onnx.js"));

/// Most models that the forms offer.
const MODELS_MAX: usize = 100;

/// Renders the chat form, and the drop zone for any file.
pub fn chat_form(service: &ModelService) -> Markup {
    let models = service.models.list().unwrap_or_default();
    let of = |task: ModelTask| {
        let those = models.iter().filter(|record| record.task == task).take(MODELS_MAX);
        those.collect::<Vec<&ModelRecord>>()
    };
    let (generators, transcribers) = (of(ModelTask::Generate), of(ModelTask::Transcribe));
    html! {
        div #any-drop .drop.scripted {
            p {
                button #any-choose type="button" { "Choose any files…" }
                input #any-files type="file" multiple hidden aria-label="Any files";
                span .note { " or drop them here, to see what this node can do with them" }
            }
            p #any-offers {}
        }
        p #any-status role="status" {}
        @if !generators.is_empty() {
            form #chat .drop.scripted {
                p {
                    label for="chat-model" { "Chat with " }
                    select #chat-model {
                        @for model in &generators { option { (model.name) } }
                    }
                }
                p .long-field {
                    label .unseen for="chat-prompt" { "Your prompt" }
                    input #chat-prompt type="text" maxlength="10000" required
                        autocomplete="off" placeholder="Your prompt";
                    " " button type="submit" { "Send" }
                }
            }
            p #chat-status role="status" {}
        }
        @if !transcribers.is_empty() {
            p .scripted hidden {
                select #speech-model aria-label="Speech recognition model" {
                    @for model in &transcribers { option { (model.name) } }
                }
            }
        }
        ol #chat-completions .chat {}
    }
}

/// Renders the form that uploads an ONNX model and runs it.
pub fn onnx_form() -> Markup {
    html! {
        div #model-drop .drop.scripted {
            p {
                label for="model-file" { "Run the model " }
                input #model-file type="file" accept=".onnx";
            }
            p {
                label for="model-inputs" { "on images or tensors " }
                input #model-inputs type="file" multiple accept="image/*,.npy,.npz,.json";
                span .note { " or drop them here" }
            }
            p {
                label for="model-args" { "Arguments " }
                input #model-args type="text" maxlength="500" autocomplete="off"
                    autocapitalize="none" spellcheck="false" aria-describedby="model-examples";
            }
            p #model-examples .note {
                "None are needed, or for example: " code { "top=3, image 224x224 imagenet" }
            }
        }
        p #model-status role="status" {}
        ul #model-outputs .images {}
    }
}

/// Renders the prompt and the completion of a run, if the node has kept them.
pub fn prompt_and_completion(service: &SliceService, proof: &SliceProof) -> Option<Markup> {
    let job = proof.job();
    let parts = service.runner.modules().parts();
    let parts = parts.filter(|_| Conventions::of(&job.module).completes_prompts)?;
    let prompt = String::from_utf8(parts.text(&job.input.blake3)?).ok()?;
    let completion = String::from_utf8(parts.text(&proof.output().blake3)?).ok()?;
    let messages = messages(&prompt);
    Some(html! {
        section aria-labelledby="chat-title" {
            h2 #chat-title { "Prompt and completion" }
            dl .chat {
                @for (role, text) in &messages {
                    dt { (printable(role)) }
                    dd { (lines(text)) }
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
