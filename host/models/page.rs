//! Questions to models, and their answers: the form that asks a stored model, and the texts on the
//! page of a run.

use maud::{Markup, html};
use serde_json::Value;

use crate::service::ModelService;
use crate::store::{ModelRecord, ModelTask};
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

/// Renders the form with which people ask a stored model, and the place for any file.
pub fn chat_form(service: &ModelService) -> Markup {
    let models = service.models.list().unwrap_or_default();
    let of = |task: ModelTask| {
        let those = models.iter().filter(|record| record.task == task).take(MODELS_MAX);
        those.collect::<Vec<&ModelRecord>>()
    };
    let (writers, listeners) = (of(ModelTask::Generate), of(ModelTask::Transcribe));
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
        @if !writers.is_empty() {
            form #talk .drop.scripted {
                p {
                    label for="talk-model" { "Ask " }
                    select #talk-model {
                        @for model in &writers { option { (model.name) } }
                    }
                }
                p .long-field {
                    label .unseen for="talk-question" { "Your question" }
                    input #talk-question type="text" maxlength="10000" required
                        autocomplete="off" placeholder="Your question";
                    " " button type="submit" { "Ask" }
                }
            }
            p #talk-status role="status" {}
        }
        @if !listeners.is_empty() {
            p .scripted hidden {
                select #speech-model aria-label="Model that writes down speech" {
                    @for model in &listeners { option { (model.name) } }
                }
            }
        }
        ol #talk-answers .talk {}
    }
}

/// Renders the form that uploads an ONNX model and runs it.
pub fn onnx_form() -> Markup {
    html! {
        div #model-drop .drop.scripted {
            p {
                label for="model-file" { "Ask the model " }
                input #model-file type="file" accept=".onnx";
            }
            p {
                label for="model-questions" { "about images or tensors " }
                input #model-questions type="file" multiple accept="image/*,.npy,.npz,.json";
                span .note { " or drop them here" }
            }
            p {
                label for="model-words" { "Statements " }
                input #model-words type="text" maxlength="500" autocomplete="off"
                    autocapitalize="none" spellcheck="false" aria-describedby="model-examples";
            }
            p #model-examples .note {
                "None are needed, or for example: " code { "top=3, image 224x224 imagenet" }
            }
        }
        p #model-status role="status" {}
        ul #model-answers .images {}
    }
}

/// Renders the question of a run and the model's answer, if the node has kept them.
pub fn prompt_and_completion(service: &SliceService, proof: &SliceProof) -> Option<Markup> {
    let job = proof.job();
    let parts = service.runner.modules().parts();
    let parts = parts.filter(|_| Conventions::of(&job.module).completes_prompts)?;
    let question = String::from_utf8(parts.text(&job.input.blake3)?).ok()?;
    let answer = String::from_utf8(parts.text(&proof.output().blake3)?).ok()?;
    let messages = messages(&question);
    Some(html! {
        section aria-labelledby="talk-title" {
            h2 #talk-title { "Question and answer" }
            dl .talk {
                @for (role, text) in &messages {
                    dt { (printable(role)) }
                    dd { (lines(text)) }
                }
                dt { "answer" }
                dd { (lines(&words(&answer))) }
            }
            p .note {
                "The answer is proven to be that of the model. Whether it is true is another matter."
            }
        }
    })
}

/// Returns the messages of a question, each with its role.
fn messages(question: &str) -> Vec<(String, String)> {
    let json: Value = serde_json::from_str(question).unwrap_or_default();
    let text = |value: &Value| value.as_str().map(str::to_owned);
    let message = |message: &Value| Some((text(&message["role"])?, text(&message["content"])?));
    let messages = json["messages"].as_array().or_else(|| json.as_array());
    let messages = messages.and_then(|all| all.iter().map(message).collect::<Option<Vec<_>>>());
    messages.filter(|messages| !messages.is_empty()).unwrap_or_else(|| {
        let own = text(&json["question"]).or_else(|| text(&json["text"]));
        vec![("question".to_owned(), own.unwrap_or_else(|| question.to_owned()))]
    })
}

/// Returns the words of an answer, or all of it.
fn words(answer: &str) -> String {
    let json: Value = serde_json::from_str(answer).unwrap_or_default();
    json["text"].as_str().unwrap_or(answer).to_owned()
}

fn lines(text: &str) -> String {
    text.trim().lines().map(printable).collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_question_is_shown_as_people_wrote_it() {
        let shown = |question: &str| {
            let messages = messages(question).into_iter();
            messages.map(|(role, text)| format!("{role}: {text}")).collect::<Vec<_>>()
        };
        assert_eq!(shown("What now?"), ["question: What now?"]);
        assert_eq!(shown(r#"{"question": "What now?"}"#), ["question: What now?"]);
        let talk = r#"{"messages": [{"role": "system", "content": "Be kind."},
            {"role": "user", "content": "Hi"}], "seed": 1}"#;
        assert_eq!(shown(talk), ["system: Be kind.", "user: Hi"]);
        assert_eq!(shown("[1, 2]"), ["question: [1, 2]"]);
        assert_eq!(words(r#"{"text": "Yes.", "prompt_tokens": 3}"#), "Yes.");
    }
}
