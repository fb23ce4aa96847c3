//! Listeners: accepting connections, their limits, and graceful shutdown.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::Router;
use axum::http::StatusCode;
use axum::routing::any;
use hyper_util::server::graceful::GracefulShutdown;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpSocket, TcpStream, UnixListener, UnixStream};
use tokio::sync::Semaphore;
use tokio_rustls::TlsAcceptor;

use super::addresses::Addresses;
use super::connection::{self, ConnectionTimes};
use super::local_users::is_nodes_user;
use super::pace::Paced;
use super::socket_user::TcpEnds;
use crate::base::pace::Pace;

/// Beginning of each path that a command sends to a socket. So a node of another version has no
/// route for it, and cannot execute a request that it understands only in part.
pub(crate) const VERSION_PATH: &str = concat!("/", env!("CARGO_PKG_VERSION"));

/// Limit on connections of the node's owner.
const LOCAL_CONNECTIONS_MAX: u64 = 1_024;

/// Time for open connections and running slices to finish during a graceful shutdown. Together with
/// the steps after it, the node ends within ten seconds.
pub const DRAIN: Duration = Duration::from_secs(8);

/// Pause after `accept` fails, for example because no more files can be opened.
const ACCEPT_RETRY: Duration = Duration::from_millis(100);

/// Send buffer of a socket. Linux reports a socket as writable when a third of its buffer (twice
/// this size) is free. At the lowest rate of [`Pace::NETWORK`], that must happen within its longest
/// pause. With the system's default of megabytes, a client that reads steadily would seem to read
/// nothing.
const SEND_BUFFER_BYTES: u32 = 128 << 10;

/// Connections that the system queues until they are accepted.
const BACKLOG: u32 = 1_024;

/// Settings of the network listeners.
pub struct ListenerConfig {
    /// `None` without encryption.
    pub tls: Option<TlsAcceptor>,
    /// Limit on open connections. Further clients wait until one ends.
    pub connections_max: u64,
    /// Limit for each address; `None` if one address may hold all connections.
    pub addresses: Option<Addresses>,
}

/// Opens a listener for [`serve_network`].
pub fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    socket.set_reuseaddr(true)?;
    // Accepted connections inherit the buffer size.
    socket.set_send_buffer_size(SEND_BUFFER_BYTES)?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

/// Serves connections until `stop` resolves, then drains the open ones for at most [`DRAIN`].
pub async fn serve_network(
    listeners: Vec<TcpListener>,
    config: ListenerConfig,
    routes: Router,
    stop: impl Future<Output = ()>,
) {
    serve_at_pace(listeners, config, Pace::NETWORK, routes, stop).await;
}

async fn serve_at_pace(
    listeners: Vec<TcpListener>,
    config: ListenerConfig,
    pace: Pace,
    routes: Router,
    stop: impl Future<Output = ()>,
) {
    let ListenerConfig { tls, connections_max, addresses } = config;
    let accept = async move || {
        let (stream, from) = accept_any(&listeners).await?;
        let permit = addresses.as_ref().map(|addresses| addresses.acquire(from.ip()));
        if matches!(permit, Some(None)) {
            return Ok(None);
        }
        stream.set_nodelay(true)?;
        let ends = TcpEnds { client: from, server: stream.local_addr()? };
        Ok(Some((Paced::new(stream, pace), Some(ends), permit)))
    };
    match tls {
        None => {
            serve(accept, async |stream: Paced| Ok(stream), connections_max, routes, stop).await
        }
        Some(tls) => {
            let handshake = move |stream| {
                let tls = tls.clone();
                async move { tls.accept(stream).await }
            };
            serve(accept, handshake, connections_max, routes, stop).await;
        }
    }
}

/// Accepts the next connection of any listener.
async fn accept_any(listeners: &[TcpListener]) -> io::Result<(TcpStream, SocketAddr)> {
    let accept = |context: &mut Context<'_>| {
        let ready =
            listeners.iter().map(|listener| listener.poll_accept(context)).find(Poll::is_ready);
        ready.unwrap_or(Poll::Pending)
    };
    std::future::poll_fn(accept).await
}

/// Serves processes of the same user, as [`serve_network`] does, but without a minimum rate. A
/// command can be suspended and continued, and the data that waits for it is bounded.
pub async fn serve_local(listener: UnixListener, routes: Router, stop: impl Future<Output = ()>) {
    let accept = async move || {
        let (stream, _) = listener.accept().await?;
        let is_user = is_nodes_user(stream.peer_cred()?.uid());
        Ok(is_user.then_some((stream, None, ())))
    };
    let routes = for_this_version(routes);
    serve(accept, async |stream: UnixStream| Ok(stream), LOCAL_CONNECTIONS_MAX, routes, stop).await;
}

/// Returns the routes of a socket: all of them for a command of this version, and those of the HTTP
/// API for any client.
fn for_this_version(routes: Router) -> Router {
    Router::new()
        .nest_service(VERSION_PATH, routes.clone())
        .route("/v1/local/{*rest}", any(StatusCode::NOT_FOUND))
        .fallback_service(routes)
}

