//! The route of the owner's commands, in a running node and in the process of a command.

use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use axum::Router;
use axum::body::Body;
use axum::extract::State;
use axum::http::{Extensions, Request};
use axum::response::Response;
use axum::routing::post;
use compute_interface::event_stream::{self, Failure, LongOperation};
use compute_interface::log::Routes as _;
use compute_interface::terminal::interrupted;
use compute_market::Market;
use tokio::sync::mpsc;
use tokio::task::block_in_place;

use super::super::args::CourierCommand;
use super::super::commands::execute;
use super::super::events::CourierEvent;
use super::super::store::CourierStore;
use super::super::{Courier, SendError, directory_in};
use super::CourierService;
use crate::base::blocking::blocking;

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
    let work = |request, bundle, events: mpsc::Sender<CourierEvent>| async move {
        let reply = |event| match event {
            // The bundles of others do not wait for this client.
            CourierEvent::Flush(_) => drop(events.try_send(event)),
            event => block_in_place(|| drop(events.blocking_send(event))),
        };
        let interrupted = async {
            tokio::select! {
                () = events.closed() => {}
                _ = stopping.wait_for(|stopping| *stopping) => {}
            }
        };
        execute(&courier, request, bundle, reply, interrupted).await.map_err(command_failure)
    };
    event_stream::respond(request, work).await
}

fn failure(error: impl std::fmt::Display) -> Failure {
    Failure::new("courier", &error)
}

/// `send` goes on with its other files after one that is too large.
fn command_failure(error: anyhow::Error) -> Failure {
    match error.downcast_ref() {
        Some(SendError::TooLarge { .. }) => Failure::new("too_large", &error),
        _ => failure(error),
    }
}

/// The courier of a node that does not run. Each command opens and closes it.
#[derive(Clone)]
pub struct ClosedCourier {
    /// State directory of the node.
    pub state: PathBuf,
    pub open: Arc<dyn Fn() -> anyhow::Result<Courier> + Send + Sync>,
    /// Opens the ledger, for the commands that can earn credit.
    pub open_market: Arc<dyn Fn() -> anyhow::Result<Arc<Market>> + Send + Sync>,
}

impl ClosedCourier {
    /// Returns the route of the owner's commands. They end early by the signals of this process.
    pub fn owner_routes(self) -> Router {
        let kept = Arc::new(OnceLock::new());
        let execute = move |request| execute_here(self.clone(), kept.clone(), request);
        Router::new().at(CourierCommand::PATH, post(execute))
    }
}

/// The courier stays open between the requests of `send`, which makes one for each file.
struct KeptCourier {
    courier: Arc<Courier>,
    /// The lock of the data directory is among them, and must be dropped after the store.
    _extensions: Extensions,
}

async fn execute_here(
    closed: ClosedCourier,
    kept: Arc<OnceLock<KeptCourier>>,
    request: Request<Body>,
) -> Response {
    let extensions = request.extensions().clone();
    let work = |request, bundle, events: mpsc::Sender<CourierEvent>| async move {
        let reply = |event| block_in_place(|| drop(events.blocking_send(event)));
        if matches!(request, CourierCommand::Fsck) {
            // Nothing else has the store open, so what is damaged can be rebuilt.
            let rebuild = move || CourierStore::fsck(&directory_in(&closed.state));
            let report = blocking(rebuild).await.map_err(failure)?;
            reply(CourierEvent::Checked(report.map_err(failure)?));
            return Ok(());
        }
        let can_earn = matches!(
            request,
            CourierCommand::Flush { .. }
                | CourierCommand::Export { .. }
                | CourierCommand::Import { .. }
        );
        let open = move || {
            let courier = (closed.open)()?;
            if can_earn {
                courier.set_market((closed.open_market)()?);
            }
            anyhow::Ok(courier)
        };
        let courier = match kept.get() {
            Some(kept) => kept.courier.clone(),
            None => {
                let opened = blocking(open).await.map_err(failure)?;
                Arc::new(opened.map_err(|error| failure(format_args!("{error:#}")))?)
            }
        };
        if matches!(request, CourierCommand::Send(_) | CourierCommand::BeginFolder { .. }) {
            kept.get_or_init(|| KeptCourier { courier: courier.clone(), _extensions: extensions });
        }
        execute(&courier, request, bundle, reply, interrupted()).await.map_err(command_failure)
    };
    event_stream::respond(request, work).await
}
