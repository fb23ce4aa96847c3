//! Streamed responses, as server-sent events.
//!
//! A CPU can take minutes for a prompt, and clients give up on a silent stream. So the head does
//! not wait for the first token, and each heartbeat is an event: agents ignore comments.

use std::convert::Infallible;

use axum::response::sse::{Event, Sse};
use axum::response::{IntoResponse, Response};
use futures_util::{StreamExt as _, stream};
use serde_json::{Value, json};
use tokio::time::{Instant, timeout, timeout_at};

use super::job::ModelJob;
use super::usage::RunUsage;
use super::{error_of, proof_headers};
use crate::streamed_text::{StreamedText, TurnText};
use compute_base::shares::Share;
use compute_interface::problem::HttpProblem;
use compute_jobs::job::{SliceId, Tenant};
use compute_market::{Order, within};
use compute_runner::{RunAnswer, RunError, RunPart, StreamingRun};
use compute_tasks::routes::slices::events::{HEARTBEAT, OF_STREAMS};

/// Marks the end of a stream whose events have no types.
const LAST: &str = "[DONE]";

/// Format of the events of one route.
pub trait EventFormat: Send + 'static {
    /// Whether each event is named by its `type` and has a `sequence_number`.
    const HAS_TYPED_EVENTS: bool = false;

    /// Returns whether the client repeats a stream that breaks. Others leave to stop the model.
    fn is_repeated(&self) -> bool {
        false
    }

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

    /// Returns events that say only that the run goes on.
    fn heartbeat(&self, sent: &TurnText) -> Vec<Value> {
        self.delta("", sent)
    }

    /// Returns the events after the last token. `output` is the model's whole output.
    fn end(&self, output: &Value, usage: RunUsage) -> Vec<Value>;

    /// Returns the last events of a run that fails after the head.
    fn failure(&self, problem: &HttpProblem) -> Vec<Value> {
        vec![json!({ "error": error_of(problem.status(), problem.code(), problem.detail(), None) })]
    }
}

/// A run whose output is streamed to a client.
pub struct StreamedResponse<F> {
    pub model: ModelJob,
    pub run: StreamingRun,
    pub format: F,
    /// Translates a problem of the job into one of the request.
    pub explain: Box<dyn Fn(HttpProblem) -> HttpProblem + Send>,
    /// Shares of the node that the run holds.
    pub _shares: [Share<Tenant>; 2],
}

struct OpenStream<F> {
    response: StreamedResponse<F>,
    text: StreamedText,
    sent: TurnText,
    event_count: u64,
    heartbeat_at: Instant,
}

impl<F: EventFormat> StreamedResponse<F> {
    /// Responds when the model begins to write, or with the first heartbeat. An earlier failure is
    /// an ordinary error.
    pub async fn respond(mut self, id: &SliceId) -> Result<Response, HttpProblem> {
        let first = match timeout(HEARTBEAT, self.run.next()).await.ok().flatten() {
            Some(RunPart::Ended(ended)) => Some(RunPart::Ended(Ok(self.succeeded(ended)?))),
            first => first,
        };
        let mut open = OpenStream {
            response: self,
            text: StreamedText::default(),
            sent: TurnText::default(),
            event_count: 0,
            heartbeat_at: Instant::now() + HEARTBEAT,
        };
        let mut begun = open.encode(open.response.format.begin());
        begun.extend(first.into_iter().flat_map(|part| open.events(part)));
        // The body of a response is polled outside of its request.
        let rest = stream::unfold((open, Order::current()), async |(mut open, order)| {
            let events = within(order.clone(), open.next_events()).await?;
            Some((events, (open, order)))
        });
        let events = stream::iter([begun]).chain(rest).flat_map(stream::iter);
        let events = Sse::new(events.map(Ok::<_, Infallible>));
        Ok((OF_STREAMS, proof_headers(id), events).into_response())
    }

    fn succeeded(&self, ended: Result<RunAnswer, RunError>) -> Result<RunAnswer, HttpProblem> {
        self.model.succeeded(ended).map_err(&self.explain)
    }
}

impl<F: EventFormat> OpenStream<F> {
    /// Waits for the next part of the run, or for a heartbeat. Returns `None` after the last part.
    async fn next_events(&mut self) -> Option<Vec<Event>> {
        Some(match timeout_at(self.heartbeat_at, self.response.run.next()).await {
            Ok(part) => self.events(part?),
            Err(_) => self.encode(self.response.format.heartbeat(&self.sent)),
        })
    }

    fn events(&mut self, part: RunPart) -> Vec<Event> {
        let ended = match part {
            RunPart::Written(output) => {
                if let Some(order) =
                    Order::current().filter(|_| !self.response.format.is_repeated())
                {
                    order.end_with_client();
                }
                let new = self.text.add(&output);
                let events = self.deltas(&new);
                return self.encode(events);
            }
            RunPart::Ended(ended) => self.response.succeeded(ended),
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
            Err(problem) => self.response.format.failure(&problem),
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
        if !events.is_empty() {
            self.heartbeat_at = Instant::now() + HEARTBEAT;
        }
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
