//! Events of a task: its status at each change, as a stream that passes proxies.

use std::convert::Infallible;
use std::pin::pin;
use std::time::Duration;

use axum::extract::{Path, State};
use axum::http::header::{CACHE_CONTROL, HeaderName, HeaderValue};
use axum::http::{HeaderMap, StatusCode};
use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{IntoResponse, Response};
use compute_base::shares::Share;
use compute_interface::auth::Caller;
use compute_interface::problem::HttpProblem;
use compute_interface::schema::TaskIdSchema;
use compute_jobs::job::Tenant;
use futures_util::stream;
use tokio::sync::watch;

use super::tasks::{describe, explain, parse_task, status_of};
use crate::queue::{PhaseOf, TaskPhase};
use crate::routes::schema::{TaskBody, TaskEventSchema};
use crate::service::SliceService;
use crate::slice_tasks::{SliceKind, SliceStatus};

const LAST_EVENT_ID: HeaderName = HeaderName::from_static("last-event-id");

/// Headers of an event stream. nginx would otherwise buffer the response, and other proxies would
/// buffer it to compress it.
pub const OF_STREAMS: [(HeaderName, HeaderValue); 2] = [
    (CACHE_CONTROL, HeaderValue::from_static("no-cache, no-transform")),
    (HeaderName::from_static("x-accel-buffering"), HeaderValue::from_static("no")),
];

/// Interval of comments in a stream without events. Proxies close a connection on which nothing
/// arrives for 60 s (nginx), or for 30 s (some load balancers).
pub const HEARTBEAT: Duration = Duration::from_secs(15);

/// Id of the event that ends a stream. A browser's `EventSource` then connects again and sends this
/// id. The status 204 tells it to stop (HTML standard, section 9.2.1).
const LAST_EVENT: &str = "ended";

/// Interval of progress events. It counts from the last event of a stream, so that the streams of
/// one task are not all written at once.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(500);

/// Follows the status of a task, as server-sent events.
#[utoipa::path(
    get, path = "/v1/slices/{task}/events", operation_id = "followTask",
    tag = "tasks",
    params(
        ("task" = TaskIdSchema, Path,
                description = "Task id: the field `task` of the response 202."),
        ("Last-Event-ID" = Option<String>, Header, nullable = false,
            description = "Id of the last event that the client has, as browsers send it."),
    ),
    responses(
        (status = 200, body = TaskEventSchema, content_type = "text/event-stream",
            description = "A stream of events `status`, each with a Task as its data. The last \
                event shows how the task ended, and has the id `ended`."),
        (status = 204, description = "The client has the last event already: `Last-Event-ID` is \
            `ended`."),
        (status = 404, description = "The caller has no task with this id, or the task ended long \
            ago and was forgotten."),
    ),
)]
pub async fn events(
    State(service): State<SliceService>,
    caller: Caller,
    Path(task): Path<String>,
    headers: HeaderMap,
) -> Result<Response, HttpProblem> {
    let (tenant, id) = parse_task(&caller, &task)?;
    let permit = service.pools.event_streams.reserve(&tenant, 1)?;
    // Subscribes before the status is read, so that no change is missed between the two.
    let changes = service.queue.watch(&tenant, &id);
    let status = status_of(&service, &tenant, &id).await?;
    let has_ended = matches!(status.phase, TaskPhase::Ended(_));
    if has_ended && headers.get(LAST_EVENT_ID).is_some_and(|id| id == LAST_EVENT) {
        return Ok(StatusCode::NO_CONTENT.into_response());
    }
    let subscription =
        TaskSubscription { service, tenant, status, changes, last: None, _permit: permit };
    let events = stream::unfold(Some(subscription), TaskSubscription::next);
    let events = Sse::new(events).keep_alive(KeepAlive::new().interval(HEARTBEAT));
    Ok((OF_STREAMS, events).into_response())
}

/// Subscription to the changes of a task. Only its end may need a read of the disk.
struct TaskSubscription {
    service: SliceService,
    tenant: Tenant,
    status: SliceStatus,
    /// `None` once the task has ended.
    changes: Option<watch::Receiver<PhaseOf<SliceKind>>>,
    /// The last event.
    last: Option<TaskBody>,
    _permit: Share<Tenant>,
}

impl TaskSubscription {
    /// Returns the next event. The last event is the task's end.
    async fn next(this: Option<Self>) -> Option<(Result<Event, Infallible>, Option<Self>)> {
        let mut this = this?;
        loop {
            let has_ended = matches!(this.status.phase, TaskPhase::Ended(_));
            // If the disk fails now, a request for the status or the output says more.
            let body = explain(&this.service, &this.tenant, &this.status).await;
            let body = body.unwrap_or_else(|_| describe(&this.status, None));
            if has_ended || this.last.as_ref() != Some(&body) {
                let event = Event::default().event("status").json_data(&body).ok()?;
                let event = if has_ended { event.id(LAST_EVENT) } else { event };
                this.last = Some(body);
                return Some((Ok(event), (!has_ended).then_some(this)));
            }
            this.changed().await?;
        }
    }

    /// Waits for a change, or for progress.
    async fn changed(&mut self) -> Option<()> {
        let changes = self.changes.as_mut()?;
        let mut progress_due = pin!(tokio::time::sleep(PROGRESS_INTERVAL));
        let mut has_progress = false;
        loop {
            tokio::select! {
                changed = changes.changed() => changed.ok()?,
                () = &mut progress_due, if has_progress => return Some(()),
                _ = self.service.stopping.wait_for(|stopping| *stopping) => return None,
            }
            let phase = changes.borrow_and_update().clone();
            has_progress = matches!(
                (&self.status.phase, &phase),
                (TaskPhase::Running { .. }, TaskPhase::Running { .. })
            );
            self.status.shortfall = self.service.queue.shortfall(&self.status.id, &phase);
            self.status.cost = self.service.queue.cost(&self.tenant, &self.status.id);
            self.status.phase = phase;
            if !has_progress {
                return Some(());
            }
        }
    }
}
