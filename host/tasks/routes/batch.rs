//! Runs the slices of a command, and sends it their results.

use std::pin::pin;
use std::time::Duration;

use axum::Json;
use axum::body::Body;
use axum::extract::{Query, State};
use axum::http::Request;
use axum::response::Response;
use compute_base::binary::Binary;
use compute_interface::event_stream;
use compute_runner::ReportBacklog;
use compute_runner::batch::{
    Batch, BatchEvent, BatchPart, BatchRequest, BatchRunner, Failure, SliceReport, send_answer,
};
use futures_util::StreamExt as _;
use tokio::sync::mpsc;
use tokio::task::block_in_place;

use crate::service::SliceService;

/// Duration of a compilation before the client is told.
const COMPILING_AFTER: Duration = Duration::from_secs(1);

/// `POST /v1/local/run`
pub async fn execute(State(service): State<SliceService>, request: Request<Body>) -> Response {
    let work = |request, _, events| async move { run(&service, request, &events).await };
    event_stream::respond(request, work).await
}

/// `POST /v1/local/backlog`
pub async fn note_backlog(
    State(service): State<SliceService>,
    Query(report): Query<ReportBacklog>,
) -> Json<usize> {
    Json(service.runner.note_backlog(&report))
}

async fn run(
    service: &SliceService,
    request: BatchRequest,
    events: &mpsc::Sender<BatchEvent>,
) -> Result<(), Failure> {
    let compiling = {
        let (runner, events) = (service.runner.clone(), events.clone());
        tokio::spawn(async move {
            tokio::time::sleep(COMPILING_AFTER).await;
            if runner.modules().is_compiling() {
                let _ = events.send(BatchEvent::Compiling).await;
            }
        })
    };
    let SliceService { runner, stored_assets, defaults, .. } = service.clone();
    let node = BatchRunner::of_owner(runner, stored_assets, defaults);
    // Reading assets and compiling block on the disk.
    let batch = block_in_place(|| Batch::open(request, &node));
    compiling.abort();
    let batch = batch.map_err(|error| Failure::new(error.code(), &error))?;
    let send_all = async {
        if let Some(warning) = batch.warning.clone() {
            let _ = events.send(BatchEvent::Warning(warning)).await;
        }
        let mut parts = pin!(batch.run());
        while let Some(part) = parts.next().await {
            let sent = match part {
                BatchPart::Written(piece) => {
                    events.send(BatchEvent::Written { piece: Binary(piece) }).await
                }
                BatchPart::Ended(SliceReport { result: Ok(answer), certificate }) => {
                    send_answer(answer, certificate, events).await
                }
                BatchPart::Ended(SliceReport { result: Err(failure), .. }) => {
                    events.send(BatchEvent::NotRun(failure)).await
                }
            };
            if sent.is_err() {
                return;
            }
        }
    };
    tokio::select! {
        () = send_all => {}
        () = interrupted(service, events) => {}
    }
    Ok(())
}

/// Completes when the client has gone, or when the node is to stop.
async fn interrupted(service: &SliceService, events: &mpsc::Sender<BatchEvent>) {
    let mut stopping = service.stopping.clone();
    tokio::select! {
        () = events.closed() => {}
        _ = stopping.wait_for(|stopping| *stopping) => {}
    }
}
