//! Interim responses: heartbeats and output before a slow response, so that no proxy finds the
//! connection idle.
//!
//! A client asks with `Accept-Interim: heartbeat`, or `output` for the guest's output too. A quick
//! response stays as it is. A slow one has the status 200, the type [`INTERIM`], lines of JSON with
//! an `InterimLine` each, and after the line `head` the body of the real response.

use std::convert::Infallible;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, Bytes, HttpBody as _};
use axum::extract::Request;
use axum::http::header::{CONTENT_TYPE, HeaderName, HeaderValue};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _};
use tokio::sync::{mpsc, oneshot};
use tokio_util::io::{ReaderStream, StreamReader};

use crate::base::binary::Binary;

pub const ACCEPT_INTERIM: HeaderName = HeaderName::from_static("accept-interim");
pub const INTERIM: &str = "application/vnd.compute-host.interim";

/// Below the idle timeouts of common proxies, which begin at 10 s.
const HEARTBEAT: Duration = Duration::from_secs(5);

/// Limits on the output before a response. The response has all of it.
pub const OUTPUT_BYTES_MAX: usize = 1 << 20;
const WAITING_PARTS_MAX: usize = 1_024;
const LINE_BYTES_MAX: u64 = 4 * OUTPUT_BYTES_MAX as u64;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum InterimLine {
    Heartbeat {},
    Output(Binary),
    Head { status: u16, headers: Vec<(String, String)> },
}

/// Extension of a request on the server: takes output for the client.
#[derive(Clone)]
pub struct InterimSender {
    parts: Option<mpsc::Sender<Vec<u8>>>,
    bytes: usize,
}

/// Extension of a request on the client: gets the output that comes before the response.
#[derive(Clone)]
pub struct InterimListener(pub Arc<dyn Fn(Vec<u8>) + Send + Sync>);

impl InterimSender {
    /// Sends output, unless some was dropped before: the client must not get a gap.
    pub fn send(&mut self, output: Vec<u8>) {
        self.bytes += output.len();
        let fits = self.bytes <= OUTPUT_BYTES_MAX;
        self.parts.take_if(|parts| !fits || parts.try_send(output).is_err());
    }
}

struct PendingResponse {
    response: Pin<Box<dyn Future<Output = Response> + Send>>,
    output: mpsc::Receiver<Vec<u8>>,
}

impl PendingResponse {
    /// Returns the response, or else the line that is due before it.
    async fn next(&mut self, idle: impl Future) -> Result<Response, InterimLine> {
        tokio::select! {
            biased;
            Some(output) = self.output.recv() => Err(InterimLine::Output(Binary(output))),
            response = &mut self.response => Ok(response),
            _ = idle => Err(InterimLine::Heartbeat {}),
        }
    }
}

pub async fn interim_layer(mut request: Request, next: Next) -> Response {
    let Some(wanted) = request.headers().get(ACCEPT_INTERIM).cloned() else {
        return next.run(request).await;
    };
    // No owner: the output belongs to one request.
    let (parts, output) = mpsc::channel(WAITING_PARTS_MAX);
    if wanted == "output" {
        request.extensions_mut().insert(InterimSender { parts: Some(parts), bytes: 0 });
    }
    // Some proxies stop sending a body when the response begins, so no heartbeat precedes its end.
    let (is_arriving, received) = oneshot::channel::<Infallible>();
    let request = request.map(|body| {
        let keep = move |_: &_| _ = is_arriving.is_closed();
        match body.is_end_stream() {
            true => body,
            false => Body::from_stream(body.into_data_stream().inspect(keep)),
        }
    });
    let idle = async {
        let _ = received.await;
        tokio::time::sleep(HEARTBEAT).await;
    };
    let mut pending = PendingResponse { response: Box::pin(next.run(request)), output };
    let first = match pending.next(idle).await {
        Ok(response) => return response,
        Err(line) => line,
    };
    let rest = stream::unfold(Some(pending), async |pending| {
        let mut pending = pending?;
        Some(match pending.next(tokio::time::sleep(HEARTBEAT)).await {
            Err(line) => (encode(&line, Body::empty()), Some(pending)),
            Ok(response) => (encode(&head_of(&response), response.into_body()), None),
        })
    });
    let body = Body::from_stream(encode(&first, Body::empty()).chain(rest.flatten()));
    let headers = [(CONTENT_TYPE.as_str(), INTERIM), ("x-accel-buffering", "no")];
    (headers, body).into_response()
}

