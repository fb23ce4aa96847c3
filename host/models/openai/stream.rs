//! Streamed responses, as server-sent events. The last event is `[DONE]`.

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

/// Format of the events of one route.
pub trait EventFormat: Send + 'static {
    /// Returns the events before the first token.
    fn begin(&self) -> Vec<Value> {
        Vec::new()
    }

    fn delta(&self, text: &str) -> Value;

    /// Returns the events after the last token. `output` is the model's whole output.
    fn end(&self, output: &Value) -> Vec<Value>;
}

/// A run whose output is streamed to a client.
pub struct StreamedResponse<F> {
    pub model: ModelJob,
    pub run: StreamingRun,
    pub format: F,
    /// Shares of the node that the run holds.
    pub _shares: [Share<Tenant>; 2],
}

struct OpenStream<F> {
    response: StreamedResponse<F>,
    text: StreamedText,
    sent: String,
}

impl<F: EventFormat> StreamedResponse<F> {
    /// Responds when the model begins to write. An earlier failure is an ordinary error.
    pub async fn respond(mut self, id: &SliceId) -> Result<Response, HttpProblem> {
        let first = self.run.next().await;
        let first = match first {
            Some(RunPart::Ended(ended)) => Some(RunPart::Ended(Ok(self.model.succeeded(ended)?))),
            first => first,
        };
        let begun = self.format.begin().iter().map(event).collect();
        let open =
            OpenStream { response: self, text: StreamedText::default(), sent: String::new() };
        let first = stream::once(async { begun }).chain(stream::unfold(
            (open, first),
            async |(mut open, first)| {
                let part = match first {
                    Some(part) => part,
                    None => open.response.run.next().await?,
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

impl<F: EventFormat> OpenStream<F> {
    fn events(&mut self, part: RunPart) -> Vec<Event> {
        let ended = match part {
            RunPart::Written(output) => {
                let text = self.text.add(&output);
                self.sent += &text;
                return self.delta(&text).into_iter().collect();
            }
            RunPart::Ended(ended) => self.response.model.succeeded(ended),
        };
        let output = ended.map(|answer| {
            let output = answer.result.output.as_deref().unwrap_or_default();
            serde_json::from_slice::<Value>(output).unwrap_or_default()
        });
        let mut events = Vec::new();
        match output {
            Ok(output) => {
                let text = output["text"].as_str().unwrap_or_default();
                events.extend(text.strip_prefix(&*self.sent).and_then(|rest| self.delta(rest)));
                events.extend(self.response.format.end(&output).iter().map(event));
            }
            Err(problem) => {
                let error = error_of(problem.status(), problem.code(), problem.detail(), None);
                events.push(event(&json!({ "error": error })));
            }
        }
        events.push(Event::default().data(LAST));
        events
    }

    fn delta(&self, text: &str) -> Option<Event> {
        (!text.is_empty()).then(|| event(&self.response.format.delta(text)))
    }
}

fn event(data: &Value) -> Event {
    Event::default().data(data.to_string())
}
