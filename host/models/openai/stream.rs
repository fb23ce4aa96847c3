//! Streamed responses, as server-sent events.

use std::convert::Infallible;

use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{IntoResponse, Response};
use futures_util::{StreamExt as _, stream};
use serde_json::{Value, json};

use super::job::ModelJob;
use super::usage::RunUsage;
use super::{error_of, proof_headers};
use crate::streamed_text::StreamedText;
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

    /// Returns the events before the first token, if there is one.
    fn before_text(&self) -> Vec<Value> {
        Vec::new()
    }

    fn delta(&self, text: &str) -> Value;

    /// Returns the events after the last token. `output` is the model's whole output.
    fn end(&self, output: &Value, usage: RunUsage) -> Vec<Value>;

    /// Returns the last event of a run that fails after it has begun to write.
    fn failure(&self, error: Value) -> Value {
        json!({ "error": error })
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
    sent: String,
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
        let mut open = OpenStream { response: self, text, sent: String::new(), event_count: 0 };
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
                let text = self.text.add(&output);
                let events = self.delta(&text);
                return self.encode(events);
            }
            RunPart::Ended(ended) => self.response.model.succeeded(ended),
        };
        let events = match ended {
            Ok(answer) => {
                let output = answer.result.output.as_deref().unwrap_or_default();
                let output: Value = serde_json::from_slice(output).unwrap_or_default();
                let rest = output["text"].as_str().and_then(|text| text.strip_prefix(&*self.sent));
                let usage = RunUsage::of(answer.result.proof.claim().gas());
                let end = self.response.format.end(&output, usage);
                [self.delta(rest.unwrap_or_default()), end].concat()
            }
            Err(problem) => {
                let error = error_of(problem.status(), problem.code(), problem.detail(), None);
                vec![self.response.format.failure(error)]
            }
        };
        let mut events = self.encode(events);
        events.extend((!F::HAS_TYPED_EVENTS).then(|| Event::default().data(LAST)));
        events
    }

    fn delta(&mut self, text: &str) -> Vec<Value> {
        if text.is_empty() {
            return Vec::new();
        }
        let format = &self.response.format;
        let mut events = if self.sent.is_empty() { format.before_text() } else { Vec::new() };
        events.push(format.delta(text));
        self.sent += text;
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