/// Accepts and serves connections. `accept` returns a stream, its addresses, and a value
/// that lives as long as the connection, or `None` if it refused the connection.
async fn serve<S, K, T, G>(
    accept: impl AsyncFn() -> io::Result<Option<(S, Option<TcpEnds>, K)>>,
    handshake: impl Fn(S) -> G,
    connections_max: u64,
    routes: Router,
    stop: impl Future<Output = ()>,
) where
    T: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    G: Future<Output = io::Result<T>> + Send + 'static,
    K: Send + 'static,
{
    let mut stop = std::pin::pin!(stop);
    let connections_max =
        usize::try_from(connections_max).unwrap_or(usize::MAX).min(Semaphore::MAX_PERMITS);
    // No owner: the owner of a connection is unknown before its first request; then it counts in
    // its token's share.
    let (graceful, permits) = (GracefulShutdown::new(), Arc::new(Semaphore::new(connections_max)));
    loop {
        let next = async {
            let permit = permits.clone().acquire_owned().await;
            (permit, accept().await)
        };
        let (permit, accepted) = tokio::select! {
            () = &mut stop => break,
            (permit, accepted) = next => (permit, accepted),
        };
        let (stream, ends, guard) = match accepted {
            Ok(Some(accepted)) => accepted,
            Ok(None) => continue,
            Err(_) => {
                tokio::time::sleep(ACCEPT_RETRY).await;
                continue;
            }
        };
        let (stream, routes, watcher) = (handshake(stream), routes.clone(), graceful.watcher());
        tokio::spawn(async move {
            let _guards = (permit, guard);
            let times = ConnectionTimes::NETWORK;
            let Ok(Ok(stream)) = tokio::time::timeout(times.head, stream).await else { return };
            connection::serve(stream, ends, times, routes, watcher).await;
        });
    }
    // Closes the listeners, so that new clients are refused at once instead of waiting.
    drop(accept);
    let _ = tokio::time::timeout(DRAIN, graceful.shutdown()).await;
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use axum::routing::get;
    use rustls::pki_types::CertificateDer;
    use rustls::pki_types::pem::PemObject as _;
    use tokio::io::AsyncWriteExt as _;
    use tokio::net::TcpStream;
    use tokio::time::{sleep, timeout};
    use tokio_rustls::TlsConnector;

    use super::super::response::with_reservation;
    use super::super::tls::{Tls, certificate};
    use super::*;
    use crate::base::shares::Pool;
    use crate::base::tenant::Tenant;

    /// More than the socket buffers of both sides hold.
    const LONG: u64 = 64 << 20;

    /// Timeout of a test. After this time the expected event will not happen any more.
    const TIMEOUT: Duration = Duration::from_secs(60);

    const POLL_INTERVAL: Duration = Duration::from_millis(1);

    /// Requests a long response and reads none of it. Returns when the memory of the response is
    /// free again.
    fn request_without_reading<T: AsyncWrite + Unpin>(
        tls: Option<TlsAcceptor>,
        handshake: impl AsyncFn(TcpStream) -> io::Result<T>,
    ) {
        let memory = Pool::new(LONG);
        let pool = memory.clone();
        let response = async move || {
            with_reservation(vec![0; LONG as usize], pool.reserve(&Tenant::OWNER, LONG).unwrap())
        };
        let routes = Router::new().route("/", get(response));
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let listener = listen("127.0.0.1:0".parse().unwrap()).unwrap();
            let address = listener.local_addr().unwrap();
            let config = ListenerConfig { tls, connections_max: 1, addresses: None };
            let pace = Pace { pause_max: Duration::from_millis(100), ..Pace::NETWORK };
            let client = async {
                let stream = TcpStream::connect(address).await.unwrap();
                let mut stream = handshake(stream).await.unwrap();
                stream.write_all(b"GET / HTTP/1.1\r\nhost: localhost\r\n\r\n").await.unwrap();
                stream.flush().await.unwrap();
                while memory.reserve(&Tenant::OWNER, 1).is_ok() {
                    sleep(POLL_INTERVAL).await;
                }
                while memory.reserve(&Tenant::OWNER, LONG).is_err() {
                    sleep(POLL_INTERVAL).await;
                }
            };
            let server =
                serve_at_pace(vec![listener], config, pace, routes, std::future::pending());
            tokio::select! {
                () = server => {}
                ended = timeout(TIMEOUT, client) => ended.expect("the memory is released"),
            }
        });
    }

    #[test]
    fn a_response_that_nobody_reads_is_dropped() {
        request_without_reading(None, async |stream| Ok(stream));
    }

    #[test]
    fn a_response_that_nobody_reads_is_dropped_over_tls() {
        let vectors = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/vectors/tls");
        let chain = vectors.join("certificate.pem");
        // A key that others may read is refused, and a git checkout does not preserve file modes.
        let key = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(key.path(), std::fs::read(vectors.join("key.pem")).unwrap()).unwrap();
        let tls = Tls::new(certificate(&chain, key.path()).unwrap()).unwrap().acceptor;
        let mut roots = rustls::RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(&chain).unwrap()).unwrap();
        let provider = compute_base::tls::crypto_provider();
        let client = rustls::ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions();
        let client = client.unwrap().with_root_certificates(roots).with_no_client_auth();
        let connector = TlsConnector::from(Arc::new(client));
        request_without_reading(Some(tls), async |stream| {
            connector.connect("localhost".try_into().unwrap(), stream).await
        });
    }
}
