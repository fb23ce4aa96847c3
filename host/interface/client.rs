//! `NodeClient`: the way from a command to its node. The running node responds over a socket that
//! only its user can reach. Without one, this process does the node's work. With `--on`, another
//! node does it.

use std::io;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Context as _;
use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::DefaultBodyLimit;
use axum::http::header::{CONTENT_TYPE, HOST};
use axum::http::{Method, Request, Response, StatusCode};
use axum::middleware::from_fn;
use futures_util::future::BoxFuture;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::net::{UnixListener, UnixStream};
use tokio::runtime::Runtime;
use tower::ServiceExt as _;

use super::auth::owner_layer;
use super::negotiate::JSON;
use super::operation::{FieldLocation, Operation};
use super::query;
use super::remote::{RemoteName, RemoteNode, Remotes, Unreachable};
use super::serve::VERSION_PATH;
use crate::base::process;
use crate::storage::if_exists;

/// Name of the owner's socket in the state directory.
pub const SOCKET: &str = "node.sock";

/// Threads of a runtime that sends requests and waits for responses.
const RUNTIME_THREADS: usize = 2;

/// Longest request that only the owner can send: a module as text, or the names of very many files.
pub const OWNERS_BODY_BYTES_MAX: usize = 384 << 20;

/// Longest JSON response: the damage report of a store, with a thousand paths of up to 4 KiB twice.
const ANSWER_BYTES_MAX: usize = 16 << 20;

/// The node that works for a command. By default, the client sends requests of the HTTP API. The
/// client of batches has a runner in place of the routes `L` and of the connection `R`.
#[derive(Clone)]
pub enum NodeClient<L = Router, R = Arc<RemoteNode>> {
    InProcess(L),
    /// The running node, by its state directory.
    Socket(PathBuf),
    /// Another node, which has no routes for an owner.
    Remote(R),
}

/// A client with its own runtime.
pub struct BlockingClient {
    pub runtime: Runtime,
    pub client: NodeClient,
}

#[derive(Debug, thiserror::Error)]
pub enum ApiError {
    #[error("the connection to the running node broke off: {0}")]
    Connection(io::Error),
    #[error("the running node and this command have different versions; restart the node")]
    NotUnderstood,
    #[error(transparent)]
    Unreachable(#[from] Unreachable),
    #[error(
        "the remote `{0}` sent a response that this program does not understand (status {1}); \
        check its address and its version, and the limits of a proxy before it"
    )]
    NotANode(RemoteName, StatusCode),
    #[error("{}", .0.detail)]
    Refused(ReceivedProblem),
    /// A request failed after its response had begun.
    #[error("{message}")]
    Failed { code: String, message: String },
}

/// Error response of the node.
#[derive(Debug, Deserialize)]
pub struct ReceivedProblem {
    /// Stable code for programs.
    pub code: String,
    pub detail: String,
    /// Report of the gate on a refused module.
    pub report: Option<Value>,
}

/// Starts a small runtime that sends requests and waits for responses.
pub fn runtime() -> anyhow::Result<Runtime> {
    process::check_threads(RUNTIME_THREADS + process::THREADS_RESERVED)?;
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    builder
        .worker_threads(RUNTIME_THREADS)
        .enable_all()
        .build()
        .context("cannot start the threads of this command")
}

impl BlockingClient {
    /// Returns the client of the node that runs on this state directory, if one runs.
    pub fn running(state: &Path) -> anyhow::Result<Option<Self>> {
        let runtime = runtime()?;
        let client = runtime.block_on(NodeClient::running(state))?;
        Ok(client.map(|client| Self { runtime, client }))
    }

    /// Returns the client of the remote `name` of this state directory.
    pub fn remote(state: &Path, name: &RemoteName) -> anyhow::Result<Self> {
        let node = RemoteNode::new(name.clone(), &Remotes::in_state(state).record(name)?)?;
        Ok(Self { runtime: runtime()?, client: NodeClient::Remote(Arc::new(node)) })
    }

