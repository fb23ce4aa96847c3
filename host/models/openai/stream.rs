//! Answers in parts, as server-sent events. The last one is `[DONE]`.

use std::convert::Infallible;

use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{IntoResponse, Response};
use futures_util::{StreamExt as _, stream};
use serde_json::{Value, json};

use super::job::ModelJob;
use super::{error_of, proof_headers};
use crate::streamed_text::StreamedText;
use compute_base::shares::Share;
use compute_interface::problem::HttpProblem;
use compute_slices::job::{SliceId, Tenant};
use compute_slices::routes::slices::events::{HEARTBEAT, OF_STREAMS};
use compute_slices::runner::{RunPart, StreamingRun};

/// Marks the end of a stream.
const LAST: &str = "[DONE]";

/// Forms of the events for one kind of answer.
pub trait EventForm: Send + 'static {
    /// Returns the events before the first word.
    fn begin(&self) -> Vec<Value> {
        Vec::new()
    }

    fn words(&self, words: &str) -> Value;

    /// Returns the events after the last word. `answer` is the whole answer of the model.
    fn end(&self, answer: &Value) -> Vec<Value>;
}

/// A run whose answer a client reads while the model writes it.
pub struct AnswerParts<F> {
    pub model: ModelJob,
    pub run: StreamingRun,
    pub form: F,
    /// Shares of the node that the run holds.
    pub _shares: [Share<Tenant>; 2],
}

struct OpenParts<F> {
    parts: AnswerParts<F>,
    text: StreamedText,
    sent: String,
}

impl<F: EventForm> AnswerParts<F> {
    /// Responds when the model begins to write. An earlier failure is an ordinary error.
    pub async fn respond(mut self, id: &SliceId) -> Result<Response, HttpProblem> {
        let first = self.run.next().await;
        let first = match first {
            Some(RunPart::Ended(ended)) => Some(RunPart::Ended(Ok(self.model.answered(ended)?))),
            first => first,
        };
        let begun = self.form.begin().iter().map(event).collect();
        let open = OpenParts { parts: self, text: StreamedText::default(), sent: String::new() };
        let first = stream::once(async { begun }).chain(stream::unfold(
            (open, first),
            async |(mut open, first)| {
                let part = match first {
                    Some(part) => part,
                    None => open.parts.run.next().await?,
                };
                let events = open.events(part);
                Some((events, (open, None)))
            },
        ));
        let events = first.flat_map(|events: Vec<Event>| {
            stream::iter(events.into_iter().map(Ok::<_, Infallible>))
        });
        let events = Sse::new(events);
        let events = events.keep_alive(KeepAlive::new().interval(HEARTBEAT));
        Ok((OF_STREAMS, proof_headers(id), events).into_response())
    }
}

impl<F: EventForm> OpenParts<F> {
    fn events(&mut self, part: RunPart) -> Vec<Event> {
        let ended = match part {
            RunPart::Written(output) => {
                let words = self.text.add(&output);
                self.sent += &words;
                return self.words(&words).into_iter().collect();
            }
            RunPart::Ended(ended) => self.parts.model.answered(ended),
        };
        let output = ended.map(|answer| {
            let output = answer.result.output.as_deref().unwrap_or_default();
            serde_json::from_slice::<Value>(output).unwrap_or_default()
        });
        let mut events = Vec::new();
        match output {
            Ok(answer) => {
                let text = answer["text"].as_str().unwrap_or_default();
                events.extend(text.strip_prefix(&*self.sent).and_then(|rest| self.words(rest)));
                events.extend(self.parts.form.end(&answer).iter().map(event));
            }
            Err(problem) => {
                let error = error_of(problem.status(), problem.code(), problem.detail(), None);
                events.push(event(&json!({ "error": error })));
            }
        }
        events.push(Event::default().data(LAST));
        events
    }

    fn words(&self, words: &str) -> Option<Event> {
        (!words.is_empty()).then(|| event(&self.parts.form.words(words)))
    }
}

fn event(data: &Value) -> Event {
    Event::default().data(data.to_string())
}
