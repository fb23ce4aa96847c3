//! Streamed responses, as server-sent events.

use std::convert::Infallible;

use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{IntoResponse, Response};
use futures_util::{StreamExt as _, stream};
use serde_json::{Value, json};

use super::job::ModelJob;
use super::usage::RunUsage;
use super::{error_of, proof_headers};
use crate::streamed_text::{StreamedText, TurnText};
use compute_base::shares::Share;
use compute_interface::problem::HttpProblem;
use compute_market::{Order, within};
use compute_slices::job::{SliceId, Tenant};
use compute_slices::routes::slices::events::{HEARTBEAT, OF_STREAMS};
use compute_slices::runner::{RunPart, StreamingRun};

/// Marks the end of a stream whose events have no types.
const LAST: &str = "[DONE]";

/// Format of the events of one route.
pub trait EventFormat: Send + 'static {
    /// Whether each event is named by its `type` and has a `sequence_number`.
    const HAS_TYPED_EVENTS: bool = false;

    /// Returns the first events.
    fn begin(&self) -> Vec<Value> {
        Vec::new()
    }

    /// Returns the events for the next piece of the reasoning, which precedes all text.
    fn reasoning_delta(&self, _text: &str, _sent: &TurnText) -> Vec<Value> {
        Vec::new()
    }

    /// Returns the events for the next piece of the text.
    fn delta(&self, text: &str, sent: &TurnText) -> Vec<Value>;

    /// Returns the events after the last token. `output` is the model's whole output.
    fn end(&self, output: &Value, usage: RunUsage) -> Vec<Value>;

    /// Returns the last event of a run that fails after it has begun to write.
    fn failure(&self, problem: &HttpProblem) -> Value {
        json!({ "error": error_of(problem.status(), problem.code(), problem.detail(), None) })
    }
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
    sent: TurnText,
    event_count: u64,
}

impl<F: EventFormat> StreamedResponse<F> {
    /// Responds when the model begins to write. An earlier failure is an ordinary error.
    pub async fn respond(mut self, id: &SliceId) -> Result<Response, HttpProblem> {
        let first = self.run.next().await;
        let first = match first {
            Some(RunPart::Ended(ended)) => Some(RunPart::Ended(Ok(self.model.succeeded(ended)?))),
            first => first,
        };
        let (begun, text) = (self.format.begin(), StreamedText::default());
        let mut open =
            OpenStream { response: self, text, sent: TurnText::default(), event_count: 0 };
        let begun = open.encode(begun);
        // The body of a response is polled outside of its request.
        let first = stream::once(async { begun }).chain(stream::unfold(
            (open, first, Order::current()),
            async |(mut open, first, order)| {
                let part = match first {
                    Some(part) => part,
                    None => open.response.run.next().await?,
                };
                let events = within(order.clone(), async { open.events(part) }).await;
                Some((events, (open, None, order)))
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
                let new = self.text.add(&output);
                let events = self.deltas(&new);
                return self.encode(events);
            }
            RunPart::Ended(ended) => self.response.model.succeeded(ended),
        };
        let events = match ended {
            Ok(answer) => {
                let output = answer.result.output.as_deref().unwrap_or_default();
                let output: Value = serde_json::from_slice(output).unwrap_or_default();
                let unsent = |name: &str, sent: &str| {
                    let rest = output[name].as_str().and_then(|text| text.strip_prefix(sent));
                    rest.unwrap_or_default().to_owned()
                };
                let rest = TurnText {
                    reasoning: unsent("reasoning_content", &self.sent.reasoning),
                    text: unsent("text", &self.sent.text),
                };
                let usage = RunUsage::of_answer(&answer, self.response.run.progress());
                let end = self.response.format.end(&output, usage);
                [self.deltas(&rest), end].concat()
            }
            Err(problem) => vec![self.response.format.failure(&problem)],
        };
        let mut events = self.encode(events);
        events.extend((!F::HAS_TYPED_EVENTS).then(|| Event::default().data(LAST)));
        events
    }

    fn deltas(&mut self, new: &TurnText) -> Vec<Value> {
        let format = &self.response.format;
        let mut events = Vec::new();
        if !new.reasoning.is_empty() {
            events.extend(format.reasoning_delta(&new.reasoning, &self.sent));
            self.sent.reasoning += &new.reasoning;
        }
        if !new.text.is_empty() {
            events.extend(format.delta(&new.text, &self.sent));
            self.sent.text += &new.text;
        }
        events
    }

    fn encode(&mut self, events: Vec<Value>) -> Vec<Event> {
        let encode = |mut data: Value| {
            let mut event = Event::default();
            if F::HAS_TYPED_EVENTS {
                event = event.event(data["type"].as_str().unwrap_or_default());
                data["sequence_number"] = self.event_count.into();
            }
            self.event_count += 1;
            event.data(data.to_string())
        };
        events.into_iter().map(encode).collect()
    }
}