    /// Returns `path` as the server finds it: another process may have another working directory.
    pub fn path_of(&self, path: &Path) -> io::Result<PathBuf> {
        match self.client {
            NodeClient::Socket(_) | NodeClient::Remote(_) => std::path::absolute(path),
            NodeClient::InProcess(_) => Ok(path.to_owned()),
        }
    }

    /// Sends an operation, and waits for its response.
    pub fn call<O: Operation>(&self, operation: &O) -> Result<O::Answer, ApiError> {
        self.runtime.block_on(self.client.call(operation))
    }
}

impl<L, R> NodeClient<L, R> {
    /// Returns the client of the node that runs on this state directory, if one runs.
    pub async fn running(state: &Path) -> anyhow::Result<Option<Self>> {
        let stream = connect(state).await.context("cannot connect to the running node")?;
        Ok(stream.map(|_| Self::Socket(state.to_owned())))
    }
}

/// Returns the routes for a client in this process: each request is the owner's.
pub fn as_owner(routes: Router) -> Router {
    routes.layer(DefaultBodyLimit::max(OWNERS_BODY_BYTES_MAX)).layer(from_fn(owner_layer))
}

enum RequestFields {
    Query(String),
    Json(Vec<u8>),
}

/// Builds the request of an operation. `name` replaces the parameter of its path.
fn request_of(
    method: Method,
    pattern: &str,
    name: Option<&str>,
    fields: RequestFields,
) -> Result<Request<Body>, ApiError> {
    let path = match (name, pattern.split_once('{')) {
        (Some(name), Some((before, rest))) => {
            let name = utf8_percent_encode(name, NON_ALPHANUMERIC);
            format!("{before}{name}{}", rest.split_once('}').map_or("", |(_, after)| after))
        }
        _ => pattern.to_owned(),
    };
    let request = Request::builder().method(method);
    let request = match fields {
        RequestFields::Query(query) => request.uri(format!("{path}?{query}")).body(Body::empty()),
        RequestFields::Json(body) => {
            request.uri(path).header(CONTENT_TYPE, JSON).body(Body::from(body))
        }
    };
    request.map_err(invalid)
}

fn invalid(error: impl std::fmt::Display) -> ApiError {
    ApiError::Connection(io::Error::other(error.to_string()))
}

impl NodeClient {
    pub async fn call<O: Operation>(&self, operation: &O) -> Result<O::Answer, ApiError> {
        let fields = match O::FIELDS {
            FieldLocation::Query => {
                RequestFields::Query(query::format(operation).map_err(invalid)?)
            }
            _ => RequestFields::Json(serde_json::to_vec(operation).map_err(invalid)?),
        };
        let request = request_of(O::METHOD, O::PATH, operation.name().as_deref(), fields)?;
        self.json(self.send(request).await?).await
    }

    /// Reads the body of a response as JSON.
    pub async fn json<T: DeserializeOwned>(&self, response: Response<Body>) -> Result<T, ApiError> {
        let status = response.status();
        let bytes = self.bytes(response, ANSWER_BYTES_MAX).await?;
        serde_json::from_slice(&bytes).map_err(|_| self.not_understood(status))
    }

    /// Reads the body of a response.
    pub async fn bytes(&self, response: Response<Body>, max: usize) -> Result<Bytes, ApiError> {
        axum::body::to_bytes(response.into_body(), max).await.map_err(|error| match self {
            Self::Remote(node) => node.unreachable(&error).into(),
            _ => ApiError::Connection(io::Error::other(error.to_string())),
        })
    }

