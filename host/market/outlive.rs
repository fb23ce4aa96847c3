//! The run of a request with a key outlives its connection, so that a repeat gets its result.

use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::body::{Body, BodyDataStream};
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse as _, Response};
use compute_interface::problem::HttpProblem;
use futures_util::future::BoxFuture;
use futures_util::{FutureExt as _, StreamExt as _, stream};

use super::identity::StandInKey;
use super::keys::{ActiveKey, WaitingClient};
use super::order::Order;

/// Time for which a run waits for a repeat. Our clients retry for a minute.
const GRACE: Duration = Duration::from_secs(90);

/// The same for clients without a key, which retry within 8 s and have no way to cancel.
const GRACE_WITHOUT_KEY: Duration = Duration::from_secs(15);

/// Work for a client. If it is dropped before its end, it goes on in the background.
struct OutlivingWork<T> {
    work: Option<T>,
    finish: fn(T) -> BoxFuture<'static, ()>,
    order: Arc<Order>,
    stand_in: Option<StandInKey>,
    _client: WaitingClient,
}

impl<T> Drop for OutlivingWork<T> {
    fn drop(&mut self) {
        let Some((work, keyed)) = self.work.take().zip(self.order.keyed.as_ref()) else { return };
        if let Some(stand_in) = &self.stand_in {
            if keyed.ends_with_client_from.get().is_some_and(|from| *from <= Instant::now()) {
                tracing::info!("a client has left, which ends its order");
                return;
            }
            stand_in.await_repeat();
            tracing::info!("a client has left, and an equal request continues its order");
        }
        // A request that has not begun its run has nothing that a repeat could use.
        if !keyed.turn.initialized() {
            return;
        }
        let Ok(runtime) = tokio::runtime::Handle::try_current() else { return };
        let finished = (self.finish)(work);
        let key = keyed.key.clone();
        let grace = if self.stand_in.is_some() { GRACE_WITHOUT_KEY } else { GRACE };
        runtime.spawn(async move {
            tokio::select! {
                biased;
                () = key.clone().cancelled() => {}
                () = key.abandoned(grace) => {}
                () = finished => {}
            }
        });
    }
}

/// Waits for the response to a request of `order`, unless its key is cancelled.
pub async fn outliving(
    order: &Arc<Order>,
    key: &Arc<ActiveKey>,
    stand_in: Option<StandInKey>,
    response: BoxFuture<'static, Response>,
) -> Response {
    let mut head = OutlivingWork {
        work: None,
        finish: |response: BoxFuture<'static, Response>| {
            response.then(|response| drain(response.into_body().into_data_stream())).boxed()
        },
        order: order.clone(),
        stand_in: stand_in.clone(),
        _client: key.add_client(),
    };
    let response = tokio::select! {
        response = head.work.insert(response) => response,
        () = key.clone().cancelled() => {
            HttpProblem::new(409, "cancelled", "the request was cancelled by its client")
                .into_response()
        }
    };
    head.work = None;
    let is_streamed =
        response.headers().get(CONTENT_TYPE).is_some_and(|it| it == "text/event-stream");
    if !is_streamed {
        return response;
    }
    response.map(|body| {
        let rest = OutlivingWork {
            work: Some(body.into_data_stream()),
            finish: drain,
            order: order.clone(),
            stand_in,
            _client: key.add_client(),
        };
        let pieces = stream::unfold(rest, async |mut rest| {
            let piece = rest.work.as_mut()?.next().await;
            rest.work.take_if(|_| piece.is_none());
            Some((piece?, rest))
        });
        Body::from_stream(pieces.take_until(key.clone().cancelled()))
    })
}

fn drain(body: BodyDataStream) -> BoxFuture<'static, ()> {
    body.for_each(async |_| ()).boxed()
}