fn head_of(response: &Response) -> InterimLine {
    let text = |(name, value): (&HeaderName, &HeaderValue)| {
        Some((name.to_string(), value.to_str().ok()?.to_owned()))
    };
    let headers = response.headers().iter().filter_map(text).collect();
    InterimLine::Head { status: response.status().as_u16(), headers }
}

fn encode(
    line: &InterimLine,
    body: Body,
) -> stream::BoxStream<'static, Result<Bytes, axum::Error>> {
    let line = serde_json::to_string(line).map(|line| Bytes::from(line + "\n"));
    stream::iter([line.map_err(axum::Error::new)]).chain(body.into_data_stream()).boxed()
}

/// Returns the real response, and passes the output before it to `listener`.
pub async fn unwrapped(
    response: Response,
    listener: Option<InterimListener>,
) -> io::Result<Response> {
    if response.headers().get(CONTENT_TYPE).is_none_or(|kind| kind != INTERIM) {
        return Ok(response);
    }
    let mut body =
        StreamReader::new(response.into_body().into_data_stream().map_err(io::Error::other));
    loop {
        let mut line = Vec::new();
        (&mut body).take(LINE_BYTES_MAX).read_until(b'\n', &mut line).await?;
        if !line.ends_with(b"\n") {
            return Err(io::Error::other("the response broke off"));
        }
        match (serde_json::from_slice(&line)?, &listener) {
            (InterimLine::Head { status, headers }, _) => {
                let head = Response::builder().status(status);
                let head =
                    headers.iter().fold(head, |head, (name, value)| head.header(name, value));
                let body = Body::from_stream(ReaderStream::with_capacity(body, 64 << 10));
                return head.body(body).map_err(io::Error::other);
            }
            (InterimLine::Output(output), Some(listener)) => listener.0(output.0),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use axum::http::StatusCode;
    use axum::routing::post;
    use axum::{Extension, Router, middleware};
    use tower::ServiceExt as _;

    use super::*;

    #[tokio::test]
    async fn output_precedes_the_real_response() {
        let handler = async |Extension(mut sender): Extension<InterimSender>| {
            sender.send(b"one\n".to_vec());
            sender.send(vec![0; OUTPUT_BYTES_MAX]);
            sender.send(b"after a gap".to_vec());
            tokio::task::yield_now().await;
            (StatusCode::PAYMENT_REQUIRED, [("slice-cost", "1.00")], "the\nbody")
        };
        let routes =
            Router::new().route("/", post(handler)).layer(middleware::from_fn(interim_layer));
        let request = Request::post("/").header(ACCEPT_INTERIM, "output").body(Body::empty());
        let sent = routes.oneshot(request.unwrap()).await.unwrap();
        assert_eq!(sent.status(), 200);
        let (sender, received) = std::sync::mpsc::channel();
        let listener = InterimListener(Arc::new(move |output| sender.send(output).unwrap()));
        let real = unwrapped(sent, Some(listener)).await.unwrap();
        assert_eq!(received.iter().collect::<Vec<_>>(), [b"one\n"]);
        assert_eq!(real.status(), 402);
        assert_eq!(real.headers()["slice-cost"], "1.00");
        assert_eq!(axum::body::to_bytes(real.into_body(), 99).await.unwrap(), "the\nbody");
    }
}