    /// Sends a request, and returns its response, which is no error. Without the box, each package
    /// that calls this would compile an HTTP client.
    pub fn send(&self, request: Request<Body>) -> BoxFuture<'_, Result<Response<Body>, ApiError>> {
        Box::pin(self.exchange(request))
    }

    async fn exchange(&self, mut request: Request<Body>) -> Result<Response<Body>, ApiError> {
        if !matches!(self, Self::Remote(_)) {
            request.headers_mut().insert(HOST, axum::http::HeaderValue::from_static("localhost"));
        }
        let response = match self {
            Self::Remote(node) => node.send(request).await?,
            Self::InProcess(routes) => {
                let Ok(response) = routes.clone().oneshot(request).await;
                response
            }
            Self::Socket(state) => {
                let versioned = format!("{VERSION_PATH}{}", request.uri());
                *request.uri_mut() = versioned.parse().map_err(invalid)?;
                let stream = connect(state).await.map_err(ApiError::Connection)?;
                let broken = |error: hyper::Error| ApiError::Connection(io::Error::other(error));
                let ended = || ApiError::Connection(io::ErrorKind::ConnectionRefused.into());
                let io = TokioIo::new(stream.ok_or_else(ended)?);
                let (mut sender, connection) = http1::handshake(io).await.map_err(broken)?;
                tokio::spawn(async move { drop(connection.await) });
                sender.send_request(request).await.map_err(broken)?.map(Body::new)
            }
        };
        self.accepted(response).await
    }

    /// Returns the response, or the error that it states.
    pub async fn accepted(&self, response: Response<Body>) -> Result<Response<Body>, ApiError> {
        let status = response.status();
        if status.is_success() {
            return Ok(response);
        }
        let is_unknown = [StatusCode::NOT_FOUND, StatusCode::METHOD_NOT_ALLOWED];
        let is_unknown = is_unknown.contains(&status);
        let body = axum::body::to_bytes(response.into_body(), ANSWER_BYTES_MAX).await;
        let refusal =
            body.ok().and_then(|body| serde_json::from_slice::<ReceivedProblem>(&body).ok());
        match refusal {
            // A node of another version lacks the route.
            Some(ReceivedProblem { code, .. })
                if is_unknown && ["not_found", "method_not_allowed"].contains(&&*code) =>
            {
                Err(self.not_understood(status))
            }
            Some(mut refusal) => {
                if let Self::Remote(node) = self {
                    refusal.detail = format!("the remote `{}`: {}", node.name, refusal.detail);
                }
                Err(ApiError::Refused(refusal))
            }
            None => Err(self.not_understood(status)),
        }
    }

    fn not_understood(&self, status: StatusCode) -> ApiError {
        match self {
            Self::Remote(node) => ApiError::NotANode(node.name.clone(), status),
            _ => ApiError::NotUnderstood,
        }
    }
}

/// Connects to the node that runs on this state directory; `None` if no node runs.
async fn connect(state: &Path) -> io::Result<Option<UnixStream>> {
    let Some(directory) = if_exists(open_directory(state))? else { return Ok(None) };
    match UnixStream::connect(socket_in(&directory)).await {
        Ok(stream) => Ok(Some(stream)),
        Err(error)
            if matches!(
                error.kind(),
                io::ErrorKind::NotFound | io::ErrorKind::ConnectionRefused
            ) =>
        {
            Ok(None)
        }
        Err(error) => Err(error),
    }
}

/// Opens the socket in the state directory, and replaces one that an earlier node left behind. The
/// caller must hold the lock of the data directory.
pub fn bind_socket(state: &Path) -> io::Result<UnixListener> {
    if_exists(std::fs::remove_file(state.join(SOCKET)))?;
    UnixListener::bind(socket_in(&open_directory(state)?))
}

fn open_directory(path: &Path) -> io::Result<OwnedFd> {
    Ok(std::fs::File::open(path)?.into())
}

/// Returns a short path of the socket: a socket path has at most 107 bytes, and the directory's own
/// path may be longer.
fn socket_in(directory: &OwnedFd) -> String {
    format!("/proc/self/fd/{}/{SOCKET}", directory.as_raw_fd())
}
