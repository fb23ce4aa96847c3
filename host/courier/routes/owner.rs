//! The route of the owner's commands in a running node.

use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::State;
use axum::http::Request;
use axum::response::Response;
use axum::routing::post;
use compute_interface::client::ApiError;
use compute_interface::event_stream::{self, Failure, FollowingFile, LongOperation};
use compute_interface::log::Routes as _;
use tokio::sync::mpsc::{self, error::TrySendError};
use tokio::task::block_in_place;

use super::super::args::CourierCommand;
use super::super::commands::execute;
use super::super::events::CourierEvent;
use super::super::{Courier, SendError};
use super::CourierService;

impl LongOperation for CourierCommand {
    type Event = CourierEvent;
    const PATH: &str = "/v1/local/courier";
    /// Events are small. Those of a flush are dropped when the client does not keep up.
    const EVENTS_MAX: usize = 4_096;
}

impl CourierService {
    /// Returns the route of the owner's commands. They end early when the node stops.
    pub fn owner_routes(self) -> Router {
        Router::new().at(CourierCommand::PATH, post(execute_in_node)).with_state(self)
    }
}

async fn execute_in_node(
    State(service): State<CourierService>,
    request: Request<Body>,
) -> Response {
    let CourierService { courier, mut stopping, .. } = service;
    let work = |request, bundle, events| async move {
        let stopping = async { drop(stopping.wait_for(|stopping| *stopping).await) };
        execute_for_client(&courier, request, bundle, events, stopping).await
    };
    event_stream::respond(request, work).await
}

/// Executes the command of another process, until that leaves or `stopping` completes.
pub async fn execute_for_client(
    courier: &Arc<Courier>,
    request: CourierCommand,
    bundle: FollowingFile,
    events: mpsc::Sender<CourierEvent>,
    stopping: impl Future<Output = ()>,
) -> Result<(), Failure> {
    let reply = |event| match event {
        // The bundles of others do not wait for this client.
        CourierEvent::Flush(_) => drop(events.try_send(event)),
        event => send_event(&events, event),
    };
    let interrupted = async {
        tokio::select! {
            () = events.closed() => {}
            () = stopping => {}
        }
    };
    execute(courier, request, bundle, reply, interrupted).await.map_err(command_failure)
}

/// Waits for room in the channel. Only that wait moves the other tasks to another thread.
pub fn send_event(events: &mpsc::Sender<CourierEvent>, event: CourierEvent) {
    if let Err(TrySendError::Full(event)) = events.try_send(event) {
        block_in_place(|| drop(events.blocking_send(event)));
    }
}

/// `send` goes on with its other files after one that is too large.
pub fn command_failure(error: anyhow::Error) -> Failure {
    let code = match (error.downcast_ref(), error.downcast_ref()) {
        (Some(SendError::TooLarge { .. }), _) => "too_large",
        (_, Some(ApiError::Failed { code, .. })) => code,
        _ => "courier",
    };
    Failure::new(code, &error)
}
